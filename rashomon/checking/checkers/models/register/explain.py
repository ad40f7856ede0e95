"""Finds small proofs for violations of a register. `sentences.py` describes them in words."""

from __future__ import annotations

from collections.abc import Collection, Hashable, Sequence

from msgspec.structs import replace

from rashomon.checking.checkers.limits import Budget
from rashomon.checking.checkers.linearizable.abstraction import NEVER_READ
from rashomon.checking.checkers.linearizable.explain.core import Core, find_core
from rashomon.checking.checkers.linearizable.explain.explainer import Translation
from rashomon.checking.checkers.linearizable.explain.prefixes import interval_of
from rashomon.checking.checkers.linearizable.explain.sentences.violation import Explanation, Violation
from rashomon.checking.checkers.linearizable.scheduler import KeyPartition
from rashomon.checking.checkers.models.model import Model, State
from rashomon.checking.checkers.models.register import sentences
from rashomon.checking.checkers.models.register.clusters import is_failed_cas, is_writer, observed_values, written_value
from rashomon.checking.checkers.models.register.deletes import DeletesAsWrites, explain_resurrection
from rashomon.checking.checkers.models.register.model import Register
from rashomon.checking.checkers.models.shared.one_value import OneValueExplainer
from rashomon.checking.history.functions import DELETE
from rashomon.checking.history.operations import HistoryOperation, end_of, in_call_order, indexed

_INITIAL_WIDTH = 200
"""The search for a small proof first considers this many of the latest operations, then ten times as many, and so on."""


class RegisterExplainer(OneValueExplainer[Register]):
    names_all_operations = True

    def explain(self, violation: Violation) -> Explanation:
        return sentences.explain(violation)

    def translate(self, partition: KeyPartition, budget: Budget) -> Translation | None:
        originals = partition.by_index()
        if not any(operation.f == DELETE for operation in originals.values()):
            return None
        assert partition.result is not None
        operations = self.model.with_deletes_as_writes(partition.operations)
        result = partition.result.with_operations(indexed(operations))
        failed = self.model.with_deletes_as_writes(partition.failed)
        return DeletesAsWrites(operations, failed, self.model, result, originals)

    def explain_final_state(
        self, operations: Sequence[HistoryOperation], final_reads: int | None
    ) -> Explanation | None:
        return explain_resurrection(operations, self.model.initial(), final_reads)

    def rank_candidate(
        self, operation: HistoryOperation, failing: HistoryOperation, is_named: bool
    ) -> tuple[float, ...]:
        if not is_named:
            return super().rank_candidate(operation, failing, is_named)
        # Prefer the first write that replaced a value. It is the simplest evidence, and needs no other operation to
        # explain it.
        return operation is not failing, bool(observed_values(operation)), end_of(operation)

    def find_core(
        self, operations: Sequence[HistoryOperation], certain: Sequence[HistoryOperation], end: int, budget: Budget
    ) -> Core | None:
        if len(certain) > _INITIAL_WIDTH:
            return _find_core_of_register(operations, certain, self.model, budget)
        return super().find_core(operations, certain, end, budget)

    def operations_around(
        self, named: Sequence[HistoryOperation], operations: Sequence[HistoryOperation]
    ) -> Sequence[HistoryOperation] | None:
        """Return the operations that overlap the time span of `named`, and the writes of the values that the
        overlapping operations saw.

        A failed cas is left out unless all writes that could explain its failure are included. Requires that every
        value was written only once.
        """
        since, until = interval_of(named)
        near = [operation for operation in operations if operation.began < until and end_of(operation) > since]
        written = {written_value(operation) for operation in near if is_writer(operation) and operation.began >= since}
        # A failed cas may have seen any value written after its expected value, so keep it only if all such writes are
        # included.
        near = [
            operation
            for operation in near
            if not is_failed_cas(operation)
            or (end_of(operation) <= until and written.issuperset(observed_values(operation)))
        ]
        seen = {value for operation in near for value in observed_values(operation)}
        others = [
            other for other in operations if (other.began >= until or end_of(other) <= since) and is_writer(other)
        ]
        writers = [writer for writer in others if written_value(writer) in seen]
        writes = [
            writer if writer.f == "write" else replace(writer, f="write", value=writer.value[1]) for writer in writers
        ]
        return in_call_order([*writes, *near])

    def weaken(self, failing: HistoryOperation, after_end: int) -> HistoryOperation:
        weakened = super().weaken(failing, after_end)
        if failing.f != "cas":
            return weakened
        return replace(weakened, f="write", value=failing.value[1])  # a write can replace any value


class _AbstractRegister(Register):
    """A register that merges all values outside `mentioned` into a single state."""

    def __init__(self, mentioned: Collection[Hashable]) -> None:
        super().__init__()
        self._mentioned = mentioned

    def step(self, state: State, operation: HistoryOperation) -> Sequence[State] | str:
        outcome = super().step(state, operation)
        if isinstance(outcome, str):
            return outcome
        return [after if after in self._mentioned else NEVER_READ for after in outcome]


def _find_core_of_register(
    operations: Sequence[HistoryOperation], certain: Sequence[HistoryOperation], model: Model, budget: Budget
) -> Core | None:
    """Search the latest operations for a small set that contradicts itself, and widen the range until one is found.

    At the start of the range, the register may hold any value that had been written by then.
    """
    width = _INITIAL_WIDTH
    calls = sorted(operation.began for operation in certain)
    while True:
        since = calls[-width] if width < len(calls) else 0
        recent = [operation for operation in operations if end_of(operation) > since]
        mentioned = {value for operation in recent for value in observed_values(operation)}
        earlier = {
            model.initial(),
            *(written_value(operation) for operation in operations if operation.began < since and is_writer(operation)),
        }
        before = [*(earlier & mentioned), *([] if earlier <= mentioned else [NEVER_READ])]
        last = [operation for operation in certain if operation.began >= since]
        core = find_core(recent, last, _AbstractRegister(mentioned), budget, before)
        if core is not None or not since:
            return core
        width *= 10
