"""Injects a kill or a pause while a replica is held at a crash point.

    watch ... a call is held -- after_ms -- inject ==== for_seconds ==== heal ... watch
                                                                          `-- a call of the recovery is held -- inject ...

Unlike other triggers, this one keeps watching a replica while it restarts. `PointOrder` chooses among the points.
"""

from __future__ import annotations

import math
from collections import Counter
from collections.abc import Iterable, Sequence
from contextlib import suppress
from functools import cache

from rashomon.checking.history.point_coverage import PointCoverage
from rashomon.common.crash_points import ANY, HeldCall, PassedPoint, is_selected
from rashomon.common.fault_catalog import fault_traits
from rashomon.faults.cluster import ClusterError
from rashomon.faults.services import services_of
from rashomon.harness.clusters.disks.points import WatchedPoints
from rashomon.harness.engine.clients import Clients
from rashomon.harness.engine.injector import Cause
from rashomon.harness.engine.nemesis import Nemesis
from rashomon.harness.engine.runtime import History
from rashomon.harness.engine.watched_triggers import TriggeredStream, WatchedCluster, most_similar
from rashomon.harness.spec.run import FaultStream, RunSpec
from rashomon.harness.systems.interception import watched_for_points
from rashomon.harness.workloads.client_process import Task, Wait
from rashomon.secrets.redact import redact

_POLL_SECONDS = 0.03
_WARM_UP_SECONDS = 1.0
"""How long the points are only counted at first. That shows which are frequent, and gives the replicas data to lose."""
_MAX_OUTAGE_SECONDS = 2.0
"""After crashing a recovery again and again for this long, only unknown points are held, so that the clients can work."""
_MAX_STALL_SECONDS = 10.0
_CATCH_UP_SECONDS = 2.0
_SECONDS_WITHOUT_POINTS = 8.0

_FREQUENT_COUNT = 10
"""A point that the clients' work passes this often between two faults will come again, so it waits for more data."""
_WORK_SECONDS = 0.4
_PATIENCE_SECONDS = 2.0
"""How long the clients work while a less tried point is awaited. It may occur only during the next recovery."""
_RECENT_SECONDS = 12.0
_ROUNDS_PER_MINOR_TRY = 3
_TRIES_UNTIL_OVERDUE = 60
_POWER_LOSSES_PER_ROUND = 3
"""The tries of a frequent sync. What it loses depends on the current request, and on the state in which the file is left."""


class PointStream(TriggeredStream):
    """The faults of the stream whose trigger has `call`."""

    def __init__(
        self, stream: FaultStream, spec: RunSpec, cluster: WatchedCluster, history: History, clients: Clients
    ) -> None:
        super().__init__("crash points", stream, spec, cluster, history)
        self._activity = clients.activity
        self._clients = clients
        self._avoided = set(self._trigger.avoided)
        self._is_selected = cache(lambda point: point not in self._avoided and is_selected(point, self._trigger.call))
        preferred = list(filter(self._is_selected, self._trigger.preferred))
        self._patterns = [*self._trigger.call, *preferred]
        self._loses_power = all(choice.options.get("power") for choice in stream.choices)
        expects_new = ANY in self._trigger.call
        self._order = PointOrder(self._trigger.postponed, expects_new, preferred, self._loses_power)
        self._other_points: set[str] = set()
        self._used: list[HeldCall] = []
        self._known_kills: dict[str, float] = {}
        self._catching_up: Sequence[str] = ()
        """The replicas that another fault has just kept down. Only they are watched, because their next calls are rare."""
        self._healed_ns = 0
        self._work_began: float | None = 0.0
        """When the clients first changed data after the last fault, or None if they have not yet."""
        self._outage_began = math.inf
        self._crashed_at = 0.0

    def lacks_points(self) -> bool:
        """Return whether the clients have worked for a while without any call that changes a file."""
        has_waited = self._now() > self._stream.first_seconds + _SECONDS_WITHOUT_POINTS
        return has_waited and not (self._order.seen or self._other_points)

    def run(self, nemesis: Nemesis) -> Task[None]:
        problem = None
        try:
            disks = self._cluster.host.real_disks
            assert disks is not None
            points = disks.watch_points(watched_for_points(self._spec, services_of(self._cluster)), self._loses_power)
            try:
                yield from self._use_points(nemesis, points)
            finally:
                points.release(points.replicas)
        except ClusterError as error:
            problem = str(error)
        if self._order.seen or self._other_points:
            coverage = PointCoverage.of(map(redact, self._order.seen), self._used, map(redact, self._other_points))
            self._history.append(coverage.as_event())
        self._note_end(problem)

    def _use_points(self, nemesis: Nemesis, points: WatchedPoints) -> Task[None]:
        began = self._now()
        delay_seconds = max(self._stream.first_seconds, _WARM_UP_SECONDS)
        while not (yield Wait(delay_seconds)):
            delay_seconds = _POLL_SECONDS
            if self._clients.is_preparing():  # the run's duration begins afterwards
                began = self._now()
            if ANY in self._trigger.call:
                yield from self._follow_other_kills(nemesis, points)
            self._select(points, self._catching_up or points.replicas)
            held = min(points.held(), key=lambda held: self._order.rank(held.point), default=None)
            if held is None:
                continue
            if not self._should_trigger(held.replica):
                self._unused += 1
                points.release([held.replica])
            elif self._is_any_replica_down():
                # A second outage could stop the cluster, and the first replica would have nothing to catch up with.
                self._unused += 1
                points.release(points.replicas)
                yield from self._await_restarts()
                delay_seconds = 0
            else:
                yield from self._use(nemesis, points, began, held)
                delay_seconds = self._trigger.cooldown_seconds

    def _follow_other_kills(self, nemesis: Nemesis, points: WatchedPoints) -> Task[None]:
        killed = [name for name in points.replicas if nemesis.killed_at.get(name) != self._known_kills.get(name)]
        self._known_kills |= {name: nemesis.killed_at[name] for name in killed}
        if 0 < len(killed) < len(points.replicas):
            self._catching_up = killed
            points.release(points.replicas)
            yield from self._await_restarts()
        elif self._worked_seconds() > _CATCH_UP_SECONDS:
            self._catching_up = ()

    def _await_restarts(self) -> Task[None]:
        while self._is_any_replica_down() and not (yield Wait(_POLL_SECONDS)):
            pass
        self._outage_began = math.inf
        self._wait_for_work()

    def _use(self, nemesis: Nemesis, points: WatchedPoints, began: float, held: HeldCall) -> Task[None]:
        """Inject and heal a fault at a held call."""
        held_ns = self._history.now()
        is_recovering = self._is_recovering(nemesis, held.replica)
        choice = self._choose_fault()
        hits_all = choice.options.get("target") == "all"
        targets = points.replicas if hits_all else [held.replica]
        others = [replica for replica in points.replicas if replica != held.replica]
        if hits_all:  # replicas that stop at the same point cannot repair each other
            points.release({*others} - {other.replica for other in points.held() if other.point == held.point})
            points.select(others, [held.point])
        else:
            points.release(others)
        is_stopped = yield Wait(0 if is_recovering else self._trigger.after_ms / 1000)
        planned = self._plan(choice, began, None if hits_all else held.replica)
        if is_stopped or planned is None or held not in points.held():  # another fault may have killed the replica
            points.release(points.replicas)
            return
        recorded = held._replace(point=redact(held.point), is_recovering=is_recovering)

        def watch_recovery() -> None:
            self._injected += 1
            self._used.append(recorded)
            self._known_kills |= {name: nemesis.killed_at[name] for name in targets if name in nemesis.killed_at}
            self._crashed_at = self._now()
            self._outage_began = min(self._outage_began, self._crashed_at)
            self._wait_for_work()
            with suppress(ClusterError):  # the next request reports it, after the fault has been healed
                self._count_passes(points)
                self._order.add_try(held.point, self._now(), is_recovering)
                points.release(points.replicas)
                if fault_traits(choice.fault).kills_target and not self._trigger.cooldown_seconds:
                    self._select(points, targets)

        event = f"{held.replica} was held {recorded.position}"
        cause = Cause(event, held_ns, self._cluster_for(planned), held=recorded)
        yield from nemesis.inject_after(planned, cause, when_injected=watch_recovery)
        self._wait_for_work()

    def _select(self, points: WatchedPoints, replicas: Sequence[str]) -> None:
        self._count_passes(points)
        worked_seconds = self._worked_seconds()
        self._order.forget_bursts(self._now(), worked_seconds)
        if ANY in self._trigger.call and self._clients.is_preparing():
            # Crashes at frequent points, or in each recovery, would leave no time to write the ballast.
            skipped = self._order.all_but_new() | self._avoided
            points.select(replicas, self._patterns if worked_seconds else (), skipped, is_eager=True)
            return
        if self._catching_up:
            skipped = self._order.all_but_new()
        elif self._crashed_at < self._outage_began + _MAX_OUTAGE_SECONDS:
            skipped = self._order.skipped(self._now(), worked_seconds)
        else:  # a point that appears only now may not come again
            skipped = self._order.known
        skipped -= self._order.overdue
        points.select(replicas, self._patterns, skipped | self._avoided, is_eager=bool(self._catching_up))

    def _count_passes(self, points: WatchedPoints) -> None:
        for passed in points.take_passed():
            if self._is_selected(passed.point):
                self._order.add_passes(passed, self._now(), is_working=self._work_began is not None)
            else:
                self._other_points.add(passed.point)

    def _wait_for_work(self) -> None:
        self._healed_ns = self._history.now()
        self._work_began = None

    def _worked_seconds(self) -> float:
        if self._work_began is None:
            change = self._activity.latest_change()
            has_changed = change is not None and change.called >= self._healed_ns
            if not has_changed and self._now() < self._healed_ns / 1e9 + _MAX_STALL_SECONDS:
                return 0.0
            self._work_began = self._now()
            self._outage_began = math.inf
        return self._now() - self._work_began

    def _is_recovering(self, nemesis: Nemesis, replica: str) -> bool:
        if replica not in nemesis.killed_at or self._cluster.last_status(replica) is not None:
            return False
        return not self._activity.has_served(replica, since=nemesis.killed_at[replica] * 1e9)

    def _is_any_replica_down(self) -> bool:
        return any(self._cluster.state(replica) == "down" for replica in self._cluster.known_members)

    def _why_never(self, problem: str | None) -> str:
        sentence = f"{self._faults} was never triggered while waiting for a crash point"
        if problem:
            return f"{sentence}: {problem}"
        if self._unused or self._order.seen:
            return f"{sentence}: the point was reached only while the trigger was inactive, so make the run longer"
        if not self._other_points:
            return f"{sentence}: no call changed a replica's files, and writes through memory mappings have no points"
        similar = most_similar(self._trigger.call[0], sorted(self._other_points))
        return f"{sentence}; the most similar points were: " + ", ".join(f'"{redact(point)}"' for point in similar)


class PointOrder:
    """Counts how often each point was passed and tried. A point that has never been seen is never skipped."""

    def __init__(
        self, postponed: Iterable[str], expects_new: bool, preferred: Iterable[str] = (), loses_power: bool = False
    ) -> None:
        """With `expects_new`, minor points and repetitions wait as long as new points keep appearing."""
        self._tries = Counter(set(postponed))
        self._expects_new = expects_new
        self._loses_power = loses_power
        self._preferred = set(preferred)
        self._passes: Counter[str] = Counter()
        self._passes_since_try: Counter[str] = Counter()
        self._frequent: set[str] = set()
        self._is_minor_by_point: dict[str, bool] = {}
        self._seen_at: dict[str, float] = {}
        self._interrupted: set[str] = set()
        """The points that were not passed since their last try. The calls after them may still be unknown."""
        self._tried_in_recovery: set[str] = set()
        self._second_chances: set[str] = set()
        """The points that also occur in normal work. Their try in a recovery may have met redundant files."""
        self._tries_in_run = 0
        self._last_new_at = 0.0
        """When a point was last tried for the first time."""

    @property
    def seen(self) -> list[str]:
        return list(self._seen_at)

    @property
    def known(self) -> set[str]:
        """The points that were seen or postponed."""
        return {*self._tries, *self._seen_at}

    @property
    def overdue(self) -> set[str]:
        """The untried points that are preferred, or that a long run has seen.

        Some come only after a particular crash, so they must not wait.
        """
        is_long = self._tries_in_run >= _TRIES_UNTIL_OVERDUE
        return self._preferred | {point for point in self._seen_at if is_long and not self._tries[point]}

    def add_passes(self, passed: PassedPoint, now: float, is_working: bool) -> None:
        """Count passes. `is_working` says whether the clients have changed data since the last fault."""
        point = passed.point
        self._passes[point] += passed.times
        self._seen_at[point] = now
        self._interrupted.discard(point)
        self._is_minor_by_point[point] = passed.is_minor and self._is_minor_by_point.get(point, self._expects_new)
        if is_working and point in self._tried_in_recovery and point not in self._second_chances:
            self._second_chances.add(point)
            self._tries[point] -= 1
        if is_working:
            self._passes_since_try[point] += passed.times
            if self._passes_since_try[point] >= _FREQUENT_COUNT:
                self._frequent.add(point)

    def add_try(self, point: str, now: float, is_recovering: bool = False) -> None:
        if is_recovering and not self._tries[point]:
            self._tried_in_recovery.add(point)
        if not self._turn(point):
            self._last_new_at = now
        self._tries[point] += 1
        self._tries_in_run += 1
        self._preferred.discard(point)
        self._seen_at[point] = now
        self._interrupted.add(point)
        self._passes_since_try.clear()

    def forget_bursts(self, now: float, worked_seconds: float) -> None:
        """Stop treating points as frequent that came only early in the work, because they would wait forever."""
        if worked_seconds >= _PATIENCE_SECONDS:
            self._frequent = {point for point in self._frequent if now - self._seen_at[point] <= _PATIENCE_SECONDS / 2}

    def rank(self, point: str) -> tuple[float, int]:
        """Return a key that sorts the most urgent point first."""
        return self._turn(point), self._passes[point]

    def _turn(self, point: str) -> float:
        """Return the round in which a point is due. A frequent point is never minor, because requests wait for its call."""
        if self._loses_power and point in self._frequent and point.startswith("sync "):
            return self._tries[point] // _POWER_LOSSES_PER_ROUND
        is_minor = self._is_minor_by_point.get(point) and point not in self._frequent
        return _ROUNDS_PER_MINOR_TRY * self._tries[point] + 0.5 if is_minor else self._tries[point]

    def all_but_new(self) -> set[str]:
        """Return the points that are frequent, minor, or have been tried."""
        return self._frequent | {point for point in self.known if self._turn(point)}

    def skipped(self, now: float, worked_seconds: float) -> set[str]:
        """Return the points that have to wait. The clients have worked for `worked_seconds` since the last fault."""
        if worked_seconds >= 2 * _PATIENCE_SECONDS:
            return set()
        recent = [point for point, seen_at in self._seen_at.items() if now - seen_at <= _RECENT_SECONDS]
        fewest = min((self._turn(point) - (point in self._interrupted) for point in recent), default=0)
        if self._expects_new and now - self._last_new_at <= 2 * _PATIENCE_SECONDS:
            fewest = 0
        skipped = {point for point in self.known if self._turn(point) > fewest}
        if worked_seconds < _WORK_SECONDS:
            return skipped | self._frequent
        if worked_seconds >= _PATIENCE_SECONDS:
            current = [point for point in self._frequent if now - self._seen_at[point] <= _WORK_SECONDS]
            skipped.discard(min(current, key=self.rank, default=""))
        return skipped
