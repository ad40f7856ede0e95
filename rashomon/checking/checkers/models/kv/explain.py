"""Explains violations of a key that has appends or deletes. Other keys are explained as registers."""

from __future__ import annotations

import dataclasses
from collections.abc import Sequence
from dataclasses import dataclass
from itertools import combinations
from typing import Any

from msgspec.structs import replace

from rashomon.checking.checkers.anomalies import Anomaly
from rashomon.checking.checkers.limits import Budget, Stopped
from rashomon.checking.checkers.linearizable.decision import Contradiction, Undecided
from rashomon.checking.checkers.linearizable.explain.core import Core, find_core
from rashomon.checking.checkers.linearizable.explain.explainer import Translation
from rashomon.checking.checkers.linearizable.explain.sentences import any_model
from rashomon.checking.checkers.linearizable.explain.sentences.missing_value import Disagreement
from rashomon.checking.checkers.linearizable.explain.sentences.violation import Explanation, Violation
from rashomon.checking.checkers.linearizable.scheduler import KeyPartition
from rashomon.checking.checkers.models.kv.algorithms import ViolationOfRegister
from rashomon.checking.checkers.models.kv.as_register import KeyAsRegister, as_register, renamed
from rashomon.checking.checkers.models.kv.merged_states import with_values_read
from rashomon.checking.checkers.models.kv.model import KeyValue
from rashomon.checking.checkers.models.register import sentences as register_sentences
from rashomon.checking.checkers.models.register.deletes import Original, explain_deleted_value, explain_resurrection
from rashomon.checking.checkers.models.register.model import Register
from rashomon.checking.checkers.models.shared.one_value import OneValueExplainer
from rashomon.checking.checkers.models.shared.wording import (
    acknowledged,
    during,
    fact,
    failed_or_rejected,
    failed_write_seen,
    invoked,
    timeline,
)
from rashomon.checking.checkers.result import Omission
from rashomon.checking.checkers.text.describe import did
from rashomon.checking.history.operations import HistoryOperation, calls_of, indexed, precedes, successes_of, unrejected
from rashomon.checking.history.values import canonical, show

_NO_ORDER = "A read returned a value that no order of the writes produces."


class KeyValueExplainer(OneValueExplainer[KeyValue]):
    names_all_operations = True

    def explain(self, violation: Violation) -> Explanation:
        """Explain a violation that a get exposes. Other violations get the generic explanation."""
        late = violation.last
        if late.f != "get":
            return any_model.explain(violation)
        return (
            self._deleted_value(violation)
            or _appended_twice(violation)
            or explain_lost_append(violation.shown, violation.history, violation.final_reads, values_are_unique=False)
            or _failed_write_seen(violation, late)
            or _from_nowhere(violation, late)
            or _stale(violation, late)
            or Explanation("no order", _NO_ORDER, *timeline(violation.others), fact(late))
        )

    def explain_final_state(
        self, operations: Sequence[HistoryOperation], final_reads: int | None
    ) -> Explanation | None:
        if not _is_register_with_deletes(operations):
            return None
        return explain_resurrection(
            self._in_register(operations), self.model.initial(), final_reads, _original_in(operations)
        )

    def _deleted_value(self, violation: Violation) -> Explanation | None:
        if not _is_register_with_deletes(violation.history):
            return None
        register = Register(self.model.initial_value)
        core = register.with_deletes_as_writes(self._in_register(violation.core))
        history = register.with_deletes_as_writes(self._in_register(violation.history))
        return explain_deleted_value(core, history, register.initial(), _original_in(violation.history))

    def _in_register(self, operations: Sequence[HistoryOperation]) -> list[HistoryOperation]:
        """Rename the operations of a key without appends. A delete that found nothing has only read the key."""
        return [
            replace(operation, f="read", result=self.model.initial_value)
            if operation.f == "delete" and operation.result is False
            else renamed(operation)
            for operation in operations
        ]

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
            partition.by_index(),
            key,
        )

    def is_small_proof(self, named: Sequence[HistoryOperation], operations: Sequence[HistoryOperation]) -> bool:
        return False

    def find_core(
        self, operations: Sequence[HistoryOperation], certain: Sequence[HistoryOperation], end: int, budget: Budget
    ) -> Core | None:
        return find_core(operations, certain, with_values_read(self.model, operations), budget)


def _is_register_with_deletes(operations: Sequence[HistoryOperation]) -> bool:
    functions = {operation.f for operation in operations}
    return "delete" in functions and "append" not in functions


def _original_in(operations: Sequence[HistoryOperation]) -> Original:
    by_index = indexed(operations)
    return lambda operation: by_index[operation.index]


@dataclass
class _RegisterTranslation(Translation):
    key: KeyAsRegister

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
    for late in reversed(successes_of(shown, "get")):
        for early in shown:
            if early.f not in ("append", "put") or early.ended is None or _contains(late.result, early.value):
                continue
            if any(_may_have_replaced(operation, early, late) for operation in history):
                continue
            miss = Disagreement(early, late, early.value)
            lack = f"{did(late)} {during(late)}, which lacks {show(early.value)}."
            if early.f == "append" and precedes(early, late):
                anomaly = _lost_or_stale(miss, history, final_reads, found_newer=False)
                headline = "A read missed an acknowledged append."
                return Explanation(anomaly, headline, acknowledged(early), lack, omission=miss.omission)
            for later in calls_of(shown, "append") if values_are_unique else ():
                if precedes(early, later) and _contains(late.result, later.value):
                    is_lost = _lost_or_stale(miss, history, final_reads, found_newer=True) == "lost write"
                    anomaly = "lost write" if is_lost else "order reversed"
                    headline = "A read missed an acknowledged write, but contained a later append."
                    return Explanation(
                        anomaly, headline, acknowledged(early), invoked(later), lack, omission=miss.omission
                    )
    return None


def _may_have_replaced(operation: HistoryOperation, early: HistoryOperation, late: HistoryOperation) -> bool:
    """Return whether the operation may have replaced the value written by `early` before `late` read the key."""
    if operation.f in ("append", "get") or precedes(operation, early) or precedes(late, operation):
        return False
    return operation.f != "put" or _contains(late.result, operation.value)


def _lost_or_stale(
    miss: Disagreement, history: Sequence[HistoryOperation], final_reads: int | None, found_newer: bool
) -> Anomaly:
    """Classify a value that a read did not find as a lost write or a stale read.

    A later operation that overwrote the key may have removed the value legitimately, so the value does not count as
    lost then.
    """

    def finds(operation: HistoryOperation) -> bool | None:
        if operation.f == "get":
            return _contains(operation.result, miss.value) if operation.type == "ok" else None
        return None if operation.f == "append" or operation.result is False else True

    return miss.lost_or_stale(history, finds, "lost write", found_newer, final_reads)


def _contains(result: object, part: object) -> bool:
    """Return whether the result of a read contains the written value `part`."""
    if isinstance(result, str) and isinstance(part, str):
        return part in result
    if isinstance(result, list) and isinstance(part, list):
        return any(_are_equal(result[offset : offset + len(part)], part) for offset in range(len(result)))
    return canonical(result) == canonical(part)


def _appended_twice(violation: Violation) -> Explanation | None:
    """Explain an append that was read at two positions: twice in one read, or after different prefixes in two reads."""
    reads = [operation for operation in calls_of(violation.core, "get") if isinstance(operation.result, str | list)]
    occurrences = [(read, *part) for read in reads for part in _all_parts(read, violation.known)]
    for (read, append, start), (other, other_append, other_start) in combinations(occurrences, 2):
        if append is other_append and not _are_equal(read.result[:start], other.result[:other_start]):
            return Explanation(
                "appended twice",
                "A value that was written once was read at two different positions.",
                *timeline([read, other]),
                f"The value {show(append.value)} was written only once.",
            )
    return None


def _all_parts(read: HistoryOperation, history: Sequence[HistoryOperation]) -> list[tuple[HistoryOperation, int]]:
    parts, unmatched_end = _split_result(read, history)
    return parts if unmatched_end == 0 else []


def _split_result(
    read: HistoryOperation, history: Sequence[HistoryOperation]
) -> tuple[list[tuple[HistoryOperation, int]], int | None]:
    """Split the result of a read into the values that were written, starting from its end.

    Returns a list and an offset. The list has each write with the offset at which its value starts, the last part
    first. The offset is the end of the prefix that matches no write. It is 0 if everything matched, and None if a part
    matches several writes.
    """
    writes = [
        operation for operation in calls_of(history, "append", "put") if type(operation.value) is type(read.result)
    ]
    parts: list[tuple[HistoryOperation, int]] = []
    end = len(read.result or "")
    while end:
        matching = [write for write in writes if _ends_with(read.result[:end], write.value)]
        if len(matching) != 1:
            return parts, None if matching else end
        end -= len(matching[0].value)
        parts.append((matching[0], end))
    return parts, 0


def _ends_with(whole: Any, part: Any) -> bool:
    return bool(part) and _are_equal(whole[-len(part) :], part)


def _are_equal(first: Any, second: Any) -> bool:
    """Return whether two strings or arrays are equal as JSON. Python's `==` alone would treat `[1]` and `[True]` as equal."""
    return first == second and canonical(first) == canonical(second)


def _failed_write_seen(violation: Violation, late: HistoryOperation) -> Explanation | None:
    """Explain a read of a value, or of a part of a value, that only failed or rejected operations tried to write."""
    unmatched_end = _split_result(late, violation.history)[1] if isinstance(late.result, str | list) else None
    rest = late.result[:unmatched_end] if unmatched_end else late.result

    def writes_rest(write: HistoryOperation) -> bool:
        if write.f == "append":
            return type(write.value) is type(rest) and _ends_with(rest, write.value)
        return write.f in ("put", "cas") and _are_equal(write.value[1] if write.f == "cas" else write.value, rest)

    attempts = list(filter(writes_rest, (*violation.failed, *violation.history)))
    if canonical(rest) == violation.model.initial() or any(
        write.type != "fail" and write.result is not False for write in attempts
    ):
        return None
    for attempt in attempts:
        if not precedes(late, attempt):
            headline = f"A read returned a value whose write had {failed_or_rejected(attempt)}."
            return Explanation(
                "failed write seen", failed_write_seen(headline, attempt, fact(late)), also_named=[attempt]
            )
    return None


def _from_nowhere(violation: Violation, late: HistoryOperation) -> Explanation | None:
    """Explain a read of a value that was never written, was written only later, or that no order of the writes produces."""
    if late.result is None or any(operation.f == "get" for operation in violation.others):
        return None

    def from_nowhere(headline: str, detail: str = "", *also_named: HistoryOperation) -> Explanation:
        return Explanation("value from nowhere", headline, fact(late), detail, also_named=also_named)

    if isinstance(late.result, str | list):
        parts, unmatched_end = _split_result(late, violation.history)
        too_late = next((write for write, _ in parts if precedes(late, write)), None)
        if too_late is not None and unmatched_end == 0:
            return Explanation(
                "value from the future",
                "A read returned a value before it was written.",
                fact(late),
                invoked(too_late),
                also_named=[too_late],
            )
        put = next((write for write, start in parts if write.f == "put" and start), None)
        if put is not None and unmatched_end is not None:
            detail = f"The part {show(put.value)} was written by a put, which replaces everything before it."
            return from_nowhere(_NO_ORDER, detail, put)
        if unmatched_end and parts:
            return from_nowhere("A read returned a value that contains a part that was never written.")
    if len(violation.core) > 1:
        return None
    writers = unrejected(violation.history, "put", "append", "cas")
    if any(_contains(late.result, write.value[1] if write.f == "cas" else write.value) for write in writers):
        return from_nowhere(_NO_ORDER)
    return from_nowhere("A read returned a value that was never written.")


def _stale(violation: Violation, late: HistoryOperation) -> Explanation | None:
    """Explain a read that contradicts a single earlier operation."""
    if len(violation.core) != 2:
        return None
    (early,) = violation.others
    if not precedes(early, late):
        return None
    return Explanation(
        "stale read",
        "A read returned a stale value.",
        fact(early) if early.f == "get" else acknowledged(early),
        fact(late),
        "No other operation can explain the difference.",
        omission=Omission.of(None if early.f == "get" else early, late),
    )
