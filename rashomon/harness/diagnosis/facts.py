"""Supplies the facts that a finding lacks, because an older version stored it or a user's checker made it.

Built-in checkers state these facts themselves. No other code guesses them, or reads them from a finding's sentence.
"""

from __future__ import annotations

import re
from collections.abc import Mapping, Sequence
from dataclasses import replace
from typing import Any

from rashomon.harness.checkers.anomalies import RESURRECTED_KEY
from rashomon.harness.checkers.guarantees import LOSSES, MISSING_DELETE, MISSING_WRITE
from rashomon.harness.checkers.result import CheckResult, Finding, Omission, ReplicaExit
from rashomon.harness.checkers.run.conditions import REPLICA_BEHIND
from rashomon.harness.checkers.run.liveness import CRASHED
from rashomon.harness.history.formats.jepsen import is_transaction
from rashomon.harness.history.functions import OVERWRITES, READING, UPDATES

_OMISSIONS = {*LOSSES, "stale read", RESURRECTED_KEY, MISSING_WRITE, MISSING_DELETE, REPLICA_BEHIND}
_STORED_OTHER_KEY = re.compile(
    r"A read returned a value that was written only to another key\.\n.*\n.* to (.*), not to "
)
"""Matches the sentence that versions up to 0.6.0 stored for a value of another key."""

_Operation = Mapping[str, Any]


def with_facts(checks: Sequence[CheckResult]) -> list[CheckResult]:
    """Return the checks with `omission`, `replica_exit` and `other_key` filled in where a finding shows them."""
    return [replace(check, findings=list(map(_with_facts, check.findings))) for check in checks]


def _with_facts(finding: Finding) -> Finding:
    if finding.anomaly in _OMISSIONS and finding.omission is None:
        return replace(finding, omission=_guess_omission(finding.operations))
    if finding.anomaly == CRASHED and finding.replica_exit is None:
        replica, _, description = finding.sentence.partition(" ")
        return replace(finding, replica_exit=ReplicaExit.parse(replica, description))
    if finding.other_key is None and (stored := _STORED_OTHER_KEY.match(finding.sentence)):
        return replace(finding, other_key=stored[1])
    return finding


def _guess_omission(proof: Sequence[_Operation]) -> Omission | None:
    """Return the last read of a proof that lacks an earlier change, with the last such change.

    write 1   write 2   read -> 1 (n2)   read -> 2 (n1)         n2 lacks the write of 2
    """
    complete = (operation for operation in proof if type(operation.get("index")) is type(operation.get("call")) is int)
    operations = sorted(complete, key=lambda operation: operation["call"], reverse=True)
    for read in operations:
        if read.get("type") != "ok" or str(read.get("f")) in UPDATES:
            continue
        changes = [change for change in operations if change["call"] < read["call"] and _is_change(change)]
        sources = [change for change in changes if _shows(read, change)]
        for change in changes:
            if change not in sources and not any(_replaces(source, change) for source in sources):
                value = change.get("value")
                return Omission(read.get("replica"), read["index"], change["index"], value, change.get("replica"))
    return None


def _is_change(operation: _Operation) -> bool:
    if operation.get("type") == "fail" or operation.get("result") is False:
        return False
    if is_transaction(steps := operation.get("value")):
        return any(step[0] != "r" for step in steps)
    return str(operation.get("f")) not in READING


def _shows(read: _Operation, change: _Operation) -> bool:
    value, result = change.get("value"), read.get("result")
    if change.get("f") == "cas" and isinstance(value, list) and value:
        value = value[-1]
    return value == result or (isinstance(result, list) and value in result)


def _replaces(later: _Operation, earlier: _Operation) -> bool:
    end = earlier.get("return")
    return str(later.get("f")) in OVERWRITES and isinstance(end, int) and end < later["call"]
