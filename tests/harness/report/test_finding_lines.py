"""Every view shows the first line of a finding as its headline, and each detail on a separate line."""

from __future__ import annotations

import re
from dataclasses import replace
from datetime import UTC, datetime
from html import unescape
from pathlib import Path
from xml.etree import ElementTree

import pytest

from rashomon.checking.checkers.result import CheckResult, Finding
from rashomon.cli.check import _print_result
from rashomon.cli.output.terminal import console
from rashomon.cli.output.verdict import print_verdict
from rashomon.harness.report import make_report
from rashomon.harness.report.narration.narrator import Narrator
from rashomon.harness.run_result import RunResult
from rashomon.harness.runs.results import RunRecord, write_results
from tests.support.specs import spec_of

HEADLINE = "A read returned a value that had already been overwritten."
DETAILS = ["The write of 2 was acknowledged at 3.000 s.", "A read returned 1 at 4.000 s."]
STALE_READ = Finding("linearizable", "stale read", "\n".join([HEADLINE, *DETAILS]))
RULE = "a replica votes once in a term"
SECOND_VOTE = Finding("invariants", RULE, "A replica voted twice in one term.\nn1 voted for n2 and for n3.")
STORED_SECOND_VOTE = Finding("invariants", RULE, "At 1.000 s: n1 voted for n2 and for n3.")


def reported(directory: Path, finding: Finding, lost: str = "") -> RunResult:
    """Save a run with this finding, write its report, and return its result with the report's headline."""
    checks = [CheckResult(finding.checker, "violation", "a summary", [finding], gone=lost)]
    result = RunRecord(spec_of(), directory, datetime.now(UTC), checks=checks).results()
    write_results(result)
    return replace(result, headline=make_report(directory)[1].headline)


def texts(page: str, element: str) -> list[str]:
    return [unescape(text) for text in re.findall(rf"<{element}>([^<]*)<", page)]


@pytest.mark.slow
@pytest.mark.parametrize("columns", ["", "120"], ids=["unwrapped", "wrapped"])
def test_the_terminal_indents_each_detail(
    tmp_path: Path, capsys: pytest.CaptureFixture[str], monkeypatch: pytest.MonkeyPatch, columns: str
) -> None:
    monkeypatch.setenv("COLUMNS", columns)
    print_verdict(console(), reported(tmp_path, STALE_READ))
    assert capsys.readouterr().out.splitlines()[:4] == [
        "  violation (expected: valid): Stale read (1 finding)",
        f"    stale read: {HEADLINE}",
        *(f"      {detail}" for detail in DETAILS),
    ]


@pytest.mark.slow
def test_the_report_and_the_junit_file_separate_the_headline_from_the_details(tmp_path: Path) -> None:
    page = reported(tmp_path, STALE_READ).report.read_text()
    assert texts(page, 'p class="sentence"') == [HEADLINE] and not texts(page, 'p class="reason"')
    assert texts(page.partition('<ul class="facts">')[2].partition("</ul>")[0], "li") == DETAILS
    failure = next(ElementTree.parse(tmp_path / "junit.xml").iter("failure"))
    assert failure.get("message") == f"violation (expected: valid): {HEADLINE}"
    assert (failure.text or "").splitlines()[:-1] == [f"- {HEADLINE}", *(f"  {detail}" for detail in DETAILS)]


@pytest.mark.slow
@pytest.mark.parametrize(
    ("finding", "headline"),
    [(SECOND_VOTE, "A replica voted twice in one term"), (STORED_SECOND_VOTE, "A protocol invariant was violated")],
    ids=["current", "stored with one line"],
)
def test_an_invariant_is_named_only_as_the_rule_that_was_violated(
    tmp_path: Path, capsys: pytest.CaptureFixture[str], finding: Finding, headline: str
) -> None:
    result = reported(tmp_path, finding)
    print_verdict(console(), result)
    output, page = capsys.readouterr().out, result.report.read_text()
    assert output.startswith(f"  violation (expected: valid): {headline} (1 finding)\n    broken invariant:")
    assert output.count(headline) == 1 and "n1 voted for n2 and for n3." in output
    assert texts(page, "h1") == [headline] and f"{headline}." not in texts(page, 'p class="reason"')
    for text in (output, unescape(page), (tmp_path / "junit.xml").read_text()):
        assert text.count(RULE) == text.count(f'This violates the invariant "{RULE}".') == 1


@pytest.mark.slow
def test_the_number_of_lost_writes_is_printed_once(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    print_verdict(console(), reported(tmp_path, STALE_READ, lost="at least 3 acknowledged writes were lost (key x)"))
    output = capsys.readouterr().out
    assert output.count("3 acknowledged writes") == 1 and "(key x)" in output


def test_check_does_not_repeat_a_finding_that_is_also_the_summary(capsys: pytest.CaptureFixture[str]) -> None:
    _print_result(console(), CheckResult("linearizable", "violation", STALE_READ.sentence, [STALE_READ]), explain=False)
    assert capsys.readouterr().out.splitlines() == [
        f"violation (linearizable): {HEADLINE}",
        "  stale read:",
        *(f"    {detail}" for detail in DETAILS),
    ]


def test_check_does_not_repeat_a_headline_that_ends_the_summary(capsys: pytest.CaptureFixture[str]) -> None:
    summary = "one invariant was violated: A replica voted twice in one term."
    _print_result(console(), CheckResult("invariants", "violation", summary, [SECOND_VOTE]), explain=False)
    assert capsys.readouterr().out.count("voted twice") == 1


def test_a_trace_has_one_line_for_a_violation_and_omits_a_text_that_follows_it() -> None:
    line = Narrator(None, detailed=True).violation(0, RULE, SECOND_VOTE.sentence)
    assert (
        line.text
        == f'INVARIANT VIOLATED: A replica voted twice in one term. n1 voted for n2 and for n3. (invariant: "{RULE}")'
    )
    marked = Narrator(None, detailed=True, explained_invariant=RULE).violation(0, RULE, SECOND_VOTE.sentence)
    assert marked.text == "INVARIANT VIOLATED: see below"
