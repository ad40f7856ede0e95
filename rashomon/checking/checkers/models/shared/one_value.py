"""Tells the explainer which values each operation on a register, a write-once register or a key writes and sees."""

from __future__ import annotations

from collections.abc import Hashable, Iterable, Sequence

from rashomon.checking.checkers.linearizable.algorithms import ModelType
from rashomon.checking.checkers.linearizable.explain.explainer import ModelExplainer
from rashomon.checking.checkers.models.register.clusters import is_failed_cas
from rashomon.checking.history.operations import HistoryOperation
from rashomon.checking.history.values import canonical


class OneValueExplainer(ModelExplainer[ModelType]):
    """The base class of the explainers for models whose state is one value."""

    def is_self_contained(self, named: Sequence[HistoryOperation]) -> bool:
        return super().is_self_contained(named) and not any(map(is_failed_cas, named))

    def values_written(self, operation: HistoryOperation) -> Iterable[Hashable]:
        if operation.result is False:
            return ()
        if operation.f in ("write", "put", "append"):
            return (canonical(operation.value),)
        return (canonical(operation.value[1]),) if operation.f == "cas" else ()

    def values_seen(self, operation: HistoryOperation) -> Iterable[Hashable]:
        if operation.f == "cas":
            return (canonical(operation.value[0]),)
        is_read = operation.type == "ok" and operation.f in ("read", "get")
        return (canonical(operation.result),) if is_read and operation.result is not None else ()
