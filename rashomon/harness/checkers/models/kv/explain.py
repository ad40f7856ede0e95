"""Explains violations of a key that has appends or deletes. Other keys are explained as registers."""

from __future__ import annotations

import dataclasses
from collections.abc import Sequence
from dataclasses import dataclass
from itertools import combinations
from typing import Any

from msgspec.structs import replace

from rashomon.harness.checkers.anomalies import Anomaly
from rashomon.harness.checkers.describe import called, did, returned, seen, span, via, what, who
from rashomon.harness.checkers.limits import Budget, Stopped
from rashomon.harness.checkers.linearizable.decision import Contradiction, Undecided
from rashomon.harness.checkers.linearizable.explain.core import Core, find_core
from rashomon.harness.checkers.linearizable.explain.explainer import Translation
from rashomon.harness.checkers.linearizable.explain.sentences import any_model
from rashomon.harness.checkers.linearizable.explain.sentences.missing_value import lost_or_stale
from rashomon.harness.checkers.linearizable.explain.sentences.violation import Explanation, Violation, did_by
from rashomon.harness.checkers.linearizable.scheduler import KeyPartition
from rashomon.harness.checkers.models.kv.algorithms import ViolationOfRegister
from rashomon.harness.checkers.models.kv.as_register import KeyAsRegister, as_register
from rashomon.harness.checkers.models.kv.merged_states import with_values_read
from rashomon.harness.checkers.models.kv.model import KeyValue
from rashomon.harness.checkers.models.register import sentences as register_sentences
from rashomon.harness.checkers.models.register.model import Register
from rashomon.harness.checkers.models.shared.one_value import OneValueExplainer
from rashomon.harness.history.operations import HistoryOperation, precedes
from rashomon.harness.history.values import canonical, show


class KeyValueExplainer(OneValueExplainer[KeyValue]):
    names_all_operations = True

    def explain(self, violation: Violation) -> Explanation:
        """Explain a violation that a get exposes. Other violations get the generic explanation."""
        late = violation.last
        if late.f != "get":
            return any_model.explain(violation)
        return (
            _appended_twice(violation)
            or explain_lost_append(violation.shown, violation.history, violation.final_reads, values_are_unique=False)
            or _from_nowhere(violation, late)
            or _stale(violation, late)
            or _no_order_gives(violation, late)
        )

    def translate(self, partition: KeyPartition, budget: Budget) -> Translation | None:
        """Translate the key to a register if the fast algorithm checked it as one. Otherwise return None."""
        result = partition.result
        assert result is not None
        if result.algorithm != "near-linear" or result.is_minimal:
            return None
        if isinstance(result, ViolationOfRegister):
            key = result.register
        else:
            try:
                key = as_register(partition.operations, self.model.initial(), budget)
            except (Stopped, Undecided, Contradiction):
                return None
        in_proof = {operation.index for operation in result.proof}
        return _RegisterTranslation(
            key.operations,
            [replace(failed, f="write") if failed.f in ("put", "append") else failed for failed in partition.failed],
            Register(self.model.initial_value),
            dataclasses.replace(
                result, proof=[operation for operation in key.operations if operation.index in in_proof]
            ),
            key,
            {operation.index: operation for operation in (*partition.operations, *partition.failed)},
        )

    def is_small_proof(self, named: Sequence[HistoryOperation], operations: Sequence[HistoryOperation]) -> bool:
        return False

    def find_core(
        self, operations: Sequence[HistoryOperation], certain: Sequence[HistoryOperation], end: int, budget: Budget
    ) -> tuple[Core | None, bool]:
        return find_core(operations, certain, with_values_read(self.model, operations), budget), False


@dataclass
class _RegisterTranslation(Translation):
    key: KeyAsRegister
    originals_by_index: dict[int, HistoryOperation]

    def original(self, operation: HistoryOperation) -> HistoryOperation:
        return self.originals_by_index[operation.index]

    def evidence_for(self, operation: HistoryOperation) -> HistoryOperation | None:
        """For an append that was translated to a cas, return the get that shows which value the append followed."""
        if operation.f != "cas" or self.original(operation).f != "append":
            return None
        return next(reversed(self.key.evidence_for(self.original(operation))), None)

    def explain(self, violation: Violation, shown: Sequence[HistoryOperation]) -> Explanation:
        history = list(self.key.original.values())
        lost_append = explain_lost_append(shown, history, violation.final_reads, values_are_unique=True)
        return lost_append or register_sentences.explain(violation, self.original, self.evidence_for)


def explain_lost_append(
    shown: Sequence[HistoryOperation],
    history: Sequence[HistoryOperation],
    final_reads: int | None,
    values_are_unique: bool,
) -> Explanation | None:
    """Explain a read that lacks an appended value, although no put can have replaced that value.

    The append must have returned before the read was invoked. If every value was written only once, it also suffices
    that the append returned before the invocation of another append whose value the read contains.
    """
    for late in reversed([one for one in shown if one.f == "get" and one.type == "ok"]):
        for early in shown:
            if early.f not in ("append", "put") or early.ended is None or _holds(late.result, early.value):
                continue
            if any(_may_have_replaced(one, early, late) for one in history):
                continue
            explanation = _missing(early, late, history, final_reads)
            if explanation is None and values_are_unique:
                explanation = _skipped(early, late, shown, history, final_reads)
            if explanation is not None:
                return explanation
    return None


def _missing(
    early: HistoryOperation, late: HistoryOperation, history: Sequence[HistoryOperation], final_reads: int | None
) -> Explanation | None:
    """Explain a read (`late`) that lacks the value of an append (`early`) that returned before the read was invoked."""
    if early.f != "append" or not precedes(early, late):
        return None
    sentence = (
        f"{_got(late)}, which lacks {show(early.value)}, but {what(early)} had been acknowledged at {returned(early)}"
    )
    return Explanation(_lost_or_stale(history, early, late, final_reads, found_newer=False), sentence)


def _skipped(
    early: HistoryOperation,
    late: HistoryOperation,
    shown: Sequence[HistoryOperation],
    history: Sequence[HistoryOperation],
    final_reads: int | None,
) -> Explanation | None:
    """Explain a read (`late`) that lacks the value of an append (`early`), but contains the value of a later append."""
    behind = [one for one in shown if one.f == "append" and precedes(early, one) and _holds(late.result, one.value)]
    if not behind:
        return None
    (later, *_) = behind
    sentence = (
        f"{did(late)} by {returned(late)}, which lacks {show(early.value)}, but {what(early)} had been acknowledged at "
        f"{returned(early)}, before {what(later)}, which is in it, began at {called(later)}"
    )
    is_lost = _lost_or_stale(history, early, late, final_reads, found_newer=True) == "lost write"
    return Explanation("lost write" if is_lost else "order reversed", sentence)


def _may_have_replaced(one: HistoryOperation, early: HistoryOperation, late: HistoryOperation) -> bool:
    """Return whether the operation may have replaced the value written by `early` before `late` read the key."""
    if one.f in ("append", "get") or precedes(one, early) or precedes(late, one):
        return False
    return one.f != "put" or _holds(late.result, one.value)


def _lost_or_stale(
    history: Sequence[HistoryOperation],
    early: HistoryOperation,
    late: HistoryOperation,
    final_reads: int | None,
    found_newer: bool,
) -> Anomaly:
    """Classify a value that `late` did not find as a lost write or a stale read.

    A later operation that overwrote the key may have removed the value legitimately, so the value does not count as
    lost then.
    """

    def finds(one: HistoryOperation) -> bool | None:
        if one.f == "get":
            return _holds(one.result, early.value) if one.type == "ok" else None
        return None if one.f == "append" or one.result is False else True

    return lost_or_stale(history, early, late, finds, "lost write", found_newer, final_reads)


def _holds(result: object, part: object) -> bool:
    """Return whether the result of a read contains the written value `part`."""
    if isinstance(result, str) and isinstance(part, str):
        return part in result
    if isinstance(result, list) and isinstance(part, list):
        return any(_are_equal(result[place : place + len(part)], part) for place in range(len(result)))
    return canonical(result) == canonical(part)


def _appended_twice(violation: Violation) -> Explanation | None:
    """Explain an append that was read at two positions: twice in one read, or after different prefixes in two reads."""
    reads = [one for one in violation.core if one.f == "get" and isinstance(one.result, str | list)]
    places = [(read, *part) for read in reads for part in _all_parts(read, violation.known)]
    for (one, append, start), (other, same, other_start) in combinations(places, 2):
        if append is same and not _are_equal(one.result[:start], other.result[:other_start]):
            said = did_by(one) if one is other else f"{did_by(one)}, and {did_by(other)}"
            return Explanation("appended twice", f"{said}, but {show(append.value)} was written only once")
    return None


def _all_parts(read: HistoryOperation, history: Sequence[HistoryOperation]) -> list[tuple[HistoryOperation, int]]:
    parts, unknown = _take_apart(read, history)
    return parts if unknown == 0 else []


def _take_apart(
    read: HistoryOperation, history: Sequence[HistoryOperation]
) -> tuple[list[tuple[HistoryOperation, int]], int | None]:
    """Split the result of a read into the values that were written, starting from its end.

    Returns a list and an offset. The list has each write with the offset at which its value starts, the last part
    first. The offset is the end of the prefix that matches no write. It is 0 if everything matched, and None if a part
    matches several writes.
    """
    writes = [one for one in history if one.f in ("append", "put") and type(one.value) is type(read.result)]
    parts: list[tuple[HistoryOperation, int]] = []
    end = len(read.result or "")
    while end:
        fitting = [one for one in writes if _ends_with(read.result[:end], one.value)]
        if len(fitting) != 1:
            return parts, None if fitting else end
        end -= len(fitting[0].value)
        parts.append((fitting[0], end))
    return parts, 0


def _ends_with(whole: Any, part: Any) -> bool:
    return bool(part) and _are_equal(whole[-len(part) :], part)


def _are_equal(first: Any, second: Any) -> bool:
    """Return whether two strings or arrays are equal as JSON. Python's `==` alone would treat `[1]` and `[True]` as equal."""
    return first == second and canonical(first) == canonical(second)


def _from_nowhere(violation: Violation, late: HistoryOperation) -> Explanation | None:
    """Explain a read of a value that was never written, or that no order of the writes produces."""
    if late.result is None or any(one.f == "get" for one in violation.others):
        return None
    read = f"{did(late)} by {returned(late)}, but"
    if isinstance(late.result, str | list):
        parts, unknown = _take_apart(late, violation.history)
        too_late = next((one for one, _ in parts if precedes(late, one)), None)
        if too_late is not None and unknown == 0:
            sentence = f"{read} {what(too_late)} began only at {called(too_late)}"
            return Explanation("value from the future", sentence, (too_late,))
        put = next((one for one, start in parts if one.f == "put" and start), None)
        if put is not None and unknown is not None:
            sentence = f"{read} {show(put.value)} in it was put, which leaves nothing before it"
            return Explanation("value from nowhere", sentence, (put,))
        if unknown and parts:
            return Explanation("value from nowhere", f"{read} nobody wrote all of that")
    if len(violation.core) > 1:
        return None
    writers = [one for one in violation.history if one.f in ("put", "append", "cas") and one.result is not False]
    if any(_holds(late.result, one.value[1] if one.f == "cas" else one.value) for one in writers):
        return Explanation("value from nowhere", f"{read} no order of what was written by then gives that")
    for one in violation.history:
        if one.f == "cas" and one.result is False and _holds(late.result, one.value[1]) and not precedes(late, one):
            sentence = f"{read} nobody wrote that: {what(one)} was refused ({span(one)})"
            return Explanation("value from nowhere", sentence, (one,))
    return Explanation("value from nowhere", f"{read} nobody ever wrote that")


def _stale(violation: Violation, late: HistoryOperation) -> Explanation | None:
    """Explain a read that contradicts a single earlier operation."""
    if len(violation.core) != 2:
        return None
    (early,) = violation.others
    if not precedes(early, late):
        return None
    if early.f == "get":
        had = f"{who(early)} had read {seen(early.result)}{via(early)} by {returned(early)}"
    else:
        had = f"{what(early)} had been acknowledged at {returned(early)}"
    sentence = f"{_got(late)}, but {had}, and nothing that came since can explain the difference"
    return Explanation("stale read", sentence)


def _no_order_gives(violation: Violation, late: HistoryOperation) -> Explanation:
    others = ", and ".join(map(did_by, violation.others))
    return Explanation("no order", f"{_got(late)}, but no order of what was written gives that: {others}")


def _got(late: HistoryOperation) -> str:
    return f"{who(late)} began to read at {called(late)} and got {seen(late.result)}{via(late)}"
