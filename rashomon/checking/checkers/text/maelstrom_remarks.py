"""Adds a remark to each finding that Maelstrom would let pass. It is applied only to Maelstrom's programs and files."""

from __future__ import annotations

from dataclasses import replace
from typing import Any

from rashomon.checking.checkers.result import CheckResult, Finding
from rashomon.checking.checkers.text.maelstrom_gaps import MaelstromGap


def add_maelstrom_remarks(result: CheckResult) -> CheckResult:
    """Return the result with one more line in each finding that Maelstrom would let pass."""
    return replace(result, findings=[_with_remark(finding, result) for finding in result.findings])


def _with_remark(finding: Finding, result: CheckResult) -> Finding:
    gap = finding.maelstrom_gap or _derived_gap(finding, result)
    if gap is None:
        return finding
    return replace(
        finding, sentence=f"{finding.sentence}\nThe violation is real, but Maelstrom would let this pass: {gap.value}."
    )


def _derived_gap(finding: Finding, result: CheckResult) -> MaelstromGap | None:
    """Return the gap for a finding of the checkers of registers and transactions, which know nothing about Maelstrom."""
    if result.verdict != "violation":
        return None
    level = result.statistics.get("demanded")
    if finding.anomaly == "dirty write" and level == "read-uncommitted":
        has_appends = any(step[0] == "append" for operation in finding.operations for step in operation["value"])
        return None if has_appends else MaelstromGap.WRITE_CYCLES
    if finding.anomaly == "own write missed" and level == "read-committed":
        return MaelstromGap.OWN_WRITES
    is_about_registers = "model" in result.statistics and all(
        operation["f"] in ("read", "write", "cas") for operation in finding.operations
    )
    # A minimal proof lists an operation that writes nothing only if the proof needs it.
    if is_about_registers and finding.minimal and any(map(_is_rejection, finding.operations)):
        return MaelstromGap.REJECTED_REQUESTS
    return None


def _is_rejection(operation: dict[str, Any]) -> bool:
    if operation["type"] != "ok":
        return False
    return operation["result"] is (None if operation["f"] == "read" else False)
