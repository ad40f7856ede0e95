"""Follows each element of a grow-only set through the history, in time proportional to the total size of the reads."""

from __future__ import annotations

from collections.abc import Hashable
from dataclasses import dataclass, field
from typing import NamedTuple

from rashomon.checking.checkers.limits import Budget
from rashomon.checking.checkers.models.shared.convergence import KeyOperations
from rashomon.checking.checkers.models.shared.repeated_elements import elements_of
from rashomon.checking.history.operations import HistoryOperation, end_of, precedes
from rashomon.checking.history.values import canonical


@dataclass
class Element:
    """An element that a client tried to add, and the operations that show where it was."""

    add: HistoryOperation
    """The add that was acknowledged first, or the first add if none was acknowledged."""
    first_seen: HistoryOperation | None = None
    """The read that was the first to return the element."""
    seen_before_end: HistoryOperation | None = None
    """Like `first_seen`, but ignoring the reads by which nodes are checked."""
    last_present: HistoryOperation | None = None
    """Of the reads that contain the element, the one that began last."""
    last_absent: HistoryOperation | None = None
    """Of the reads that lack the element, the one that began last."""
    lacking_reads: list[HistoryOperation] = field(default_factory=list)
    """The final reads that must contain the element, but do not."""

    @property
    def known_from(self) -> HistoryOperation:
        """The operation whose response first showed that the element was added. If there is none, it is the add."""
        return min(self.add, self.first_seen or self.add, key=end_of)

    @property
    def stale_read(self) -> HistoryOperation | None:
        """The last read that lacks the element although the element was known when the read began."""
        return self.last_absent if self.last_absent and precedes(self.known_from, self.last_absent) else None

    @property
    def is_missing_from_last_read(self) -> bool:
        """Whether a read lacks the known element, and no read that began later contains it."""
        stale_read = self.stale_read
        return stale_read is not None and (self.last_present is None or self.last_present.began < stale_read.began)

    def proof_before(self, read: HistoryOperation) -> HistoryOperation | None:
        """Return the acknowledged add or the earlier read because of which a final read must contain the element."""
        return next((proof for proof in (self.add, self.seen_before_end) if proof and precedes(proof, read)), None)


class Elements(NamedTuple):
    """The elements of one set."""

    added: dict[Hashable, Element]
    """The elements whose add was acknowledged or has an unknown outcome."""
    unexpected: dict[Hashable, HistoryOperation]
    """The first read that returned each element before any client can have added it."""
    final_reads_agree: bool


def follow_elements(operations: KeyOperations, budget: Budget) -> Elements:
    """Find out when each element was added, seen and missed."""
    added: dict[Hashable, Element] = {}
    for add in sorted(operations.updates, key=end_of):
        added.setdefault(canonical(add.value), Element(add))
    unexpected = _find_first_sightings(operations, added, budget)
    _find_last_sightings(operations, added, budget)
    final_states = set()
    for read in operations.final.reads:
        budget.check()
        present = elements_of(read)
        final_states.add(frozenset(present))
        for value in added.keys() - present:
            if added[value].proof_before(read) is not None:
                added[value].lacking_reads.append(read)
    return Elements(added, unexpected, len(final_states) <= 1)


def _find_first_sightings(
    operations: KeyOperations, added: dict[Hashable, Element], budget: Budget
) -> dict[Hashable, HistoryOperation]:
    """Set `first_seen` and `seen_before_end`, and return the reads that returned elements too early."""
    first_began = {canonical(add.value): add.began for add in reversed(operations.updates)}
    final_reads = set(operations.final.reads)
    unexpected: dict[Hashable, HistoryOperation] = {}
    seen_before_end: set[Hashable] = set()
    for read in sorted(operations.reads, key=end_of):
        budget.check()
        for value in elements_of(read) - seen_before_end:
            if value not in added or first_began[value] > end_of(read):
                unexpected.setdefault(value, read)
                continue
            element = added[value]
            element.first_seen = element.first_seen or read
            if read not in final_reads and not read.is_final:
                element.seen_before_end = read
                seen_before_end.add(value)
    return unexpected


def _find_last_sightings(operations: KeyOperations, added: dict[Hashable, Element], budget: Budget) -> None:
    """Set `last_present` and `last_absent`."""
    never_present, never_absent = set(added), set(added)
    for read in reversed(operations.reads):
        budget.check()
        present = elements_of(read)
        for value in never_present & present:
            added[value].last_present = read
            never_present.remove(value)
        for value in never_absent - present:
            added[value].last_absent = read
        never_absent &= present  # now no larger than this read, which bounds the cost of the next step
