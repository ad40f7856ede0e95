"""Proves a violation of a register or key from only the last few operations before a wrong result.

The generic search quickly linearizes everything that returned before a wrong result. But to prove that no linearization
includes the wrong result, it has to try every order of all earlier operations. Usually, the last few operations are a
contradiction on their own, whatever the register held before them:

    write 1      |==|         :
    write 2         |=========:=====|                  pending at the cut: it may take effect before or after the cut
    write 3                   : |==|
    read -> 4                 :         |==|           whatever the register held at the cut, it cannot hold 4 here

This search therefore cuts the history, and checks the operations after the cut from every initial value that can make a
difference. If none is linearizable, the whole history is not. Otherwise the cut moves further back. To keep the search
small, indeterminate operations and operations that are pending at the cut may take effect any number of times.
"""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass

from msgspec.structs import replace

from rashomon.checking.checkers.limits import Budget
from rashomon.checking.checkers.linearizable.abstraction import NEVER_READ, ModelVariant
from rashomon.checking.checkers.linearizable.search import SearchProgress, SearchResult, Turns, search_any
from rashomon.checking.checkers.models.kv.merged_states import StateAbstraction, with_values_read
from rashomon.checking.checkers.models.model import Model, State
from rashomon.checking.history.operations import HistoryOperation, end_of, with_unknown_outcome
from rashomon.checking.history.values import canonical

_INITIAL_WIDTH = 32
_GROWTH = 4
_MAX_STATES = 1000
_BEGIN = "begin"


def search_last_operations(
    operations: Sequence[HistoryOperation], model: Model, budget: Budget, progress: SearchProgress
) -> Turns:
    """Try to prove from its last operations that a register or key is not linearizable. Ends without a result if that
    fails.

    `progress` belongs to the main search, and says which operation that search is currently unable to linearize.
    """
    width = _INITIAL_WIDTH
    while True:
        while progress.current_operation is None:
            yield None
        failing = progress.current_operation
        calls = sorted(operation.began for operation in operations if end_of(operation) <= end_of(failing))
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
    """Return the operations between the cut and the return of `failing`.

    An operation that is pending at either end becomes indeterminate, or is dropped if it never changes the state.
    """
    last = []
    for operation in operations:
        if operation.began < end_of(failing) and end_of(operation) >= cut:
            if operation.began < cut or end_of(operation) > end_of(failing):
                if model.pure(operation):
                    continue
                operation = with_unknown_outcome(operation)
            last.append(operation)
    return last


def _from_any_state(operations: Sequence[HistoryOperation], model: Model) -> Model | None:
    """Return a model that can start in any state that affects these operations, or None if there are too many such states."""
    states: set[State] = {model.initial(), NEVER_READ}
    for operation in operations:
        if operation.f == "cas":
            states.add(canonical(operation.value[0]))
        elif operation.f in ("read", "get"):
            states.add(canonical(operation.result))
    if any(operation.f == "append" for operation in operations):
        model = with_values_read(model, operations)
        if not isinstance(model, StateAbstraction):
            return None
        for value in list(states):
            if isinstance(value, str | tuple):
                states.update(value[:length] for length in range(isinstance(value, tuple), len(value)))
    return _FromAnyState(model, list(states)) if len(states) <= _MAX_STATES else None


@dataclass
class _FromAnyState(ModelVariant):
    """Wraps a model whose initial state is unknown. The artificial operation `begin` leads to every candidate state."""

    name = "from any state"
    functions = {}

    states: list[State]

    def initial(self) -> State:
        return _BEGIN

    def step(self, state: State, operation: HistoryOperation) -> Sequence[State] | str:
        return self.states if operation.f == _BEGIN else self.model.step(state, operation)

    def pure(self, operation: HistoryOperation) -> bool:
        return operation.f != _BEGIN and self.model.pure(operation)
