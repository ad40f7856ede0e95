"""The second reading of a history of transactions, in which the registers or lists did not start empty."""

from __future__ import annotations

import math
from collections.abc import Callable
from dataclasses import replace
from itertools import pairwise, takewhile

import numpy as np

from rashomon.checking.checkers.isolation.transactions import (
    APPEND,
    OK,
    READ_LIST,
    READ_NULL,
    READ_VALUE,
    WRITE,
    TransactionHistory,
)
from rashomon.checking.checkers.other_readings import describe_initial_value, describe_initial_values
from rashomon.checking.checkers.result import CheckResult
from rashomon.checking.checkers.unrecorded import undecided


def doubt_empty_start(
    result: CheckResult, history: TransactionHistory, check: Callable[[TransactionHistory], CheckResult]
) -> CheckResult:
    """Reconsider a violation, since values that were read before anybody wrote them may be initial values."""
    if (doubt := _doubt_empty_lists(history, check)) is not None:
        return undecided(result, doubt)
    called_at_by_write: dict[tuple[int, int], float] = {}
    changed_at_by_key: dict[int, float] = {}
    for step in np.flatnonzero(history.step_kind == WRITE):
        writer, key = history.step_transaction[step], history.step_key[step]
        write = key, history.step_value[step]
        called_at = history.called[writer] if history.has_times else -math.inf
        called_at_by_write[write] = min(called_at, called_at_by_write.get(write, math.inf))
        if history.has_times and history.outcome[writer] == OK:
            changed_at_by_key[key] = min(history.returned[writer], changed_at_by_key.get(key, math.inf))
    code_by_key: dict[int, int] = {}
    kinds = history.step_kind.copy()
    for step in np.flatnonzero(kinds == READ_VALUE):
        reader = history.step_transaction[step]
        key = history.step_key[step]
        code = history.step_value[step]
        if called_at_by_write.get((key, code), math.inf) > history.returned[reader]:
            kinds[step] = READ_NULL
            if history.called[reader] <= changed_at_by_key.get(key, math.inf):
                code_by_key[key] = int(code)
    # Each key has only one initial value, which is null unless an early read has shown another.
    for step in np.flatnonzero(kinds == READ_NULL):
        seen = history.step_value[step] if history.step_kind[step] == READ_VALUE else None
        if seen != code_by_key.get(history.step_key[step]):
            return result
    if not code_by_key or check(replace(history, step_kind=kinds)).verdict == "violation":
        return result
    if len(codes := set(code_by_key.values())) == 1 and READ_NULL not in history.step_kind:
        return undecided(result, describe_initial_value(history.value(codes.pop())))
    value_by_key = {str(history.key_names[key]): history.value(code) for key, code in code_by_key.items()}
    return undecided(result, describe_initial_values(value_by_key))


def _doubt_empty_lists(history: TransactionHistory, check: Callable[[TransactionHistory], CheckResult]) -> str | None:
    """Describe the initial lists that would explain the history: the first elements of each list that nobody has appended."""
    is_append = history.step_kind == APPEND
    appended = set(zip(history.step_key[is_append], history.step_value[is_append], strict=True))
    counts = np.zeros_like(history.first_element)
    positions: list[int] = []
    list_by_key = {}
    for key, (begin, end) in enumerate(pairwise(history.first_element)):
        if initial := list(takewhile(lambda code: (key, code) not in appended, history.element_value[begin:end])):  # noqa: B023
            counts[key] = len(initial)
            positions += range(begin, begin + len(initial))
            list_by_key[str(history.key_names[key])] = [history.value(int(code)) for code in initial]
    is_read = history.step_kind == READ_LIST
    values = history.step_value - counts[history.step_key] * is_read
    if not positions or (values[is_read] < 0).any():
        return None
    first = history.first_element - counts.cumsum() + counts
    elements = np.delete(history.element_value, positions)
    other = check(replace(history, step_value=values, first_element=first, element_value=elements))
    return None if other.verdict == "violation" else describe_initial_values(list_by_key)
