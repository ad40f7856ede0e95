"""Finds the step that wrote a value. Each value must be written to a key only once, or its writer would be ambiguous."""

from __future__ import annotations

import numpy as np

from rashomon.checking.checkers.isolation.transactions import (
    APPEND,
    FAIL,
    NOWHERE,
    READ_LIST,
    READ_NULL,
    READ_VALUE,
    WRITE,
    Flags,
    Numbers,
    TransactionHistory,
)
from rashomon.checking.history.events import BadHistory
from rashomon.checking.history.values import show


class Writers:
    """The writes and appends of a history, sorted by key and value."""

    def __init__(self, history: TransactionHistory) -> None:
        """Raises `BadHistory` if a key is used both as a list and as a register, or if a value was written twice to one
        key.

        Writes of failed transactions do not count as duplicates.
        """
        _reject_mixed_keys(history)
        steps = np.flatnonzero(history.has_kind(APPEND, WRITE))
        values = history.step_value[steps]
        self._values = np.unique(values)
        codes = self._join(history.step_key[steps], np.searchsorted(self._values, values))
        # Sort a failed write after other writes of the same value, so that it is dropped. The client retried it with
        # the same value.
        has_failed = history.outcome[history.step_transaction[steps]] == FAIL
        order = np.lexsort((has_failed, codes))
        codes, steps, has_failed = codes[order], steps[order], has_failed[order]
        is_repeated = np.zeros(len(codes), np.bool_)
        is_repeated[1:] = codes[1:] == codes[:-1]
        if (twice := np.flatnonzero(is_repeated & ~has_failed)).size:
            raise BadHistory(_written_twice(history, int(steps[twice[0] - 1]), int(steps[twice[0]])))
        self._codes, self._steps = codes[~is_repeated], steps[~is_repeated]

    def _join(self, keys: Numbers, indexes: Numbers) -> Numbers:
        return keys * (len(self._values) + 1) + indexes

    def find(self, keys: Numbers, values: Numbers) -> Numbers:
        """Return the step that wrote each pair of a key and a value code, or `NOWHERE` if no step did."""
        if not len(self._codes):
            return np.full(len(keys), NOWHERE)
        indexes = np.searchsorted(self._values, values)
        is_written = self._values[np.minimum(indexes, len(self._values) - 1)] == values
        wanted = self._join(keys, indexes)
        positions = np.minimum(np.searchsorted(self._codes, wanted), len(self._codes) - 1)
        return np.where(is_written & (self._codes[positions] == wanted), self._steps[positions], NOWHERE)


def _reject_mixed_keys(history: TransactionHistory) -> None:
    """Raise `BadHistory` if a key is used both as a list and as a register. Also turns null reads of lists into empty
    lists.
    """
    is_list, is_register = (_keys_with(history, kinds) for kinds in ((APPEND, READ_LIST), (WRITE, READ_VALUE)))
    mixed = np.flatnonzero(is_list & is_register)
    if mixed.size:
        key = int(mixed[0])
        (first, second) = sorted(
            int(np.flatnonzero((history.step_key == key) & history.has_kind(*kinds))[0])
            for kinds in ((APPEND, READ_LIST), (WRITE, READ_VALUE))
        )
        raise BadHistory(
            f"{show(history.as_written(first))} ({_location(history, first)}) and {show(history.as_written(second))} "
            f"({_location(history, second)}): a key must be used either as a list (append) or as a register (w), not both"
        )
    is_empty = (history.step_kind == READ_NULL) & is_list[history.step_key]
    history.step_kind[is_empty] = READ_LIST


def _keys_with(history: TransactionHistory, kinds: tuple[int, ...]) -> Flags:
    has_kind = np.zeros(len(history.key_names), np.bool_)
    has_kind[history.step_key[history.has_kind(*kinds)]] = True
    return has_kind


def _written_twice(history: TransactionHistory, step: int, other_step: int) -> str:
    first, second = sorted((step, other_step))
    _, key, value = history.as_written(first)
    locations = f"{_location(history, first)} and {_location(history, second)}"
    return (
        f"{show(value)} is written to {show(key)} twice ({locations}), so a read of it is ambiguous: write each value to a "
        "key only once"
    )


def _location(history: TransactionHistory, step: int) -> str:
    return history.location(history.transaction_of(step))
