"""Replays a recording with this run's cookies and tokens, and sets a checkpoint after each request that writes.

This module also recognizes the times of a user's last activity. A middleware commits such a time separately, also if the
request then fails.

A *stamp* is an update that only sets columns to the current time. A stamp such as `redeemed_at` is the effect of its request.
A stamp is activity if a successful read sets it too, or if a request that is repeated renews it before its other changes.
So is the stamp with which a login begins.

This module also learns during the replay which work follows the response of each route.

Trials wait for a worker service, and for writes that follow promptly. What the server itself writes much later, as from a queue
in its memory, is ignored, because waiting for it would make every trial take seconds. It is waited for only if some request
also writes the same data before its response.
"""

from __future__ import annotations

import time
from collections import defaultdict
from collections.abc import Callable, Iterable, Sequence
from dataclasses import dataclass, field, replace
from functools import cached_property, partial
from typing import NamedTuple

from rashomon.checking.history.operations import grouped
from rashomon.checking.history.request_steps import name_of
from rashomon.flows.checkers.harmless import unqualified
from rashomon.flows.checkers.refusals import is_success
from rashomon.flows.checkers.times import unix_seconds
from rashomon.flows.checkpoints.project import Checkpoint, NoTablesYet, ProjectCheckpoints, WrittenTable
from rashomon.flows.database.journal import RowChange
from rashomon.flows.database.value_changes import TrialPeriod
from rashomon.flows.har.divergence import asks_for_login, difference
from rashomon.flows.har.exchanges import LiteralRequest, LiteralResponse, RecordedRequest, Recording
from rashomon.flows.har.translation import Translator
from rashomon.flows.quiet_period import FIRST_QUIET_SECONDS, FixedQuietPeriod, QuietPeriod
from rashomon.flows.recordings.effects import (
    ChangeKind,
    Changes,
    EffectFilter,
    columns_of,
    counters_of_requests,
    kinds_of,
    possible_request_logs,
)
from rashomon.flows.recordings.sending import is_error, send_literal, send_outside_trial
from rashomon.flows.steps import StepSender
from rashomon.harness.clusters.networks.exchange_watch import SeenExchange
from rashomon.harness.clusters.waiting import WaitNotices
from rashomon.harness.engine.exchanges import ends_of
from rashomon.harness.engine.traffic import MIN_QUIET_SECONDS, RequestTraffic
from rashomon.harness.systems.http.flows import RecordingSettings

_RETRY_SECONDS = 0.5
_IDLE_SECONDS = 1.1
_UNAVAILABLE = (None, 502, 503)

_LATE_SECONDS = 2.2
_MAX_LONG_WAITS = 60
_MARGIN = 1.5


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


def stamps_in(changes: Changes, period: TrialPeriod) -> frozenset[ChangeKind]:
    """Return the columns that were stamped during a period."""
    return kinds_of({service: [row for row in rows if _is_stamp(row, period)] for service, rows in changes.items()})


def leading_stamps(changes: Changes, stamps: frozenset[ChangeKind]) -> frozenset[ChangeKind]:
    """Return the stamps that precede the other changes of a request. There are none if it only stamps."""
    if kinds_of(changes) <= stamps:
        return frozenset()
    return stamps & kinds_of({service: rows[:1] for service, rows in changes.items()})


def renewals_in(changes: Changes, period: TrialPeriod, run_began: float) -> Changes:
    """Return the changes of the rows in which only a stamp of this run was renewed."""
    return {service: _renewals(rows, period, run_began) for service, rows in changes.items()}


def _renewals(changes: Sequence[RowChange], period: TrialPeriod, run_began: float) -> list[RowChange]:
    changes_by_row = grouped(filter(columns_of, changes), lambda change: (change.table, change.key))
    renewed = (row for row in changes_by_row.values() if all(_renews(change, period, run_began) for change in row))
    return [change for row in renewed for change in row]


def _is_stamp(change: RowChange, period: TrialPeriod) -> bool:
    if change.old is None or change.new is None:
        return False
    return all(period.includes(change.new[column]) for column in columns_of(change))


def _renews(change: RowChange, period: TrialPeriod, run_began: float) -> bool:
    def step_seconds(column: str) -> float:
        old, new = (unix_seconds((version or {}).get(column)) or 0.0 for version in (change.old, change.new))
        return new - old

    shortest_step = period.began - period.ended - 1  # a request that was held stores an earlier time
    longest_step = period.ended - run_began + 1
    steps = map(step_seconds, columns_of(change))
    return _is_stamp(change, period) and all(shortest_step <= step <= longest_step for step in steps)


@dataclass
class _RouteWork:
    has_worker: bool = False
    delay_by_table: dict[str, float] = field(default_factory=dict)
    """The longest time from a response to a write, in seconds."""


class LateWork:
    """The work that follows each route. `changes` returns the rows that have changed since the last checkpoint."""

    def __init__(
        self, traffic: RequestTraffic, changes: Callable[[], Changes], effects: EffectFilter, stated_seconds: float
    ) -> None:
        self._traffic = traffic
        self._changes = changes
        self._effects = effects
        self._stated_seconds = max(stated_seconds, MIN_QUIET_SECONDS)
        self._work_by_route = defaultdict[str, _RouteWork](_RouteWork)
        self._period_by_route: dict[str, QuietPeriod] = {}
        self.is_learning = True
        self._long_waits = 0
        self._watched: set[tuple[str, bool]] = set()
        """The routes that have had a long wait, each with whether the request had sent a write."""

    def wait(self, recorded: RecordedRequest, status: int | None, replica: str) -> list[SeenExchange]:
        """Wait for the work after a response of the replay, and return all messages of the request."""
        traffic = self._traffic
        responded = traffic.now()
        route = recorded.route
        if not self.is_learning:
            return traffic.wait_for_silence(self.seconds_of(route))
        is_reading = recorded.request.is_reading
        writes = self._writes_in(traffic.seen())
        if writes and not is_reading:  # a page that marks notifications as read is no reason to wait for them
            self._effects.add_prompt(
                self._changes(), {unqualified(table) for write in writes for table in write.statement.tables}
            )
        seen = traffic.wait_for_silence(self.seconds_of(route))
        has_written = bool(self._writes_in(seen))
        may_wait_long = not is_reading and self._long_waits < _MAX_LONG_WAITS
        work = self._work_by_route[route]
        # A late write must not fall into the next request, where it would pass for a prompt write.
        may_spill = may_wait_long and work.delay_by_table and not work.has_worker
        if not has_written and (is_reading or not is_success(status)):
            return seen
        if (route, has_written) in self._watched and not may_spill:
            return seen
        self._watched.add((route, has_written))
        seen = traffic.wait_for_silence(FIRST_QUIET_SECONDS + traffic.polling_seconds())
        if may_wait_long:
            self._long_waits += 1
            seen = self._wait_long(len(seen), replica)
        self._learn(work, seen, responded, replica)
        return seen

    def has_work(self, route: str) -> bool:
        return self._work_by_route[route].has_worker or bool(self._delays(route))

    def seconds_of(self, route: str) -> float:
        """Return the silence after which the work of a route is finished."""
        if not self.has_work(route):
            return self._stated_seconds
        return max(self._stated_seconds, FIRST_QUIET_SECONDS, *self._delays(route))

    def period_of(self, route: str) -> QuietPeriod:
        kind = QuietPeriod if self.has_work(route) else FixedQuietPeriod
        return self._period_by_route.setdefault(route, kind(self._traffic, self.seconds_of(route)))

    def _writes_in(self, seen: Sequence[SeenExchange]) -> list[SeenExchange]:
        return [sent for sent in self._traffic.foreground(seen) if sent.statement.writes]

    def _delays(self, route: str) -> list[float]:
        delays = self._work_by_route[route].delay_by_table.items()
        return [_MARGIN * seconds for table, seconds in delays if not self._effects.hides_late_writes(table)]

    def _wait_long(self, prompt_messages: int, replica: str) -> list[SeenExchange]:
        traffic = self._traffic
        prompt = self._changes()
        traffic.sleep(_LATE_SECONDS - FIRST_QUIET_SECONDS)
        seen = traffic.wait_for_silence(MIN_QUIET_SECONDS)
        late_writes = [sent for sent in seen[prompt_messages:] if sent.statement.writes]
        has_prompt_effect = any(self._effects.apply(prompt).values())
        if has_prompt_effect and not traffic.links_of_workers(late_writes, replica):
            entries = {change.entry for rows in prompt.values() for change in rows}
            for service, rows in self._changes().items():
                self._effects.add_late({service: [change for change in rows if change.entry not in entries]})
        return seen

    def _learn(self, work: _RouteWork, seen: Sequence[SeenExchange], responded: int, replica: str) -> None:
        traffic = self._traffic
        writes = self._writes_in(seen)
        work.has_worker |= bool(traffic.links_of_workers(writes, replica))
        for sent in writes:
            if (delay := (traffic.time_of(sent) - responded) / 1e9) > 0:
                for table in filter(None, sent.statement.tables):
                    work.delay_by_table[table] = max(delay, work.delay_by_table.get(table, 0.0))
