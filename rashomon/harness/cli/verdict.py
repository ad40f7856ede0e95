"""Prints the verdict of a run, with its reason and its first findings."""

from __future__ import annotations

import shlex
from collections import Counter

from rich.console import Console
from rich.markup import escape

from rashomon.harness.checkers.result import Finding
from rashomon.harness.checkers.run.fault_evidence import FaultsChecker
from rashomon.harness.checkers.text.finding_lines import split_finding
from rashomon.harness.cli.story import print_explanation, print_point, print_story
from rashomon.harness.cli.terminal import VERDICT_STYLE, counted, print_finding, print_indented
from rashomon.harness.report.log_summary import warning_sentences
from rashomon.harness.report.maelstrom_figures import maelstrom_figures
from rashomon.harness.report.narration.story import Story
from rashomon.harness.report.page import notes_on_client
from rashomon.harness.report.summary import describe_unexpected, limits_sentence, silent_sentence
from rashomon.harness.run_result import RunResult

_MAX_FIRST_FINDINGS = 3


def print_verdict(out: Console, result: RunResult, story: Story | None = None, whole_story: bool = False) -> None:
    """Print the verdict of a run with its reason, the first findings, and the commands that replay and shrink it.

    `story` is the story of the run's scenario. Unless `whole_story` is set, only the events of its point are printed.
    """
    verdict = result.verdict
    findings = result.findings
    expected = ", as expected" if result.as_expected else f" ({escape(describe_unexpected(result))})"
    reason, lost = result.reason, result.gone
    if findings and verdict == "violation":  # the reason is the first finding, which is printed below
        count = counted(result.findings_total, "finding")
        reason = f"{result.headline} ({count})" if result.headline else count
        if lost and result.headline and lost.lower().startswith(result.headline.lower()):
            reason, lost = f"{lost}; {count}", None  # the headline is the beginning of this sentence
    point = story.point if story else None
    is_headline = point is not None and point.statement == result.headline
    opening = f"[bold]{escape(result.headline)}[/]" if is_headline else escape(reason)
    print_indented(out, f"  [{VERDICT_STYLE[verdict]}]{verdict}[/]{expected}: {opening}", "    ")
    if point and not findings:
        print_point(out, point, result.headline, with_steps=not whole_story)
    if is_headline:
        print_indented(out, f"    {escape(reason)}", "      ")
    if result.mismatch:
        is_shown = not set(result.anomalies).isdisjoint(result.expected_anomalies)
        hint = (
            "; if the same bug causes the unexpected anomalies, list them in `expect` under `tolerate`"
            if is_shown
            else ""
        )
        print_indented(out, f"    [bold red]{escape(result.mismatch)}[/]{hint}", "      ")
    if lost:
        print_indented(out, f"    [red]{escape(lost)}[/]", "      ")
    if result.rests_on:
        print_indented(out, f"    based on {escape(result.rests_on)}", "      ")
    if silent := silent_sentence(result):
        print_indented(out, f"    [yellow]{escape(silent)}[/]", "      ")
    if allowed := dict.fromkeys(finding.anomaly for finding in result.allowed):
        print_indented(out, f"    anomalies that this isolation level allows: {escape(', '.join(allowed))}", "      ")
    for caveat in result.caveats:
        print_indented(out, f"    [yellow]{escape(caveat)}[/]", "      ")
    if result.kept:
        print_indented(out, f"    {escape(result.kept.sentence)}", "      ")
    is_program = bool(result.system.command)
    shown = _findings_to_print(_first_of_each_anomaly(findings) if is_program else findings)
    for index, finding in enumerate(shown):
        lines = split_finding(finding.checker, finding.anomaly, finding.sentence)
        print_finding(out, f"[red]{escape(lines.label)}[/]", lines, "    ", after="" if index else result.headline)
        print_explanation(out, finding, with_messages=not index and not (story and whole_story))
    if (more := result.findings_total - len(shown)) > 0:
        out.print(f"    and {more} more in the report")
    if point and findings:  # a violation always comes first
        print_point(out, point, result.headline, with_steps=not whole_story)
    if (demand := result.statistics("isolation").get("demand")) and demand not in reason:
        print_indented(out, f"    [dim]{escape(demand)}[/]", "      ")
    if result.failover and not is_program:  # the protocol does not say which node leads, if any
        print_indented(out, f"    failover: {escape(result.failover)}", "      ")
    if limits := limits_sentence(result):
        print_indented(out, f"    {escape(limits)}", "      ")
    if figures := maelstrom_figures(result):
        for figure in figures.texts():
            print_indented(out, f"    {figure.name}: [bold]{figure.value}[/] {figure.details}", "      ")
    _print_faults(out, result)
    _print_errors(out, result)
    for sentence in warning_sentences(result.log_warnings)[:3]:
        print_indented(out, f"    [dim]{escape(sentence)}[/]", "      ")
    if question := result.question:
        print_indented(out, f"    [yellow]{escape(question)}[/]", "      ")
    for note in notes_on_client(result):
        print_indented(out, f"    note: {escape(note)}", "      ")
    for note in [note for note in result.notes if note not in reason][:5]:
        out.print(f"    note: {escape(note)}")
    if story and whole_story:
        print_story(out, story)
    if result.proxy:
        out.print(f"    proxy: {result.proxy}", markup=False)
    if result.report.exists():  # if there is no report, a note explains why
        out.print(f"    report: {result.report}", markup=False, soft_wrap=True)
    if result.divergence:
        print_indented(out, f"    [yellow]not replayable[/]: {escape(result.divergence)}", "      ")
    elif findings:
        if result.replayable:
            out.print("    replayable: a second run printed the same bytes at the same virtual times")
        path = shlex.quote(str(result.directory))
        out.print(f"    repeat: rashomon replay {path}", markup=False, soft_wrap=True)
        if result.system.cluster_kind(result.cluster).is_deterministic and not result.case.endswith(" shrunk"):
            out.print(f"    shrink: rashomon shrink {path}", markup=False, soft_wrap=True)


def _first_of_each_anomaly(findings: list[Finding]) -> list[Finding]:
    """Keep one finding of each kind. All nodes run the same program, so further findings mostly repeat the first."""
    first_by_anomaly: dict[str, Finding] = {}
    for finding in findings:
        first_by_anomaly.setdefault(finding.anomaly, finding)
    return list(first_by_anomaly.values())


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
    findings = list(first_by_sentence.values())
    shown = findings[:_MAX_FIRST_FINDINGS]
    for finding in findings[_MAX_FIRST_FINDINGS:]:
        if all(finding.checker != other.checker for other in shown):
            shown.append(finding)
    return shown


def _print_errors(out: Console, result: RunResult) -> None:
    """Print the first exceptions from the client's own code, and the most frequent other errors of operations."""
    kinds: Counter[tuple[str, str, bool]] = Counter()
    texts: dict[tuple[str, str, bool], str] = {}
    client_bugs = []
    for error in result.client_errors:
        if not error.is_mistake:
            kind = error.error, error.place, error.while_connecting
            kinds[kind] += error.count
            texts.setdefault(kind, error.text)
        elif error.place not in result.reason:
            operations = counted(error.count, f"{error.f} operation")
            client_bugs.append(f"{operations} ended with {error.text}")
    for bug in client_bugs[:3]:
        print_indented(out, f"    [yellow]bug in the client[/]: {escape(bug)}", "      ")
    if kinds:
        named = "; ".join(f"{count:,} {texts[kind]}" for kind, count in kinds.most_common(4))
        more = f"; and {counted(len(kinds) - 4, 'more kind')}" if len(kinds) > 4 else ""
        print_indented(out, f"    [dim]operations ended with errors: {escape(named)}{more}[/]", "      ")


def _print_faults(out: Console, result: RunResult) -> None:
    """Print the first faults with notable evidence: packet counts, the delay after a trigger event, or lost data."""
    if not result.statistics(FaultsChecker.name):
        return
    with_packets = [fault for fault in result.injections if fault.packets is not None]
    with_packets.sort(key=lambda fault: fault.proof != "ineffective")  # faults that hit no packet come first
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
        print_indented(out, f"    {escape(fault.fault)} {escape(fault.description)}: {escape(evidence)}", "      ")
