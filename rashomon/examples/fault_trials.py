"""Sends the learned requests while a replica is down, after its restart, and while the replicas are cut off from each other.

These experiments come last, because a store with a bug may not recover from them.
"""

from __future__ import annotations

from collections.abc import Callable, Collection, Sequence
from functools import partial
from itertools import product

from rashomon.examples.key_probe import KeyProbe, Unconfirmed, WrittenKey
from rashomon.examples.queues import survey_queue
from rashomon.examples.responses import FaultResponses
from rashomon.examples.sender import Attempt
from rashomon.examples.survey import Survey, responses_of, take_survey
from rashomon.faults import timing
from rashomon.faults.cluster import Mode
from rashomon.faults.parallel import in_parallel
from rashomon.harness.history.new_responses import PresumedOutcome
from rashomon.harness.history.response_patterns import is_of_command
from rashomon.harness.systems.http.observed import ObservedResponse

_FAILOVER_SECONDS = 5.0
_RESTART_SECONDS = 5.0
_ISOLATION_SECONDS = 2.0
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
        self.responses = FaultResponses()

    def crash(self, victim: str, while_down: Callable[[Sequence[str]], None]) -> None:
        """Kill a replica and restart it. `while_down` gets the replicas that take writes without it."""
        sender = self._sender
        survivors = [replica for replica in sender.replicas if replica != victim]
        with sender.killed(victim):
            if survivors:
                degraded = self._await_service(survivors, _FAILOVER_SECONDS)
                while_down(degraded.writers)
        # A command may get its response from the victim through any replica, and may report a lost key like any error.
        self._may_lack_data = [victim] if sender.has_telling_errors else sender.replicas
        if sender.settings.get("chooses_server"):
            self._await_writer(victim)
        self._latest = self._await_service(sender.replicas, _RESTART_SECONDS)
        self._may_lack_data = {victim} - set(self._latest.readers)

    def isolate(self) -> set[str]:
        """Cut all links between the replicas: first so that their requests fail at once, and then so that they time out.

        Returns the replicas that have still taken writes.
        """
        self._writers.clear()
        replicas = self._sender.replicas
        jobs = self._prepare_changes()
        jobs.append(partial(self._send_round, replicas))
        with self._sender.cut_off(replicas, Mode.REFUSE):
            deadline = timing.monotonic() + _ISOLATION_SECONDS
            in_parallel(lambda send: send(), jobs)
            while timing.monotonic() < deadline:
                timing.sleep(_PAUSE_SECONDS)
                self._send_round(replicas)
        with self._sender.cut_off(replicas, Mode.DROP):
            self._send_round(replicas)
        return self._writers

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

    def _await_writer(self, replica: str) -> None:
        """Collect the refusals of a starting replica. A program that chooses its server responds even before that start."""
        deadline = timing.monotonic() + _RESTART_SECONDS
        self._writers.discard(replica)
        while replica not in self._writers and timing.monotonic() < deadline:
            self._send_round([replica])
            timing.sleep(_PAUSE_SECONDS)

    def _await_service(self, replicas: Sequence[str], seconds: float) -> Survey:
        """Send requests until the replicas serve them again. Return a survey of that state, which is empty after a timeout.

        The wait continues while an acknowledgment has a constant number, because only some shards may have a new term.
        """
        deadline = timing.monotonic() + seconds
        latest = Survey()
        while timing.monotonic() < deadline:
            if self._send_round(replicas):
                survey = self._take_survey(self._sender, self._probe.section, replicas, versions=1)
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
        attempts = in_parallel(lambda send: send(), jobs)
        writes = attempts[: len(replicas)]
        self.responses.by_change["write"] += responses_of(writes)
        for read in responses_of(read for read in attempts[len(replicas) :] if not sender.has_value(read)):
            is_suspect = read.replica in self._may_lack_data
            (self.responses.reads_after_restart if is_suspect else self.responses.failed_reads).append(read)
        are_running = all(write.response for write in writes if write.replica in self._may_lack_data)
        return are_running and any(write.outcome.type == "ok" for write in writes)

    def _write(self, replica: str) -> Attempt:
        key = self._sender.new_key()
        value = self._sender.new_value()
        write = self._probe.send("write", key, value, replica)
        is_new = isinstance(write.outcome, PresumedOutcome)
        if is_new and self._probe.send("read", key, replica=replica).outcome.result == value:
            self.responses.stored += responses_of([write])
            self._writers.add(replica)
        elif write.outcome.type == "ok" and not is_new:
            self._writers.add(replica)
        elif is_new and write.response and is_of_command(write.response.status):
            self._without_effect.append(write.response)
        return write

    def _learn_varying(self, later: Survey, only_counts: bool) -> None:
        forms = self._sender.forms
        usual = [forms.of(response).fields.keys() for response in self._healthy.acknowledgments]
        acknowledgments = [response for response in later.acknowledgments if forms.of(response).fields.keys() in usual]
        # A write may take effect despite an error, whose code must not pass for a counter.
        errors = list(map(forms.of, self._without_effect))
        acknowledgments = [response for response in acknowledgments if forms.of(response) not in errors]
        forms.learn_varying(self._healthy.acknowledgments, acknowledgments, only_counts)
        forms.learn_varying(self._healthy.values, later.values, only_counts)
