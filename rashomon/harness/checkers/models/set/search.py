"""Sets with many adds of unknown outcome: looks for an order in which each takes effect just before its element is seen.

After a partition one read may show the elements of all adds that timed out. The search tries such adds last, and in every
combination. But if an element is added only once, its add has taken effect by the first return of an operation that found it;
and if none found it, the add may be left out:

    add 1, unknown     |===================>          as if it returned just before the read does
    add 2, unknown        |================>          left out
    read -> {1}                       |==|

An order of these operations is also one of the history. If there is none, this search gives up, and others find the proof.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Hashable, Iterable, Sequence

from msgspec.structs import replace

from rashomon.harness.checkers.limits import Budget
from rashomon.harness.checkers.linearizable.search import SearchResult, Turns, search_any
from rashomon.harness.checkers.models.model import Model
from rashomon.harness.history.operations import HistoryOperation
from rashomon.harness.history.values import canonical


def search_set(operations: Sequence[HistoryOperation], model: Model, budget: Budget) -> Turns:
    """Search for an order that explains the history of a set. Gives up if it finds none."""
    adds = Counter(canonical(one.value) for one in operations if one.f == "add")
    crashed = {
        element: one
        for one in operations
        if one.f == "add" and one.ended is None and adds[element := canonical(one.value)] == 1
    }
    if not crashed:
        return
    found_at: dict[Hashable, list[int]] = {}
    for one in budget.checking(operations):
        for element in _found(one):
            if element in crashed and one.ended is not None and one.ended > crashed[element].began:
                found_at.setdefault(element, []).append(one.ended)
    # No two events have the same position: room is made for the new returns. What was found less often was added later.
    room = len(found_at) + 1
    by_rarity = sorted(found_at, key=lambda element: len(found_at[element]))
    returns = {crashed[element]: min(found_at[element]) * room - nth for nth, element in enumerate(by_rarity, 1)}
    left_out = set(crashed.values()) - returns.keys()
    original = {
        replace(one, began=one.began * room, ended=returns.get(one) if one.ended is None else one.ended * room): one
        for one in operations
        if one not in left_out
    }
    for result in search_any(list(original), model, budget):
        if result is None:
            yield None
        elif result.linearizable:
            yield SearchResult(True, order=[original[one] for one in result.order])


def _found(operation: HistoryOperation) -> Iterable[Hashable]:
    """Return the elements that were in the set, as the result shows."""
    if operation.type != "ok":
        return ()
    if operation.f == "read":
        return map(canonical, operation.result)
    return (canonical(operation.value),) if operation.f != "add" and operation.result is True else ()
