"""Explains violations of the `revisions` model: impossible revision numbers, and responses that disagree about a key.

Findings give a key's value together with the revision of its last change, and then the revision of the store: `p2 read
a = 5 of revision 3 (n2) at revision 8`.
"""

from __future__ import annotations

from collections.abc import Hashable, Sequence
from itertools import permutations

from msgspec.structs import replace

from rashomon.checking.checkers.anomalies import Anomaly
from rashomon.checking.checkers.linearizable.explain.explainer import ModelExplainer
from rashomon.checking.checkers.linearizable.explain.sentences.missing_value import are_enough
from rashomon.checking.checkers.linearizable.explain.sentences.violation import Explanation, Violation
from rashomon.checking.checkers.models.model import Model
from rashomon.checking.checkers.models.revisions.fast import claim, written
from rashomon.checking.checkers.models.revisions.model import Revisions, is_change, is_in_range, revision_of
from rashomon.checking.checkers.models.shared.wording import (
    during,
    fact,
    failed_or_rejected,
    failed_write_seen,
    in_order,
    timeline,
)
from rashomon.checking.checkers.result import Omission
from rashomon.checking.checkers.text.describe import called, via, who
from rashomon.checking.history.operations import HistoryOperation, begin_of, precedes, successes_of
from rashomon.checking.history.values import canonical, show, single_line
from rashomon.common.text import counted

_REVISION_SKIPPED = "The store skipped a revision."

_DISAGREEMENTS: dict[Anomaly, str] = {
    "cas on a stale value": "A transaction succeeded although the key did not have the expected revision.",
    "value changed": "Two operations saw different values for the same revision of a key.",
    "value from nowhere": "A read returned a value that was never written.",
    "stale read": "An operation saw a stale state of a key.",
    "lost write": "A change to a key was lost.",
}


class RevisionsExplainer(ModelExplainer[Revisions]):
    def explain(self, violation: Violation) -> Explanation:
        """Explain a violation of a store with revisions."""
        return (
            _too_low(violation, self.model)
            or _missing_revision(violation, self.model)
            or _given_twice(violation)
            or _went_back(violation)
            or _unwritten_value(violation)
            or _disagreement(violation)
            or _too_few_changes(violation, self.model)
            or _no_order(violation)
        )

    def weaken(self, failing: HistoryOperation, after_end: int) -> HistoryOperation:
        weakened = super().weaken(failing, after_end)
        if failing.f != "txn":
            return weakened
        _, f, *new = failing.value
        return replace(weakened, f=f, value=new[0] if new else None)  # apply it whatever the key's revision was

    def model_after_violation(self) -> Model:
        """Return a model that allows revisions to be skipped, for checking the rest of the history after a violation.

        Otherwise every later response would report the same missing revision again.
        """
        return Revisions(self.model.first_revision, gaps=True)


def _too_low(violation: Violation, model: Revisions) -> Explanation | None:
    """Explain a revision that is too low for the revision that the store had at the start of the history."""
    operation = violation.last
    if revision_of(operation) >= model.first_revision + is_change(operation):
        return None
    return Explanation(
        "revision went back",
        "The store returned a revision that was too low, given its initial revision.",
        f"The store was at revision {model.first_revision} when the history began.",
        fact(operation, _describe),
    )


def _missing_revision(violation: Violation, model: Revisions) -> Explanation | None:
    """Explain a revision that is higher than the number of possible earlier changes allows."""
    operation = violation.last
    if model.gaps or len(violation.core) > 1:
        return None
    created = _created_revisions(violation)
    before = sum(model.first_revision < revision <= revision_of(operation) for revision in created)
    missing = revision_of(operation) - model.first_revision - before
    possible = [other for other in violation.known if other.type == "info" and other.f not in ("get", "range")]
    if missing <= len(possible):
        return None
    latest = next(
        revision_number
        for revision_number in range(revision_of(operation), model.first_revision, -1)
        if revision_number not in created
    )
    reasons = [f"No operation can have created revision {latest}."]
    if missing > 1:
        reasons = [
            f"Up to that revision, {missing} revisions (such as {latest}) were not created by any acknowledged change.",
            f"Only {len(possible)} of them can be due to changes with an unknown outcome."
            if possible
            else "No other operation can have created them.",
        ]
    if model.first_revision + 1 not in created:
        reasons.append(f"This assumes that the store started at revision {model.first_revision}.")
    return Explanation("revision missing", _REVISION_SKIPPED, fact(operation, _describe), *reasons)


def _went_back(violation: Violation) -> Explanation | None:
    """Explain a response whose revision is too low, given a response that returned earlier."""
    for early, late in permutations(violation.core, 2):
        if precedes(early, late) and revision_of(early) > revision_of(late) - is_change(late):
            headline = "The store returned a revision that was too low, given an earlier response."
            return Explanation("revision went back", headline, *timeline([early, late], _describe))
    return None


def _given_twice(violation: Violation) -> Explanation | None:
    for first, second in permutations(violation.core, 2):
        if is_change(first) and is_change(second) and revision_of(first) == revision_of(second):
            return Explanation(
                "revision given twice", "Two changes received the same revision.", *timeline([first, second], _describe)
            )
    return None


def _unwritten_value(violation: Violation) -> Explanation | None:
    """Explain a read of a value that had not been written by then, or that was written at a different revision."""
    if len(violation.core) > 1:
        return None
    (operation,) = violation.core
    for key, value, modified in _values_read(operation):
        writers = [other for other in violation.history if _may_put(other, key) and written(other) == canonical(value)]
        seen = f"{_describe(operation, key)} {during(operation)}."
        if not writers:
            unwritten = Explanation("value from nowhere", _DISAGREEMENTS["value from nowhere"], seen)
            return _failed_write_seen(violation, operation, key, canonical(value)) or unwritten
        first = min(writers, key=begin_of)
        if precedes(operation, first):
            began = f"{who(first)} did not begin to put {single_line(key)} = {show(value)}{via(first)} until {called(first)}."
            return Explanation(
                "value from the future",
                "A read returned a value before it was written.",
                seen,
                began,
                also_named=[first],
            )
        if len(writers) == 1 and first.type == "ok" and revision_of(first) != modified:
            headline = "A read returned a value with a different revision than its write had received."
            return Explanation(
                "no order", headline, *in_order((first, fact(first, _describe)), (operation, seen)), also_named=[first]
            )
    return None


def _failed_write_seen(violation: Violation, read: HistoryOperation, key: str, value: Hashable) -> Explanation | None:
    """Explain a value that no operation can have put, if a failed or rejected operation tried to put it."""
    for attempt in (*violation.failed, *violation.history):
        is_put = attempt.f in ("put", "txn") and attempt.key == key
        if is_put and written(attempt) == value and not precedes(read, attempt):
            headline = f"A read returned a value whose write had {failed_or_rejected(attempt)}."
            sentence = failed_write_seen(headline, attempt, f"{_describe(read, key)} {during(read)}.")
            return Explanation("failed write seen", sentence, also_named=[attempt])
    return None


def _disagreement(violation: Violation) -> Explanation | None:
    """Explain two operations that contradict each other about a key.

    The other operations in the proof, if any, show that the key cannot have changed in between.
    """
    keys = [set(_keys(operation)) for operation in violation.core]
    shared = sorted(set.union(*keys)) if len(keys) > 1 else []
    for key in shared:
        pair = [operation for operation in violation.core if _is_about(operation, key)]
        if len(pair) != 2:
            continue
        first, second = sorted(pair, key=lambda operation: (revision_of(operation), not is_change(operation)))
        others = [operation for operation in violation.core if operation not in pair]
        if _agree(first, second, key, len(others)):
            continue
        anomaly = _anomaly(violation, key, first, second)
        if anomaly == "value from nowhere" and (
            failed := _failed_write_seen(violation, second, key, _seen(second, key)[0])
        ):
            return failed
        headline = _DISAGREEMENTS[anomaly]
        facts = [
            (operation, f"{_describe(operation, key if operation in pair else None)} {during(operation)}.")
            for operation in violation.core
        ]
        is_missed = anomaly not in ("value changed", "value from nowhere")
        omission = Omission.of(first if is_change(first) else None, second) if is_missed else None
        return Explanation(anomaly, headline, *in_order(*facts), omission=omission)
    return None


def _agree(first: HistoryOperation, second: HistoryOperation, key: str, others: int) -> bool:
    """Return whether two operations are consistent about the key.

    `others` is the number of further operations in the proof, which may show that the key did not change in between.
    """
    (value, modified), (later_value, later_modified) = _seen(first, key), _seen(second, key)
    if second.f == "put" or later_modified > revision_of(first):
        return True
    if later_modified > 0:
        return modified == later_modified and value == later_value
    return 0 < others < revision_of(second) - is_change(second) - revision_of(first)


def _anomaly(violation: Violation, key: str, first: HistoryOperation, second: HistoryOperation) -> Anomaly:
    history = violation.history
    final_reads = violation.final_reads
    if second.f == "txn" and second.result[0]:
        return "cas on a stale value"
    changed = revision_of(first) if is_change(first) else _seen(first, key)[1]
    value, modified = _seen(second, key)
    if modified == changed:
        was_put = any(_may_put(operation, key) and written(operation) == value for operation in history)
        return "value changed" if was_put else "value from nowhere"
    others = [operation for operation in successes_of(history) if operation is not first and _is_about(operation, key)]
    if any(
        _seen(operation, key)[1] >= changed or (is_change(operation) and revision_of(operation) > changed)
        for operation in others
    ):
        return "stale read"  # another operation saw this change or a later one
    return "lost write" if final_reads is None or are_enough(others, final_reads) else "stale read"


def _too_few_changes(violation: Violation, model: Revisions) -> Explanation | None:
    """Explain revisions that are missing, where no single operation is a contradiction on its own."""
    if model.gaps:
        return None
    created = _created_revisions(violation)
    last = max(map(revision_of, violation.core))
    missing = [
        revision_number
        for revision_number in range(model.first_revision + 1, last + 1)
        if revision_number not in created
    ]
    if not missing:
        return None
    which = (
        f"revision {missing[0]}" if len(missing) == 1 else f"the {len(missing)} missing revisions up to {missing[-1]}"
    )
    reason = f"Given these responses, no operation can have created {which}."
    return Explanation("revision missing", _REVISION_SKIPPED, *timeline(violation.core, _describe), reason)


def _no_order(violation: Violation) -> Explanation:
    headline = "No order of these operations explains their results."
    return Explanation("no order", headline, *timeline(violation.core, _describe))


def _created_revisions(violation: Violation) -> set[int]:
    return {revision_of(operation) for operation in successes_of(violation.history) if is_change(operation)}


def _may_put(operation: HistoryOperation, key: str) -> bool:
    return operation.f in ("put", "txn") and operation.key == key and (operation.type == "info" or is_change(operation))


def _keys(operation: HistoryOperation) -> Sequence[str]:
    return [operation.key, *operation.result[0]] if operation.f == "range" else [operation.key]


def _is_about(operation: HistoryOperation, key: str) -> bool:
    """Return whether the operation addresses the key, directly or as part of its range."""
    if operation.f == "range":
        return is_in_range(key, operation)
    return operation.key == key


def _seen(operation: HistoryOperation, key: str) -> tuple[Hashable, int]:
    """Return the canonical value and the last-modified revision that the operation shows for the key.

    A put shows its own value and revision. Other operations show the state of the key just before they took effect.
    """
    if operation.f == "range":
        value, modified = operation.result[0].get(key, (None, 0))
        return canonical(value), modified
    return (canonical(operation.value), revision_of(operation)) if operation.f == "put" else claim(operation)


def _values_read(operation: HistoryOperation) -> list[tuple[str, object, int]]:
    if operation.f == "range":
        return [(key, value, modified) for key, (value, modified) in operation.result[0].items()]
    if operation.f == "get" or (operation.f == "txn" and not operation.result[0]):
        value, modified = operation.result[-3:-1]
        return [] if value is None else [(operation.key, value, modified)]
    return []


def _describe(operation: HistoryOperation, key: str | None = None) -> str:
    """Describe what the operation did, and at which revision. For a range, `key` selects the key whose value is shown."""
    f, value, result = operation.f, operation.value, operation.result
    at = f"{via(operation)} at revision {revision_of(operation)}"
    name = single_line(operation.key)
    if f == "put":
        return f"{who(operation)} put {name} = {show(value)}{at}"
    if f == "delete":
        return f"{who(operation)} {'deleted' if result[0] else 'tried to delete the missing key'} {name}{at}"
    if f == "txn" and result[0]:
        change = f"put {name} = {show(value[2])}" if value[1] == "put" else f"deleted {name}"
        expected = f"in place of revision {value[0]}" if value[0] else "expecting no such key"
        return f"{who(operation)} {change} {expected}{at}"
    if f == "txn":
        return f"{who(operation)} expected revision {value[0]} of {name}, and found {_content(*result[1:3])}{at}"
    if f == "range" and key is None:
        return f"{who(operation)} read {counted(len(result[0]), 'key')} starting at {operation.key!r}{at}"
    key = key or operation.key
    content = result[0].get(key, (None, 0)) if f == "range" else result[:2]
    return f"{who(operation)} read {single_line(key)} = {_content(*content)}{at}"


def _content(value: object, modified: int) -> str:
    return "nothing" if value is None and not modified else f"{show(value)} of revision {modified}"
