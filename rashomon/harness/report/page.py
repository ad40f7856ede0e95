"""Builds `report.html`, the report of one run."""

from __future__ import annotations

from bisect import bisect_left
from collections import Counter
from collections.abc import Iterable, Iterator, Sequence
from dataclasses import dataclass, replace
from itertools import groupby
from pathlib import Path
from typing import Any, NamedTuple, Protocol

from pydantic_core import PydanticUndefined, to_jsonable_python

from rashomon.checking.checkers.run.client_errors import ClientErrors
from rashomon.checking.checkers.run.requirements.assessment import REQUIREMENTS
from rashomon.checking.checkers.text.client_advice import (
    may_come_from_resending,
    question_of_client,
)
from rashomon.checking.checkers.text.finding_lines import is_same_sentence
from rashomon.checking.history.faults import RecordedInjection
from rashomon.checking.history.flow_trials import FLOWS
from rashomon.checking.history.operations import OperationCounts
from rashomon.common.text import capitalize
from rashomon.harness.diagnosis.fault_timeline import read_notes, replica_order
from rashomon.harness.diagnosis.finding_order import worst_first
from rashomon.harness.diagnosis.log_lines import LogLine, LogLines, read_log_lines
from rashomon.harness.extensions import (
    FLOWS_EXTENSION,
    load_part,
)
from rashomon.harness.mappings import without_keys
from rashomon.harness.report.headline import ShownFindings, headline, read_shown_findings, why_lost
from rashomon.harness.report.index import consistency_of
from rashomon.harness.report.maelstrom_figures import KeyFigure, maelstrom_figures
from rashomon.harness.report.narration.narrator import VIOLATION_PREFIX
from rashomon.harness.report.narration.story import Story, read_story, story_of_finding
from rashomon.harness.report.operations import DisplayedOperation, read_operations
from rashomon.harness.report.page_data import page_data, script_json, time_axis_data, whole_run_series
from rashomon.harness.report.pictures.finding import FindingView, read_findings
from rashomon.harness.report.pictures.sequence_diagram import Diagram, lay_out
from rashomon.harness.report.proof_logs import lines_of_proof, with_exceptions_on_one_line
from rashomon.harness.report.render import policy, render, scripts, style
from rashomon.harness.report.run_directory import RunDirectory
from rashomon.harness.report.summary import (
    failover_time,
    for_display,
    longest_outage,
    reason_lines,
    seed_text,
    shrink_command,
    silent_sentence,
    status_of,
    success_fraction,
    verified_faults,
    warning_sentences,
)
from rashomon.harness.report.text import (
    as_dictionaries,
    as_integer,
    as_number,
    as_sentences,
    format_count,
    format_options,
    name_with_options,
    plain_text,
)
from rashomon.harness.report.trace_file import read_steps
from rashomon.harness.run_result import RunResult, describe_unexpected
from rashomon.harness.sources import is_description_path
from rashomon.harness.spec.run import Named
from rashomon.harness.systems.external import BUILTIN_SYSTEMS_DIRECTORY
from rashomon.harness.systems.external_loader import advice_for
from rashomon.harness.workloads import WORKLOADS
from rashomon.node.protocols import PROTOCOLS
from rashomon.node.registry import Registry

_MAX_FINDINGS_IN_LOG = 5
_PASSED_CHECK = "The client passed its check. If you still suspect it:"
_UNTESTED = "If the client is untested, check it first:"
_MAY_RESEND = (
    "The client program is part of the system under test: if it resends a change after an error or a timeout, that retry "
    "could explain this finding."
)

MAX_OPERATIONS = 200_000
"""The maximum number of operations in a report. More would slow the browser down, so a longer run is shown only in part."""
_TIME_COLUMN_WIDTH = 8
"""The width of the time at the beginning of a line of `story.txt`."""

_MAX_EXPANDED_LINES = 60
_MIN_COLLAPSED_LINES = 3

_SHOWN_ELSEWHERE = {
    "operations",
    "succeeded",
    "success_fraction",
    "longest_unavailable_seconds",
    "longest_unavailable_window",
    "failover_seconds",
    "recoveries",
    "progress",
    "seconds",
}


class ReportSection(Protocol):
    """The part of a report that an extension provides."""

    @staticmethod
    def read(run: RunDirectory) -> object | None:
        """Return the data for the section's templates, or None if the run's files are too damaged for it."""


def report_page(run: RunDirectory, max_operations: int = MAX_OPERATIONS) -> tuple[str, RunResult]:
    """Return the HTML of a run's report, and the result that it shows, with its headline and its question."""
    stored = run.results
    operations = _operations_to_show(run, max_operations)
    result = for_display(stored)
    if not result.operations.total:  # the results are missing or damaged
        counts = Counter(operation.outcome for operation in operations)
        result = replace(result, operations=OperationCounts(counts["ok"], counts["fail"], counts["info"]))
    notes = read_notes(run.events)
    shown = read_shown_findings(run, operations)
    findings = shown.findings
    intervals = shown.timeline.roles
    faults = shown.faults
    question = client_advice(stored, shown.followers_that_acknowledged())
    story = read_story(run)
    heading = headline(result, shown, story.point if story else None)
    result = replace(result, headline=heading.text, headline_detail=heading.detail, question=question)
    log = read_log_lines(run.path, faults, has_virtual_times=run.has_servers)
    replicas = sorted({interval.replica for interval in intervals}, key=replica_order)
    data = page_data(
        operations,
        faults,
        intervals,
        notes,
        findings,
        replicas,
        shown.end,
        max(len(operations), result.operations.total),
        log.lines,
    )
    data |= time_axis_data(run)
    if len(run.events) > 2 * max_operations:
        data["wholeRun"] = whole_run_series(run.events, data["origin"], data["end"])
    why = plain_text(result.kept.sentence, 2000) if result.kept else ""
    if findings and not why:
        why = findings[0].explanation if run.has_programs else why_lost(findings[0], read_steps(run.path) or ())
    flows = read_flows(run)
    script = scripts()
    html = render(
        "report.html",
        policy=policy(script),
        style=style("base.css", "report.css", "proof.css", "diagram.css", "flows.css"),
        script=script,
        data=script_json(data),
        run=result,
        status=status_of(result),
        unexpected=describe_unexpected(result),
        success_fraction=success_fraction(result),
        consistency=consistency_of([stored]) if stored.guarantees and not run.checked else [],
        lead=lead_lines(result, findings, why),
        lost=capitalize(result.gone or ""),
        shrink=shrink_command(result) if run.is_run else "",
        checked=run.checked,
        is_run=run.is_run,
        has_times=run.has_times,
        accidents=shown.group_by_cause(),
        figures=[
            *strongest_model(stored),
            *(efficiency.texts() if (efficiency := maelstrom_figures(stored)) else ()),
            *(key_figures(result, has_load=not flows) if run.is_run else file_figures(run)),
        ],
        setup=setup_rows(stored, faults),
        warnings=page_warnings(run, result),
        log_warnings=warning_sentences(stored.log_warnings),
        findings=findings,
        flows=flows,
        allowed=read_findings(stored.checks, operations, faults, shown.end, allowed=True),
        faults=faults,
        keys=_key_counts(data),
        processes=data["texts"]["process"],
        has_roles=bool(intervals),
        has_operations=bool(operations),
        shown_operations=len(operations),
        checks=stored.checks,
        availability=availability_statistics(stored),
        recoveries=recovery_rows(stored),
        notes=notes,
        written_notes=[*as_sentences(stored.notes), *notes_on_client(stored, with_flows=not flows)],
        logs=run.logs,
        log=log,
        chronicle=merge_with_events(log.lines, _events(faults, findings)),
        spec_text=run.spec_text,
        versions=({"proxy": stored.proxy} if stored.proxy else {}) | stored.versions,
        errors=stored.client_errors,
        by_function={f: counts.by_outcome() for f, counts in stored.operations.by_function.items()},
        has_timeline=bool(operations or faults or intervals),
        story=story,
        messages=story and lay_out(story),
        finding_messages=finding_messages(run, shown, log),
        narrative=narrative(run, story),
    )
    return html, result


def _operations_to_show(run: RunDirectory, limit: int) -> list[DisplayedOperation]:
    """Return all operations of the run. If there are more than `limit`, return those around the first finding."""
    if len(run.events) <= 2 * limit:
        return read_operations(run.events)
    findings = read_findings(run.results.checks, (), (), 0)
    index = 0
    if findings:
        worst = findings[worst_first(run.results)[0]]
        index = bisect_left(run.events, worst.began, key=lambda event: as_integer(event.get("time")) or 0)
    first = max(0, min(index - limit, len(run.events) - 2 * limit))
    # Drop the operations whose completions lie outside the slice. They would look as if they had never returned.
    return [
        operation
        for operation in read_operations(run.events[first : first + 2 * limit])
        if operation.returned is not None
    ]


def _events(faults: Sequence[RecordedInjection], findings: Sequence[FindingView]) -> Iterator[Entry]:
    """Yield the faults and findings that the report shows among the replicas' log lines."""
    for fault in faults:
        yield Entry("fault", fault.began, f"{fault.fault} begins: {fault.description or fault.targets_with_roles}")
        if fault.ended is not None:
            yield Entry("fault", fault.ended, f"{fault.fault} is healed")
    for finding in findings[:_MAX_FINDINGS_IN_LOG]:
        yield Entry("finding", finding.ended, f"{finding.lines.label}: {finding.lines.headline}")


def client_advice(result: RunResult, followers: Sequence[str] = ()) -> str:
    """Return advice on what users should check in their own client before they blame the system. Empty if there is
    none.

    `followers` are the replicas that acknowledged the lost writes, if none of them was the leader at the time.
    """
    system = Path(result.system.name)
    # Times need no advice, and a race does not depend on what a status means.
    findings = [finding for finding in result.findings if finding.checker not in (REQUIREMENTS, FLOWS)]
    is_user_system = is_description_path(system.name) and system.parent.resolve() != BUILTIN_SYSTEMS_DIRECTORY
    if result.verdict != "violation" or not findings or not is_user_system:
        return ""
    if observed := plain_text(result.statistics(ClientErrors.name).get("question") or ""):
        return f"Check the client first: {observed}"
    advice = advice_for(str(system))
    if advice.may_resend and may_come_from_resending(findings[0]):
        return _MAY_RESEND
    question = question_of_client(findings[0], result.client_checked, advice, followers)
    return f"{_PASSED_CHECK if result.client_checked else _UNTESTED} {question}" if question else ""


def is_advice_optional(advice: str, has_cause: bool = False) -> bool:
    """Return whether the result of `client_advice` is about a client that nothing speaks against.

    That includes an untested or resending client, if the traffic between the replicas shows the cause of the finding.
    """
    return advice.startswith(_PASSED_CHECK) or (has_cause and advice.startswith((_UNTESTED, _MAY_RESEND)))


def read_flows(run: RunDirectory) -> object | None:
    """Return the section about flows. The checker selects it, because a history can be checked without a workload."""
    if not run.results.statistics(FLOWS):
        return None
    section: type[ReportSection] = load_part(FLOWS_EXTENSION.report)
    return section.read(run)


def notes_on_client(result: RunResult, with_flows: bool = True) -> list[str]:
    """Return the notes that the `client` and `flows` checkers recorded in addition to their verdicts."""
    checkers = [ClientErrors.name, FLOWS] if with_flows else [ClientErrors.name]
    return [note for checker in checkers for note in as_sentences(result.statistics(checker).get("note"))]


def _key_counts(data: dict[str, Any]) -> list[tuple[str, int]]:
    """Return each key with its number of operations. Keys with findings come first."""
    counts = Counter(data["operations"]["key"])
    highlighted = {finding["key"] for finding in data["findings"]}
    keys = sorted(enumerate(data["texts"]["key"]), key=lambda item: item[0] not in highlighted)
    return [(key, counts[index]) for index, key in keys]


class FindingMessages(NamedTuple):
    """What the report shows below the proof of a finding."""

    diagram: Diagram | None
    responses: list[str]
    log_lines: list[LogLine]


def finding_messages(run: RunDirectory, shown: ShownFindings, log: LogLines) -> dict[int, FindingMessages]:
    """Return the messages and log lines of each finding, by its number."""
    has_paths = any(view.facts for view in shown.findings)
    lines = with_exceptions_on_one_line(log.all_lines) if has_paths else []
    all_keys = {key for event in (run.events if has_paths else ()) if isinstance(key := event.get("key"), str) and key}
    findings = run.results.findings
    messages_by_number = {}
    for view in shown.findings:
        finding = findings[view.number]
        story = story_of_finding(finding, shown.faults, run.statuses)
        messages = FindingMessages(lay_out(story) if story else None, [], [])
        if finding.explanation is not None and view.facts:
            keys = {operation.key for operation in view.operations if operation.key}
            proof_lines = lines_of_proof(lines, finding.explanation, view.began, view.ended, keys, all_keys - keys)
            messages = FindingMessages(messages.diagram, as_sentences(finding.explanation.responses), proof_lines)
        messages_by_number[view.number] = messages
    return messages_by_number


def narrative(run: RunDirectory, story: Story | None) -> list[str]:
    """Return the run's events as text: the steps that `rashomon shrink` saved, or else the story of a scenario.

    Among saved steps with the same time, a violated invariant is moved to the end, because one of the other steps caused
    it.
    """
    try:
        lines = (run.path / "story.txt").read_text("utf-8", errors="replace").splitlines()
    except OSError:
        if not (story and story.is_whole_run):
            return []
        return [f"{row.first.time_ns / 1e9:8.3f}  {story.text(row)}" for row in story.text_rows()]
    simultaneous = groupby(lines, key=lambda line: line[:_TIME_COLUMN_WIDTH])
    return [
        line for _, steps in simultaneous for line in sorted(steps, key=lambda line: f"  {VIOLATION_PREFIX}" in line)
    ]


@dataclass(frozen=True)
class Entry:
    """One entry in a report's chronological log: a fault, a finding, a log line, or a collapsed group of log lines."""

    kind: str
    """The type of entry: `fault`, `finding` or `log`."""
    time: int
    text: str
    replica: str = ""
    folded: tuple[Entry, ...] = ()


def merge_with_events(lines: Sequence[LogLine], events: Iterable[Entry]) -> list[Entry]:
    """Merge log lines with faults and findings in time order.

    Three or more consecutive lines of low priority are collapsed into one entry.
    """
    entries: list[Entry] = []
    items: list[Entry | LogLine] = [*events, *lines]  # at equal times, events come before log lines
    for is_minor, group in groupby(sorted(items, key=lambda item: item.time), _is_minor):
        run = [item if isinstance(item, Entry) else Entry("log", item.time, item.text, item.replica) for item in group]
        if is_minor and len(run) >= _MIN_COLLAPSED_LINES:
            entries.append(Entry("log", run[0].time, "", folded=tuple(run)))
        else:
            entries += run
    return entries


def _is_minor(item: Entry | LogLine) -> bool:
    return isinstance(item, LogLine) and item.rank >= _MAX_EXPANDED_LINES


def lead_lines(result: RunResult, findings: Sequence[FindingView], why: str) -> list[str]:
    """Return the lines below the headline: the explanation `why`, and the reason for the verdict.

    The proof follows directly, so the lines of its text are omitted here.
    """
    if findings and findings[0].number:  # the reason is the text of a milder finding
        return list(filter(None, [why]))
    in_proof = {line for finding in findings for line in finding.sentence.split("\n")}
    reason = [line for line in reason_lines(result, result.headline) if line not in in_proof]
    if findings and reason:  # the summary of a check may begin with the first line of its finding
        clause, _, rest = reason[0].partition("; ")
        if is_same_sentence(clause, findings[0].lines.headline):
            reason[0] = rest
    return list(filter(None, [why, *reason]))


def strongest_model(result: RunResult) -> list[KeyFigure]:
    """Return a key figure for the strongest consistency model that holds. Empty if the `consistency` checker did not run."""
    strongest = result.statistics("consistency").get("strongest")
    if strongest is None:
        return []
    return [
        KeyFigure(
            "Strongest model",
            " and ".join(as_sentences(strongest)) or "none",
            "the strongest consistency model (linearizable, sequential or causal) that the history was proved to satisfy",
        )
    ]


def key_figures(run: RunResult, has_load: bool = True) -> list[KeyFigure]:
    """Return the key figures of a run. Without a steady load, the gaps between its operations mean nothing."""
    faults = "–" if run.faults is None else verified_faults(run) or "none"
    gaps = [
        KeyFigure(
            "Failover",
            failover_time(run) or "–",
            run.failover or "shown only if another replica took over",
        ),
        KeyFigure(
            "Longest outage",
            _seconds(longest_outage(run), decimals=2),
            "the longest time without any successful operation",
        ),
    ]
    return [
        *(gaps if has_load else ()),
        KeyFigure("Faults verified", faults, "the faults whose effect was confirmed by a measurement"),
        KeyFigure("Workload", _seconds(run.seconds.work), "how long clients sent operations"),
        KeyFigure(
            "Total time",
            _seconds(run.seconds.total),
            "the time from the start of the cluster to the verdict",
        ),
        KeyFigure("Seed", seed_text(run), "the number that determines all random choices of the run"),
        KeyFigure(
            "Cluster",
            run.cluster if run.replicas is None else f"{run.cluster} × {run.replicas}",
            "kind of cluster × number of replicas",
        ),
    ]


def _seconds(value: float | None, decimals: int = 1) -> str:
    return "–" if value is None else f"{value:.{decimals}f} s"


def file_figures(run: RunDirectory) -> list[KeyFigure]:
    """Return the key figures of a history that is not part of a run."""
    models = [check.statistics["model"] for check in run.results.checks if "model" in check.statistics]
    figures = [
        KeyFigure("Model", ", ".join(as_sentences(models)), "the specification that the history was checked against"),
        KeyFigure("Format", run.checked.format if run.checked else "", "the format of the history file"),
    ]
    return [figure for figure in figures if figure.value]


def page_warnings(run: RunDirectory, result: RunResult) -> list[str]:
    """Return the warnings for the top of a report: reasons to doubt the rest of the page, which readers must see first."""
    warnings = []
    if result.error:
        warnings.append(f"The run failed: {result.error}")
    if result.interrupted:
        warnings.append("The run was interrupted. Only the operations before the interruption were checked.")
    if silent := silent_sentence(result):
        warnings.append(f"{silent}: see the replicas' logs below.")
    warnings += [f"The network can't be trusted: {sentence}" for sentence in as_sentences(run.results.tainted)]
    warnings += [capitalize(sentence) for sentence in as_sentences(run.results.caveats)]
    warnings += [f"The history is malformed: {problem}" for problem in as_sentences(run.results.audit)]
    client_bugs = [error for error in run.results.client_errors if error.is_mistake]
    warnings += [
        f"A bug in the client: {format_count(error.count)} {plain_text(error.f, 60)} operations ended with "
        + plain_text(error.text)
        for error in client_bugs[:3]
    ]
    return warnings + run.problems


@dataclass(frozen=True)
class SetupRow:
    """One part of a run, such as its system, formatted for display."""

    title: str
    name: str
    details: str = ""
    """The seeded bugs, and the options that differ from their defaults."""
    defaults: str = ""
    """The options that have their default values. The report folds them away."""


def setup_rows(result: RunResult, faults: Sequence[RecordedInjection]) -> list[SetupRow]:
    """Return a row for each of the run's system, state machine, workload and faults."""
    bugs = [f"seeded bug: {bug}" for bug in as_sentences(result.system.bugs)]
    kinds = list(dict.fromkeys(fault.fault for fault in faults))
    parts = (
        ("System", result.system.name, *_split_options(result.system, PROTOCOLS, bugs)),
        ("State machine", result.machine, "", ""),  # a run with transactions has none
        ("Workload", result.workload.name, *_split_options(result.workload, WORKLOADS)),
        ("Faults", result.nemesis, ", ".join(kinds) if len(kinds) > 1 else "", ""),
    )
    return [SetupRow(title, name_with_options(name), details, rest) for title, name, details, rest in parts if name]


def _split_options(part: Named, registry: Registry, remarks: Sequence[str] = ()) -> tuple[str, str]:
    """Format the `remarks` with the options that differ from their defaults, and separately the other options.

    The defaults of a user's part are unknown unless its code is already imported. An option then counts as changed if the
    campaign stated it.
    """
    declared = _declared_defaults(part.name, registry)
    changed: dict[str, Any] = {}
    unchanged: dict[str, Any] = {}
    for option, value in part.options.items():
        is_changed = value != declared[option] if option in declared else option in part.stated
        (changed if is_changed else unchanged)[option] = value
    return ", ".join(filter(None, [*remarks, format_options(changed)])), format_options(unchanged)


def _declared_defaults(name: str, registry: Registry) -> dict[str, Any]:
    """Return the default of each option as a JSON value. This never imports code that a stored run names."""
    fields = getattr(getattr(registry.trusted(name), "Options", None), "model_fields", {})
    return {
        option: to_jsonable_python(field.default, fallback=repr)
        for option, field in fields.items()
        if field.default is not PydanticUndefined
    }


def availability_statistics(result: RunResult) -> dict[str, Any]:
    """Return the statistics of the availability checker, except those that the report shows elsewhere."""
    statistics = result.statistics("availability")
    return without_keys(statistics, _SHOWN_ELSEWHERE)


@dataclass(frozen=True)
class RecoveryRow:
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


def recovery_rows(result: RunResult) -> list[RecoveryRow]:
    availability = result.statistics("availability")
    recoveries = as_dictionaries(availability.get("recoveries"))
    progress = {as_integer(entry.get("number")): entry for entry in as_dictionaries(availability.get("progress"))}
    longest = max((as_number(entry.get("seconds")) or 0.0 for entry in recoveries), default=0.0)
    return [
        RecoveryRow(
            number=plain_text(entry.get("number"), 20),
            fault=plain_text(entry.get("fault"), 60),
            counted=_format_period(counts := progress.get(as_integer(entry.get("number")), {})),
            per_second=as_number(counts.get("per_second")),
            seconds=(length := as_number(entry.get("seconds"))),
            share=0.0 if not longest or length is None else round(length / longest * 100, 1),
        )
        for entry in recoveries
    ]
