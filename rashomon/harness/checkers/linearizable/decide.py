"""Decides whether the history of one key is linearizable: with a fast algorithm where one applies, else with the search."""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable, Sequence
from contextlib import suppress
from dataclasses import dataclass, field
from typing import Literal

from rashomon.harness.checkers.limits import Budget
from rashomon.harness.checkers.linearizable.decision import Contradiction, Decision, Undecided
from rashomon.harness.checkers.linearizable.fast import FAST_ALGORITHMS
from rashomon.harness.checkers.linearizable.search import SearchProgress, SearchResult, search_any, take_turns
from rashomon.harness.checkers.models.kv import KeyValue
from rashomon.harness.checkers.models.kv.as_register import KeyAsRegister, as_register
from rashomon.harness.checkers.models.kv.merged_states import with_lookahead
from rashomon.harness.checkers.models.log import Log
from rashomon.harness.checkers.models.mailbox import Mailbox
from rashomon.harness.checkers.models.model import Model, State
from rashomon.harness.checkers.models.queue import Queue, Stack
from rashomon.harness.checkers.models.queue.search import search_queue
from rashomon.harness.checkers.models.register import Register
from rashomon.harness.checkers.models.register import fast as register
from rashomon.harness.checkers.models.register.windows import WithInitialState, split_into_windows
from rashomon.harness.checkers.models.revisions import Revisions
from rashomon.harness.checkers.models.revisions import fast as revisions
from rashomon.harness.checkers.models.set import Set
from rashomon.harness.checkers.models.set.element import find_failing_operation
from rashomon.harness.checkers.models.set.fast import split_by_element
from rashomon.harness.checkers.models.set.search import search_set
from rashomon.harness.checkers.models.shared.duplicates import match_duplicates
from rashomon.harness.checkers.models.shared.last_operations import search_last_operations
from rashomon.harness.checkers.models.shared.sequence_search import search_sequence
from rashomon.harness.checkers.models.shared.stale_value import find_stale_value
from rashomon.harness.checkers.models.stack.search import search_stack
from rashomon.harness.history.garbage import garbage_collection_paused
from rashomon.harness.history.operations import HistoryOperation, end_of
from rashomon.harness.history.values import canonical

Algorithm = Literal["near-linear", "search"]


@dataclass
class PartitionResult:
    """Whether the history of one key is linearizable. The fields from `proof` on are set only if it is not."""

    linearizable: bool
    algorithm: Algorithm
    proof: list[HistoryOperation] = field(default_factory=list)
    """Operations that may be enough to prove it; empty if none are known."""
    failing_operation: HistoryOperation | None = None
    """If known: an order explains all operations that returned before this one. It is probably the first that can't be
    explained by the time it returns."""
    is_minimal: bool = False
    """Whether `proof` is known to prove it, and to need all of its operations."""
    register: KeyAsRegister | None = None
    """For a key of a key-value store that was checked as a register: that register."""


def decide_fast(operations: Sequence[HistoryOperation], model: Model, budget: Budget) -> PartitionResult | None:
    """Decide with a fast algorithm; None if none applies."""
    kind = type(model)
    if kind in (KeyValue, Register):
        if kind is KeyValue:
            result = _decide_key(operations, model, budget)
        else:
            result = _as_result(register.decide(operations, model.initial(), budget))
        return result or _find_stale_value(operations, model, budget)
    if type(model) is Revisions:
        return _as_result(revisions.decide(operations, model, budget))
    elements = split_by_element(operations) if kind is Set else None
    if elements is not None:
        with suppress(Undecided):
            return _decide_elements(elements, find_failing_operation, "near-linear", budget)
    algorithm = FAST_ALGORITHMS.get(kind)
    if algorithm is None:
        return None
    result = _as_result(algorithm.decide(operations, budget))
    if result is None and kind in (Queue, Stack):
        # What was done with some of the values must have an order by itself. This finds most violations.
        result = _as_result(algorithm.decide(_with_single_values(operations), budget))
        return None if result is None or result.linearizable else result
    return result


def _with_single_values(operations: Sequence[HistoryOperation]) -> list[HistoryOperation]:
    """Return what was done with the values that were put into a queue or stack only once, or never."""
    added = Counter(canonical(one.value) for one in operations if one.f in ("enqueue", "push"))
    return [
        one for one in operations if added[canonical(one.value if one.f in ("enqueue", "push") else one.result)] < 2
    ]


def _as_result(decision: Decision) -> PartitionResult | None:
    if decision.linearizable is None:
        return None
    return PartitionResult(decision.linearizable, "near-linear", decision.proof, None, decision.is_minimal)


def _find_stale_value(operations: Sequence[HistoryOperation], model: Model, budget: Budget) -> PartitionResult | None:
    proof = find_stale_value(operations, model.initial(), budget)
    return PartitionResult(False, "near-linear", proof, proof[-1], is_minimal=True) if proof else None


def _decide_key(operations: Sequence[HistoryOperation], model: Model, budget: Budget) -> PartitionResult | None:
    with garbage_collection_paused():
        try:
            key = as_register(operations, model.initial(), budget)
        except Contradiction as contradiction:
            return _as_result(contradiction.decision())
        except Undecided:
            return None
        result = _as_result(register.decide(key.operations, model.initial(), budget))
    if result is not None and not result.linearizable:
        result.proof = key.original_proof(result.proof)
        result.register = key
    return result


def decide(
    operations: Sequence[HistoryOperation], model: Model, budget: Budget, progress: SearchProgress | None = None
) -> PartitionResult:
    """Decide the history of one key: with a fast algorithm, else with the search on as small a part as possible.

    `operations` are those of one `model.partition`, in the order of their invocations, without those that failed or have a
    `model.problem`. Raises `Stopped` when the budget is spent.
    """
    return decide_fast(operations, model, budget) or decide_by_search(
        operations, model, budget, progress or SearchProgress()
    )


def decide_by_search(
    operations: Sequence[HistoryOperation], model: Model, budget: Budget, progress: SearchProgress
) -> PartitionResult:
    """Decide a history for which `decide_fast` returned None. The arguments and errors are those of `decide`."""
    elements = split_by_element(operations) if type(model) is Set else None
    if elements is not None:
        return _decide_elements(elements, lambda one: _search_element(one, model, budget, progress), "search", budget)
    key = _as_ambiguous_register(operations, model, budget)
    if key is not None:
        return _decide_windows(key, model.initial(), budget, progress)
    return _search(operations, model, budget, progress)


def search(
    operations: Sequence[HistoryOperation], model: Model, budget: Budget, progress: SearchProgress
) -> SearchResult:
    """Let all searches that know the model take turns, the cheapest first. The arguments and errors are those of `decide`."""
    kind = type(model)
    if kind is Queue:
        return take_turns(
            search_queue(operations, budget, progress),
            match_duplicates(operations, model, budget),
            search_queue(operations, budget, progress, is_relaxed=True),
        )
    if kind is Stack:
        return take_turns(search_stack(operations, budget, progress), match_duplicates(operations, model, budget))
    searched = with_lookahead(model, operations)
    searches = [search_any(operations, searched, budget, progress, is_relaxed) for is_relaxed in (False, True)]
    if kind in (KeyValue, WithInitialState):
        searches.insert(1, search_last_operations(operations, model, budget, progress))
    if kind is Set:
        searches.insert(1, search_set(operations, model, budget))
    if kind in (Log, Mailbox):
        searches.insert(1, search_sequence(operations, model, budget))
    return take_turns(*searches)


def _as_ambiguous_register(
    operations: Sequence[HistoryOperation], model: Model, budget: Budget
) -> KeyAsRegister | None:
    """Return the operations as those of a register whose values may repeat; None if they can't be translated."""
    if type(model) is Register:
        return KeyAsRegister(list(operations), {operation.index: operation for operation in operations})
    if type(model) is not KeyValue:
        return None
    try:
        return as_register(operations, model.initial(), budget)
    except (Contradiction, Undecided):
        return None


def _decide_windows(key: KeyAsRegister, initial: State, budget: Budget, progress: SearchProgress) -> PartitionResult:
    """Decide window by window, and search only those with ambiguous values. Returns the first violation."""
    for window in split_into_windows(key.operations, initial):
        budget.check()
        if register.decide(window.operations, window.initial, budget).linearizable:
            continue
        result = _search(window.operations, WithInitialState(Register(), window.initial), budget, progress)
        if not result.linearizable:
            if result.failing_operation is not None:
                result.failing_operation = key.original[result.failing_operation.index]
            return result
    return PartitionResult(True, "search")


def _search(
    operations: Sequence[HistoryOperation], model: Model, budget: Budget, progress: SearchProgress
) -> PartitionResult:
    found = search(operations, model, budget, progress)
    return PartitionResult(found.linearizable, "search", found.proof, found.failing_operation)


def _decide_elements(
    elements: list[list[HistoryOperation]],
    find_failing: Callable[[list[HistoryOperation]], HistoryOperation | None],
    algorithm: Algorithm,
    budget: Budget,
) -> PartitionResult:
    """Decide a set element by element. Returns the violation that shows first."""
    result = PartitionResult(True, algorithm)
    for element in budget.checking(elements):
        failing = find_failing(element)
        if failing is not None and (result.linearizable or end_of(failing) < end_of(result.failing_operation)):
            result = PartitionResult(False, algorithm, element, failing)
    return result


def _search_element(
    operations: list[HistoryOperation], model: Model, budget: Budget, progress: SearchProgress
) -> HistoryOperation | None:
    """Return the operation that no order explains by the time it returns; if that isn't known, the last one to return."""
    try:
        return find_failing_operation(operations)
    except Undecided:
        found = search(operations, model, budget, progress)
        return (
            None if found.linearizable else found.failing_operation or max(operations, key=lambda one: one.ended or 0)
        )
