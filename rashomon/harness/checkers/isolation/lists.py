"""The lists that were read, and who appended their elements."""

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
    """The longest list of each key, one behind the other. An element is numbered through all of them."""

    def __init__(self, history: TransactionHistory, writers: Writers) -> None:
        self.history = history
        self.first = history.first_element
        """By key; one more entry marks the end of the last list."""
        self.key = np.repeat(np.arange(len(self.first) - 1), np.diff(self.first))
        self.step = writers.find(self.key, history.element_value)
        """The step that appended the element, or `NOWHERE`."""
        self.writer = np.where(self.step == NOWHERE, NOWHERE, history.step_transaction[self.step])
        """Its transaction, or `NOWHERE`."""
        self.element_of = np.full(len(history.step_kind), NOWHERE)
        """By step, the element that it appended, if that was read."""
        known = np.flatnonzero(self.step != NOWHERE)
        self.element_of[self.step[known[::-1]]] = known[::-1]  # of elements that are there twice the first one
        self.is_read = (history.step_kind == READ_LIST) & (history.step_value >= 0)
        """By step: whether it read a part of the longest list of its key."""
        is_other_list = (history.step_kind == READ_LIST) & (history.step_value == OTHER_LIST)
        self.contradictory_keys = np.unique(history.step_key[is_other_list])
        """The keys whose lists contradict each other."""

    def forget_contradictory_keys(self) -> None:
        """Forget who wrote the elements of keys whose lists contradict each other: their order cannot be trusted."""
        self.writer[np.isin(self.key, self.contradictory_keys)] = NOWHERE

    def happened(self) -> Flags:
        """Return by transaction whether it took effect: it was acknowledged, or somebody saw one of its appends."""
        happened: Flags = self.history.outcome == OK
        seen = self.writer[self.writer != NOWHERE]
        happened[seen[self.history.outcome[seen] == INFO]] = True
        return happened

    def end_of_reads(self, steps: Numbers) -> Numbers:
        """Return for steps that read a list the element behind the last one that they saw."""
        return self.first[self.history.step_key[steps]] + self.history.step_value[steps]

    def last_appends(self) -> Flags:
        """Return by step whether it is the last append of its transaction to its key."""
        appends = np.flatnonzero(self.history.step_kind == APPEND)
        codes = self.history.step_transaction[appends] * len(self.first) + self.history.step_key[appends]
        order = np.argsort(codes, kind="stable")
        is_last = np.zeros(len(self.history.step_kind), np.bool_)
        is_last[appends[order]] = np.concatenate([codes[order][1:] != codes[order][:-1], [True]])[: len(order)]
        return is_last
