"""Learns which kinds of value a healthy cluster accepts, so that a search writes only those.

A kind is accepted if any replica returns one of its values unchanged. If another replica changes it, or if a restart does,
the ordinary checkers then find a violation. A crash is a finding. After a stall or missing data, which its short wait
for the recovery can cause, the test is repeated as an ordinary run.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Collection, Iterator, Sequence
from dataclasses import dataclass
from typing import Any, Literal

from rashomon.checking.history.operation_errors import OperationError
from rashomon.checking.history.operations import HistoryOperation, begin_of
from rashomon.common.text import shorten
from rashomon.harness.workloads.value_kinds import LENGTH_BY_KIND, ValueKind, kind_of


@dataclass(frozen=True)
class Unusable:
    """An error that kept a kind of value from being tested."""

    reason: str


Acceptance = Literal["accepted", "refused", "changed", "undecided", "harmful"] | Unusable

_SHARE_BY_KIND: dict[ValueKind, float] = {
    "large-integers": 0.1,
    "unicode": 0.1,
    "1-kib": 0.1,
    "8-kib": 0.02,
    "64-kib": 0.01,
}
SHARES_FOR_LEARNING = dict.fromkeys(_SHARE_BY_KIND, 0.1)
_MAX_LENGTH_UNDER_HEAVY_LOAD = 1024  # longer values would fill the history with hundreds of megabytes
_MIN_WRITES = 8  # many values are overwritten before they are read
_MAX_NAME_LENGTH = 60


def shares_of(kinds: Collection[ValueKind], is_heavy: bool) -> dict[ValueKind, float]:
    """Return the workload option `value_kinds` for a run of the search."""
    return {
        kind: share
        for kind, share in _SHARE_BY_KIND.items()
        if kind in kinds and not (is_heavy and LENGTH_BY_KIND.get(kind, 0) > _MAX_LENGTH_UNDER_HEAVY_LOAD)
    }


def learn_acceptance(
    operations: Sequence[HistoryOperation], has_failed: bool = False, has_violation: bool = False
) -> dict[ValueKind, Acceptance]:
    """Return how the system has treated each kind of value in a run without faults.

    `has_failed` means a crash or a stall. Any other violation counts only if no changed value can have caused it.
    """
    returned = {value for operation in operations if operation.type == "ok" for value in _scalars(operation.result)}
    acceptance: dict[ValueKind, Acceptance] = {}
    for kind in _SHARE_BY_KIND:
        writes = [operation for operation in operations if kind_of(operation.value) == kind]
        if any(write.value in returned for write in writes):
            acceptance[kind] = "accepted"
        elif len(writes) < _MIN_WRITES:
            acceptance[kind] = "undecided"
        elif any(write.type == "ok" for write in writes):
            acceptance[kind] = _explain_reads(_reads_of(kind, operations))
        else:
            error = _usual_error(writes)
            acceptance[kind] = _blame_client(error) if error and error.may_be_client_bug else "refused"
    is_harmful = has_failed or (has_violation and {*acceptance.values()} <= {"accepted", "refused"})
    return dict.fromkeys(acceptance, "harmful") if is_harmful else acceptance


def _reads_of(kind: ValueKind, operations: Sequence[HistoryOperation]) -> list[HistoryOperation]:
    """Return the reads that should have returned a value of a kind, because the latest change of their key wrote one."""
    kind_by_key: dict[str, ValueKind | None] = {}
    reads = []
    for operation in sorted(operations, key=begin_of):
        if operation.f == "read":
            if kind_by_key.get(operation.key) == kind:
                reads.append(operation)
        elif operation.type == "ok":
            kind_by_key[operation.key] = kind_of(operation.value)
    return reads


def _explain_reads(reads: Sequence[HistoryOperation]) -> Acceptance:
    """Return why none of the reads has returned a value that was written."""
    error = _usual_error(reads)
    if error is None:
        return "changed"
    return _blame_client(error) if error.may_be_client_bug else Unusable(f"reading them ended with {_name(error)}")


def _usual_error(operations: Sequence[HistoryOperation]) -> OperationError | None:
    """Return the most frequent error without its message, if most of the operations had an error."""
    errors = Counter(
        OperationError.parse(operation.error)._replace(message="") for operation in operations if operation.error
    )
    return errors.most_common(1)[0][0] if errors.total() > len(operations) / 2 else None


def _blame_client(error: OperationError) -> Unusable:
    if error.name == "UnusableResponse":
        return Unusable(
            "the responses did not fit the description: see the history in the search's directory `values`. "
            "If they are plain text, add `result_text: '{value}'` to `read`"
        )
    return Unusable(f"the client raised {_name(error)}")


def _name(error: OperationError) -> str:
    name = shorten(error.name, _MAX_NAME_LENGTH)
    return f"{name} in {error.place}" if error.place else name


def _scalars(result: Any) -> Iterator[int | str]:
    for value in result if isinstance(result, list | tuple) else [result]:
        if isinstance(value, int | str):
            yield value
