"""Summarizes what the transactions of a file or a list achieved, as `operation_evidence.py` does for single operations."""

from __future__ import annotations

import numpy as np

from rashomon.harness.checkers.isolation.lists import Lists
from rashomon.harness.checkers.isolation.transactions import (
    APPEND,
    NOWHERE,
    OK,
    READ_LIST,
    READ_NULL,
    READ_VALUE,
    WRITE,
    Flags,
    Numbers,
)
from rashomon.harness.checkers.run.operation_evidence import Attempts, OperationEvidence
from rashomon.harness.history.values import show

_MIN_LAST_READS = 3
"""A register that was seen counts as gone if this many of its last reads return nothing. Fewer may only be stale."""


def transaction_evidence(lists: Lists, requires_durability: bool) -> OperationEvidence:
    """Return the evidence of a history. With `requires_durability`, a write that may be lost is a doubt."""
    history = lists.history
    is_ok = history.outcome[history.step_transaction] == OK
    is_write = (history.step_kind == APPEND) | (history.step_kind == WRITE)
    shows_data = (history.step_kind == READ_VALUE) | ((history.step_kind == READ_LIST) & (history.step_value != 0))
    return OperationEvidence(
        bool((history.outcome == OK).any()),
        Attempts("write", bool(is_write.any()), int((is_write & is_ok).sum())),
        Attempts("read", not is_write.all(), int((~is_write & is_ok).sum())),
        bool((shows_data & is_ok).any()),
        doubt=_unconfirmed_write(lists, is_ok, is_write) if requires_durability and history.has_times else None,
    )


def _unconfirmed_write(lists: Lists, is_ok: Flags, is_write: Flags) -> str | None:
    """Describe an acknowledged write that a later read misses, and that no read confirms. Return None if there is none."""
    history = lists.history
    returned = history.returned[history.step_transaction]

    def last_call(is_chosen: Flags) -> Numbers:
        """Return for each step when the last of the chosen steps on its key was called."""
        calls = np.full(len(history.key_names), np.iinfo(np.int64).min)
        np.maximum.at(calls, history.step_key[is_chosen], history.called[history.step_transaction[is_chosen]])
        return calls[history.step_key]

    is_missed = (history.step_kind == APPEND) & (lists.element_of == NOWHERE)
    is_missed &= last_call(is_ok & ~is_write) > returned
    if (is_register_write := history.step_kind == WRITE).any():
        is_null, last_seen = (
            is_ok & (history.step_kind == READ_NULL),
            last_call(is_ok & (history.step_kind == READ_VALUE)),
        )
        is_last = is_null & (history.called[history.step_transaction] > last_seen)
        stays_gone = np.bincount(history.step_key[is_last], minlength=len(history.key_names)) >= _MIN_LAST_READS
        is_unconfirmed = (last_seen < returned) | stays_gone[history.step_key]
        is_missed |= is_register_write & (last_call(is_null) > returned) & is_unconfirmed
    missed = np.flatnonzero(is_missed & is_ok)
    if not len(missed):
        return None
    _, key, value = history.as_written(int(missed[0]))
    location = history.location(int(history.step_transaction[missed[0]]))
    return (
        f"the acknowledged write of {show(value)} to {show(key)} ({location}) may be lost, because the last reads of that "
        "key miss it: end the test with reads of an up-to-date replica, or require only an isolation level with --model"
    )
