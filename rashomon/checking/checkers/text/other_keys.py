"""Corrects the text of a `value from nowhere` that was written to another key. Checkers see one key at a time."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from dataclasses import replace

from rashomon.checking.checkers.result import CheckResult, Finding
from rashomon.checking.checkers.text.describe import who
from rashomon.checking.checkers.written_values import NO_VALUE, written_value
from rashomon.checking.history.functions import READS
from rashomon.checking.history.operations import HistoryOperation
from rashomon.checking.history.values import canonical, show

OTHER_KEY = "A read returned a value that was written only to another key."
_FROM_NOWHERE = "value from nowhere"


def with_other_keys(result: CheckResult, read_operations: Callable[[], Sequence[HistoryOperation]]) -> CheckResult:
    """Name the write behind each value that a finding calls unwritten. The history is read only if there is such a finding."""
    if not any(finding.anomaly == _FROM_NOWHERE for finding in result.findings):
        return result
    writes = (operation for operation in reversed(read_operations()) if written_value(operation) is not NO_VALUE)
    write_by_value = {canonical(written_value(write)): write for write in writes}

    def corrected(finding: Finding) -> Finding:
        if finding.anomaly != _FROM_NOWHERE or len(finding.operations) != 1:
            return finding
        (read,) = finding.operations
        write = write_by_value.get(canonical(read.get("result"))) if read.get("f") in READS else None
        if write is None or write.key == finding.key or write.call_ns > (read.get("return") or 0):
            return finding
        facts = finding.sentence.splitlines()[1:]
        facts.insert(1, f"{who(write)} wrote {show(read['result'])} to {write.key}, not to {finding.key}.")
        return replace(finding, sentence="\n".join([OTHER_KEY, *facts]), other_key=write.key)

    return replace(result, findings=list(map(corrected, result.findings)))
