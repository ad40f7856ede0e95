"""The results of a campaign's runs, and the assertion that tests make about them."""

from __future__ import annotations

import shlex
from collections.abc import Iterator
from dataclasses import dataclass, field

from rashomon.checking.checkers.text.finding_lines import split_finding
from rashomon.checking.checkers.text.finding_text import render_bars
from rashomon.common.errors import UnexpectedVerdict
from rashomon.common.text import counted, visible
from rashomon.harness.diagnosis.finding_order import worst_first
from rashomon.harness.outcome import conclude_runs
from rashomon.harness.run_result import RunResult, describe_unexpected

_MAX_SHOWN_OPERATIONS = 12


@dataclass(frozen=True, repr=False)
class CampaignResults:
    """The results of the runs of a campaign, as `run` returns them."""

    runs: list[RunResult]
    """The result of each case, in the order of the campaign. With `until_violation`, only the deciding seed is listed."""
    client_bugs: dict[str, str] = field(default_factory=dict)
    """The bug that `rashomon check-client` found in the client of a system, by the path of the system's description.

    A run that uses such a client is never `valid`.
    """

    @property
    def as_expected(self) -> bool:
        """Whether `assert_as_expected` passes. This is also the truth value of the results."""
        return not self._failures()

    def assert_as_expected(self) -> None:
        """Raise `UnexpectedVerdict`, an `AssertionError`, unless every run had the verdict that its case expects.

        The assertion passes exactly if `rashomon run` would exit with 0, which needs `RunResult.as_expected` of every run.
        It fails if there are no runs.

        For each failed run, the message shows the first finding, the operations that prove it, the path of the report,
        and the command that repeats the run.
        """
        __tracebackhide__ = True  # for pytest
        if failures := self._failures():
            raise UnexpectedVerdict("\n\n".join(failures))

    def __bool__(self) -> bool:
        return self.as_expected

    def __repr__(self) -> str:
        # The pytest plugin watches the attribute `verdict`, and printing the results must not count as examining it.
        verdicts = [f"{run.case}: {vars(run)['verdict']}" for run in self.runs]
        return f"<CampaignResults {'; '.join(verdicts) or 'without runs'}>"

    def _failures(self) -> list[str]:
        if not self.runs:
            return ["no case was run, so nothing was tested"]
        return [
            visible(
                "\n  ".join(
                    [f"{run.case}: {run.verdict} ({run.mismatch or describe_unexpected(run)})", *explain_run(run)]
                )
            )
            for run, tally in zip(self.runs, conclude_runs(self.runs).tallies, strict=True)
            if not tally.as_expected
        ]


def explain_run(run: RunResult, index: int | None = None) -> Iterator[str]:
    """Yield the lines that show a run's finding with its proof, its report, and the command that repeats it.

    `index` selects the finding. The default is the worst finding that the case does not expect.
    """
    if run.verdict == "violation" and run.findings:
        yield from _describe_finding(run, index)
    else:
        yield from run.reason.splitlines()
    if run.client_bug:
        if run.client_bug not in run.reason:
            yield f"the client failed its check: {run.client_bug}"
        yield f"check it again: rashomon check-client {shlex.quote(run.system.name)}"
    yield f"report: {run.report}" if run.report.exists() else f"recorded files: {run.directory}"
    if not run.interactive:
        yield f"not replayable: {run.divergence}" if run.divergence else f"repeat: {run.replay}"


def _describe_finding(run: RunResult, index: int | None) -> Iterator[str]:
    """Yield the lines of a finding, with a timeline of its operations."""
    unexpected = run.expectation.unexpected(run.anomalies)
    findings = list(map(run.findings.__getitem__, worst_first(run)))
    finding = next((finding for finding in findings if finding.anomaly in unexpected), findings[0])
    if index is not None and index < len(run.findings):
        finding = run.findings[index]
    text = split_finding(finding.checker, finding.anomaly, finding.sentence)
    yield f"{text.label}: {text.headline}"
    yield from (f"  {line}" for line in (*text.details, *render_bars(finding.operations[:_MAX_SHOWN_OPERATIONS])))
    if finding.scene:
        yield from finding.scene.as_columns()
    if (hidden := len(finding.operations) - _MAX_SHOWN_OPERATIONS) > 0:
        yield f"  (and {hidden:,} more in the report)"
    yield from filter(None, [finding.cause and f"Cause: {finding.cause}.", run.gone])
    if (more := run.findings_total - 1) > 0:
        yield f"({counted(more, 'more finding')} in the report)"
