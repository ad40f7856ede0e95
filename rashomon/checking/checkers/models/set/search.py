"""A heuristic search for sets with many indeterminate adds. It assumes that each add takes effect before its element is
first seen.

After a partition, a single read may show the elements of all adds that timed out. The generic search tries such adds
last, and in every combination. But if an element is added only once, the add must have taken effect by the first return
of an operation that found the element. If no operation found it, the add can be left out:

    add 1, unknown     |===================>          treated as if it returned just before the read returns
    add 2, unknown        |================>          left out
    read -> {1}                       |==|

A linearization of the modified history is also a linearization of the original. If there is none, this search gives up,
and leaves the proof to the other searches.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Hashable, Iterable, Sequence

from msgspec.structs import replace

from rashomon.checking.checkers.limits import Budget
from rashomon.checking.checkers.linearizable.search import SearchResult, Turns, search_any
from rashomon.checking.checkers.models.model import Model
from rashomon.checking.history.operations import HistoryOperation, calls_of
from rashomon.checking.history.values import canonical


def search_set(operations: Sequence[HistoryOperation], model: Model, budget: Budget) -> Turns:
    """Search for a linearization of a set's history. Ends without a result if it finds none."""
    adds = Counter(canonical(operation.value) for operation in calls_of(operations, "add"))
    indeterminate_adds = {
        element: operation
        for operation in calls_of(operations, "add")
        if operation.ended is None and adds[element := canonical(operation.value)] == 1
    }
    if not indeterminate_adds:
        return
    found_at: dict[Hashable, list[int]] = {}
    for operation in budget.checking(operations):
        for element in _found(operation):
            if (
                element in indeterminate_adds
                and operation.ended is not None
                and operation.ended > indeterminate_adds[element].began
            ):
                found_at.setdefault(element, []).append(operation.ended)
    # Event positions must be unique, so scale them up to make room for the new returns. An element that was found less
    # often is assumed to have been added later.
    scale = len(found_at) + 1
    by_rarity = sorted(found_at, key=lambda element: len(found_at[element]))
    returns = {
        indeterminate_adds[element]: min(found_at[element]) * scale - rank for rank, element in enumerate(by_rarity, 1)
    }
    left_out = set(indeterminate_adds.values()) - returns.keys()
    original = {
        replace(
            operation,
            began=operation.began * scale,
            ended=returns.get(operation) if operation.ended is None else operation.ended * scale,
        ): operation
        for operation in operations
        if operation not in left_out
    }
    for result in search_any(list(original), model, budget):
        if result is None:
            yield None
        elif result.linearizable:
            yield SearchResult(True, order=[original[operation] for operation in result.order])


def _found(operation: HistoryOperation) -> Iterable[Hashable]:
    """Return the elements that the operation's result shows to have been in the set."""
    if operation.type != "ok":
        return ()
    if operation.f == "read":
        return map(canonical, operation.result)
    return (canonical(operation.value),) if operation.f != "add" and operation.result is True else ()
