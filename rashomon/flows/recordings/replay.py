"""Replays a recording with this run's cookies and tokens, and sets a checkpoint after each request that writes."""

from __future__ import annotations

import time
from collections.abc import Callable, Iterable
from dataclasses import dataclass, replace
from functools import cached_property, partial
from typing import NamedTuple

from rashomon.flows.checkers.harmless import unqualified
from rashomon.flows.checkers.refusals import is_success
from rashomon.flows.checkpoints.project import Checkpoint, NoTablesYet, ProjectCheckpoints, WrittenTable
from rashomon.flows.database.value_changes import TrialPeriod
from rashomon.flows.har.divergence import asks_for_login, difference
from rashomon.flows.har.exchanges import LiteralRequest, LiteralResponse, RecordedRequest, Recording
from rashomon.flows.har.translation import Translator
from rashomon.flows.recordings.activity import leading_stamps, renewals_in, stamps_in
from rashomon.flows.recordings.effects import (
    ChangeKind,
    Changes,
    EffectFilter,
    counters_of_requests,
    kinds_of,
    possible_request_logs,
)
from rashomon.flows.recordings.late_work import LateWork
from rashomon.flows.recordings.sending import is_error, send_literal, send_outside_trial
from rashomon.flows.steps import StepSender
from rashomon.harness.clusters.networks.exchange_watch import SeenExchange
from rashomon.harness.clusters.waiting import WaitNotices
from rashomon.harness.engine.exchanges import ends_of
from rashomon.harness.engine.traffic import RequestTraffic
from rashomon.harness.history.request_steps import name_of
from rashomon.harness.systems.http.recording import RecordingSettings

_RETRY_SECONDS = 0.5
_IDLE_SECONDS = 1.1
_UNAVAILABLE = (None, 502, 503)


@dataclass(eq=False)
class ReplayedRequest:
    recorded: RecordedRequest
    sent: LiteralRequest
    response: LiteralResponse
    seconds: float
    """How long the request takes. Once the replay has ended, this includes the wait for its late work."""
    before: Checkpoint
    after: Checkpoint
    changes: Changes
    """The effect of the request, once the replay has ended."""
    used_tables: frozenset[str]
    """The unqualified tables that its statements name. An empty name stands for a message that could not be read."""
    written_services: frozenset[str]
    outside_hosts: frozenset[str] = frozenset()
    """The addresses in the description's `outside_hosts` to which the application sent data meanwhile."""
    written_tables: frozenset[WrittenTable] = frozenset()
    divergence: str = ""
    """How the response differs from the recorded response, and the likely cause."""

    @cached_property
    def kinds(self) -> frozenset[ChangeKind]:
        return kinds_of(self.changes)

    @property
    def tables(self) -> set[str]:
        return {kind.table for kind in self.kinds}

    @property
    def is_reading(self) -> bool:
        return self.recorded.request.is_reading


class TrialStage(NamedTuple):
    """A checkpoint, and the requests as they must be sent there."""

    checkpoint: Checkpoint
    requests: dict[RecordedRequest, LiteralRequest]


class RecordingReplay:
    """The latest replay. Its methods can raise `RestoreError`, and whatever `RequestTraffic.sleep` raises."""

    def __init__(
        self,
        recording: Recording,
        settings: RecordingSettings,
        sender: StepSender,
        traffic: RequestTraffic,
        show: Callable[[str], None],
    ) -> None:
        self.recording = recording
        self.sender = sender
        self.checkpoints = ProjectCheckpoints(sender.cluster, sender.databases)
        self.effects = EffectFilter(settings.ignore)
        self.late_work = LateWork(traffic, self.checkpoints.changes, self.effects, settings.quiet_seconds)
        self.requests: dict[RecordedRequest, ReplayedRequest] = {}
        self.read_tables: set[str] = set()
        """The unqualified tables that some request has read. An empty name stands for an unknown message."""
        self.new_tables_by_request: dict[RecordedRequest, tuple[str, ...]] = {}
        """The `new_tables` of the checkpoint after a request, in any replay. Later replays find these tables in place."""
        self.began_ns = 0
        """When the first replay began, as a time of `time.time_ns`."""
        self._stamps_by_request: dict[RecordedRequest, frozenset[ChangeKind]] = {}
        self._keeps_ids = settings.keep_ids
        self._traffic = traffic
        self._show = show
        self._ready_by = time.monotonic() + sender.cluster.ready_seconds
        self._notices = WaitNotices()

    def start(self) -> Checkpoint:
        """Wait for the databases, learn what the idle application writes, and return the initial checkpoint."""
        while True:
            try:
                initial = self.checkpoints.start()
                break
            except NoTablesYet as error:
                if not self._waits_for_start(str(error)):
                    raise
        if any(poll.last.statement.writes for poll in self._traffic.background.values()):
            self._traffic.sleep(_IDLE_SECONDS)
            self.effects.add_late(self.checkpoints.changes())
        return initial

    def run(self, initial: Checkpoint) -> None:
        self.began_ns = time.time_ns()
        self._replay_all(initial)
        if any(request.divergence and asks_for_login(request.response) for request in self.requests.values()):
            self.repeat()  # a token may have expired during the long waits of the first replay
        self.late_work.is_learning = False
        self._learn_activity()

    def hide_request_logs(self) -> None:
        """Stop comparing the tables in which a middleware logs or counts all requests. A fault may omit such an entry."""
        requests = [request for request in self.requests.values() if request.kinds and not request.recorded.is_login]
        if len({request.recorded.route for request in requests}) > 1:
            logs = (possible_request_logs(request.sent.path, request.changes) for request in requests)
            of_reads = [request.kinds for request in requests if request.is_reading]
            of_writes = [request.kinds for request in requests if not request.is_reading]
            self.effects.request_logs = set.intersection(*logs) | counters_of_requests(of_reads, of_writes)
        self._filter_again()

    def _learn_activity(self) -> None:
        """Find out by experiment which stamps are activity: repeat their request, and send a read in its place."""
        tested = set(self.effects.activity)
        for recorded, request in self.requests.items():
            stamps = self._stamps_by_request[recorded] - tested
            if (
                recorded.is_login and recorded.has_password
            ):  # the time of the last login, which may be renewed only rarely
                self.effects.activity |= leading_stamps(request.changes, stamps)
            if not stamps or recorded.has_password or recorded.is_login:
                continue
            tested |= stamps
            if incidental := stamps if request.is_reading else leading_stamps(request.changes, stamps):
                self.effects.activity |= incidental & self._stamps_of(request, request.after)
            if stamps - self.effects.activity and (read := self._nearest_read(recorded)):
                self.effects.activity |= stamps & self._stamps_of(read, request.before)
        self._filter_again()

    def _nearest_read(self, recorded: RecordedRequest) -> ReplayedRequest | None:
        """Return a successful read of the same user, on another route."""
        reads = (
            request
            for other, request in self.requests.items()
            if other.user == recorded.user and other.route != recorded.route
            if request.is_reading and is_success(request.response.status)
        )
        return min(reads, key=lambda read: abs(read.recorded.number - recorded.number), default=None)

    def _stamps_of(self, request: ReplayedRequest, checkpoint: Checkpoint) -> frozenset[ChangeKind]:
        self.checkpoints.restore(checkpoint)
        began = time.time()
        self.send(request.recorded, request.sent)
        return stamps_in(self.checkpoints.changes(), TrialPeriod(began, time.time()))

    def _filter_again(self) -> None:
        for recorded, request in self.requests.items():
            self.requests[recorded] = replace(request, changes=self.effects.apply(request.changes))

    def repeat(self) -> None:
        """Replay the recording again from the initial data, which gives all users new logins."""
        self._replay_all(self.checkpoints.reset())

    def branch(self, start: RecordedRequest, between: Iterable[RecordedRequest], last: RecordedRequest) -> TrialStage:
        """Return the stage of `start` and `last` after only the requests `between` have been replayed in place of `start`."""
        translator = Translator(self.recording)
        for recorded in self.recording.requests[: start.number - 1]:
            translator.learn(recorded, self.requests[recorded].response)
        self.checkpoints.restore(self.requests[start].before)
        for recorded in between:
            response = self.send(recorded, translator.translate(recorded))
            translator.learn(recorded, response)
            if recorded.response.text is None:
                translator.learn_ids(recorded, self.requests[recorded].response, response)
        return TrialStage(self.checkpoints.save(), {start: self.requests[start].sent, last: translator.translate(last)})

    def send(self, recorded: RecordedRequest, request: LiteralRequest) -> LiteralResponse:
        """Send a request outside a trial, and wait for the work that follows it."""
        self._traffic.restart()
        response = send_outside_trial(self.sender, request)
        self._traffic.wait_for_silence(self.late_work.seconds_of(recorded.route))
        return response

    def changes(self, began: float) -> Changes:
        """Return the effect of the requests since the last restore. `began` is a Unix time before the first of them."""
        changes = self.effects.apply(self.checkpoints.changes())
        renewals = renewals_in(changes, TrialPeriod(began, time.time()), self.began_ns / 1e9)
        return self.effects.without_renewals(changes, renewals)

    def outside_hosts_since(self, time_ns: int) -> frozenset[str]:
        """Return the allowed outside addresses that have received data since a time of `time.time_ns`."""
        uses = (use for use in self.sender.cluster.network.outside_uses() if use.last_sent_ns >= time_ns)
        return frozenset(use.connection.address for use in uses if use.connection.decision == "allowed")

    def _replay_all(self, checkpoint: Checkpoint) -> None:
        translator = Translator(self.recording)
        requests = {}
        previous_by_user: dict[str, ReplayedRequest] = {}
        for recorded in self.recording.requests:
            self._show(f"replaying request {recorded.number:,} of {len(self.recording.requests):,}")
            replayed = self._replay(recorded, translator, checkpoint)
            self._compare(replayed, previous_by_user.get(recorded.user), translator)
            previous_by_user[recorded.user] = replayed
            requests[recorded] = replayed
            if replayed.after != checkpoint and replayed.after.new_tables:
                self.new_tables_by_request[recorded] = replayed.after.new_tables
            checkpoint = replayed.after
        for replayed in requests.values():
            replayed.changes = self.effects.apply(replayed.changes)
            replayed.seconds += self.late_work.seconds_of(replayed.recorded.route)
        self.requests = requests
        if not self._keeps_ids:
            self.checkpoints.move_ids()

    def _replay(self, recorded: RecordedRequest, translator: Translator, before: Checkpoint) -> ReplayedRequest:
        traffic = self._traffic
        began = time.monotonic()
        began_ns = time.time_ns()
        sent = translator.translate(recorded)
        response = self._send_when_ready(recorded, sent)
        translator.learn(recorded, response)
        if response.status == 401 != recorded.response.status and translator.translate(recorded) != sent:
            sent = translator.translate(recorded)  # the response has named the scheme of `Authorization`
            response = self._send_when_ready(recorded, sent)
            translator.learn(recorded, response)
        seconds = time.monotonic() - began
        seen = traffic.foreground(self.late_work.wait(recorded, response.status, self.sender.first_replica))
        reads = [message.statement for message in seen if not message.statement.writes]
        self.read_tables |= {unqualified(table) for read in reads for table in read.tables}
        tables = frozenset(unqualified(table) for message in seen for table in message.statement.tables)
        written = frozenset(ends_of(traffic.services, message.link)[1] for message in seen if message.statement.writes)
        changes = self.checkpoints.changes()
        if recorded.is_login or not recorded.has_password:  # the cookie of a sign-up may contain the new user's ID
            self.effects.add_sessions(changes, partial(_is_new_cookie, translator, sent), recorded.is_login)
        if self.late_work.is_learning:
            self._note_stamps(recorded, self.effects.apply(changes), TrialPeriod(began_ns / 1e9, time.time()))
        may_have_written = written or any(changes.values()) or response.header("set-cookie")
        after = self.checkpoints.save() if may_have_written or not sent.is_reading else before
        outside = self.outside_hosts_since(began_ns)
        return ReplayedRequest(
            recorded,
            sent,
            response,
            seconds,
            before,
            after,
            changes,
            tables,
            written,
            outside,
            self._written_tables(seen),
        )

    def _written_tables(self, seen: Iterable[SeenExchange]) -> frozenset[WrittenTable]:
        return frozenset(
            WrittenTable(name_of(ends_of(self._traffic.services, message.link)[1]), table)
            for message in seen
            if message.statement.writes
            for table in message.statement.tables
        )

    def _note_stamps(self, recorded: RecordedRequest, changes: Changes, period: TrialPeriod) -> None:
        renewed = kinds_of(renewals_in(changes, period, self.began_ns / 1e9))
        if recorded.request.is_reading or renewed != kinds_of(changes):
            self.effects.activity |= renewed
        self._stamps_by_request[recorded] = stamps_in(changes, period)

    def _send_when_ready(self, recorded: RecordedRequest, request: LiteralRequest) -> LiteralResponse:
        """Send a request, and repeat it while a service is still starting."""
        watch = self._traffic.watch
        while True:
            watch.take_refusals()
            self._traffic.restart()
            response = send_literal(self.sender, self.sender.first_replica, request)
            if not is_error(response) or is_error(recorded.response) or any(self.checkpoints.changes().values()):
                return response
            is_starting = watch.take_refusals() or (recorded.number == 1 and response.status in _UNAVAILABLE)
            if not (is_starting and self._waits_for_start(f"{recorded.name} got {response.status or 'no response'}")):
                return response

    def _waits_for_start(self, problem: str) -> bool:
        """Wait a moment and return True, unless `ready_seconds` are over."""
        if time.monotonic() >= self._ready_by:
            return False
        self._notices.report(lambda: problem)
        self._traffic.sleep(_RETRY_SECONDS)
        return True

    def _compare(self, replayed: ReplayedRequest, previous: ReplayedRequest | None, translator: Translator) -> None:
        """Note how a response differs. A form that has redirected may show its refusal only on its user's next page."""
        expected = replayed.recorded.response
        if found := difference(expected, replayed.response, is_strict=not replayed.is_reading):
            replayed.divergence = f"{found}: {translator.likely_cause(replayed.recorded, replayed.response)}"
        if previous is None or previous.is_reading or previous.divergence or not replayed.is_reading:
            return
        if previous.response.status not in range(300, 400) or kinds_of(self.effects.apply(previous.changes)):
            return
        if found := difference(expected, replayed.response, is_strict=True):
            cause = translator.likely_cause(previous.recorded, previous.response)
            previous.divergence = f"changed no rows, and the next page {found}: {cause}"


def _is_new_cookie(translator: Translator, sent: LiteralRequest, value: str) -> bool:
    return translator.is_session_value(value) and value not in sent.headers.get("cookie", "")
