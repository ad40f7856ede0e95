"""Finds the witnesses of a proof: the transactions outside its cycle that are needed to make the proof self-contained.

An edge often depends on other transactions. Examples are the reader that shows the order of two appends, the writer of
a value that was overwritten, and the reader that shows that a transaction with an unknown outcome committed.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator

import numpy as np

from rashomon.checking.checkers.isolation.contradictions import ContradictingSteps
from rashomon.checking.checkers.isolation.lists import Lists
from rashomon.checking.checkers.isolation.registers import Registers
from rashomon.checking.checkers.isolation.transactions import (
    APPEND,
    FAIL,
    NOWHERE,
    OTHER_LIST,
    READ_LIST,
    READ_VALUE,
    WRITE,
    Numbers,
)
from rashomon.checking.checkers.isolation.writers import Writers
from rashomon.checking.checkers.limits import Stopped

_MAX_OTHER_WRITERS = 5
"""The maximum number of transactions that a finding shows only because they wrote values that its transactions read."""


class Witnesses:
    """Looks up the writers and readers that are related to given transactions."""

    def __init__(self, lists: Lists, registers: Registers, writers: Writers) -> None:
        self._history = lists.history
        self._lists = lists
        self._registers = registers
        self._writers = writers

    def of_contradiction(self, anomaly: ContradictingSteps) -> set[int]:
        """Return the transactions that a finding must show to prove an anomaly that is not a cycle, such as the values'
        writers.
        """
        history = self._history
        lists = self._lists
        if anomaly.kind == "appends out of order":
            return {self._list_reader(int(lists.element_of[list(anomaly.steps)].max()))}
        if anomaly.kind not in ("lists differ", "read changed", "own write missed"):
            return set()
        seen = [self._writes_seen_by(step) for step in anomaly.steps]
        if history.step_kind[anomaly.steps[0]] == READ_LIST:
            if anomaly.kind == "own write missed":
                return set()
            common = min(map(len, seen))
            difference = int(np.append(seen[0][:common] != seen[1][:common], True).argmax())
            seen = [writes[difference : difference + 1] for writes in seen]
        return self._transactions_of(np.concatenate(seen))

    def candidates(self, members: set[int], chain_members: Callable[[set[int]], set[int]]) -> Iterator[set[int]]:
        """Yield growing sets that contain `members` and are likely to contain their witnesses, up to the whole history."""
        yield members
        related = self.with_related(members)
        yield related
        yield self.with_related(related | chain_members(members))
        radius = 4
        while radius < 4 * len(self._history):
            yield self.with_related(self.with_neighbors(related, radius) | chain_members(related))
            radius *= 4

    def with_related(self, members: set[int]) -> set[int]:
        """Return the given transactions together with the transactions that their edges may depend on.

        This adds a reader for each write that was read, and then the writer of each version that any of these
        transactions read.
        """
        history = self._history
        lists = self._lists
        registers = self._registers
        steps = self._steps_of(members)
        elements = np.sort(lists.element_of[steps[history.step_kind[steps] == APPEND]])
        last_elements = {int(lists.key[element]): element for element in elements[elements != NOWHERE].tolist()}
        related = members | {self._list_reader(element) for element in last_elements.values()}
        is_reader = np.isin(registers.source, steps[history.step_kind[steps] == WRITE])
        reads = registers.reads[is_reader]
        first = np.unique(registers.source[is_reader], return_index=True)[1]
        related |= self._transactions_of(reads[first])
        numbered = {
            write: read
            for read, write in zip(reads.tolist(), registers.source[is_reader].tolist(), strict=True)
            if read in history.step_version and write not in history.step_version
        }
        related |= self._transactions_of(np.array(list(numbered.values()), np.int64))
        steps = self._steps_of(related)
        list_reads = steps[lists.is_read[steps] & (history.step_value[steps] > 0)]
        related |= self._transactions_of(lists.step[lists.end_of_reads(list_reads) - 1])
        return related | self._transactions_of(registers.sources_of(steps[history.step_kind[steps] == READ_VALUE]))

    def with_neighbors(self, members: set[int], radius: int) -> set[int]:
        """Return the members, and the `radius` transactions that were called before and after each of them."""
        history = self._history
        order = np.argsort(history.called, kind="stable")
        order = order[history.outcome[order] != FAIL]
        is_near = np.zeros(len(order), np.bool_)
        for index in np.flatnonzero(np.isin(order, list(members))).tolist():
            is_near[max(0, index - radius) : index + radius + 1] = True
        return members | set(order[is_near].tolist())

    def other_writers(self, members: Iterable[int]) -> list[int]:
        """Return the additional transactions that wrote the values that `members` read, transitively.

        Returns an empty list if there are more than `_MAX_OTHER_WRITERS`.
        """
        known = set(members)
        added: set[int] = set()
        pending = set(known)
        while pending:
            writers = [self._transactions_of(self._writes_seen_by(step)) for step in self._steps_of(pending).tolist()]
            pending = set[int]().union(*writers) - known - added
            added |= pending
            if len(added) > _MAX_OTHER_WRITERS:
                return []
        return sorted(added)

    def _writes_seen_by(self, step: int) -> Numbers:
        """Return the steps that wrote the values that a step read, in list order. `NOWHERE` marks a value that was
        never written.
        """
        history = self._history
        lists = self._lists
        key, length = history.step_key[step], history.step_value[step]
        if history.step_kind[step] == READ_VALUE:
            return self._registers.sources_of(np.array([step]))
        if history.step_kind[step] != READ_LIST:
            return np.zeros(0, np.int64)
        if length == OTHER_LIST:
            codes = np.array(history.other_lists.get(step, []), np.int64)
            return self._writers.find(np.full(len(codes), key), codes)
        return lists.step[lists.first[key] : lists.first[key] + length]

    def _list_reader(self, element: int) -> int:
        """Return the transaction that read the shortest list which contains the element."""
        history = self._history
        reads = self._lists.reads_of(element)
        return int(history.step_transaction[reads[history.step_value[reads].argmin()]])

    def _steps_of(self, members: set[int]) -> Numbers:
        return np.array([step for member in sorted(members) for step in self._history.steps_of(member)], np.int64)

    def _transactions_of(self, steps: Numbers) -> set[int]:
        return set(self._history.step_transaction[steps[steps != NOWHERE]].tolist())


def minimize(members: set[int], preferred: set[int], violates: Callable[[set[int]], bool]) -> tuple[set[int], bool]:
    """Shrink a set of transactions that violates a level. Returns the subset, and whether each of its members is
    needed.

    The `preferred` transactions are removed last. If `violates` raises `Stopped`, the smallest subset so far is
    returned.
    """

    def remove_blocks(removable: list[int], size: int) -> bool:
        nonlocal members
        count = len(members)
        for start in range(0, len(removable), size):
            rest = members.difference(removable[start : start + size])
            if rest and violates(rest):
                members = rest
        return len(members) < count

    try:
        size = len(members - preferred)
        while size > 1:
            size = (size + 1) // 2
            remove_blocks(sorted(members - preferred, reverse=True), size)
        while remove_blocks(sorted(members, key=lambda member: (member in preferred, -member)), 1):
            pass
    except Stopped:
        return members, False
    return members, True
