"""Sends the learned requests while a replica is down, after its restart, and while the replicas are cut off from each other.

These experiments come last, because a store with a bug may not recover from them.
"""

from __future__ import annotations

import re
from collections.abc import Callable, Collection, Sequence
from functools import partial
from itertools import product
from operator import call

from rashomon.checking.history.new_responses import PresumedOutcome
from rashomon.checking.history.response_patterns import WILDCARD, as_text, is_of_command
from rashomon.faults import timing
from rashomon.faults.cluster import Mode
from rashomon.faults.parallel import in_parallel
from rashomon.harness.systems.http.observed import ObservedResponse
from rashomon.init.trials.forms import StoreForms
from rashomon.init.trials.key_probe import KeyProbe, Unconfirmed, WrittenKey
from rashomon.init.trials.queues import survey_queue
from rashomon.init.trials.responses import FaultResponses
from rashomon.init.trials.sender import Attempt
from rashomon.init.trials.survey import Survey, responses_of, take_survey

_FAILOVER_SECONDS = 5.0
"""The limit for a store that starts quickly, and shows no sign of an election."""
_AWAITED_FAILOVER_SECONDS = 15.0
"""The limit if only a failover can confirm the user's request for the leader."""
_ELECTION_SECONDS = 45.0
"""The limit if the survivors talk to each other, as standbys without a failover do not. Common timeouts are up to 30 s."""
_JOIN_SECONDS = 20.0
_RESTART_SECONDS = 5.0
_ISOLATION_SECONDS = 2.0
_MIN_SHARED_WORDS = 0.5
_PAUSE_SECONDS = 0.2


class FaultTrials:
    def __init__(self, probe: KeyProbe, healthy: Survey, is_queue: bool = False) -> None:
        self._take_survey = survey_queue if is_queue else take_survey
        self._probe = probe
        self._sender = probe.sender
        self._healthy = healthy
        self._latest = healthy
        """The survey whose keys are known to exist."""
        self._may_lack_data: Collection[str] = ()
        self._writers: set[str] = set()
        self._without_effect: list[ObservedResponse] = []
        """The outputs of a new form for writes whose value no read has shown."""
        self._responders: set[str] = set()
        """The replicas that have responded to a write since the latest kill or restart."""
        self._first_writes: dict[str, float] = {}
        """When each replica first acknowledged a write since then."""
        self._failover_seconds = 0.0
        self._has_seen_talk = False
        self._has_failed_over = False
        """Whether another replica has taken writes without the victim."""
        self._serving = {*healthy.writers, *healthy.readers}
        """The replicas that have acknowledged a write or returned a value."""
        self.responses = FaultResponses()

    def crash(self, victim: str, while_down: Callable[[Sequence[str], float], None], needs_failover: bool) -> None:
        """Kill a replica and restart it. `while_down` gets the replicas that take writes without it, and the failover time."""
        sender = self._sender
        survivors = [replica for replica in sender.replicas if replica != victim]
        if survivors:
            self._let_followers_join()
        with sender.killed(victim):
            if survivors:
                writers = self._await_failover(victim, survivors, needs_failover)
                while_down(writers, self._failover_seconds)
            sender.progress.begin(f"{victim} was killed, and is starting again")
        # A command may get its response from the victim through any replica, and may report a lost key like any error.
        self._may_lack_data = [victim] if sender.has_telling_errors else sender.replicas
        limit_seconds = max(sender.timings.cluster_limit(_RESTART_SECONDS), self._failover_seconds)

        def limit() -> float:
            return limit_seconds if sender.is_running(victim) else _RESTART_SECONDS

        if sender.settings.get("chooses_server"):
            self._await_writer(victim, limit)
        self._latest = self._await_service(sender.replicas, limit)
        self._may_lack_data = {victim} - set(self._latest.readers)

    def _let_followers_join(self) -> None:
        """Wait before the kill in a store that starts slowly. It may give new members their votes only after some time."""
        timings = self._sender.timings
        age_seconds = min(timings.cluster_limit(0.0), _JOIN_SECONDS)
        if age_seconds > _FAILOVER_SECONDS:
            self._sender.progress.begin("the new cluster gets time to settle before a replica is killed")
            timing.sleep(max(timings.started_seconds + age_seconds - timings.seconds, 0.0))

    def _begin_measuring(self) -> float:
        self._responders.clear()
        self._first_writes.clear()
        return timing.monotonic()

    def _await_failover(self, victim: str, survivors: Sequence[str], is_needed: bool) -> list[str]:
        """Return the replicas that take writes without the victim."""
        sender = self._sender
        sender.progress.begin(f"{victim} was killed, and no other replica has taken a write yet")
        began = self._begin_measuring()
        sender.take_used_links()
        usual_seconds = _AWAITED_FAILOVER_SECONDS if is_needed else _FAILOVER_SECONDS
        quiet_seconds = min(sender.timings.cluster_limit(usual_seconds), _ELECTION_SECONDS)

        def limit() -> float:
            self._has_seen_talk |= any(set(link) <= set(survivors) for link in sender.take_used_links())
            return sender.timings.cluster_limit(_ELECTION_SECONDS) if self._has_seen_talk else quiet_seconds

        writers = self._await_service(survivors, limit).writers
        if writers and self._first_writes:
            self._failover_seconds = min(self._first_writes.values()) - began
            self._has_failed_over = True
        return writers

    def isolate(self) -> set[str]:
        """Cut all links between the replicas: first so that their requests fail at once, and then so that they time out.

        Returns the replicas that have still taken writes.
        """
        self._sender.progress.begin("the replicas are cut off from each other, to see how they refuse requests")
        self._writers.clear()
        replicas = self._sender.replicas
        jobs = self._prepare_changes()
        jobs.append(partial(self._send_round, replicas))
        # A leader steps down about as late as the others replace it.
        step_down_seconds = self._failover_seconds if self._failover_seconds > _FAILOVER_SECONDS else 0.0
        with self._sender.cut_off(replicas, Mode.REFUSE):
            began = timing.monotonic()
            in_parallel(call, jobs)
            is_refusing = False
            while timing.monotonic() - began < max(_ISOLATION_SECONDS, 0.0 if is_refusing else step_down_seconds):
                timing.sleep(_PAUSE_SECONDS)
                self._begin_measuring()
                self._send_round(replicas)
                is_refusing = len(self._responders) == len(replicas) and not self._first_writes
        with self._sender.cut_off(replicas, Mode.DROP):
            self._send_round(replicas)
        return self._writers

    def auxiliaries(self) -> list[str]:
        """Return the replicas that need no clients. Without a failover, they cannot be told from standbys."""
        if not (self._has_failed_over and self._sender.has_fixed_replicas):
            return []
        forms = self._sender.forms
        failures = responses_of([*self._healthy.ineffective_writes, *self._healthy.failed_reads])
        results = forms.shapes([*self._healthy.acknowledgments, *responses_of(self._healthy.missing)])
        # A replica that loses writes or reports missing keys serves its clients badly, which runs must see.
        serving = self._serving | {response.replica for response in failures if forms.of(response).shape in results}
        return _find_auxiliaries(forms, serving, failures)

    def _prepare_changes(self) -> list[Callable[[], object]]:
        """Return a function for each delete and compare-and-set to send. Each has a key on which it should succeed."""
        functions = [f for f in ("delete", "cas") if f in self._probe.section["operations"]]
        pairs = list(product(functions, self._sender.replicas))
        if not self._latest.writers:
            return []
        probe = self._probe.through(self._latest.writers[0])
        try:
            return in_parallel(lambda pair: partial(self._change, *pair, probe.write_key()), pairs)
        except Unconfirmed:
            return []

    def _change(self, f: str, replica: str, written: WrittenKey) -> None:
        attempt = self._probe.change(f, written, replica)
        self.responses.by_change[f] += responses_of([attempt])

    def _await_writer(self, replica: str, limit: Callable[[], float]) -> None:
        """Collect the refusals of a starting replica. A program that chooses its server responds even before that start."""
        began = timing.monotonic()
        self._writers.discard(replica)
        while replica not in self._writers and timing.monotonic() - began < limit():
            self._send_round([replica])
            timing.sleep(_PAUSE_SECONDS)

    def _await_service(self, replicas: Sequence[str], limit: Callable[[], float]) -> Survey:
        """Send requests until the replicas serve them again. Return a survey of that state, which is empty after a timeout.

        `limit` returns the seconds to wait, as far as they are known. The wait also continues for a short time while an
        acknowledgment has a constant number, because only some shards may have a new term.
        """
        began = timing.monotonic()
        latest = Survey()
        while timing.monotonic() - began < (_FAILOVER_SECONDS if latest.effective_writes else limit()):
            if self._send_round(replicas):
                survey = self._take_survey(self._sender, self._probe.section, replicas, versions=1)
                self._serving.update(survey.writers, survey.readers)
                has_new_leader = not set(survey.writers) <= set(self._healthy.writers)
                is_whole = len(replicas) == len(self._sender.replicas)
                self._learn_varying(survey, only_counts=not (has_new_leader or is_whole))
                latest = survey if survey.effective_writes else latest
            if latest.effective_writes and not self._has_constant_number():
                break
            timing.sleep(_PAUSE_SECONDS)
        return latest

    def _has_constant_number(self) -> bool:
        return any(form.numbers for form in self._sender.forms.merged(self._healthy.acknowledgments))

    def _send_round(self, replicas: Sequence[str]) -> bool:
        """Send a write and a read to each replica. Return whether all are running, and one has taken its write."""
        sender = self._sender
        jobs = [partial(self._write, name) for name in replicas]
        key_by_reader = {reader: write.key for reader, write in self._latest.served}
        for any_key in list(key_by_reader.values())[:1]:
            jobs += [
                partial(self._probe.send, "read", key_by_reader.get(name, any_key), None, name) for name in replicas
            ]
        attempts = in_parallel(call, jobs)
        writes = attempts[: len(replicas)]
        reads = attempts[len(replicas) :]
        self._serving.update(self._writers, (read.replica for read in reads if sender.has_value(read)))
        self.responses.by_change["write"] += responses_of(writes)
        for read in responses_of(read for read in reads if not sender.has_value(read)):
            is_suspect = read.replica in self._may_lack_data
            (self.responses.reads_after_restart if is_suspect else self.responses.failed_reads).append(read)
        are_running = all(write.response for write in writes if write.replica in self._may_lack_data)
        return are_running and any(write.outcome.type == "ok" for write in writes)

    def _write(self, replica: str) -> Attempt:
        key = self._sender.new_key()
        value = self._sender.new_value()
        write = self._probe.send("write", key, value, replica)
        ended = timing.monotonic()
        if write.response:
            self._responders.add(replica)
        is_new = isinstance(write.outcome, PresumedOutcome)
        if is_new and self._probe.send("read", key, replica=replica).outcome.result == value:
            self.responses.stored += responses_of([write])
            self._note_writer(replica, ended)
        elif write.outcome.type == "ok" and not is_new:
            self._note_writer(replica, ended)
        elif is_new and write.response and is_of_command(write.response.status):
            self._without_effect.append(write.response)
        return write

    def _note_writer(self, replica: str, time: float) -> None:
        self._writers.add(replica)
        self._first_writes.setdefault(replica, time)

    def _learn_varying(self, later: Survey, only_counts: bool) -> None:
        forms = self._sender.forms
        usual = [forms.of(response).fields.keys() for response in self._healthy.acknowledgments]
        # A write may take effect despite an error, whose code must not pass for a counter.
        errors = list(map(forms.of, self._without_effect))
        acknowledgments = [
            response
            for response in later.acknowledgments
            if (form := forms.of(response)).fields.keys() in usual and form not in errors
        ]
        forms.learn_varying(self._healthy.acknowledgments, acknowledgments, only_counts)
        forms.learn_varying(self._healthy.values, later.values, only_counts)


def _find_auxiliaries(forms: StoreForms, serving: Collection[str], refusals: Sequence[ObservedResponse]) -> list[str]:
    """Return the replicas that have only refused, and never in the words of a replica that has also served.

    A follower may refuse everything too, but its refusal resembles that of another follower, which a failover has promoted.
    """
    of_followers = {_words_of(forms, response) for response in refusals if response.replica in serving}
    followers = {
        response.replica
        for response in refusals
        if any(map(partial(_are_alike, _words_of(forms, response)), of_followers))
    }
    return sorted({response.replica for response in refusals}.difference(serving, followers))


def _words_of(forms: StoreForms, response: ObservedResponse) -> frozenset[str]:
    form = forms.of(response)
    text = WILDCARD.sub(" ", " ".join(map(as_text, form.fields.values())))
    return frozenset([str(form.status), *re.findall(r"[a-z]+", text.lower())])


def _are_alike(words: frozenset[str], others: frozenset[str]) -> bool:
    return len(words & others) >= _MIN_SHARED_WORDS * len(words | others)
