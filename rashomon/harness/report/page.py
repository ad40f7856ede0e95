"""Builds `report.html`, the report of one run."""

from __future__ import annotations

from bisect import bisect_left
from collections.abc import Iterator, Sequence
from dataclasses import dataclass, replace
from itertools import groupby
from pathlib import Path
from typing import Any

from rashomon.harness.checkers.client_advice import question_of_client
from rashomon.harness.checkers.client_errors import ClientErrors
from rashomon.harness.history.faults import RecordedInjection
from rashomon.harness.report.fault_timeline import read_notes, replica_order
from rashomon.harness.report.finding_picture import FindingView, read_findings
from rashomon.harness.report.headline import headline, read_causes, why_lost
from rashomon.harness.report.log_lines import Entry, merge_with_events, read_log_lines
from rashomon.harness.report.log_summary import warning_sentences
from rashomon.harness.report.narration.narrator import VIOLATION_PREFIX
from rashomon.harness.report.operations import DisplayedOperation, read_operations
from rashomon.harness.report.page_data import page_data, script_json
from rashomon.harness.report.render import policy, render, scripts, style
from rashomon.harness.report.run_directory import RunDirectory
from rashomon.harness.report.sequence_diagram import Diagram, read_diagram, read_steps
from rashomon.harness.report.summary import Summary, summarize
from rashomon.harness.report.text import (
    as_dictionaries,
    as_dictionary,
    as_integer,
    as_number,
    as_sentences,
    format_count,
    format_options,
    name_with_options,
    plain_text,
)
from rashomon.harness.run_result import RunResult
from rashomon.harness.sources import is_description_path
from rashomon.harness.systems.external import BUILTIN_SYSTEMS_DIRECTORY, BadDescription, load_external_system

_MAX_FINDINGS_IN_LOG = 5
_TIME_COLUMN_WIDTH = 8
"""The width of the time at the beginning of a line of `story.txt`."""

MAX_OPERATIONS = 200_000
"""The maximum number of operations in a report. More would slow the browser down, so a longer run is shown only in part."""

_SHOWN_ELSEWHERE = {
    "operations",
    "succeeded",
    "success_fraction",
    "longest_unavailable_seconds",
    "longest_unavailable_window",
    "recoveries",
    "progress",
    "seconds",
}


@dataclass(frozen=True)
class _Figure:
    """A key figure at the top of a report, such as the longest outage. `hint` is the tooltip that explains it."""

    name: str
    value: str
    hint: str = ""


def report_page(run: RunDirectory, max_operations: int = MAX_OPERATIONS) -> tuple[str, Summary]:
    """Return the HTML of a run's report, and the run's summary."""
    operations = _operations_to_show(run, max_operations)
    summary = summarize(run.results, operations)
    notes = read_notes(run.events)
    causes = read_causes(run, operations)
    findings, intervals, faults = causes.findings, causes.intervals, causes.faults
    question = client_advice(run.results, causes.followers_that_acknowledged())
    summary = replace(summary, headline=headline(summary, causes), question=question)
    log = read_log_lines(run.path, faults)
    replicas = sorted({interval.replica for interval in intervals}, key=replica_order)
    data = page_data(
        operations,
        faults,
        intervals,
        notes,
        findings,
        replicas,
        causes.end,
        max(len(operations), sum(summary.operations.values())),
        log.lines,
    )
    script = scripts()
    html = render(
        "report.html",
        policy=policy(script),
        style=style("base.css", "report.css"),
        script=script,
        data=script_json(data),
        run=summary,
        why=summary.kept or (why_lost(findings[0], read_steps(run.path) or ()) if findings else ""),
        accidents=causes.group_by_cause(),
        figures=[*_strongest_model(run.results), *_figures(summary)],
        setup=_setup(run.results, faults),
        warnings=_warnings(run, summary),
        log_warnings=warning_sentences(run.results.log_warnings),
        findings=findings,
        allowed=read_findings(run.results.checks, operations, faults, causes.end, allowed=True),
        faults=faults,
        keys=_key_counts(data),
        processes=data["texts"]["process"],
        has_roles=bool(intervals),
        has_operations=bool(operations),
        checks=_checks(run.results),
        availability=_availability(run.results),
        recoveries=_recoveries(run.results),
        notes=notes,
        written_notes=[*as_sentences(run.results.notes), *notes_on_client(run.results)],
        logs=run.logs,
        log=log,
        chronicle=merge_with_events(log.lines, _events(faults, findings)),
        spec_text=run.spec_text,
        versions=run.results.versions,
        errors=_errors(run.results),
        by_function={f: counts.by_outcome() for f, counts in run.results.operations.by_function.items()},
        has_timeline=bool(operations or faults or intervals),
        messages=_sequence_diagram(run, faults),
        narrative=_narrative(run),
    )
    return html, summary


def _operations_to_show(run: RunDirectory, limit: int) -> list[DisplayedOperation]:
    """Return all operations of the run. If there are more than `limit`, return those around the first finding."""
    if len(run.events) <= 2 * limit:
        return read_operations(run.events)
    findings = read_findings(run.results.checks, (), (), 0)
    index = 0
    if findings:
        index = bisect_left(run.events, findings[0].began, key=lambda event: as_integer(event.get("time")) or 0)
    first = max(0, min(index - limit, len(run.events) - 2 * limit))
    # Drop the operations whose completions lie outside the slice. They would look as if they had never returned.
    return [
        operation
        for operation in read_operations(run.events[first : first + 2 * limit])
        if operation.returned is not None
    ]


def _sequence_diagram(run: RunDirectory, faults: list[RecordedInjection]) -> Diagram | None:
    """Build the sequence diagram of the messages that precede the run's first finding.

    For a scenario, the diagram extends to the last finding, or to the end of the trace if there is no finding. Returns
    None for any other run without a finding, and for a run without a trace. Only simulated runs have a trace.
    """
    known = [finding.prefix_end for finding in run.results.findings if finding.prefix_end is not None]
    count = as_integer(run.spec.get("replicas")) or 0
    names = [f"n{number}" for number in range(1, min(count, 25) + 1)]
    system = as_dictionary(run.spec.get("system")).get("name")
    has_scenario = bool(run.spec.get("scenario"))
    if not known and not has_scenario:
        return None
    until_ns = max(known, default=None) if has_scenario else min(known)
    diagram = read_diagram(run.path, str(system), names, until_ns, faults)
    if diagram is not None and has_scenario:
        diagram.up_to = "last" if known else ""
    return diagram


def _narrative(run: RunDirectory) -> list[str]:
    """Return the step-by-step description that `rashomon shrink` saved for this run. It is empty for other runs.

    Among steps with the same time, a violated invariant is moved to the end, because one of the other steps caused it.
    """
    try:
        lines = (run.path / "story.txt").read_text("utf-8", errors="replace").splitlines()
    except OSError:
        return []
    simultaneous = groupby(lines, key=lambda line: line[:_TIME_COLUMN_WIDTH])
    return [
        line for _, steps in simultaneous for line in sorted(steps, key=lambda line: f"  {VIOLATION_PREFIX}" in line)
    ]


def _events(faults: Sequence[RecordedInjection], findings: Sequence[FindingView]) -> Iterator[Entry]:
    """Yield the faults and findings that the report shows among the replicas' log lines."""
    for fault in faults:
        yield Entry("fault", fault.began, f"{fault.fault} begins: {fault.description or fault.targets_with_roles}")
        if fault.ended is not None:
            yield Entry("fault", fault.ended, f"{fault.fault} is healed")
    for finding in findings[:_MAX_FINDINGS_IN_LOG]:
        yield Entry("finding", finding.ended, f"{finding.lines.label}: {finding.lines.headline}")


@dataclass(frozen=True)
class _Check:
    """The result of one checker, formatted for display."""

    checker: str
    verdict: str
    sentence: str
    statistics: dict[str, Any]


def _checks(result: RunResult) -> list[_Check]:
    return [
        _Check(
            checker=plain_text(check.checker, 60),
            verdict=check.verdict,
            sentence=plain_text(check.sentence or "No summary was recorded.", 2000),
            statistics=check.statistics,
        )
        for check in result.checks
    ]


def _strongest_model(result: RunResult) -> list[_Figure]:
    """Return a key figure for the strongest consistency model that holds. Empty if the `consistency` checker did not run."""
    strongest = result.statistics("consistency").get("strongest")
    if strongest is None:
        return []
    name = " and ".join(as_sentences(strongest)) or "none"
    return [
        _Figure(
            "Strongest model",
            name,
            "the strongest consistency model (linearizable, sequential or causal) that the history was proved to satisfy",
        )
    ]


def _figures(run: Summary) -> list[_Figure]:
    total = run.seconds.total
    work = run.seconds.work
    faults = "–"
    if run.faults_injected is not None:
        faults = f"{run.faults_verified or 0} of {run.faults_injected}" if run.faults_injected else "none"
    gap = run.longest_unavailable_seconds
    return [
        _Figure(
            "Longest outage",
            "–" if gap is None else f"{gap:.2f} s",
            "the longest time without any successful operation",
        ),
        _Figure("Faults verified", faults, "the faults whose effect was confirmed by a measurement"),
        _Figure("Workload", "–" if work is None else f"{work:.1f} s", "how long clients sent operations"),
        _Figure(
            "Total time",
            "–" if total is None else f"{total:.1f} s",
            "the time from the start of the cluster to the verdict",
        ),
        _Figure("Seed", run.seed, "the number that determines all random choices of the run"),
        _Figure(
            "Cluster",
            run.cluster if run.replicas is None else f"{run.cluster} × {run.replicas}",
            "kind of cluster × number of replicas",
        ),
    ]


def _setup(result: RunResult, faults: list[RecordedInjection]) -> list[tuple[str, str, str]]:
    """Return a (title, name, options) tuple for the run's system, state machine, workload and faults."""
    bugs = [f"seeded bug: {bug}" for bug in as_sentences(result.system.bugs)]
    parts: tuple[tuple[str, str, list[str]], ...] = (
        ("System", result.system.name, [*bugs, format_options(result.system.options)]),
        ("State machine", result.machine, []),  # a run with transactions has none
        ("Workload", result.workload.name, [format_options(result.workload.options)]),
        ("Faults", result.nemesis, []),
    )
    rows = [
        (title, name_with_options(name), ", ".join(filter(None, details))) for title, name, details in parts if name
    ]
    kinds = list(dict.fromkeys(fault.fault for fault in faults))
    if rows and len(kinds) > 1:
        rows[-1] = (*rows[-1][:2], ", ".join(kinds))
    return rows


def _warnings(run: RunDirectory, summary: Summary) -> list[str]:
    """Return the warnings for the top of a report: reasons to doubt the rest of the page, which readers must see first."""
    warnings = []
    if summary.error:
        warnings.append(f"The run failed: {summary.error}")
    if summary.interrupted:
        warnings.append("The run was interrupted. Only the operations before the interruption were checked.")
    if summary.silent:
        warnings.append(f"{summary.silent}: see the replicas' logs below.")
    warnings += [f"The network can't be trusted: {sentence}" for sentence in as_sentences(run.results.tainted)]
    warnings += [f"{sentence[:1].upper()}{sentence[1:]}" for sentence in as_sentences(run.results.caveats)]
    warnings += [f"The history is malformed: {problem}" for problem in as_sentences(run.results.audit)]
    client_bugs = [error for error in _errors(run.results) if error.is_mistake]
    warnings += [
        f"A bug in the client: {format_count(error.count)} {error.f} operations ended with {error.text}"
        for error in client_bugs[:3]
    ]
    return warnings + run.problems


@dataclass(frozen=True)
class _Error:
    """One kind of error for one type of operation, with its count, formatted for display."""

    count: int
    f: str
    text: str
    is_mistake: bool


def _errors(result: RunResult) -> list[_Error]:
    """Return the kinds of errors that operations ended with, most frequent first. Old results do not record any."""
    return [
        _Error(
            count=error.count,
            f=plain_text(error.f, 60),
            text=plain_text(error.text),
            is_mistake=error.is_mistake,
        )
        for error in result.client_errors
    ]


def client_advice(result: RunResult, followers: Sequence[str] = ()) -> str:
    """Return advice on what users should check in their own client before they blame the system. Empty if there is
    none.

    `followers` are the replicas that acknowledged the lost writes, if none of them was the leader at the time.
    """
    system = Path(result.system.name)
    findings = result.findings
    is_user_system = is_description_path(system.name) and system.parent.resolve() != BUILTIN_SYSTEMS_DIRECTORY.resolve()
    if result.verdict != "violation" or not findings or not is_user_system:
        return ""
    if observed := plain_text(result.statistics(ClientErrors.name).get("question") or ""):
        return f"Check the client first: {observed}"
    question = question_of_client(findings[0], result.client_checked, is_http(str(system)), followers)
    if not question:
        return ""
    if result.client_checked:
        return f"The client passed its check. If you still suspect it: {question}"
    return f"If the client is untested, check it first: {question}"


def is_http(system: str) -> bool:
    """Return whether a system description defines HTTP requests rather than a client class. False if it cannot be read."""
    try:
        return load_external_system(system).description.http is not None
    except BadDescription:
        return False


def notes_on_client(result: RunResult) -> list[str]:
    """Return the notes that the `client` checker recorded in addition to its verdict."""
    return as_sentences(result.statistics(ClientErrors.name).get("note"))


def _key_counts(data: dict[str, Any]) -> list[tuple[str, int]]:
    """Return each key with its number of operations. Keys with findings come first."""
    counts = [0] * len(data["texts"]["key"])
    for index in data["operations"]["key"]:
        if index >= 0:
            counts[index] += 1
    highlighted = {finding["key"] for finding in data["findings"]}
    return [
        (data["texts"]["key"][index], counts[index])
        for index in sorted(range(len(counts)), key=lambda index: index not in highlighted)
    ]


def _availability(result: RunResult) -> dict[str, Any]:
    """Return the statistics of the availability checker, except those that the report shows elsewhere."""
    statistics = result.statistics("availability")
    return {name: value for name, value in statistics.items() if name not in _SHOWN_ELSEWHERE}


@dataclass(frozen=True)
class _Recovery:
    """The throughput during one fault, and the time that the cluster took to recover from it."""

    number: str
    fault: str
    counted: str
    """The period from the fault taking effect until its healing began, formatted for display. Empty if unknown."""
    per_second: float | None
    """Successful operations per second while the fault was in effect."""
    seconds: float | None
    """The time from the end of the healing to the next successful operation, or None if no operation succeeded."""
    share: float
    """The recovery time as a percentage of the run's longest recovery time. It sets the length of the bar."""


def _format_period(progress: dict[str, Any]) -> str:
    begin, end = as_number(progress.get("from")), as_number(progress.get("to"))
    return "" if begin is None or end is None else f"{begin:.3f} to {end:.3f} s"


def _recoveries(result: RunResult) -> list[_Recovery]:
    availability = result.statistics("availability")
    recoveries = as_dictionaries(availability.get("recoveries"))
    progress = {as_integer(entry.get("number")): entry for entry in as_dictionaries(availability.get("progress"))}
    longest = max((as_number(entry.get("seconds")) or 0.0 for entry in recoveries), default=0.0)
    return [
        _Recovery(
            number=plain_text(entry.get("number"), 20),
            fault=plain_text(entry.get("fault"), 60),
            counted=_format_period(counts := progress.get(as_integer(entry.get("number")), {})),
            per_second=as_number(counts.get("per_second")),
            seconds=(length := as_number(entry.get("seconds"))),
            share=0.0 if not longest or length is None else round(length / longest * 100, 1),
        )
        for entry in recoveries
    ]
