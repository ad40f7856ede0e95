"""The second reading of a history of transactions, in which the registers did not start empty."""

from __future__ import annotations

import math
from collections.abc import Callable
from dataclasses import replace

import numpy as np

from rashomon.harness.checkers.isolation.transactions import OK, READ_NULL, READ_VALUE, WRITE, TransactionHistory
from rashomon.harness.checkers.other_readings import describe_initial_value, describe_initial_values
from rashomon.harness.checkers.result import CheckResult
from rashomon.harness.checkers.unrecorded import undecided


def doubt_empty_start(
    result: CheckResult, history: TransactionHistory, check: Callable[[TransactionHistory], CheckResult]
) -> CheckResult:
    """Reconsider a violation, since values that were read before anybody wrote them may be initial values."""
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
        reader, key, code = history.step_transaction[step], history.step_key[step], history.step_value[step]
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
