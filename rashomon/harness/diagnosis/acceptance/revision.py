"""Matches each missed change with the entries of `accept`, and revises the history so that it lacks the accepted misses.

    write 1   write 2   read -> 2   (takeover)   read -> 1   write 3   read -> 1
    write 1   write 2 (outcome unknown)          read -> 1   write 3   read -> 1      the last read is still a violation

A lost write gets an unknown outcome, and the operations that saw it no longer do. An accepted stale read is dropped. All
events keep their places, so a proof can be looked up in the recorded history.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Hashable, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, replace
from functools import cache, cached_property
from typing import Any, NamedTuple

from rashomon.checking.checkers.diagnosis import Behavior
from rashomon.checking.history.events import Event
from rashomon.checking.history.faults import RecordedInjection
from rashomon.checking.history.functions import READS
from rashomon.checking.history.operations import TRANSACTION, HistoryOperation, end_of
from rashomon.checking.history.values import canonical
from rashomon.harness.diagnosis.acceptance.disruptions import Disruption
from rashomon.harness.diagnosis.acceptance.entries import (
    IN_MEMORY,
    LOST_AFTER,
    LOST_BEFORE,
    STALE,
    UNACKNOWLEDGED,
    accepting_entry,
    bound_for,
)
from rashomon.harness.diagnosis.acceptance.loss_evidence import USUAL_LOSS_SECONDS, LossEvidence
from rashomon.harness.diagnosis.acceptance.misses import (
    CellChange,
    CellSighting,
    StateCell,
    element_cells,
    register_cells,
    steps_of,
)
from rashomon.harness.diagnosis.fault_kinds import POWER_LOSS
from rashomon.harness.spec.accept import AcceptEntry

_ERROR = "excluded by an entry of `accept`"


@dataclass(frozen=True)
class Promise:
    """What the checkers of a run require of its reads."""

    has_registers: bool
    is_current: bool
    """Whether every miss is a violation."""
    is_ordered: bool
    """Whether a miss before the last final reads can be one."""


class Match(NamedTuple):
    """A lost change or a stale read, with the period whose faults can explain it."""

    operation: HistoryOperation
    behavior: Behavior
    first_ns: float
    last_ns: float


class _Loss(NamedTuple):
    behavior: Behavior
    disruption: Disruption


class Revision:
    """The misses of a history, and the changes of its events that remove the accepted ones."""

    def __init__(
        self,
        operations: Sequence[HistoryOperation],
        disruptions: Sequence[Disruption],
        entries: Sequence[AcceptEntry],
        promise: Promise,
        faults: Sequence[RecordedInjection],
    ) -> None:
        self._operations = operations
        self._disruptions = disruptions
        self._entries = entries
        self._promise = promise
        self._horizon = max((entry.within_seconds or 0 for entry in entries), default=0) or USUAL_LOSS_SECONDS
        self._losses = cache(self._possible_losses)
        self._evidence = LossEvidence(operations, faults)
        self._supported_losses = cache(self._find_supported_losses)
        self._is_merely_stale = cache(self._shows_past_state)
        self._last_reads: set[tuple[str, HistoryOperation]] = set()
        """The last final read of each key on each replica."""
        self._last_observations: set[CellSighting] = set()
        self._shown_at_end: set[CellChange] = set()
        self._cells = list(self._find_cells(operations))
        self.matches: dict[HistoryOperation, Match] = {}
        self._type_by_operation: dict[HistoryOperation, str] = {}
        self._patches: dict[HistoryOperation, dict[tuple[str, Hashable], list[Any]]] = defaultdict(dict)
        """For each read, what to put in the place of an element: nothing, or the element if it is missing."""
        self._unmatched: dict[CellSighting, list[CellChange]] = {}
        self._match()

    def _find_cells(self, operations: Sequence[HistoryOperation]) -> Iterator[StateCell]:
        operations_by_key: dict[str, list[HistoryOperation]] = defaultdict(list)
        last_reads: dict[tuple[str, str | None], HistoryOperation] = {}
        for operation in operations:
            for key, f in {key: f for f, key, *_ in steps_of(operation)}.items():
                operations_by_key[key].append(operation)
                if operation.is_final and operation.type == "ok" and f == "r":
                    last_reads[key, operation.replica] = operation
        self._last_reads = {(key, read) for (key, _), read in last_reads.items()}
        cells_of = register_cells if self._promise.has_registers else element_cells
        for cell in (cell for key, own in operations_by_key.items() for cell in cells_of(key, own)):
            cell.find_sources()
            last = [seen for seen in cell.observations if (cell.key, seen.operation) in self._last_reads]
            self._last_observations.update(last)
            self._shown_at_end.update(filter(None, (seen.source for seen in last)))
            cell.find_misses(self._may_be_lost)
            yield cell

    @cached_property
    def _past_states(self) -> PastStates:
        return PastStates(self._operations, {read for _, read in self._last_reads})

    def _shows_past_state(self, operation: HistoryOperation) -> bool:
        """Return whether an operation can be dropped without hiding more than its staleness."""
        return _only_reads(operation) and (self._promise.has_registers or self._past_states.explain(operation))

    def _possible_losses(self, change: CellChange) -> list[_Loss]:
        """Return the events that can have lost a change. None can if it was there afterwards, or at the end."""
        if change.operation is None or change in self._shown_at_end:
            return []
        losses = []
        parts = [] if change.operation.type == "ok" else [UNACKNOWLEDGED]
        for event in self._disruptions:
            behavior = event.behavior(change.operation.replica, change.known_ns)
            sightings = (seen.operation for seen in change.sightings)
            if behavior and not any(map(event.is_over_for, sightings)):
                losses.append(_Loss(replace(behavior, parts=parts), event))
        return sorted(losses, key=lambda loss: (int(loss.behavior.seconds), loss.disruption.precedence))

    def _may_be_lost(self, change: CellChange, before: HistoryOperation | None = None) -> bool:
        likely = (event for behavior, event in self._losses(change) if behavior.seconds <= self._horizon)
        return any(before is None or event.may_precede(before) for event in likely)

    def _lateness(self, seen: CellSighting, change: CellChange) -> Iterator[Behavior]:
        """Yield the behaviors under which an operation may miss a change that is not lost. A last read never may."""
        operation = seen.operation
        if seen in self._last_observations:
            return
        late = (event for event in self._disruptions if event.kind == LOST_AFTER)
        yield from filter(None, (event.behavior(operation.replica, operation.call_ns) for event in late))
        if self._is_merely_stale(operation):
            yield Behavior(kind=STALE, seconds=round((operation.call_ns - change.known_ns) / 1e9, 3))

    def _accepted_losses(self, missed: set[CellChange]) -> dict[CellChange, _Loss]:
        """Return the first accepted event that can have lost each change."""
        loss_by_change = {}
        for change in missed:
            accepted = (loss for loss in self._losses(change) if accepting_entry(self._entries, loss.behavior))
            if loss := min(accepted, key=lambda loss: loss.disruption.began_ns, default=None):
                loss_by_change[change] = loss
        kept = self._partly_kept(loss_by_change)
        return {change: loss for change, loss in loss_by_change.items() if change.operation not in kept}

    def _match(self) -> None:
        missing = [
            (cell, seen)
            for cell in self._cells
            for seen in (*cell.observations, *cell.refusals)
            if seen.missed and (self._promise.is_ordered or seen in self._last_observations)
        ]
        loss_by_change = self._accepted_losses({change for _, seen in missing for change in seen.missed})
        lost: set[CellChange] = set()
        late: list[tuple[StateCell, CellSighting]] = []
        for cell, seen in missing:
            others = [
                change
                for change in seen.missed
                if change not in loss_by_change or not loss_by_change[change].disruption.may_precede(seen.operation)
            ]
            if len(others) < len(seen.missed):
                lost.update({*seen.missed}.difference(others))
            if others and self._is_late(seen, others[0]):
                late.append((cell, seen))
            elif others and (self._promise.is_current or seen in self._last_observations):
                self._unmatched[seen] = others
        for change in lost:
            assert change.operation is not None
            behavior, event = loss_by_change[change]
            period = sorted((change.known_ns, event.last_ns))
            self.matches[change.operation] = Match(change.operation, behavior, *period)
        # An unmatched miss needs the change that it has missed, and the one that it has seen instead.
        needed = {change for seen, others in self._unmatched.items() for change in (seen.source, *others)}
        for cell in self._cells:  # a write with an unknown outcome could explain any later refusal
            needed.update(cell.changes if self._unmatched.keys() & cell.refusals else ())
        wrong = self._wrong_results({change.operation: loss_by_change[change].disruption for change in lost})
        needed.update(change for change in lost if change.operation in wrong)
        forgotten = lost - needed
        for cell in self._cells:
            self._forget(cell, forgotten)
        self._drop_possibly_stale_reads(needed)
        self._excuse([*late, *(item for item in missing if not lost.isdisjoint(needed.intersection(item[1].missed)))])

    def _wrong_results(self, event_by_lost: Mapping[Any, Disruption]) -> set[HistoryOperation]:
        """Return the lost updates whose own results were wrong already, such as a compare-and-set of an old value."""
        wrong = {
            seen.operation
            for seen, missed in self._unmatched.items()
            if (event := event_by_lost.get(seen.operation)) and (seen.operation.return_ns or 0) < event.began_ns
            if seen.source and any(change.began > seen.source.known for change in missed)
        }
        if self._promise.has_registers:
            return wrong | {seen.operation for cell in self._cells for seen in cell.observations if not seen.source}
        return wrong | {lost for lost in event_by_lost if not self._past_states.has_only_written_elements(lost)}

    def _partly_kept(self, lost: Iterable[CellChange]) -> set[HistoryOperation]:
        """Return the transactions with lost appends of which another append was there at the end."""
        transactions = {change.operation for change in lost if change.operation and change.operation.f == TRANSACTION}
        at_end = {
            (key, canonical(element))
            for key, read in (self._last_reads if transactions else ())
            for f, step_key, elements, *_ in steps_of(read)
            if (f, step_key) == ("r", key)
            for element in elements or ()
        }
        return {
            transaction
            for transaction in transactions
            if any((key, canonical(value)) in at_end for f, key, value, *_ in transaction.value if f != "r")
        }

    def _is_late(self, seen: CellSighting, oldest: CellChange) -> bool:
        for behavior in self._lateness(seen, oldest):
            if accepting_entry(self._entries, behavior):
                self.matches[seen.operation] = Match(seen.operation, behavior, oldest.known_ns, seen.operation.call_ns)
                return True
        return False

    def _forget(self, cell: StateCell, forgotten: set[CellChange]) -> None:
        """Give the lost changes of a cell an unknown outcome, and remove every sign that they took effect."""
        changes = [change for change in cell.changes if change in forgotten]
        for change in changes:
            assert change.operation is not None
            self._type_by_operation[change.operation] = "info"
            for seen in change.sightings:
                if cell.is_element and not isinstance(seen.operation.result, bool):
                    self._patch(cell, seen)
                elif _only_reads(seen.operation):
                    self._type_by_operation[seen.operation] = "fail"
        # write 1   write 2   cas 1 -> 3 is refused   (takeover)   read -> 1         the refusal has seen the 2
        restored = {seen.state for seen in cell.observations if changes and not forgotten.isdisjoint(seen.missed)}
        events = [loss.disruption for change in changes for loss in self._losses(change)]
        for operation in (seen.operation for seen in cell.refusals if seen.state in restored):
            if not all(event.is_over_for(operation) for event in events):
                self._type_by_operation[operation] = "fail"

    def _excuse(self, observations: Sequence[tuple[StateCell, CellSighting]]) -> None:
        """Remove the accepted misses of changes that remain in the history."""
        needed = {seen.operation for seen in self._unmatched}
        for cell, seen in observations:
            operation = seen.operation
            if operation not in needed and self._is_merely_stale(operation):
                self._type_by_operation[operation] = "fail"
            elif seen not in self._unmatched and cell.is_element and operation.f in READS:
                self._patch(cell, seen)

    def _drop_possibly_stale_reads(self, needed: set[CellChange | None]) -> None:
        """Drop the reads that may be stale by an accepted time, because they could contradict a correct compare-and-set.

        The reads of a `needed` change remain, because they can be the only evidence of when that change took effect.
        """
        seconds = max((entry.stale_seconds or 0 for entry in self._entries), default=0)
        if seconds and self._promise.has_registers and self._promise.is_current:
            for seen in (seen for cell in self._cells for seen in cell.possibly_stale_reads(seconds)):
                if seen not in self._last_observations and seen.source not in needed:
                    self._type_by_operation[seen.operation] = "fail"

    def _patch(self, cell: StateCell, seen: CellSighting) -> None:
        self._patches[seen.operation][cell.key, canonical(cell.element)] = [] if seen.state else [cell.element]

    def revised(self, history: Sequence[Event]) -> Sequence[Event]:
        """Return the history from which the operations were taken, or another reading of it, without the accepted misses."""
        by_end = {operation.ended: operation for operation in (*self._type_by_operation, *self._patches)}
        if not by_end:
            return history
        return [
            self._revised_event(event, by_end[position]) if position in by_end and event["type"] == "ok" else event
            for position, event in enumerate(history)
        ]

    def _revised_event(self, event: Event, operation: HistoryOperation) -> Event:
        if outcome := self._type_by_operation.get(operation):
            return {**{name: event[name] for name in event if name != "result"}, "type": outcome, "error": _ERROR}
        patches = self._patches[operation]

        def patched(key: str, elements: Sequence[Any] | None) -> list[Any]:
            added = [element for (own_key, _), missing in patches.items() if own_key == key for element in missing]
            return [element for element in elements or () if (key, canonical(element)) not in patches] + added

        if operation.f != TRANSACTION:
            return {**event, "result": patched(operation.key, event["result"])}
        steps = [[f, key, patched(key, value) if f == "r" else value] for f, key, value in event["result"]]
        return {**event, "result": steps}

    def needs(self) -> dict[int | str, list[Behavior | None]]:
        """Return what would accept the unmatched misses, by the `index` of their operations. None stands for nothing.

        What the last reads have missed is also listed under their keys.
        """
        needs: dict[int | str, list[Behavior | None]] = defaultdict(list)
        gone = {
            change for seen, missed in self._unmatched.items() if seen in self._last_observations for change in missed
        }
        lossy = {loss.behavior.name for change in gone for loss in self._supported_losses(change)[:1]}
        for seen, missed in self._unmatched.items():
            acknowledged = [change for change in missed if change.operation and change.operation.type == "ok"]
            extremes = {missed[0], missed[-1], *acknowledged[:1], *acknowledged[-1:]}
            own = [self._best_explanation(seen, change, change in gone, lossy) for change in extremes]
            needs[seen.operation.index] += own
            if seen in self._last_observations:
                needs[seen.operation.key] += own
        for change in gone:  # a list that had the lost append contradicts the later lists
            if change.operation and change.operation.f == TRANSACTION:
                for seen in change.sightings:
                    needs[seen.operation.index] += map(self._entry_for, self._supported_losses(change)[:1])
        return needs

    @cached_property
    def _misses_by_change(self) -> dict[CellChange, list[HistoryOperation]]:
        """The operations that have missed each change since it was last seen."""
        misses = defaultdict(list)
        for seen in (seen for cell in self._cells for seen in (*cell.observations, *cell.refusals)):
            for change in seen.missed:
                if seen.operation.began > change.last_seen:
                    misses[change].append(seen.operation)
        return misses

    def _find_supported_losses(self, change: CellChange) -> list[_Loss]:
        """Return the possible losses of a change for which an entry may be offered."""
        misses = self._misses_by_change.get(change, ())
        return [loss for loss in self._losses(change) if self._evidence.supports(loss.disruption, change, misses)]

    @cached_property
    def _unbounded_events(self) -> set[Disruption]:
        """The events that have lost even the oldest writes, so that the run shows no bound for `within_seconds`."""
        writes = (operation for operation in self._operations if operation.type == "ok" and not _only_reads(operation))
        first_ns = min((write.return_ns or 0 for write in writes), default=0)
        missed = {change for changes in self._unmatched.values() for change in changes}
        losses = (loss for change in missed for loss in self._supported_losses(change)[:1])
        return {
            event
            for behavior, event in losses
            if behavior.kind == LOST_BEFORE and UNACKNOWLEDGED not in behavior.parts
            if event.origin_ns - bound_for(behavior.seconds) * 1e9 < first_ns
        }

    def _entry_for(self, loss: _Loss) -> Behavior | None:
        """Return what would accept a loss in a repeated run too. A store in memory needs no power loss to lose everything."""
        unbounded = self._unbounded_events
        if loss.disruption.stops_all and any(event.stops_all and event.name != POWER_LOSS for event in unbounded):
            return Behavior(kind=IN_MEMORY)
        is_usual = loss.behavior.seconds <= USUAL_LOSS_SECONDS
        return loss.behavior if is_usual or loss.disruption not in unbounded else None

    @cached_property
    def _has_temporary_miss(self) -> bool:
        misses = self._unmatched.items()
        return any(change.last_seen > seen.operation.began for seen, missed in misses for change in missed)

    def _best_explanation(
        self, seen: CellSighting, change: CellChange, is_gone: bool, lossy: set[str]
    ) -> Behavior | None:
        """`lossy` names the kinds of event after which some change was missing until the end."""
        operation = seen.operation
        lateness = None if is_gone else next(self._lateness(seen, change), None)
        if lateness and not self._last_reads:  # an interrupted run cannot show that the change is gone
            return lateness
        for loss in self._supported_losses(change):
            # write 1   (crash)   read -> null   write 2      the replica may only have been slow to replay its journal
            behavior, event = loss
            is_keeper = operation.replica in event.keepers
            has_lost_others = event.name in lossy and (is_keeper or behavior.seconds <= self._horizon)
            may_be_gone = is_keeper and UNACKNOWLEDGED in behavior.parts
            is_likely = not lateness or has_lost_others or (may_be_gone and not self._has_temporary_miss)
            if is_likely and event.may_precede(operation):
                return None if accepting_entry(self._entries, behavior) else self._entry_for(loss)
        return lateness


def _only_reads(operation: HistoryOperation) -> bool:
    return operation.result is False or all(f in ("r", "contains") for f, *_ in steps_of(operation))


class PastStates:
    def __init__(self, operations: Sequence[HistoryOperation], last_reads: Iterable[HistoryOperation]) -> None:
        self._first_writers = {added: writer for writer in reversed(operations) for added in _additions(writer)}
        lists = {key for operation in operations for f, key, *_ in steps_of(operation) if f == "append"}
        at_end = sorted((read for last in last_reads for read in _reads(last)), key=lambda read: len(read[1]))
        self._final_lists = {key: elements for key, elements in at_end if key in lists}

    def has_only_written_elements(self, operation: HistoryOperation) -> bool:
        return all(writer and writer.began < end_of(operation) for writer in self._writers_seen_by(operation))

    def explain(self, operation: HistoryOperation) -> bool:
        """Return whether each list is a prefix of the final one, and each transaction is seen entirely or not at all."""
        reads = list(_reads(operation))
        for key, elements in reads:
            final = self._final_lists.get(key, [])
            kept = list(filter(set(final).__contains__, elements))
            if len({*elements}) < len(elements) or kept != final[: len(kept)]:
                return False
        writers = filter(None, self._writers_seen_by(operation))
        due = {added for writer in writers for added in _additions(writer)}
        is_whole = all({element for own, element in due if own == key} <= {*elements} for key, elements in reads)
        return is_whole and self.has_only_written_elements(operation)

    def _writers_seen_by(self, operation: HistoryOperation) -> set[HistoryOperation | None]:
        return {self._first_writers.get((key, element)) for key, elements in _reads(operation) for element in elements}


def _additions(operation: HistoryOperation) -> Iterator[tuple[str, Hashable]]:
    return ((key, canonical(value)) for f, key, value, *_ in steps_of(operation) if f in ("add", "append"))


def _reads(operation: HistoryOperation) -> Iterator[tuple[str, list[Hashable]]]:
    return ((key, list(map(canonical, value or ()))) for f, key, value, *_ in steps_of(operation) if f == "r")
