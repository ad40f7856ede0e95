"""Supplies the facts that a finding lacks, because an older version stored it or a user's checker made it.

Built-in checkers state these facts where their proof names them. A proof that only shows two incompatible orders does not,
and neither does the event in which a history stores an unmet condition. No other code guesses these facts, or reads them
from a finding's sentence.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence
from dataclasses import replace
from typing import Any

from rashomon.checking.checkers.anomalies import RESURRECTED_KEY, UNACKNOWLEDGED_WRITE_LOST
from rashomon.checking.checkers.guarantees import LOSSES, MISSING_DELETE, MISSING_WRITE
from rashomon.checking.checkers.result import CheckResult, Finding, Omission, ReplicaExit
from rashomon.checking.checkers.run.conditions import REPLICA_BEHIND
from rashomon.checking.checkers.run.liveness import CRASHED
from rashomon.checking.history.formats.jepsen import is_transaction
from rashomon.checking.history.functions import DELETE, OVERWRITES, READING, WRITES

MAY_MISS_A_CHANGE = frozenset(
    {
        *LOSSES,
        UNACKNOWLEDGED_WRITE_LOST,
        *("stale read", RESURRECTED_KEY, MISSING_WRITE, MISSING_DELETE, REPLICA_BEHIND, "replicas disagree"),
        *("order reversed", "cas on a stale value", "cas refused wrongly", "two CAS from one value"),
        *("empty although it was not", "out of order", "log position taken twice", "logs differ"),
    }
)
"""The anomalies in whose proofs an operation may have missed a change."""

_Operation = Mapping[str, Any]


def map_findings(change: Callable[[Finding], Finding], checks: Sequence[CheckResult]) -> list[CheckResult]:
    """Return the checks with `change` applied to each of their findings."""
    return [replace(check, findings=list(map(change, check.findings))) for check in checks]


def with_facts(checks: Sequence[CheckResult]) -> list[CheckResult]:
    """Return the checks with the facts filled in that their findings show, but do not state."""
    return map_findings(_with_facts, checks)


def _with_facts(finding: Finding) -> Finding:
    if finding.anomaly == CRASHED and finding.replica_exit is None:
        replica, _, description = finding.sentence.partition(" ")
        return replace(finding, replica_exit=ReplicaExit.parse(replica, description))
    if finding.anomaly in MAY_MISS_A_CHANGE and finding.omission is None:
        return replace(finding, omission=_guess_omission(finding.operations))
    return finding


def _guess_omission(proof: Sequence[_Operation]) -> Omission | None:
    """Return the last operation of a proof that lacks an earlier change, with the last such change.

    write 1   write 2   read -> 1 (n2)   read -> 2 (n1)         n2 lacks the write of 2, and n1 lacks nothing
    write 1 (outcome unknown)   write 2   read -> 1   read -> 2     either read may be wrong, so none is named
    """
    complete = (operation for operation in proof if type(operation.get("index")) is type(operation.get("call")) is int)
    operations = sorted(complete, key=lambda operation: operation["call"], reverse=True)
    succeeded = [operation for operation in operations if operation.get("type") == "ok"]
    changes = list(filter(_is_change, operations))
    for read in (operation for operation in succeeded if operation.get("f") not in (*WRITES, DELETE)):
        earlier = [operation for operation in succeeded if _precedes(operation, read)]
        sources = [change for change in changes if _shows(read, change)]
        overwrites = [source for source in sources if str(source.get("f")) in OVERWRITES]
        signs = [[other for other in earlier if other is source or _shows(other, source)] for source in overwrites]
        for change in changes:
            has_effect = change in earlier or any(_shows(witness, change) for witness in earlier)
            is_newer = all(any(_precedes(sign, change) for sign in own) for own in signs)
            if has_effect and is_newer and change not in sources:
                value = change.get("value")
                return Omission(read.get("replica"), read["index"], change["index"], value, change.get("replica"))
    return None


def _precedes(first: _Operation, second: _Operation) -> bool:
    return isinstance(end := first.get("return"), int) and end <= second["call"] and first is not second


def _is_change(operation: _Operation) -> bool:
    if operation.get("type") == "fail" or operation.get("result") is False:
        return False
    steps: Any = operation.get("value")
    if is_transaction(steps):
        return any(step[0] != "r" for step in steps)
    f = str(operation.get("f"))
    return f in OVERWRITES or (steps is not None and f not in READING)


def _shows(read: _Operation, change: _Operation) -> bool:
    """Return whether an operation has seen a value that a change wrote. A cas sees its expected value if it succeeds."""
    written, seen = [change.get("value")], [read.get("result")]
    if is_transaction(written[0]) and is_transaction(seen[0]):
        written = [step[2] for step in change["value"] if step[0] != "r"]
        seen = [step[2] for step in read["result"] if step[0] == "r"]
    if change.get("f") == "cas" and isinstance(written[0], list):
        written = written[0][1:]
    if read.get("f") == "cas" and seen[0] is True and isinstance(read.get("value"), list):
        seen = read["value"][:1]
    elements = [element for result in seen if isinstance(result, list) for element in result]
    return any(value in seen or value in elements for value in written)
