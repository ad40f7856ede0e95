"""Finds every change that an operation has missed, although the change had been acknowledged or seen before.

A `StateCell` is a register, or the presence of one element in a set or a list. Values are almost always unique. If several
changes explain a result, the one that makes it least stale counts.
"""

from __future__ import annotations

import math
from bisect import bisect_left
from collections import Counter, defaultdict
from collections.abc import Callable, Hashable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from heapq import nlargest
from operator import attrgetter
from typing import Any

from rashomon.checking.history.functions import DELETE, READS, WRITES
from rashomon.checking.history.operations import TRANSACTION, HistoryOperation, end_of
from rashomon.checking.history.values import canonical

_PRESENT = "present"
_known = attrgetter("known")


@dataclass(eq=False)
class CellChange:
    operation: HistoryOperation | None
    """None for the initial state."""
    state: Hashable
    began: float = -1
    known: float = -1
    """The position in the history by which it had been acknowledged or seen."""
    known_ns: float = -1
    sightings: list[CellSighting] = field(default_factory=list)
    last_seen: float = -1
    last_updated: float = -1
    """The position of the last compare-and-set that has replaced it."""


@dataclass(eq=False)
class CellSighting:
    operation: HistoryOperation
    state: Hashable
    source: CellChange | None = None
    """The change that it has seen. None if no change explains it."""
    missed: list[CellChange] = field(default_factory=list)
    """The oldest comes first."""


@dataclass
class StateCell:
    key: str
    is_element: bool = False
    element: Any = None
    changes: list[CellChange] = field(default_factory=list)
    observations: list[CellSighting] = field(default_factory=list)
    refusals: list[CellSighting] = field(default_factory=list)
    """The compare-and-sets that returned false, each with the state that it did not find."""

    def add_change(self, operation: HistoryOperation, state: Hashable) -> None:
        known_ns = math.inf if operation.return_ns is None else operation.return_ns
        self.changes.append(CellChange(operation, state, operation.began, end_of(operation), known_ns))

    def find_sources(self) -> None:
        initial = CellChange(None, None)
        changes_by_state: dict[Hashable, list[CellChange]] = defaultdict(list, {None: [initial]})
        for change in self.changes:
            changes_by_state[change.state].append(change)
        first_known = min((change.known for change in self.changes if change.state is not None), default=math.inf)
        for seen in self.observations:
            operation = seen.operation
            sources = [change for change in changes_by_state[seen.state] if change.began < end_of(operation)]
            if seen.state is None and operation.began < first_known:
                sources = [initial]
            if source := max(
                (change for change in sources if change.operation is not operation), key=_known, default=None
            ):
                seen.source = source
                source.sightings.append(seen)
                source.last_seen = max(source.last_seen, operation.began)
                if operation.f == "cas":
                    source.last_updated = operation.began
                source.known = min(source.known, end_of(operation))
                source.known_ns = min(source.known_ns, operation.return_ns or 0)

    def find_misses(self, may_be_lost: Callable[..., bool]) -> None:
        """Fill in `CellSighting.missed`.

        Of two concurrent changes, the newer is the lost one, or else the one that a compare-and-set has replaced after both,
        or else the one seen last. A read comes last because it may be stale.

        `may_be_lost` takes a change, and optionally an operation before whose end it must have been lost.
        """
        ordered = sorted(self.changes, key=_known)
        counts = Counter(change.state for change in self.changes)
        change_by_state = {change.state: change for change in self.changes if counts[change.state] == 1}

        def rank(change: CellChange, rival: CellChange) -> tuple[bool, bool, float]:
            return may_be_lost(change), change.last_updated > rival.known, change.last_seen

        def is_newer(change: CellChange, source: CellChange, settled: float) -> bool:
            if change.began > settled:
                return True
            is_contested = change.last_seen > source.known
            return is_contested and rank(change, source) > rank(source, change)

        for source in filter(None, dict.fromkeys(seen.source for seen in self.observations)):
            end = max(end_of(seen.operation) for seen in source.sightings)
            lineage = _lineage(source, change_by_state)
            settled = min(map(_known, lineage))
            first, last = (bisect_left(ordered, bound, key=_known) for bound in (min(source.began, settled), end))
            newer = [
                change for change in ordered[first:last] if change not in lineage and is_newer(change, source, settled)
            ]
            for seen in source.sightings if newer else ():
                operation = seen.operation
                certain = bisect_left(newer, operation.began, key=_known)
                seen.missed = newer[:certain]
                if operation.f == "cas":  # cas 1 -> 2   (a takeover, while cas 1 -> 3 is pending)   both succeed
                    pending = newer[certain : bisect_left(newer, end_of(operation), key=_known)]
                    rivals = (change for change in pending if change.operation is not operation)
                    seen.missed += (change for change in rivals if may_be_lost(change, operation))
        self._find_misses_of_refusals(may_be_lost)

    def _find_misses_of_refusals(self, may_be_lost: Callable[..., bool]) -> None:
        """A refusal has missed the latest change if it expected that value, and no other change can have followed."""
        calls = [change.began for change in self.changes]
        for refusal in self.refusals:
            earlier = self.changes[: bisect_left(calls, end_of(refusal.operation))]
            if earlier and (last := earlier.pop()).state == refusal.state and last.known < refusal.operation.began:
                is_contested = any(other.known > last.began for other in earlier)
                refusal.missed = [] if is_contested and not may_be_lost(last, refusal.operation) else [last]

    def possibly_stale_reads(self, seconds: float) -> Iterator[CellSighting]:
        """Yield the reads without a certain miss whose value another change can have replaced within the preceding time.

        write 1   (write 2 begins)   cas 1 -> 3 is refused   read -> 1   (write 2 ends)      only the refusal has seen the 2
        """
        calls = [change.began for change in self.changes]
        latest: list[list[CellChange]] = [[]]  # for each prefix of the changes, the two that were active last
        for change in self.changes:
            latest.append(nlargest(2, [*latest[-1], change], key=_last_activity))
        for seen in self.observations:
            read, source = seen.operation, seen.source
            if source is None or seen.missed or read.f not in READS:
                continue
            write = source.operation
            is_overdue = write and (write.type != "ok" or (write.return_ns or 0) - source.known_ns > seconds * 1e9)
            if is_overdue and source.known == end_of(read):
                continue  # this read is the evidence that its change took effect, or did so long before it returned
            rivals = (
                _last_activity(change) for change in latest[bisect_left(calls, read.began)] if change is not source
            )
            if any(position > source.began and read.call_ns - time_ns <= seconds * 1e9 for position, time_ns in rivals):
                yield seen


def _last_activity(change: CellChange) -> tuple[float, float]:
    """Return the position and the time at which a change became known, or those of its call if it never did."""
    if change.operation and change.known == math.inf:
        return change.began, change.operation.call_ns
    return change.known, change.known_ns


def _lineage(change: CellChange, change_by_state: Mapping[Hashable, CellChange]) -> list[CellChange]:
    """Return a change, and those that compare-and-sets have replaced to get to it. No other change can lie between them."""
    lineage = [change]
    while (operation := lineage[-1].operation) and operation.f == "cas":
        replaced = change_by_state.get(canonical(operation.value[0]))
        if replaced is None or replaced in lineage:
            break
        lineage.append(replaced)
    return lineage


def register_cells(key: str, operations: Sequence[HistoryOperation]) -> Iterator[StateCell]:
    cell = StateCell(key)
    for operation in operations:
        if operation.f in READS:
            if operation.type == "ok":
                cell.observations.append(CellSighting(operation, canonical(operation.result)))
        elif operation.f in WRITES or operation.f == DELETE:
            cell.add_change(operation, canonical(operation.value))
        elif operation.f != "cas":
            return
        elif operation.result is False:
            cell.refusals.append(CellSighting(operation, canonical(operation.value[0])))
        else:
            cell.add_change(operation, canonical(operation.value[1]))
            if operation.type == "ok":
                cell.observations.append(CellSighting(operation, canonical(operation.value[0])))
    yield cell


def steps_of(operation: HistoryOperation) -> Sequence[Sequence[Any]]:
    """Return the function, the key, and the argument or the result of a read, for each step of an operation."""
    if operation.f == TRANSACTION:
        return operation.result if operation.type == "ok" else operation.value  # type: ignore[no-any-return]
    return [
        ("r", operation.key, operation.result)
        if operation.f in READS
        else (operation.f, operation.key, operation.value)
    ]


def element_cells(key: str, operations: Sequence[HistoryOperation]) -> Iterator[StateCell]:
    """Yield a cell for each element of a set or a list, unless it was acknowledged and all later reads have it."""
    cells: dict[Hashable, StateCell] = {}
    reads: list[tuple[HistoryOperation, frozenset[Hashable]]] = []
    for operation in operations:
        for f, step_key, value, *_ in steps_of(operation):
            if step_key != key:
                continue
            if f == "r":
                if operation.type == "ok":
                    reads.append((operation, frozenset(map(canonical, value or ()))))
                continue
            if f not in ("add", "append", "remove", "contains"):
                return
            cell = cells.setdefault(canonical(value), StateCell(key, True, value))
            if isinstance(operation.result, bool):
                was_present = operation.result != (f == "add")
                cell.observations.append(CellSighting(operation, _PRESENT if was_present else None))
            if f != "contains" and operation.result is not False:
                cell.add_change(operation, None if f == "remove" else _PRESENT)
    for element, cell in cells.items():
        is_plain = len(cell.changes) == 1 and not cell.observations and (known := cell.changes[0].known) < math.inf
        if not (is_plain and all(element in seen for read, seen in reads if read.began > known)):
            cell.observations += [CellSighting(read, _PRESENT if element in seen else None) for read, seen in reads]
            yield cell
