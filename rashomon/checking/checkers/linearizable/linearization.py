"""Finds a linearization of a valid history, and verifies a linearization independently.

    order = find_linearization(operations, model, budget)      # for one key, with the same arguments as `decide.decide`
    if order is not None:
        assert verify_linearization(order, operations, model) is None

`find_linearization` uses the same algorithms as the checker. `verify_linearization` shares no code with them, and
checks that:

- every acknowledged operation appears exactly once,
- every operation with an unknown outcome appears at most once,
- the order respects real-time order, and
- the model accepts every step.
"""

from __future__ import annotations

import time
from collections.abc import Sequence
from contextlib import closing
from typing import Any

from rashomon.checking.checkers.limits import Budget
from rashomon.checking.checkers.linearizable.algorithms import ModelAlgorithms, algorithms_of
from rashomon.checking.checkers.linearizable.decision import Contradiction, Undecided, merge_orders
from rashomon.checking.checkers.linearizable.processes import Job, NotTransferable, ProcessPool
from rashomon.checking.checkers.linearizable.scheduler import KeyPartition, should_isolate
from rashomon.checking.checkers.linearizable.search import SearchProgress
from rashomon.checking.checkers.models.model import Model, State
from rashomon.checking.checkers.models.user_model import GuardedModel, guard_model, limit_guarded_model
from rashomon.checking.history.gc_pause import garbage_collection_paused
from rashomon.checking.history.operations import HistoryOperation, end_of, precedes

_OPERATIONS_PER_BUDGET_CHECK = 256


def find_linearization(
    operations: Sequence[HistoryOperation], model: Model, budget: Budget
) -> list[HistoryOperation] | None:
    """Return a linearization of the operations on one key, or None if they are not linearizable.

    The linearization may omit an operation with an unknown outcome if no result depends on it. The arguments are the
    same as for `decide.decide`. Memory use is proportional to the length of the history. Raises `Stopped` when the
    budget is exhausted.
    """
    algorithms = algorithms_of(model)
    with garbage_collection_paused():
        try:
            return algorithms.linearize_fast(operations, budget)
        except Contradiction:
            return None
        except Undecided:
            pass
        return _search(operations, algorithms, budget)


def _search(
    operations: Sequence[HistoryOperation], algorithms: ModelAlgorithms[Any], budget: Budget
) -> list[HistoryOperation] | None:
    orders = []
    for part in algorithms.independent_parts(operations):
        result = algorithms.search(part, budget, SearchProgress())
        if not result.linearizable:
            return None
        orders.append(result.order)
    return merge_orders(orders)


def verify_linearization(
    order: Sequence[HistoryOperation],
    operations: Sequence[HistoryOperation],
    model: Model,
    budget: Budget | None = None,
) -> str | None:
    """Return None if `order` is a linearization of the operations on one key, and otherwise a message that says why
    not.

    The model takes one step for each operation. If it allows several successor states, all of them are followed.
    """
    problem = _check_membership(order, operations) or _check_real_time_order(order)
    if problem is not None:
        return problem
    states: set[State] = {model.initial()}
    for position, operation in enumerate(order):
        if budget is not None and position % _OPERATIONS_PER_BUDGET_CHECK == 0:
            budget.check()
        rejection = ""
        next_states: set[State] = set()
        for state in states:
            result = model.step(state, operation)
            if isinstance(result, str):
                rejection = result
            else:
                next_states.update(result)
        if not next_states:
            return f"the model rejects the {operation.f} of event {operation.index} at position {position}: {rejection}"
        states = next_states
    return None


def _check_membership(order: Sequence[HistoryOperation], operations: Sequence[HistoryOperation]) -> str | None:
    known, ordered = set(operations), set(order)
    if len(ordered) < len(order):
        return "an operation occurs twice in the linearization"
    for operation in order:
        if operation not in known:
            return f"the {operation.f} of event {operation.index} is in the linearization, but not in the history"
    for operation in operations:
        if operation.type == "ok" and operation not in ordered:
            return f"the {operation.f} of event {operation.index} took effect, but is not in the linearization"
    return None


def _check_real_time_order(order: Sequence[HistoryOperation]) -> str | None:
    """Return a message if `order` violates real-time order, and None otherwise.

    Scans the order backwards, comparing each invocation with the earliest return among the operations that follow it.
    """
    earliest: HistoryOperation | None = None
    for operation in reversed(order):
        if earliest is not None and precedes(earliest, operation):
            return (
                f"the {operation.f} of event {operation.index} comes before the {earliest.f} of event {earliest.index}, "
                f"although the latter returned before the former was called"
            )
        if end_of(operation) < end_of(earliest):
            earliest = operation
    return None


def linearize_partitions(
    partitions: Sequence[KeyPartition], model: Model, budget: Budget
) -> dict[str, list[HistoryOperation]]:
    """Return a verified linearization of each key. All keys must be valid. Raises `Stopped` when the budget is spent."""
    budget.limit_seconds(budget.seconds_left)
    if should_isolate(model):
        try:
            return _linearize_in_process(partitions, model, budget)
        except NotTransferable:
            pass
    model = limit_guarded_model(model, budget)
    return {
        partition.key: [partition.operations[index] for index in _verified_indexes(budget, partition.operations, model)]
        for partition in partitions
    }


def _linearize_in_process(
    partitions: Sequence[KeyPartition], model: Model, budget: Budget
) -> dict[str, list[HistoryOperation]]:
    assert isinstance(model, GuardedModel)
    deadline = time.monotonic() + budget.seconds_left
    jobs = [Job(_indexes_in_process, (partition.operations, model.model)) for partition in partitions]
    orders: dict[str, list[HistoryOperation]] = {}
    with closing(ProcessPool(1)) as pool:  # a single worker finishes the jobs in their order
        for partition, job in zip(partitions, pool.run(jobs, budget.limits, deadline, budget.check), strict=True):
            if job.stopped is not None:
                raise job.stopped
            orders[partition.key] = [partition.operations[index] for index in job.value]
    return orders


def _indexes_in_process(
    budget: Budget, progress: SearchProgress, operations: list[HistoryOperation], model: Model
) -> list[int]:
    return _verified_indexes(budget, operations, limit_guarded_model(guard_model(model), budget))


def _verified_indexes(budget: Budget, operations: Sequence[HistoryOperation], model: Model) -> list[int]:
    """Return a verified linearization as indexes into `operations`, because a worker process has only copies of them."""
    order = find_linearization(operations, model, budget)
    problem = "there is none" if order is None else verify_linearization(order, operations, model, budget)
    if order is None or problem is not None:
        raise AssertionError(f"a key was found to be linearizable, but its linearization is invalid: {problem}")
    index_by_operation = {operation: index for index, operation in enumerate(operations)}
    return [index_by_operation[operation] for operation in order]
