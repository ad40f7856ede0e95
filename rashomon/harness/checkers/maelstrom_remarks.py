"""Adds a remark to each finding that Maelstrom would let pass. It is applied only to Maelstrom's programs and files."""

from __future__ import annotations

from dataclasses import replace

from rashomon.harness.checkers.result import CheckResult, Finding


def add_maelstrom_remarks(result: CheckResult) -> CheckResult:
    """Return the result with one more line in each finding that has a `maelstrom_gap`."""
    return replace(result, findings=list(map(_with_remark, result.findings)))


def _with_remark(finding: Finding) -> Finding:
    gap = finding.maelstrom_gap
    if gap is None:
        return finding
    return replace(finding, sentence=f"{finding.sentence}\nMaelstrom would let this pass: {gap.value}.")
