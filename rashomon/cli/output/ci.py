"""Describes runs for scripts and CI servers, in the fields of `--json`, the Markdown summary and JUnit files."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator, Sequence
from contextlib import contextmanager, suppress
from pathlib import Path
from xml.etree.ElementTree import Element

from rich.text import Text

from rashomon.cli.output.json_document import JsonFields
from rashomon.cli.output.terminal import verdict_cell
from rashomon.common.echo import warn
from rashomon.common.errors import (
    EXIT_AS_EXPECTED,
    EXIT_BAD_INPUT,
    EXIT_INTERRUPTED,
    EXIT_RUN_FAILED,
    EXIT_UNKNOWN,
    EXIT_VIOLATION,
)
from rashomon.common.files import write_atomically
from rashomon.harness.campaign.locate import builtin_campaigns
from rashomon.harness.outcome import CommandOutcome, Tally, conclude, conclude_runs
from rashomon.harness.report.job_summary import SUMMARY_FILE, JobSummary, SummaryRow, SummarySection, append_to_job_page
from rashomon.harness.report.junit import (
    JUNIT_FILE,
    case_of_finding,
    case_of_tally,
    case_without_run,
    remove_other_cases,
    update_junit_file,
    write_junit_file,
)
from rashomon.harness.report.maelstrom_figures import maelstrom_figures
from rashomon.harness.report.run_directory import read_results
from rashomon.harness.report.summary import failover_time, for_display, outcome_line, verified_faults
from rashomon.harness.run_result import RunResult, describe_unexpected
from rashomon.harness.runs.campaign_junit import UNFINISHED, record_errors
from rashomon.harness.runs.campaign_results import explain_run
from rashomon.harness.runs.directories import campaign_directory

CLIENT_CHECK_BLOCKED = "nothing was run, because the check of the client did not pass"
_EXPLORE = "explore"
_OUTCOME_BY_CODE = {
    EXIT_AS_EXPECTED: "✅ as expected",
    EXIT_VIOLATION: "❌ not as expected",
    EXIT_UNKNOWN: "⚠️ unknown",
    EXIT_BAD_INPUT: "❌ bad input",
    EXIT_RUN_FAILED: "❌ failed",
    EXIT_INTERRUPTED: "⚠️ interrupted",
}


def run_fields(runs: Sequence[RunResult]) -> JsonFields:
    """Return the fields that `run`, `replay` and `shrink` have in common."""
    return {
        "verdict": conclude_runs(runs).verdict,
        "error": next((run.error for run in runs if run.error), None),
        "runs": [
            {
                **run.as_json(),
                "directory": str(run.directory),
                "report": str(run.report) if run.report.exists() else None,
                **({"figures": figures.as_json()} if (figures := maelstrom_figures(run)) else {}),
            }
            for run in runs
        ],
    }


def stored_proof(directory: str | None, sentence: str, index: int | None = None) -> list[str]:
    """Return the lines that explain a finding of a stored run. Without the run's results, return those of `sentence`."""
    if directory is not None and (result := read_results(Path(directory), [])).findings:
        return list(explain_run(result, index))
    return sentence.splitlines()


def campaign_name(path: Path) -> str:
    """Return a campaign as it is named on the command line. The path of a built-in campaign differs between machines."""
    return path.stem if builtin_campaigns().get(path.stem) == path else str(path)


def verdict_text(tally: Tally) -> str:
    """Return a verdict as the terminal's tables word it, such as `violation (expected: valid)`."""
    return Text.from_markup(tally_cell(tally)).plain


def tally_cell(tally: Tally) -> str:
    """Return the markup for the verdict of a case in a table."""
    return verdict_cell(tally.verdict, tally.as_expected, f"expected: {tally.expectation}")


def run_cell(run: RunResult) -> str:
    """Return the markup for the outcome of a run in a table, such as `failed` or `violation (interrupted)`."""
    return "[bold red]failed[/]" if run.error else verdict_cell(run.verdict, run.as_expected, describe_unexpected(run))


def summarize_runs(
    title: str,
    runs: Sequence[RunResult],
    rerun: Callable[[RunResult], str] | None = None,
) -> JobSummary:
    """Return a summary with a row for each run, and a section for each run that is not simply valid.

    `rerun` returns the command that runs a case again without its run directory.
    """
    summary = JobSummary(title, ("Case", "Verdict", "Faults verified", "Failover", "What happened"))
    for run in runs:
        verdict = Text.from_markup(run_cell(run)).plain
        passes = run.as_expected
        cells = (
            run.case,
            verdict,
            verified_faults(run) or "none injected",
            failover_time(run),
            outcome_line(for_display(run)),
        )
        summary.rows.append(SummaryRow(cells, passes))
        if run.verdict != "valid" or not passes:
            lines = [run.mismatch] if run.mismatch else []
            lines += [run.error] if run.error and run.error not in run.reason else []
            lines += explain_run(run)
            lines += [f"run again: {rerun(run)}"] if rerun else []
            summary.sections.append(SummarySection(f"{run.case}: {verdict}", lines, passes))
    return summary


def publish(
    summary: JobSummary, outcome: CommandOutcome, directory: Path, fields: JsonFields, success: str = ""
) -> int:
    """Write the summary into `directory` and to the job page, complete `fields`, and return the exit code.

    `success` replaces the words `as expected` in the heading. A summary that cannot be written causes only a warning.
    """
    code = outcome.exit_code
    fields["as_expected"] = code == EXIT_AS_EXPECTED
    summary.notes += outcome.describe_set_aside()
    heading = f"✅ {success}" if success and code == EXIT_AS_EXPECTED else _OUTCOME_BY_CODE[code]
    with _warning_if_unwritable(directory / SUMMARY_FILE):
        directory.mkdir(parents=True, exist_ok=True)
        fields["summary"] = str(write_atomically(directory / SUMMARY_FILE, summary.as_markdown(heading)))
    try:
        append_to_job_page(summary, heading)
    except OSError as error:
        warn(f"cannot append the summary to the file that GITHUB_STEP_SUMMARY names ({error.strerror})")
    return code


def publish_junit(
    summary: JobSummary, outcome: CommandOutcome, directory: Path, campaign: str, command: str
) -> list[Element]:
    """Write a JUnit file with a test case for each tally and each finding, and return the test cases."""
    cases = []
    # An interrupt or an error outside the runs fails the command, so it must fail the file too.
    is_cut_short = outcome.exit_code != EXIT_AS_EXPECTED and all(tally.as_expected for tally in outcome.tallies)
    for tally in outcome.tallies:
        lines = [line for section in summary.sections if section.case in ("", tally.name) for line in section.lines]
        if is_cut_short:
            reason = "\n".join([f"the command ended with exit code {outcome.exit_code}", *lines, *summary.notes])
            cases.append(case_without_run(campaign, f"{command}: {tally.name}", command, reason))
        else:
            cases.append(case_of_tally(campaign, tally, command, directory, [*lines, *summary.notes]))
        whole = cases[-1]
        findings = (section for section in summary.sections if section.is_finding and section.case == tally.name)
        cases += [case_of_finding(whole, finding) for finding in findings]
    with _warning_if_unwritable(directory / JUNIT_FILE):
        directory.mkdir(parents=True, exist_ok=True)
        write_junit_file(directory, campaign, cases)
    return cases


def announce_exploration(campaign: str, names: Iterable[str], results: Path) -> None:
    """Enter the cases of an exploration into the campaign's JUnit file as unfinished, so that it shows no old success."""
    cases = [case_without_run(campaign, f"{_EXPLORE}: {name}", _EXPLORE, UNFINISHED) for name in names]
    record_errors(campaign_directory(results, campaign), cases)


def forget_removed_explorations(
    campaign: str, names: Iterable[str], only: str | None, results: Path, spared: str
) -> None:
    """Remove the JUnit entries of all other cases, unless `only` has selected these.

    `spared` is the state file of the other kind of search, in real or in virtual time, whose entries have other names.
    """
    if only is not None:
        return
    current = {f"{_EXPLORE}: {name}" for name in names}
    with suppress(OSError):  # the first run reports a directory that is not writable
        remove_other_cases(campaign_directory(results, campaign), _EXPLORE, current.__contains__, spared)


def publish_exploration(
    summary: JobSummary,
    outcome: CommandOutcome,
    directory: Path,
    campaign: str,
    fields: JsonFields,
    markdown: JobSummary | None = None,
) -> int:
    """Like `publish`, but also write the JUnit files of the exploration and of its campaign.

    `markdown` replaces `summary` everywhere except in the JUnit files.
    """
    code = publish(markdown or summary, outcome, directory, fields)
    cases = publish_junit(summary, outcome, directory, campaign, _EXPLORE)
    with _warning_if_unwritable(directory.parent / JUNIT_FILE):
        update_junit_file(directory.parent, cases)
    return code


def publish_blocked(title: str, code: int, directory: Path, fields: JsonFields) -> None:
    """Publish that a command ran nothing, because the check of a client failed or was interrupted."""
    fields["error"] = None if code == EXIT_INTERRUPTED else CLIENT_CHECK_BLOCKED
    summary = JobSummary(title, notes=[f"{CLIENT_CHECK_BLOCKED}: see the log"])
    publish(summary, conclude([], error_code=code), directory, fields)


@contextmanager
def _warning_if_unwritable(path: Path) -> Iterator[None]:
    try:
        yield
    except OSError as error:
        warn(f"cannot write {path} ({error.strerror})")
