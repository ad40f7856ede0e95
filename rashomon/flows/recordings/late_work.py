"""Learns during the replay which work follows the response of each route.

Trials wait for a worker service, and for writes that follow promptly. What the server itself writes much later, as from a queue
in its memory, is ignored, because waiting for it would make every trial take seconds. It is waited for only if some request
also writes the same data before its response.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Callable, Sequence
from dataclasses import dataclass, field

from rashomon.flows.checkers.harmless import unqualified
from rashomon.flows.checkers.refusals import is_success
from rashomon.flows.har.exchanges import RecordedRequest
from rashomon.flows.quiet_period import FIRST_QUIET_SECONDS, FixedQuietPeriod, QuietPeriod
from rashomon.flows.recordings.effects import Changes, EffectFilter
from rashomon.harness.clusters.networks.exchange_watch import SeenExchange
from rashomon.harness.engine.traffic import MIN_QUIET_SECONDS, RequestTraffic

_LATE_SECONDS = 2.2
_MAX_LONG_WAITS = 60
_MARGIN = 1.5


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
