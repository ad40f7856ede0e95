"""Failed compare-and-sets of a register: at some moment of its interval, each found another value than it expected.

`clusters` has shown that the chains of clusters can be ordered. Now the order must also suit each failed cas: the
cluster of the value that it expected must not cover its whole interval.

    write 1              |==|
    cas 1 -> 2: false          |=======|             here the register once held another value than 1,
    write 3                       |===========|      so write 3 takes effect before the cas returns,
    read -> 1                              |==|      and this read contradicts it: not linearizable

1. Most failed cas suit every order of the chains: the cluster surely begins after the call, or surely ends before the return.
2. If the cluster surely covers the whole interval, as above, that is a contradiction.
3. For the others a schedule is built, which says when each cluster begins, and then verified.

The schedule is built in a sweep through time. Each chain begins as late as possible, when its first operation returns. Two
events leave a choice, and each choice makes another partial schedule:

- A chain whose calls are all in the past reaches its deadline. It begins now, or it is inserted right before the current chain.
- A failed cas is about to return, and its own cluster has covered its whole interval so far. Another cluster must begin: the
  next one of the same chain, else a chain whose calls are all in the past, else a crashed write that nobody saw, else a chain
  that still has calls to come.

Only the most promising partial schedules are kept, so the sweep may miss a schedule. If none is left, and no other cluster
could begin in the interval at all, that is a contradiction. Otherwise the algorithm is `Undecided`, and the search decides.

Clusters begin in GAPS between events. Gap g lies just before event g: a cluster that begins there can contain operations that
return at g or later, and the cluster before it those that were called before g.
"""

from __future__ import annotations

from bisect import bisect_left, bisect_right
from collections.abc import Callable, Hashable, Iterable, Iterator, Sequence
from dataclasses import dataclass, replace
from itertools import accumulate, count
from operator import attrgetter
from typing import Any

from rashomon.harness.checkers.linearizable.decision import Contradiction, Undecided
from rashomon.harness.checkers.models.register.clusters import (
    Chain,
    FailedCas,
    RegisterHistory,
    ValueCluster,
    is_failed_cas,
    is_writer,
    observed_values,
    written_value,
)
from rashomon.harness.checkers.models.register.late_schedule import late_schedule
from rashomon.harness.history.operations import NEVER, HistoryOperation

_WIDTHS = (1, 4, 64)
"""How many partial schedules a sweep keeps. The first sweep is the fastest, and finds a schedule for most histories."""
_ALWAYS_THERE = "a cas failed although its expected value was there all the time"

Schedule = list[tuple[Any, ValueCluster]]
"""The gap in which each cluster begins, in order. The first cluster is that of the initial value."""


def check_failed_cas(history: RegisterHistory) -> None:
    """Raise `Contradiction` if no order of the chains suits the failed cas, and `Undecided` if none was found."""
    if not history.failed_cas or _late_schedule(history) is not None:
        return
    failed_cas = _depending_on_order(history)
    for failed in failed_cas:
        if _is_impossible(failed):
            raise Contradiction(_ALWAYS_THERE, _proof(history, failed))
    _find_schedule(history, failed_cas)


def linearize_clusters(history: RegisterHistory) -> list[HistoryOperation]:
    """Return the operations in an order that explains them. Call `check_failed_cas` first. Raises `Undecided`."""
    schedule = _late_schedule(history) or _find_schedule(history, _depending_on_order(history))
    place_of = {cluster: place for place, (_, cluster) in enumerate(schedule)}
    gaps = [gap for gap, _ in schedule]
    entries: list[tuple[int, int, HistoryOperation]] = []
    for operation in history.budget.checking(history.operations):
        if is_writer(operation):
            cluster = history.cluster_of[written_value(operation)]
            if cluster in place_of:
                entries.append((place_of[cluster], -1, operation))
        elif operation.type == "ok" and not is_failed_cas(operation):
            (value,) = observed_values(operation)
            entries.append((place_of[history.cluster_of[value]], operation.began, operation))
        elif operation.type == "ok":
            expected = history.cluster_of.get(observed_values(operation)[0])
            place = _place_of_failed_cas(operation, None if expected is None else place_of.get(expected), gaps)
            entries.append((place, operation.began, operation))
    entries.sort(key=lambda entry: entry[:2])
    return [operation for _, _, operation in entries]


def _place_of_failed_cas(failed: HistoryOperation, expected: int | None, gaps: Sequence[int]) -> int:
    """Return a place in the schedule at which the cas finds another value than that at the place `expected`."""
    place = bisect_right(gaps, failed.began + 1) - 1
    if place != expected:
        return place
    # `verify` ensures: the cluster before it is still there right after the call, or the next one begins before the return.
    return place - 1 if gaps[place] == failed.began + 1 else place + 1


def _late_schedule(history: RegisterHistory) -> Schedule | None:
    """Return a verified schedule if the first attempt finds one."""
    schedule = late_schedule(history)
    return schedule if schedule is not None and verify(history, schedule) is None else None


def _find_schedule(history: RegisterHistory, failed_cas: Sequence[FailedCas]) -> Schedule:
    """Return a verified schedule. Raises `Contradiction` or `Undecided`."""
    problem = ""
    for width in _WIDTHS:
        try:
            schedule = _Sweep(history, failed_cas, width).run()
            problem = verify(history, schedule) or ""
            if not problem:
                return schedule
        except Undecided as undecided:
            problem = str(undecided)
    raise Undecided(problem)


def _depending_on_order(history: RegisterHistory) -> list[FailedCas]:
    """Return the failed cas that some order of the chains might contradict.

    The others suit every order. Either their cluster surely begins after the call, or it surely ends before the return, because
    the next cluster of its chain, or a chain that surely comes later, begins before that.
    """
    chains = sorted((c for c in history.chains if c.head.writer is not None), key=lambda c: c.head.begins_after)
    begins_after = [chain.head.begins_after for chain in chains]
    first_return_from = list(accumulate((chain.first_return for chain in reversed(chains)), min, initial=NEVER))
    first_return_from.reverse()
    depending = []
    for failed in history.failed_cas:
        cluster = failed.cluster
        suits_every_order = cluster.happened and (
            cluster.begins_after > failed.call
            or (cluster.successor is not None and cluster.successor.begins_before < failed.returned)
            or first_return_from[bisect_right(begins_after, cluster.begins_before)] < failed.returned
        )
        if not suits_every_order:
            depending.append(failed)
    return depending


def _is_impossible(failed: FailedCas) -> bool:
    """Return whether the cluster surely began before the call, and surely ended after the return."""
    cluster = failed.cluster
    if not cluster.happened or cluster.begins_before >= failed.call:
        return False
    next_begins = cluster.successor.begins_after if cluster.successor is not None else -1
    return max(cluster.last_call_so_far, next_begins) > failed.returned


def _proof(history: RegisterHistory, failed: FailedCas) -> list[HistoryOperation]:
    """Return operations that prove that the cas can't have failed.

    They are the cas, all operations from the write of the expected value to the return of the cas, later operations that saw
    this value, and for each value seen in these operations the first return that shows it.
    """
    writer = failed.cluster.writer
    since = -1 if writer is None else writer.began
    effective = [
        operation
        for operation in history.operations
        if not is_failed_cas(operation) and (operation.type == "ok" or operation.f != "read")
    ]
    near = [
        operation
        for operation in effective
        if (operation.began < failed.returned and (operation.ended is None or operation.ended > since))
        or (
            operation.began > failed.returned
            and failed.cluster in map(history.cluster_of.get, observed_values(operation))
        )
    ]
    values = {value for operation in near for value in (*observed_values(operation), *_written(operation))}
    chains = {cluster.chain for value in values if (cluster := history.cluster_of.get(value)) is not None}
    return [
        failed.operation,
        *near,
        *history.operations_at(*(chain.first_return for chain in chains if chain is not None)),
    ]


def _written(operation: HistoryOperation) -> list[Hashable]:
    return [written_value(operation)] if is_writer(operation) else []


_Entries = tuple[Any, int, ValueCluster] | None
"""The entries (gap, cluster) of a schedule as a linked list, from the last to the first. Schedules share beginnings."""

_Event = tuple[Any, int, int, Callable[[Any, int], None], Any]
"""Position, rank and number, to sort by; then the method to call, and its first argument."""


@dataclass(slots=True, eq=False)
class _PartialSchedule:
    """A schedule of everything up to now."""

    cluster: ValueCluster
    """The current cluster: its value is what the register holds now."""
    since: int
    """The gap in which the current cluster began."""
    chain_since: int
    """The gap in which the current chain began."""
    earlier: _Entries
    """The entries of earlier chains."""
    current: _Entries
    """The entries of the current chain."""
    ahead: frozenset[Chain]
    """Chains that began before their deadline, which is still to come."""
    fillers: frozenset[ValueCluster]
    """Crashed writes and cas whose value nobody saw, used only to let a failed cas find another value."""

    def enter(self, cluster: ValueCluster, gap: int) -> _PartialSchedule:
        """Go on to a cluster of the current chain."""
        current = (self.current, gap, cluster)
        return _PartialSchedule(cluster, gap, self.chain_since, self.earlier, current, self.ahead, self.fillers)

    def begin(self, head: ValueCluster, gap: int) -> _PartialSchedule:
        """Finish the current chain, and begin another one with its first cluster."""
        done = self.finish(gap)
        earlier = _join(done.earlier, done.current)
        return _PartialSchedule(head, gap, gap, earlier, (None, gap, head), done.ahead, done.fillers)

    def finish(self, gap: int) -> _PartialSchedule:
        """Go through all clusters that are left of the current chain."""
        schedule = self
        while schedule.cluster.successor is not None:
            schedule = schedule.enter(schedule.cluster.successor, gap)
        return schedule

    def insert(self, chain: Chain) -> _PartialSchedule:
        """Put a whole chain right before the current one."""
        earlier = self.earlier
        for cluster in chain.clusters:
            earlier = (earlier, self.chain_since, cluster)
        return replace(self, earlier=earlier)

    def is_locked(self, gap: int) -> bool:
        """Return whether the current chain has calls still to come, so that no other chain may begin."""
        chain = self.cluster.chain
        return chain is not None and chain.last_call >= gap

    def schedule(self) -> Schedule:
        return _as_list(_join(self.earlier, self.current))


def _as_list(entries: _Entries) -> Schedule:
    schedule = []
    while entries is not None:
        entries, gap, cluster = entries
        schedule.append((gap, cluster))
    schedule.reverse()
    return schedule


def _join(earlier: _Entries, current: _Entries) -> _Entries:
    if current is not None and current[0] is None:
        return (earlier, current[1], current[2])
    for gap, cluster in _as_list(current):
        earlier = (earlier, gap, cluster)
    return earlier


class _Sweep:
    """Builds a schedule as the module describes, keeping at most `width` partial schedules."""

    def __init__(self, history: RegisterHistory, failed_cas: Sequence[FailedCas], width: int) -> None:
        self.history = history
        self.failed_cas = failed_cas
        self.width = width
        initial = history.cluster_of[history.initial]
        first = _PartialSchedule(initial, -1, -1, None, (None, -1, initial), frozenset(), frozenset())
        self.schedules = [first]
        self.waiting: set[Chain] = set()
        """Chains that may begin now, and whose deadline is still to come."""
        self.by_deadline = sorted(history.chains, key=attrgetter("first_return"))
        self.deadlines = [chain.first_return for chain in self.by_deadline]
        self.future_fillers = sorted(
            (cluster for cluster in history.cluster_of.values() if not cluster.happened),
            key=attrgetter("began"),
            reverse=True,
        )
        """Crashed writes and cas whose value nobody saw and whose call is still to come. The next one is last."""
        self.spare_writes: list[ValueCluster] = []
        self.spare_cas: dict[ValueCluster, list[ValueCluster]] = {}

    def run(self) -> Schedule:
        for number, (position, _, _, handle, subject) in enumerate(self._events()):
            if number % 1024 == 0:
                self.history.budget.check()
            handle(subject, position)
            if len(self.schedules) > 1:
                self._keep_best()
        last = self.schedules[0]
        for chain in self.waiting:
            if chain not in last.ahead:
                last = last.begin(chain.head, max(last.since, chain.last_call + 1, last.cluster.last_call_so_far + 1))
        return last.finish(max(last.since, last.cluster.chain.last_call + 1 if last.cluster.chain else 0)).schedule()

    def _events(self) -> list[_Event]:
        events: list[_Event] = []
        number = count()
        # Bound once: each access to a method makes an object.
        may_begin, deadline, successor = self._on_may_begin, self._on_deadline, self._on_successor
        for chain in self.history.budget.checking(self.history.chains):
            if chain.head.writer is not None:
                events.append((chain.head.begins_after + 1, 0, next(number), may_begin, chain))
                if chain.first_return < NEVER:
                    events.append((chain.first_return, 1, next(number), deadline, chain))
            for cluster in chain.clusters[1:]:
                if cluster.begins_before < NEVER:
                    events.append((cluster.begins_before, 2, next(number), successor, cluster))
        for failed in self.failed_cas:
            events.append((failed.returned, 3, next(number), self._on_failed_cas, failed))
        events.sort()  # the numbers differ, so methods are never compared
        return events

    def _on_may_begin(self, chain: Chain, gap: int) -> None:
        self.waiting.add(chain)

    def _on_deadline(self, chain: Chain, gap: int) -> None:
        self.waiting.discard(chain)
        schedules: list[_PartialSchedule] = []
        for schedule in self.schedules:
            if chain in schedule.ahead:
                schedules.append(replace(schedule, ahead=schedule.ahead - {chain}))
                continue
            if not schedule.is_locked(gap):
                schedules.append(self._begin(schedule, chain, gap))
            if chain.last_call < schedule.chain_since:
                schedules.append(schedule.insert(chain))
        self._go_on(schedules, "two chains can't be kept apart")

    def _on_successor(self, cluster: ValueCluster, gap: int) -> None:
        self.schedules = [
            schedule.enter(cluster, gap)
            if schedule.cluster.chain is cluster.chain and schedule.cluster.place_in_chain < cluster.place_in_chain
            else schedule
            for schedule in self.schedules
        ]

    def _on_failed_cas(self, failed: FailedCas, gap: int) -> None:
        schedules: list[_PartialSchedule] = []
        for schedule in self.schedules:
            if schedule.cluster is failed.cluster and schedule.since <= failed.call:
                schedules.extend(self._with_another_cluster(schedule, gap))
            else:
                schedules.append(schedule)
        if not schedules:
            self._raise_if_impossible(failed)
        self._go_on(schedules, "no other cluster was found that can begin before a failed cas returns")
        self._remove_used_fillers()

    def _remove_used_fillers(self) -> None:
        """If only one schedule is left, remove the fillers that it used for good, which saves looking through them again."""
        (schedule, *others) = self.schedules
        if schedule.fillers and not others:
            for cluster in schedule.fillers:
                if cluster.is_cas:
                    self.spare_cas[self.history.cluster_of[cluster.replaced_value]].remove(cluster)
                else:
                    self.spare_writes.remove(cluster)
            self.schedules = [replace(schedule, fillers=frozenset())]

    def _go_on(self, schedules: list[_PartialSchedule], otherwise: str) -> None:
        if not schedules:
            raise Undecided(otherwise)
        self.schedules = schedules

    def _keep_best(self) -> None:
        """Of schedules that differ only in when their cluster began, keep the latest. Of the rest, keep the `width` best."""
        latest: dict[tuple[ValueCluster, frozenset[Chain], frozenset[ValueCluster]], _PartialSchedule] = {}
        for schedule in self.schedules:
            key = (schedule.cluster, schedule.ahead, schedule.fillers)
            if key not in latest or latest[key].since < schedule.since:
                latest[key] = schedule
        kept = list(latest.values())
        if len(kept) > self.width:
            kept.sort(key=lambda schedule: (-schedule.since, len(schedule.ahead) + len(schedule.fillers)))
            del kept[self.width :]
        self.schedules = kept

    def _begin(self, schedule: _PartialSchedule, chain: Chain, gap: int) -> _PartialSchedule:
        """Begin a chain now. If it has calls still to come, chains with a deadline before its last call go first."""
        if chain.last_call < gap:
            return schedule.begin(chain.head, gap).finish(gap)
        for other in sorted(self.waiting, key=attrgetter("first_return")):
            if (
                other is not chain
                and other.first_return < chain.last_call
                and other.last_call < gap
                and other not in schedule.ahead
            ):
                schedule = schedule.begin(other.head, gap).finish(gap)
                schedule = replace(schedule, ahead=schedule.ahead | {other})
        return schedule.begin(chain.head, gap)

    def _with_another_cluster(self, schedule: _PartialSchedule, gap: int) -> Iterator[_PartialSchedule]:
        """Yield the schedules in which another cluster begins now."""
        successor = schedule.cluster.successor
        if successor is not None:
            if successor.begins_after < gap:
                yield schedule.enter(successor, gap)
            return
        if schedule.is_locked(gap):
            return
        waiting = [chain for chain in self.waiting if chain not in schedule.ahead]
        waiting.sort(key=attrgetter("first_return"))
        complete = [chain for chain in waiting if chain.last_call < gap]
        for chain in complete[: self.width]:
            yield replace(self._begin(schedule, chain, gap), ahead=schedule.ahead | {chain})
        filler = self._filler(schedule, gap)
        if filler is not None:
            yield replace(schedule.begin(filler, gap), fillers=schedule.fillers | {filler})
        if complete and self.width == 1:
            return
        for chain in waiting:
            if chain.last_call >= gap and self._may_begin_early(schedule, chain, gap):
                begun = self._begin(schedule, chain, gap)
                yield replace(begun, ahead=begun.ahead | {chain})

    def _filler(self, schedule: _PartialSchedule, gap: int) -> ValueCluster | None:
        while self.future_fillers and self.future_fillers[-1].began < gap:
            cluster = self.future_fillers.pop()
            if not cluster.is_cas:
                self.spare_writes.append(cluster)
            elif (replaced := self.history.cluster_of.get(cluster.replaced_value)) is not None:
                self.spare_cas.setdefault(replaced, []).append(cluster)
        for spare in (self.spare_cas.get(schedule.cluster, []), self.spare_writes):
            for cluster in spare:
                if cluster not in schedule.fillers:
                    return cluster
        return None

    def _may_begin_early(self, schedule: _PartialSchedule, chain: Chain, gap: int) -> bool:
        """Return whether each chain with a deadline before the last call of this one has begun, or can go first."""
        first = bisect_left(self.deadlines, gap)
        end = bisect_left(self.deadlines, chain.last_call)
        return all(
            other is chain or other in schedule.ahead or other.last_call < gap for other in self.by_deadline[first:end]
        )

    def _raise_if_impossible(self, failed: FailedCas) -> None:
        """Raise `Contradiction` if no other cluster at all can begin between that of the failed cas and its return."""
        cluster, chain, gap = failed.cluster, failed.cluster.chain, failed.returned
        if chain is None or cluster.begins_before >= failed.call or cluster.successor is not None:
            return
        history = self.history
        if chain.last_call < gap:
            for other in history.chains:
                precedes = other.first_return < chain.last_call
                if other is not chain and not precedes and other.head.begins_after < gap:
                    return
            if any(other.began < gap for other in history.cluster_of.values() if not other.happened):
                return
        raise Contradiction(_ALWAYS_THERE, _proof(history, failed))


def verify(history: RegisterHistory, schedule: Schedule) -> str | None:
    """Return None if each operation can take effect in its cluster as scheduled, else a sentence that says why not."""
    begins: dict[ValueCluster, int] = {}
    ends: dict[ValueCluster, float] = {}
    previous: ValueCluster | None = None
    for gap, cluster in schedule:
        if cluster in begins:
            return "a cluster was scheduled twice"
        if previous is not None:
            if gap < begins[previous] or cluster.began >= gap:
                return "a cluster was scheduled before its write was called"
            ends[previous] = gap
        if cluster.is_cas and (previous is None or history.cluster_of.get(cluster.replaced_value) is not previous):
            return "a cas was scheduled after another value than the one it replaced"
        begins[cluster], previous = gap, cluster
    if previous is not None:
        ends[previous] = NEVER
    for cluster in history.cluster_of.values():
        if cluster not in begins:
            if cluster.happened:
                return "a cluster was not scheduled"
        elif max(begins[cluster], cluster.last_call + 1) > ends[cluster] or cluster.first_return < begins[cluster]:
            return "an operation can't take effect in its cluster"
    return _problem_of_failed_cas(history.failed_cas, begins, ends)


def _problem_of_failed_cas(
    failed_cas: Iterable[FailedCas], begins: dict[ValueCluster, int], ends: dict[ValueCluster, float]
) -> str | None:
    for failed in failed_cas:
        cluster = failed.cluster
        if cluster in begins and begins[cluster] <= failed.call and ends[cluster] > failed.returned:
            return "a failed cas found its expected value all the time"
    return None
