"""Indexes the lists that transactions read, and finds the append that produced each element."""

from __future__ import annotations

import numpy as np

from rashomon.harness.checkers.isolation.transactions import (
    APPEND,
    INFO,
    NOWHERE,
    OK,
    OTHER_LIST,
    READ_LIST,
    Flags,
    Numbers,
    TransactionHistory,
)
from rashomon.harness.checkers.isolation.writers import Writers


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
        is_other_list = (history.step_kind == READ_LIST) & (history.step_value == OTHER_LIST)
        self.contradictory_keys = np.unique(history.step_key[is_other_list])
        """The keys whose lists contradict each other."""

    def forget_contradictory_keys(self) -> None:
        """Forget the writers of the list elements of each key whose reads contradict each other.

        The order of these elements cannot be trusted, so no edges may be derived from it.
        """
        self.writer[np.isin(self.key, self.contradictory_keys)] = NOWHERE

    def happened(self) -> Flags:
        """Return whether each transaction committed: it was acknowledged, or its outcome is unknown and one of its
        appends was read.
        """
        happened: Flags = self.history.outcome == OK
        seen = self.writer[self.writer != NOWHERE]
        happened[seen[self.history.outcome[seen] == INFO]] = True
        return happened

    def end_of_reads(self, steps: Numbers) -> Numbers:
        """Return, for each step that read a list, the global index just past the last element that it saw."""
        return self.first[self.history.step_key[steps]] + self.history.step_value[steps]

    def last_appends(self) -> Flags:
        """Return, for each step, whether it is its transaction's last append to its key."""
        appends = np.flatnonzero(self.history.step_kind == APPEND)
        codes = self.history.step_transaction[appends] * len(self.first) + self.history.step_key[appends]
        order = np.argsort(codes, kind="stable")
        is_last = np.zeros(len(self.history.step_kind), np.bool_)
        is_last[appends[order]] = np.concatenate([codes[order][1:] != codes[order][:-1], [True]])[: len(order)]
        return is_last
