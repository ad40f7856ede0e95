"""Checks the failed compare-and-sets of a register. Each must have seen a value other than the expected one.

The module `clusters` defines clusters and chains, and has already shown that the chains can be ordered. The order must
also satisfy each failed cas: the cluster of the expected value must not cover the whole interval of the cas.

    write 1              |==|
    cas 1 -> 2: false          |=======|             at some point here, the register did not hold 1,
    write 3                       |===========|      so write 3 takes effect before the cas returns,
    read -> 1                              |==|      and this read contradicts that: not linearizable

There are three cases:

1. Most failed cas operations are satisfied by every order of the chains, because the cluster certainly begins after the
   invocation, or certainly ends before the return.
2. If the cluster certainly covers the whole interval, as in the example, the history is not linearizable.
3. For the rest, the algorithm builds a *schedule*, which says when each cluster begins, and then verifies it.

The schedule is built in a sweep through time. Each chain begins as late as possible, at its *deadline*, which is the
first return of its operations. Two kinds of events offer a choice, and each alternative creates another partial
schedule:

- A chain reaches its deadline, and all its operations have been invoked. It either begins now, or is inserted directly
  before the current chain.
- A failed cas is about to return, and the cluster of its expected value has covered its whole interval so far. Another
  cluster must begin. The candidates, in order of preference, are the next cluster of the same chain, a chain whose
  operations have all been invoked, an indeterminate write whose value was never seen, and a chain with invocations
  still to come.

The sweep is a beam search: it keeps only the most promising partial schedules, so it may miss a valid schedule. If none
is left and no other cluster can begin in the interval, the history is not linearizable. Otherwise the algorithm raises
`Undecided`, and the general search takes over.

Clusters begin in *gaps* between events. Gap g lies just before event g. A cluster that begins there can contain
operations that return at g or later, and the previous cluster can contain operations that were invoked before g.
"""

from __future__ import annotations

from bisect import bisect_left, bisect_right
from collections.abc import Callable, Hashable, Iterable, Iterator, Sequence
from dataclasses import dataclass, replace
from itertools import accumulate, count
from operator import attrgetter
from typing import Any

from rashomon.checking.checkers.linearizable.decision import Contradiction, Undecided
from rashomon.checking.checkers.models.register.clusters import (
    Chain,
    FailedCas,
    RegisterHistory,
    ValueCluster,
    is_failed_cas,
    is_writer,
    observed_values,
    written_value,
)
from rashomon.checking.checkers.models.register.late_schedule import late_schedule
from rashomon.checking.history.operations import NEVER, HistoryOperation

_WIDTHS = (1, 4, 64)
"""The number of partial schedules that each successive sweep keeps. The first sweep is the fastest, and usually succeeds."""
_EXPECTED_VALUE_HELD = "a cas failed although the register held its expected value throughout"

Schedule = list[tuple[Any, ValueCluster]]
"""A register's clusters in linearization order, each with the gap in which it begins. Gap g lies just before the event
at position g. The cluster of the initial value is first.
"""


def check_failed_cas(history: RegisterHistory) -> None:
    """Verify that some order of the chains satisfies every failed cas.

    Raises `Contradiction` if no such order exists, and `Undecided` if none was found.
    """
    if not history.failed_cas or _late_schedule(history) is not None:
        return
    failed_cas = _depending_on_order(history)
    for failed in failed_cas:
        if _is_impossible(failed):
            raise Contradiction(_EXPECTED_VALUE_HELD, _proof(history, failed))
    _find_schedule(history, failed_cas)


def linearize_clusters(history: RegisterHistory) -> list[HistoryOperation]:
    """Return a linearization of the operations. Call `check_failed_cas` first. May raise `Undecided`."""
    schedule = _late_schedule(history) or _find_schedule(history, _depending_on_order(history))
    index_by_cluster = {cluster: index for index, (_, cluster) in enumerate(schedule)}
    gaps = [gap for gap, _ in schedule]
    entries: list[tuple[int, int, HistoryOperation]] = []
    for operation in history.budget.checking(history.operations):
        if is_writer(operation):
            cluster = history.cluster_by_value[written_value(operation)]
            if cluster in index_by_cluster:
                entries.append((index_by_cluster[cluster], -1, operation))
        elif operation.type == "ok" and not is_failed_cas(operation):
            (value,) = observed_values(operation)
            entries.append((index_by_cluster[history.cluster_by_value[value]], operation.began, operation))
        elif operation.type == "ok":
            expected = history.cluster_by_value.get(observed_values(operation)[0])
            index = _index_of_failed_cas(operation, None if expected is None else index_by_cluster.get(expected), gaps)
            entries.append((index, operation.began, operation))
    entries.sort(key=lambda entry: entry[:2])
    return [operation for _, _, operation in entries]


def _index_of_failed_cas(failed: HistoryOperation, expected: int | None, gaps: Sequence[int]) -> int:
    """Return the index in the schedule of a cluster during which the cas can fail.

    `expected` is the index of the cluster of the value that the cas expected, or None if that cluster is not scheduled.
    """
    index = bisect_right(gaps, failed.began + 1) - 1
    if index != expected:
        return index
    # `verify` guarantees that the previous cluster lasts until just after the invocation, or that the next cluster
    # begins before the return.
    return index - 1 if gaps[index] == failed.began + 1 else index + 1


def _late_schedule(history: RegisterHistory) -> Schedule | None:
    """Try the cheap algorithm in `late_schedule`. Return its schedule if that passes verification, else None."""
    schedule = late_schedule(history)
    return schedule if schedule is not None and verify(history, schedule) is None else None


def _find_schedule(history: RegisterHistory, failed_cas: Sequence[FailedCas]) -> Schedule:
    """Run increasingly wide sweeps until one yields a verified schedule. May raise `Contradiction` or `Undecided`."""
    problem = ""
    for width in _WIDTHS:
        try:
            schedule = _FailedCasSweep(history, failed_cas, width).run()
            problem = verify(history, schedule) or ""
            if not problem:
                return schedule
        except Undecided as undecided:
            problem = str(undecided)
    raise Undecided(problem)


def _depending_on_order(history: RegisterHistory) -> list[FailedCas]:
    """Return the failed cas operations that some order of the chains might contradict.

    Every order satisfies the others, for one of two reasons. Either the cluster of the expected value certainly begins
    after the invocation of the cas. Or it certainly ends before the return, because the next cluster of its chain, or a
    chain that must come later, begins before then.
    """
    chains = sorted(
        (chain for chain in history.chains if chain.head.writer is not None), key=lambda chain: chain.head.begins_after
    )
    begins_after = [chain.head.begins_after for chain in chains]
    first_return_from = list(accumulate((chain.first_return for chain in reversed(chains)), min, initial=NEVER))
    first_return_from.reverse()
    depending = []
    for failed in history.failed_cas:
        cluster = failed.cluster
        fits_every_order = cluster.happened and (
            cluster.begins_after > failed.call
            or (cluster.successor is not None and cluster.successor.begins_before < failed.returned)
            or first_return_from[bisect_right(begins_after, cluster.begins_before)] < failed.returned
        )
        if not fits_every_order:
            depending.append(failed)
    return depending


def _is_impossible(failed: FailedCas) -> bool:
    """Return whether the register certainly held the expected value from before the cas was invoked until after it
    returned.
    """
    cluster = failed.cluster
    if not cluster.happened or cluster.begins_before >= failed.call:
        return False
    next_begins = cluster.successor.begins_after if cluster.successor is not None else -1
    return max(cluster.last_call_so_far, next_begins) > failed.returned


def _proof(history: RegisterHistory, failed: FailedCas) -> list[HistoryOperation]:
    """Return operations that prove that the cas cannot have failed.

    The proof contains the cas, all operations from the write of the expected value to the return of the cas, and later
    operations that saw that value. For each value in these operations, it also contains the first operation of the
    value's chain to return.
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
            and failed.cluster in map(history.cluster_by_value.get, observed_values(operation))
        )
    ]
    values = {value for operation in near for value in (*observed_values(operation), *_written(operation))}
    chains = {cluster.chain for value in values if (cluster := history.cluster_by_value.get(value)) is not None}
    return [
        failed.operation,
        *near,
        *history.operations_at(*(chain.first_return for chain in chains if chain is not None)),
    ]


def _written(operation: HistoryOperation) -> list[Hashable]:
    return [written_value(operation)] if is_writer(operation) else []


_Entries = tuple[Any, int, ValueCluster] | None
"""A schedule as a linked list of (previous entries, gap, cluster), newest first, so that schedules can share prefixes."""

_Event = tuple[Any, int, int, Callable[[Any, int], None], Any]
"""An event of the sweep: three sort keys (position, rank and serial number), the handler, and the handler's first
argument.
"""


@dataclass(slots=True, eq=False)
class _PartialSchedule:
    """A schedule of the clusters up to the sweep's current position."""

    cluster: ValueCluster
    """The current cluster, whose value the register holds at the sweep's current position."""
    since: int
    """The gap in which the current cluster began."""
    chain_since: int
    """The gap in which the current chain began."""
    earlier: _Entries
    """The schedule entries of all chains before the current chain."""
    current: _Entries
    """The schedule entries of the current chain."""
    ahead: frozenset[Chain]
    """The chains that were scheduled early, and whose deadline the sweep has not reached yet."""
    fillers: frozenset[ValueCluster]
    """Indeterminate writes and cas operations whose value was never seen, scheduled only so that a failed cas sees
    another value.
    """

    def enter(self, cluster: ValueCluster, gap: int) -> _PartialSchedule:
        """Return a schedule that continues with a later cluster of the current chain."""
        current = (self.current, gap, cluster)
        return _PartialSchedule(cluster, gap, self.chain_since, self.earlier, current, self.ahead, self.fillers)

    def begin(self, head: ValueCluster, gap: int) -> _PartialSchedule:
        """Return a schedule that finishes the current chain, and begins the chain whose first cluster is `head`."""
        done = self.finish(gap)
        earlier = _join(done.earlier, done.current)
        return _PartialSchedule(head, gap, gap, earlier, (None, gap, head), done.ahead, done.fillers)

    def finish(self, gap: int) -> _PartialSchedule:
        """Return a schedule in which all remaining clusters of the current chain begin in this gap."""
        schedule = self
        while schedule.cluster.successor is not None:
            schedule = schedule.enter(schedule.cluster.successor, gap)
        return schedule

    def insert(self, chain: Chain) -> _PartialSchedule:
        """Return a schedule with the whole `chain` inserted directly before the current chain."""
        earlier = self.earlier
        for cluster in chain.clusters:
            earlier = (earlier, self.chain_since, cluster)
        return replace(self, earlier=earlier)

    def is_locked(self, gap: int) -> bool:
        """Return whether the current chain has invocations still to come, in which case no other chain may begin."""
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


class _FailedCasSweep:
    """Builds a schedule in one sweep through time, keeping at most `width` partial schedules. See the module docstring."""

    def __init__(self, history: RegisterHistory, failed_cas: Sequence[FailedCas], width: int) -> None:
        self.history = history
        self.failed_cas = failed_cas
        self.width = width
        initial = history.cluster_by_value[history.initial]
        first = _PartialSchedule(initial, -1, -1, None, (None, -1, initial), frozenset(), frozenset())
        self.schedules = [first]
        self.waiting: set[Chain] = set()
        """The chains that may begin now, and whose deadline has not been reached."""
        self.by_deadline = sorted(history.chains, key=attrgetter("first_return"))
        self.deadlines = [chain.first_return for chain in self.by_deadline]
        self.future_fillers = sorted(
            (cluster for cluster in history.cluster_by_value.values() if not cluster.happened),
            key=attrgetter("began"),
            reverse=True,
        )
        """Indeterminate writes and cas operations whose value was never seen, and whose invocation the sweep has not
        reached. The next one to be invoked is last.
        """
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
        # Bind the methods once, because each attribute access creates a new object.
        may_begin = self._on_may_begin
        deadline = self._on_deadline
        successor = self._on_successor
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
        events.sort()  # serial numbers are unique, so handlers are never compared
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
        self._continue_with(schedules, "no schedule was found in which two chains of values do not overlap")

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
        self._continue_with(
            schedules, "no write was found that can replace the expected value before a failed cas returns"
        )
        self._remove_used_fillers()

    def _remove_used_fillers(self) -> None:
        """If only one schedule is left, remove the indeterminate writes and cas operations that it used (its `fillers`)
        from the spare lists, so that later steps need not skip them.
        """
        (schedule, *others) = self.schedules
        if schedule.fillers and not others:
            for cluster in schedule.fillers:
                if cluster.is_cas:
                    self.spare_cas[self.history.cluster_by_value[cluster.replaced_value]].remove(cluster)
                else:
                    self.spare_writes.remove(cluster)
            self.schedules = [replace(schedule, fillers=frozenset())]

    def _continue_with(self, schedules: list[_PartialSchedule], reason_if_empty: str) -> None:
        if not schedules:
            raise Undecided(reason_if_empty)
        self.schedules = schedules

    def _keep_best(self) -> None:
        """Prune the partial schedules to the best `width`.

        Among schedules that differ only in when the current cluster began, only the latest is kept.
        """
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
        """Return a schedule in which `chain` begins in this gap.

        Waiting chains whose deadline falls before the last invocation in `chain` are scheduled first, if all their
        operations have been invoked.
        """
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
        """Yield each extension of the schedule in which another cluster begins in this gap."""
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
            elif (replaced := self.history.cluster_by_value.get(cluster.replaced_value)) is not None:
                self.spare_cas.setdefault(replaced, []).append(cluster)
        for spare in (self.spare_cas.get(schedule.cluster, []), self.spare_writes):
            for cluster in spare:
                if cluster not in schedule.fillers:
                    return cluster
        return None

    def _may_begin_early(self, schedule: _PartialSchedule, chain: Chain, gap: int) -> bool:
        """Return whether `chain` may begin before its deadline.

        Every other chain that is due before the last invocation in `chain` must have begun already, or must be able to
        go first.
        """
        first = bisect_left(self.deadlines, gap)
        end = bisect_left(self.deadlines, chain.last_call)
        return all(
            other is chain or other in schedule.ahead or other.last_call < gap for other in self.by_deadline[first:end]
        )

    def _raise_if_impossible(self, failed: FailedCas) -> None:
        """Raise `Contradiction` if no cluster can begin between the cluster of the expected value and the return of the
        failed cas.
        """
        cluster, chain, gap = failed.cluster, failed.cluster.chain, failed.returned
        if chain is None or cluster.begins_before >= failed.call or cluster.successor is not None:
            return
        history = self.history
        if chain.last_call < gap:
            for other in history.chains:
                precedes = other.first_return < chain.last_call
                if other is not chain and not precedes and other.head.begins_after < gap:
                    return
            if any(other.began < gap for other in history.cluster_by_value.values() if not other.happened):
                return
        raise Contradiction(_EXPECTED_VALUE_HELD, _proof(history, failed))


def verify(history: RegisterHistory, schedule: Schedule) -> str | None:
    """Return None if every operation can take effect in its cluster as scheduled, and otherwise the reason why not."""
    begins: dict[ValueCluster, int] = {}
    ends: dict[ValueCluster, float] = {}
    previous: ValueCluster | None = None
    for gap, cluster in schedule:
        if cluster in begins:
            return "a cluster was scheduled twice"
        if previous is not None:
            if gap < begins[previous] or cluster.began >= gap:
                return "a value was scheduled to appear before its write was called"
            ends[previous] = gap
        if cluster.is_cas and (
            previous is None or history.cluster_by_value.get(cluster.replaced_value) is not previous
        ):
            return "a cas was not scheduled directly after the value that it replaced"
        begins[cluster], previous = gap, cluster
    if previous is not None:
        ends[previous] = NEVER
    for cluster in history.cluster_by_value.values():
        if cluster not in begins:
            if cluster.happened:
                return "a cluster was not scheduled"
        elif max(begins[cluster], cluster.last_call + 1) > ends[cluster] or cluster.first_return < begins[cluster]:
            return "an operation cannot take effect while the register holds its value"
    return _problem_of_failed_cas(history.failed_cas, begins, ends)


def _problem_of_failed_cas(
    failed_cas: Iterable[FailedCas], begins: dict[ValueCluster, int], ends: dict[ValueCluster, float]
) -> str | None:
    for failed in failed_cas:
        cluster = failed.cluster
        if cluster in begins and begins[cluster] <= failed.call and ends[cluster] > failed.returned:
            return "a failed cas saw its expected value throughout its interval"
    return None
