"""Prints the verdict of a run.

By default, the output has the verdict, its evidence or the first finding, everything that weakens the verdict or needs the
user's action, and the path of the report. `--verbose` adds details that the report has too.
"""

from __future__ import annotations

import re
import shlex
from collections import Counter
from collections.abc import Sequence
from dataclasses import replace
from functools import partial
from operator import attrgetter

from rich.console import Console
from rich.markup import escape
from rich.text import Text

from rashomon.checking.checkers.linearizable.checker import without_other_outcomes
from rashomon.checking.checkers.result import Finding
from rashomon.checking.checkers.run.fault_evidence import FaultsChecker
from rashomon.checking.checkers.text.finding_lines import split_finding
from rashomon.checking.history.operations import grouped
from rashomon.cli.output.scenes import print_scene
from rashomon.cli.output.story import (
    print_crash_evidence,
    print_explanation,
    print_path,
    print_point,
    print_story,
)
from rashomon.cli.output.terminal import (
    VERDICT_STYLE,
    print_finding,
    print_indented,
    print_line,
    print_plain,
    without_asides,
    wraps_lines,
)
from rashomon.common.errors import announced
from rashomon.common.text import counted, list_first
from rashomon.harness.diagnosis.finding_order import worst_first
from rashomon.harness.report.maelstrom_figures import maelstrom_figures
from rashomon.harness.report.narration.point import CheckedPoint
from rashomon.harness.report.narration.story import Story
from rashomon.harness.report.page import is_advice_optional, notes_on_client
from rashomon.harness.report.summary import limits_sentence, shrink_command, silent_sentence, warning_sentences
from rashomon.harness.run_result import RunResult, describe_unexpected
from rashomon.harness.runs.simulated_steps import is_timing_note

_MAX_FIRST_FINDINGS = 3
_MAX_FAULT_NUMBERS = 3
_MAX_ROWS = 11
"""A case with a violation gets 12 rows of the terminal, and its title takes the first."""
_MIN_PROOF_LINES = 3
_REST_OMITTED = "... (the rest is in the report, and shown with -v)"
_INDENT = "    "


def print_verdict(
    out: Console,
    result: RunResult,
    story: Story | None = None,
    whole_story: bool = False,
    verbose: bool = False,
    printed: Sequence[Finding] = (),
) -> None:
    """Print the verdict of a run with its reason, its first finding and the path of its report.

    `story` is the story of the run's scenario. Unless `whole_story` is set, only the events of its point are printed.
    The findings in `printed` were shown during the run, and are not repeated.
    """
    proof_lines = None
    if result.findings and not (verbose or story or printed):
        result, proof_lines = _shorten_to_fit(out, result)
    _print_all(out, result, proof_lines, story, whole_story, verbose, printed)


def _shorten_to_fit(out: Console, result: RunResult) -> tuple[RunResult, int | None]:
    """Return what fits into `_MAX_ROWS`: the result, and how many lines of its first finding's proof (None for all).

    The proof is cut first. If its first lines still do not fit, the notes and the remarks on faults are left out.
    """
    attempts = [(result, lines) for lines in (None, *range(_MAX_ROWS, _MIN_PROOF_LINES - 1, -1))]
    attempts += [(replace(result, notes=[], caveats=[], injections=[]), lines) for lines in range(_MAX_ROWS, -1, -1)]
    for attempt in attempts:
        with out.capture() as captured:
            _print_all(out, *attempt)
        lines = Text.from_ansi(captured.get()).split()
        if sum(-(-line.cell_len // out.width) if wraps_lines(out) else 1 for line in lines) <= _MAX_ROWS:
            break
    return attempt


def _print_all(
    out: Console,
    result: RunResult,
    proof_lines: int | None,
    story: Story | None = None,
    whole_story: bool = False,
    verbose: bool = False,
    printed: Sequence[Finding] = (),
) -> None:
    point = story.point if story else None
    _print_reason(out, result, point, whole_story, verbose)
    if result.kept and (verbose or story):
        print_line(out, result.kept.sentence)
    _print_findings(
        out, result, proof_lines, verbose, with_messages=verbose and not (story and whole_story), printed=printed
    )
    if point and result.findings:  # a violation always comes first
        print_point(out, point, result.headline, with_steps=not whole_story)
    limits = limits_sentence(result)
    if verbose or limits:
        print_line(out, result.failover and f"failover: {result.failover}")
        for figure in figures.texts() if (figures := maelstrom_figures(result)) else ():
            print_indented(out, f"    {figure.name}: [bold]{figure.value}[/] {figure.details}", "      ")
    print_line(out, limits)
    if verbose:
        _print_details(out, result)
    _print_missed_faults(out, result)
    print_advice(out, result, verbose)
    _print_notes(out, result, verbose)
    if story and whole_story:
        print_story(out, story)
    if result.report.exists():  # if there is no report, a note explains why
        print_plain(out, f"    report: {result.report}")
    if result.divergence:
        print_line(out, f"not replayable: {result.divergence}", "yellow")
    elif result.findings and verbose:
        if result.replayable:
            out.print("    replayable: a second run printed the same bytes at the same virtual times")
        print_plain(out, f"    repeat: rashomon replay {shlex.quote(str(result.directory))}")
        if command := shrink_command(result):
            print_plain(out, f"    shrink: {command}")


def _print_brief(out: Console, text: str | None, verbose: bool, style: str = "none") -> None:
    """Print a line below the verdict. Unless `verbose`, leave out asides that would need a second line."""
    if text and not verbose:
        text = without_asides(text, out.width - len(_INDENT))
    print_line(out, text, style)


def _print_reason(
    out: Console, result: RunResult, point: CheckedPoint | None, whole_story: bool, verbose: bool
) -> None:
    """Print the verdict and its reason, followed by what supports or weakens it."""
    verdict, reason = result.verdict, result.reason
    expected = ", as expected" if result.as_expected else f" ({describe_unexpected(result)})"
    room = out.width - len(f"  {verdict}{expected}: ")
    if result.findings and verdict == "violation":  # the reason is the first finding, which is printed later
        count = counted(result.findings_total, "finding")
        reason = f"{result.headline} ({count})" if result.headline else count
    elif verdict == "valid" and not verbose:
        reason = without_asides(without_other_outcomes(reason), room)
    is_headline = point is not None and point.statement == result.headline
    opening = f"[bold]{escape(result.headline)}[/]" if is_headline else escape(reason)
    print_indented(out, f"  [{VERDICT_STYLE[verdict]}]{verdict}[/]{escape(expected)}: {opening}", _INDENT)
    if point and not result.findings:
        print_point(out, point, result.headline, with_steps=not whole_story)
    if is_headline:
        print_line(out, reason)
    if result.mismatch:
        is_shown = not set(result.anomalies).isdisjoint(result.expected_anomalies)
        hint = "; if the same bug causes the unexpected anomalies, list them in `expect` under `tolerate`"
        print_line(out, result.mismatch + hint if is_shown else result.mismatch, "bold red")
    _print_brief(out, result.gone, verbose, "red")
    _print_brief(out, result.rests_on and f"based on {result.rests_on}", verbose)
    print_line(out, silent_sentence(result), "yellow")
    # In a run that mixes levels, a violation can have the name of an anomaly that a weaker level allows.
    if verdict != "violation" and (allowed := dict.fromkeys(finding.anomaly for finding in result.allowed)):
        print_line(out, f"anomalies that this isolation level allows: {', '.join(allowed)}")
    for caveat in result.caveats:
        _print_brief(out, caveat, verbose, "yellow")


def _print_findings(
    out: Console,
    result: RunResult,
    proof_lines: int | None,
    verbose: bool,
    with_messages: bool,
    printed: Sequence[Finding],
) -> None:
    """Print the first finding, and name the other kinds. With `verbose`, print several findings."""
    ordered = map(result.findings.__getitem__, worst_first(result))
    findings = [finding for finding in ordered if finding not in printed]
    # All nodes run the same program, so its further findings of one kind mostly repeat the first.
    first_of_each_anomaly = [same[0] for same in grouped(findings, attrgetter("anomaly")).values()]
    shown = _findings_to_print(first_of_each_anomaly if result.system.command else findings)
    shown = shown if verbose else shown[:1]
    for index, finding in enumerate(shown):
        lines = split_finding(finding.checker, finding.anomaly, finding.sentence)
        if finding.explanation and finding.explanation.replaces_proof and not verbose:
            print_path(out, finding, _INDENT, after=result.headline)
        else:
            if proof_lines is not None:
                lines = lines._replace(details=(*lines.details[:proof_lines], _REST_OMITTED))
            print_finding(out, f"[red]{escape(lines.label)}[/]", lines, _INDENT, after="" if index else result.headline)
            print_scene(out, finding.scene, _INDENT)
            print_explanation(out, finding, with_messages=with_messages and not index)
        print_crash_evidence(out, finding, result.directory, _INDENT)
    labels = dict.fromkeys(split_finding(finding.checker, finding.anomaly, "").label for finding in findings)
    if verbose and (more := result.findings_total - len(printed) - len(shown)) > 0:
        print_line(out, f"and {more} more in the report")
    elif not verbose and len(labels) > 1:
        print_line(out, f"also found: {', '.join([*labels][1:])}")


def _print_details(out: Console, result: RunResult) -> None:
    if (demand := result.statistics("isolation").get("demand")) and demand not in result.reason:
        print_line(out, demand, "dim")
    _print_fault_figures(out, result)
    _print_errors(out, result)
    for sentence in warning_sentences(result.log_warnings)[:3]:
        print_line(out, sentence, "dim")
    print_line(out, result.proxy and f"proxy: {result.proxy}")


def _print_missed_faults(out: Console, result: RunResult) -> None:
    """Name the faults whose effect was not confirmed. Similar ones share a line, which gives the reason of the first."""
    missed = (fault for fault in result.injections if fault.miss)
    for (name, miss), faults in grouped(missed, attrgetter("fault", "miss")).items():
        numbers = list_first([f"#{fault.number}" for fault in faults], _MAX_FAULT_NUMBERS)
        first = faults[0]
        reason = first.packets_sentence if first.had_no_effect and first.packets == {} else first.detail
        if not (reason and reason in result.reason):
            print_line(out, f"{name} {numbers} {miss}{reason and ': '}{reason}", "yellow")


def print_advice(out: Console, result: RunResult, verbose: bool) -> None:
    """Print the first exceptions from the client's own code, and what else users should change or check in their client."""
    bugs = [error for error in result.client_errors if error.is_mistake and error.place not in result.reason]
    for error in bugs[:3]:
        operations = counted(error.count, f"{error.f} operation")
        print_line(out, f"bug in the client: {operations} ended with {error.text}", "yellow")
    has_cause = any(finding.explanation and finding.explanation.cause for finding in result.findings[:1])
    if verbose or not is_advice_optional(result.question, has_cause):
        print_line(out, result.question, "yellow")
    for note in notes_on_client(result):
        print_line(out, f"note: {note}")


def _print_notes(out: Console, result: RunResult, verbose: bool) -> None:
    """Print the notes. Those that differ only in numbers, such as the crashes of several replicas, share a line."""
    notes = (
        note
        for note in result.notes
        if note not in result.reason and note not in announced and (verbose or not is_timing_note(note))
    )
    for first, *others in grouped(notes, partial(re.sub, r"\d+", "")).values():
        similar = f" (and {counted(len(others), 'similar note')})" if others else ""
        print_line(out, f"note: {first}{similar}")


def _findings_to_print(findings: list[Finding]) -> list[Finding]:
    """Select the findings to print: the first three, plus the first finding of each checker that is not represented
    yet.

    A later checker's finding, such as a crash, often explains the other findings, so it must not be hidden. If several
    findings have the same text, only the first is kept. Findings with messages are long, so each anomaly is explained once.
    """
    explained: set[str] = set()
    first_by_sentence: dict[str, Finding] = {}
    for finding in findings:
        if finding.anomaly not in explained:
            first_by_sentence.setdefault(finding.sentence, finding)
        if finding.explanation is not None:
            explained.add(finding.anomaly)
    shown: list[Finding] = []
    for finding in first_by_sentence.values():
        if len(shown) < _MAX_FIRST_FINDINGS or all(finding.checker != other.checker for other in shown):
            shown.append(finding)
    return shown


def _print_errors(out: Console, result: RunResult) -> None:
    """Print the most frequent errors of operations, except exceptions from the client's own code."""
    errors = (error for error in result.client_errors if not error.is_mistake)
    errors_by_kind = grouped(errors, attrgetter("error", "place", "while_connecting"))
    if kinds := Counter({kind: sum(error.count for error in same) for kind, same in errors_by_kind.items()}):
        named = "; ".join(f"{count:,} {errors_by_kind[kind][0].text}" for kind, count in kinds.most_common(4))
        more = f"; and {counted(len(kinds) - 4, 'more kind')}" if len(kinds) > 4 else ""
        print_line(out, f"operations ended with errors: {named}{more}", "dim")


def _print_fault_figures(out: Console, result: RunResult) -> None:
    """Print the first faults with notable evidence: packet counts, the delay after a trigger event, or lost data."""
    if not result.statistics(FaultsChecker.name):
        return
    with_packets = [fault for fault in result.injections if fault.packets]
    with_figures = [
        fault
        for fault in result.injections
        if fault.trigger_delay_ms is not None
        or fault.completed_at is not None
        or fault.lost_unsynced_data
        or fault.has_overall_evidence
    ]
    lines = [(fault, fault.packets_sentence) for fault in with_packets[:3]]
    lines += [(fault, fault.detail) for fault in with_figures[:3]]
    for fault, evidence in lines:
        print_line(out, f"{fault.fault} {fault.description}: {evidence}")
