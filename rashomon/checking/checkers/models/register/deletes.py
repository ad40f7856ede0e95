"""Explains the violations of a deleted register or key: a key that has returned, and stale reads of the deleted value."""

from __future__ import annotations

from collections.abc import Callable, Sequence

from rashomon.checking.checkers.linearizable.explain.explainer import Translation
from rashomon.checking.checkers.linearizable.explain.sentences.missing_value import are_enough
from rashomon.checking.checkers.linearizable.explain.sentences.violation import Explanation, Violation
from rashomon.checking.checkers.models.model import State
from rashomon.checking.checkers.models.register import sentences
from rashomon.checking.checkers.models.register.clusters import is_writer, written_value
from rashomon.checking.checkers.models.shared.wording import acknowledged, fact, invoked
from rashomon.checking.checkers.result import Omission
from rashomon.checking.checkers.text.describe import DELETED_KEY_RETURNED
from rashomon.checking.history.functions import DELETE, READS
from rashomon.checking.history.operations import HistoryOperation, end_of, in_call_order, precedes, successes_of
from rashomon.checking.history.values import canonical

Original = Callable[[HistoryOperation], HistoryOperation]
"""A function that returns the operation that was translated to an operation of a register."""


def explain_resurrection(
    operations: Sequence[HistoryOperation],
    initial: State,
    final_reads: int | None,
    original: Original = lambda operation: operation,
) -> Explanation | None:
    """Explain a key that has a value for good, although an acknowledged delete followed every write of that value.

    As for a lost write, all final reads must show this. A write that was acknowledged after the delete is lost instead.
    """
    deletes = successes_of(operations, DELETE)
    reads = successes_of(operations, "read")
    if not (deletes and reads) or (value := canonical(reads[-1].result)) == initial:
        return None
    delete = deletes[-1]
    writes = list(filter(is_writer, operations))
    sources = [write for write in writes if written_value(write) == value]
    if not sources or any(write.type == "ok" and precedes(delete, write) for write in writes):
        return None
    shown = [read for read in reads if canonical(read.result) == value]
    evidence = [max(sources, key=end_of)]
    if not precedes(evidence[0], delete):
        evidence.append(min(shown, key=end_of))
        if len(sources) > 1 or not precedes(evidence[-1], delete):
            return None
    last_other = max((read for read in reads if canonical(read.result) != value), key=end_of, default=None)
    if last_other is not None and final_reads is not None and end_of(last_other) > final_reads:
        return None
    returned = [read for read in shown if precedes(delete, read) and (last_other is None or precedes(last_other, read))]
    if not are_enough(returned, final_reads):
        return None
    evidence.append(delete)
    if last_other is not None and canonical(last_other.result) == initial and last_other.began > delete.began:
        evidence.append(last_other)
    evidence = list(map(original, (*evidence, returned[0])))
    ending = "Every later read returned that value too."
    return Explanation(
        "resurrected key",
        DELETED_KEY_RETURNED,
        *map(_describe, evidence),
        ending,
        also_named=evidence,
        omission=Omission.of(original(delete), returned[0]),
    )


def explain_deleted_value(
    core: Sequence[HistoryOperation], operations: Sequence[HistoryOperation], initial: State, original: Original
) -> Explanation | None:
    """Explain a read of a value that was written once, after a delete had been acknowledged or seen.

    The deletes in `core` and `operations` must be translated to writes of `initial`.
    """
    *earlier, late = in_call_order(core)
    if late.f != "read" or not earlier:
        return None
    value = canonical(late.result)
    writes = list(filter(is_writer, operations))
    sources = [write for write in writes if written_value(write) == value]
    witness = earlier[-1]
    if value == initial or len(sources) != 1 or not precedes(witness, late):
        return None
    removals = [witness]
    if witness.f == "read" and canonical(witness.result) == initial:
        removals = [write for write in writes if written_value(write) == initial and not precedes(witness, write)]
    removals = list(map(original, removals))
    if not removals or any(removal.f != DELETE for removal in removals):
        return None
    named = {*map(original, (*sources, *core)), removals[-1]}
    evidence = in_call_order(named)
    return Explanation(
        "stale read",
        "A read returned a value that had already been deleted.",
        *map(_describe, evidence),
        also_named=evidence,
        omission=Omission.of(removals[-1], late),
    )


def _describe(operation: HistoryOperation) -> str:
    if operation.f in READS:
        return fact(operation)
    return acknowledged(operation) if operation.type == "ok" else invoked(operation)


class DeletesAsWrites(Translation):
    """A register whose deletes are translated to writes of its initial value."""

    def explain(self, violation: Violation, shown: Sequence[HistoryOperation]) -> Explanation:
        deleted = explain_deleted_value(violation.core, self.operations, self.model.initial(), self.original)
        return deleted or sentences.explain(violation, self.original)
