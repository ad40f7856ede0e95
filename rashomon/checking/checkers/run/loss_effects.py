"""Identifies the findings of a run that only show its loss of data a second time.

A store that forgets its recent writes loses them on keys that are never written again. On a busy key, the same loss looks
like a stale read, because the next write replaces the missing one anyway:

    write 1   write 2   (wipe)   read -> null   write 3   read -> 3

A finding is an effect of the loss if all of these hold:

- The run has a finding that proves a loss, and the anomaly is one that such a loss can cause.
- The finding's read, or else its last operation, missed a value that had been written or seen, and no client saw it again.
- Nothing else that this operation missed was seen again. Otherwise the data still existed, and the read was only stale.
- A fault came between the two operations. In a run without faults, they overlap the proof of a loss instead.
"""

from __future__ import annotations

import math
from collections import defaultdict
from collections.abc import Hashable, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field, replace
from typing import Any

from rashomon.checking.checkers.result import CheckResult, Finding
from rashomon.checking.history.events import Event
from rashomon.checking.history.faults import find_injections
from rashomon.checking.history.formats.jepsen import is_transaction
from rashomon.checking.history.functions import READS, TAKES_VALUE
from rashomon.checking.history.operations import pair_events
from rashomon.checking.history.values import canonical, is_array

EFFECTS_BY_LOSS = {
    "lost write": {
        *("stale read", "order reversed", "cas on a stale value", "two CAS from one value", "cas refused wrongly"),
        *("append to a stale value", "two appends behind one value", "written twice", "value changed"),
        *("overwritten in its past", "replicas disagree"),
        *("lists differ", "lost update", "read skew", "write skew", "long fork", "writes out of order"),
    },
    "lost element": {"stale read", "out of order", "empty although it was not"},
    "lost entry": {
        "stale read",
        "log position taken twice",
        "logs differ",
        "out of order",
        "offset went back",
        "skipped entry",
    },
    "lost mail": {"stale read", "out of order", "logs differ"},
}
"""The anomalies that each kind of loss can cause."""

_Operation = Mapping[str, Any]
"""An operation in the format of `Finding.operations`."""
_Span = tuple[float, float]


def mark_effects_of_losses(results: Sequence[CheckResult], history: Sequence[Event]) -> list[CheckResult]:
    """Return the results of a run, with `Finding.caused_by` set in each finding that a loss of data explains."""
    findings = [finding for result in results if result.verdict == "violation" for finding in result.findings]
    losses = [finding for finding in findings if finding.anomaly in EFFECTS_BY_LOSS]
    names = {finding.anomaly for finding in losses}
    cause_by_anomaly = {effect: name for name in sorted(names) for effect in EFFECTS_BY_LOSS[name]}
    suspects = [finding for finding in findings if finding.anomaly in cause_by_anomaly and _is_builtin_proof(finding)]
    if not suspects:
        return list(results)
    spans: list[_Span] = [(fault.begun_at, fault.ended_or_never) for fault in find_injections(history)]
    spans = spans or [_span(loss.operations) for loss in losses if _is_builtin_proof(loss)]
    keys = {key for finding in suspects for operation in finding.operations for key in _accesses(operation)}
    accesses_by_key = _accesses_in(history, keys)
    effects = [finding for finding in suspects if _shows_rollback(finding, accesses_by_key, spans)]

    def mark(finding: Finding) -> Finding:
        return replace(finding, caused_by=cause_by_anomaly[finding.anomaly]) if finding in effects else finding

    return [replace(result, findings=list(map(mark, result.findings))) for result in results]


def _is_builtin_proof(finding: Finding) -> bool:
    """Whether a finding lists operations with all their fields. A user's checker may leave some out."""
    fields = {"f", "key", "value", "result", "call", "return"}
    return bool(finding.operations) and all(fields <= operation.keys() for operation in finding.operations)


def _span(operations: Sequence[_Operation]) -> _Span:
    return min(operation["call"] for operation in operations), max(operation["return"] or 0 for operation in operations)


@dataclass
class _Access:
    """The values of one key that one operation wrote and saw."""

    call: float
    end: float
    written: set[Hashable] = field(default_factory=set)
    seen: set[Hashable] = field(default_factory=set)
    shows_state: bool = False
    """Whether the operation saw the key's whole state, as a read does and a dequeue does not."""


def _accesses(operation: _Operation) -> dict[str, _Access]:
    end = math.inf if operation["return"] is None else operation["return"]
    by_key: dict[str, _Access] = defaultdict(lambda: _Access(operation["call"], end))
    for f, key, values in _steps(operation):
        access = by_key[str(key)]
        (access.written if f == "w" else access.seen).update(canonical(value) for value in values if value is not None)
        access.shows_state = access.shows_state or f == "r"
    return by_key


def _steps(operation: _Operation) -> Iterator[tuple[str, Any, Iterable[Any]]]:
    """Yield the kind, the key and the values of each step: `w` writes, `r` reads a whole state, and `take` a part of it."""
    f, key, value, result = (operation[name] for name in ("f", "key", "value", "result"))
    if is_transaction(value):
        for kind, step_key, argument, *_ in result if is_transaction(result) else value:
            yield ("r", step_key, _elements(argument)) if kind == "r" else ("w", step_key, [argument])
    elif f == "cas" and isinstance(value, list):
        yield ("r", key, value[:1]) if result is True else ("take", key, ())
        yield "w", key, () if result is False else value[1:]
    elif f in TAKES_VALUE:
        yield "w", key, () if result is False else [value]
    elif f in ("poll", "poll_all"):
        for log, pairs in (result if isinstance(result, dict) else {key: result}).items():
            yield "take", log, [pair[-1] for pair in _elements(pairs) if isinstance(pair, list) and pair]
    elif f == "list":
        yield "r", key, [entry[0] for entry in _elements(result) if isinstance(entry, list) and entry]
    else:
        yield "r" if f in READS else "take", key, _elements(result)


def _elements(result: Any) -> Sequence[Any]:
    return result if is_array(result) else [result]


def _accesses_in(history: Sequence[Event], keys: set[str]) -> dict[str, list[_Access]]:
    by_key: dict[str, list[_Access]] = defaultdict(list)
    for operation in pair_events(history, lambda operation: not operation.key or operation.key in keys).operations:
        for key, access in _accesses(operation.as_json()).items():
            if key in keys:
                by_key[key].append(access)
    return by_key


def _shows_rollback(finding: Finding, accesses_by_key: Mapping[str, list[_Access]], spans: Sequence[_Span]) -> bool:
    proof = finding.operations
    reads = [operation for operation in proof if finding.omission and operation.get("index") == finding.omission.read]
    last_operation = max(reads or proof, key=lambda operation: operation["return"] or 0)
    earlier_accesses = [_accesses(operation) for operation in proof if operation is not last_operation]
    has_vanished_value = False
    for key, last in _accesses(last_operation).items():
        earlier = [accesses[key] for accesses in earlier_accesses if key in accesses]
        if not earlier:
            continue
        others = accesses_by_key[key]
        seen_later = {value for other in others if other.call >= last.call for value in other.seen}
        written_later = {value for other in others if other.end >= last.call for value in other.written}
        seen_again = seen_later - written_later
        if last.shows_state:
            since = min(access.call for access in earlier)
            known = {
                value for other in others if since <= other.call and other.end < last.call for value in other.written
            }
            if (known - last.seen) & seen_again:
                return False
        has_vanished_value |= any(
            (access.written | access.seen) - last.written - last.seen - seen_again
            and any(access.call < end and start < last.end for start, end in spans)
            for access in earlier
        )
    return has_vanished_value
