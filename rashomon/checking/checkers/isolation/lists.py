"""Indexes the lists that transactions read, and finds the append that produced each element."""

from __future__ import annotations

import numpy as np

from rashomon.checking.checkers.isolation.transactions import (
    NOWHERE,
    OTHER_LIST,
    READ_LIST,
    Numbers,
    TransactionHistory,
)
from rashomon.checking.checkers.isolation.writers import Writers


class Lists:
    """The longest list that was read for each key. The lists are concatenated, so each element has one global index."""

    def __init__(self, history: TransactionHistory, writers: Writers) -> None:
        self.history = history
        self.first = history.first_element
        """The index of the first element of each key's list. An additional entry marks the end of the last list."""
        self.key = np.repeat(np.arange(len(self.first) - 1), np.diff(self.first))
        self.step = writers.find(self.key, history.element_value)
        """For each list element, the step that appended it, or `NOWHERE`."""
        self.writer = np.where(self.step == NOWHERE, NOWHERE, history.step_transaction[self.step])
        """For each list element, the transaction that appended it, or `NOWHERE`."""
        self.element_of = np.full(len(history.step_kind), NOWHERE)
        """For each step, the index of the element that it appended, or `NOWHERE` if no read contains such an element."""
        known = np.flatnonzero(self.step != NOWHERE)
        self.element_of[self.step[known[::-1]]] = known[::-1]  # if an element occurs twice, the first occurrence wins
        self.is_read = (history.step_kind == READ_LIST) & (history.step_value >= 0)
        """For each step, whether it read a prefix of the longest list of its key."""
        self.other_reads = np.flatnonzero((history.step_kind == READ_LIST) & (history.step_value == OTHER_LIST))
        """The steps that read a list which is not such a prefix."""
        self.contradictory_keys = np.unique(history.step_key[self.other_reads])
        """The keys whose lists contradict each other."""

    def forget_contradictory_keys(self) -> None:
        """Forget the writers of the list elements of each key whose reads contradict each other.

        The order of these elements cannot be trusted, so no edges may be derived from it.
        """
        self.writer[np.isin(self.key, self.contradictory_keys)] = NOWHERE

    def end_of_reads(self, steps: Numbers) -> Numbers:
        """Return, for each step that read a list, the global index just past the last element that it saw."""
        return self.first[self.history.step_key[steps]] + self.history.step_value[steps]

    def reads_of(self, element: int) -> Numbers:
        """Return the steps that read a list which contains the element."""
        history = self.history
        key = self.key[element]
        return np.flatnonzero(
            self.is_read & (history.step_key == key) & (history.step_value > element - self.first[key])
        )
