"""Violations of a register or a key: proved by the last operations before the one that no order explains.

The search soon finds an order for everything that returned before a wrong result. To prove that the wrong result fits no order,
it would have to try all orders of all that came before. But mostly the last few operations are enough, whatever the register
held before them:

    write 1      |==|         :                        open at the cut: it takes effect after the cut, or had done so before
    write 2         |=========:=====|
    write 3                   : |==|                   whatever the register held at the cut, it can't hold 4 here
    read -> 4                 :         |==|

So these are searched, beginning with every value that can make a difference. If even so nothing fits, the history is not
linearizable. Else more operations are taken. Operations of unknown outcome may take effect any number of times, and so may
those that are open at the cut.
"""

from __future__ import annotations

from collections.abc import Collection, Sequence

from msgspec.structs import replace

from rashomon.harness.checkers.limits import Budget
from rashomon.harness.checkers.linearizable.abstraction import NEVER_READ
from rashomon.harness.checkers.linearizable.search import SearchProgress, SearchResult, Turns, search_any
from rashomon.harness.checkers.models.kv.merged_states import StateAbstraction, with_values_read
from rashomon.harness.checkers.models.model import Model, State
from rashomon.harness.history.operations import HistoryOperation, end_of
from rashomon.harness.history.values import canonical

_FIRST_WIDTH = 32
_GROWTH = 4
_MAX_STATES = 1000
_BEGIN = "begin"


def search_last_operations(
    operations: Sequence[HistoryOperation], model: Model, budget: Budget, progress: SearchProgress
) -> Turns:
    """Look for a proof that a register or a key is not linearizable. Gives up if the last operations don't prove it.

    `progress` is that of the search for an order: it tells which operation no order explains so far.
    """
    width = _FIRST_WIDTH
    while True:
        while progress.current_operation is None:
            yield None
        failing = progress.current_operation
        calls = sorted(one.began for one in operations if end_of(one) <= end_of(failing))
        if width >= len(calls):
            return
        last = _operations_since(calls[-width], operations, failing, model)
        from_any_state = _from_any_state(last, model)
        if from_any_state is None:
            return
        begin = replace(failing, f=_BEGIN, type="ok", began=-2, ended=-1)
        for result in search_any([begin, *last], from_any_state, budget, SearchProgress(), is_relaxed=True):
            if result is not None:
                yield SearchResult(False, failing)
                return
            yield None
            if progress.current_operation is not failing:
                break
        else:
            width *= _GROWTH


def _operations_since(
    cut: int, operations: Sequence[HistoryOperation], failing: HistoryOperation, model: Model
) -> list[HistoryOperation]:
    """Return the operations from the cut until the return of the failing one. Those that are open at an end have no outcome."""
    last = []
    for one in operations:
        if one.began < end_of(failing) and end_of(one) >= cut:
            if one.began < cut or end_of(one) > end_of(failing):
                if model.pure(one):
                    continue
                one = replace(one, type="info", result=None, return_ns=None, ended=None)
            last.append(one)
    return last


def _from_any_state(operations: Sequence[HistoryOperation], model: Model) -> Model | None:
    """Return a model that begins in any state that can make a difference; None if there are too many."""
    states: set[State] = {model.initial(), NEVER_READ}
    for one in operations:
        if one.f == "cas":
            states.add(canonical(one.value[0]))
        elif one.f in ("read", "get"):
            states.add(canonical(one.result))
    if any(one.f == "append" for one in operations):
        model = with_values_read(model, operations)
        if not isinstance(model, StateAbstraction):
            return None
        for value in list(states):
            if isinstance(value, str | tuple):
                states.update(value[:length] for length in range(isinstance(value, tuple), len(value)))
    return _FromAnyState(model, states) if len(states) <= _MAX_STATES else None


class _FromAnyState(Model):
    """A model of which it isn't known in which state it begins: the operation `begin` leads to all of them."""

    name = "from any state"
    functions = {}

    def __init__(self, model: Model, states: Collection[State]) -> None:
        self.model = model
        self.states = list(states)

    def initial(self) -> State:
        return _BEGIN

    def step(self, state: State, operation: HistoryOperation) -> Sequence[State] | str:
        return self.states if operation.f == _BEGIN else self.model.step(state, operation)

    def pure(self, operation: HistoryOperation) -> bool:
        return operation.f != _BEGIN and self.model.pure(operation)
