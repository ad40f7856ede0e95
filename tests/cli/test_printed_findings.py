"""The summary of a run prints only a few findings, but at least one from each checker."""

from __future__ import annotations

from datetime import UTC, datetime
from pathlib import Path

import pytest

from rashomon.checking.checkers.result import CheckResult, Finding
from rashomon.cli.output.terminal import console
from rashomon.cli.output.verdict import print_verdict
from rashomon.harness.runs.results import RunRecord
from tests.support.specs import spec_of


def test_a_crash_is_not_hidden_by_the_findings_of_another_checker(
    tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    stale_reads = [Finding("linearizable", "stale read", f"Read {index} was stale.") for index in range(5)]
    crashes = [Finding("liveness", "replica crashed", f"{replica} crashed.") for replica in ("n1", "n2")]
    checks = [
        CheckResult(findings[0].checker, "violation", "a summary", findings) for findings in (stale_reads, crashes)
    ]
    result = RunRecord(spec_of(), tmp_path, datetime.now(UTC), checks=checks).results()
    print_verdict(console(), result)
    assert capsys.readouterr().out.splitlines()[1:] == [
        "    replica crashed: n1 crashed.",
        "    also found: stale read",
    ]
    print_verdict(console(), result, verbose=True)
    assert capsys.readouterr().out.splitlines()[1:5] == [
        *(f"    replica crashed: {replica} crashed." for replica in ("n1", "n2")),
        "    stale read: Read 0 was stale.",
        "    and 4 more in the report",
    ]


def test_a_finding_that_two_checkers_report_is_printed_once(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    checks = [
        CheckResult(checker, "violation", "a summary", [Finding(checker, "lost mail", "Message 7 was missing.")])
        for checker in ("linearizable", "mailbox")
    ]
    print_verdict(console(), RunRecord(spec_of(), tmp_path, datetime.now(UTC), checks=checks).results(), verbose=True)
    assert capsys.readouterr().out.count("lost mail: Message 7 was missing.") == 1
