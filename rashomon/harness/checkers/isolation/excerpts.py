"""Extracts a few transactions from a history, so that they can be checked on their own.

An excerpt omits the register reads and list elements whose writers are not in the excerpt. If a history satisfies an
isolation level, so does each of its excerpts. A violation in an excerpt is therefore a violation of the whole history.
"""

from __future__ import annotations

from collections.abc import Iterable
from dataclasses import replace
from typing import NamedTuple

import numpy as np

from rashomon.harness.checkers.isolation.edges import expand_ranges
from rashomon.harness.checkers.isolation.lists import Lists
from rashomon.harness.checkers.isolation.models import CAUSAL, READ_ATOMIC
from rashomon.harness.checkers.isolation.registers import Registers
from rashomon.harness.checkers.isolation.transactions import NOWHERE, READ_LIST, READ_VALUE, Numbers, TransactionHistory


class Excerpt(NamedTuple):
    """A subset of a history as a separate history, with the original indexes of its transactions and steps."""

    history: TransactionHistory
    transactions: Numbers
    steps: Numbers


def make_excerpt(lists: Lists, registers: Registers, members: Iterable[int], level: int) -> Excerpt:
    """Return the excerpt with the transactions in `members`. The history must have no non-cycle anomaly that `level`
    forbids.
    """
    history = lists.history
    transactions = np.array(sorted(members), np.int64)
    owner, steps = expand_ranges(history.first_step[transactions], history.first_step[transactions + 1])
    kind, key, value = history.step_kind[steps], history.step_key[steps], history.step_value[steps]
    is_kept = np.ones(len(steps), np.bool_)
    is_kept[kind == READ_VALUE] = np.isin(registers.sources_of(steps[kind == READ_VALUE]), steps)

    elements = np.sort(lists.element_of[steps])
    elements = elements[elements != NOWHERE]
    reads = np.flatnonzero(kind == READ_LIST)
    is_kept[reads] = ~np.isin(key[reads], lists.contradictory_keys)
    ends = lists.end_of_reads(steps[reads])
    value[reads] = np.searchsorted(elements, ends) - np.searchsorted(elements, lists.first[key[reads]])
    if level in (READ_ATOMIC, CAUSAL):
        # At these levels a transaction sees the writer of a list's last element, so that element must not change.
        is_kept[reads] &= (value[reads] == 0) | np.isin(ends - 1, elements)

    owner, steps, kind, value = owner[is_kept], steps[is_kept], kind[is_kept], value[is_kept]
    keys, key = np.unique(key[is_kept], return_inverse=True)
    lengths = np.zeros(len(keys), np.int64)
    np.maximum.at(lengths, key[kind == READ_LIST], value[kind == READ_LIST])
    starts = np.searchsorted(elements, lists.first[keys])
    excerpt = replace(
        history,
        outcome=history.outcome[transactions],
        process=history.process[transactions],
        called=history.called[transactions],
        returned=history.returned[transactions],
        first_step=np.searchsorted(owner, np.arange(len(transactions) + 1)),
        step_transaction=owner,
        step_kind=kind,
        step_key=key,
        step_value=value,
        step_version={
            index: history.step_version[step]
            for index, step in enumerate(steps.tolist())
            if step in history.step_version
        },
        first_element=np.concatenate([[0], np.cumsum(lengths)]),
        element_value=history.element_value[elements[expand_ranges(starts, starts + lengths)[1]]],
        other_lists={},
        key_names=[history.key_names[number] for number in keys.tolist()],
        line=history.line[transactions],
        call_ns=history.call_ns[transactions],
        return_ns=history.return_ns[transactions],
        replicas=(),
    )
    return Excerpt(excerpt, transactions, steps)
