"""Prepares each finding of a search from the run that shows it best."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from contextlib import suppress
from dataclasses import dataclass, field, replace
from pathlib import Path
from typing import NamedTuple

from rashomon.checking.checkers import guarantees
from rashomon.checking.checkers.result import ReplicaExit
from rashomon.checking.history.faults import RecordedInjection
from rashomon.checking.history.values import plain_text
from rashomon.common.text import counted, join_names, shorten
from rashomon.harness.diagnosis.fault_kinds import CRASH, PAUSE, POWER_LOSS, kind_of_injection
from rashomon.harness.diagnosis.log_lines import read_log_lines
from rashomon.harness.report.headline import headline_of_finding, read_shown_findings
from rashomon.harness.report.operations import read_operations
from rashomon.harness.report.page import FindingMessages, finding_messages, read_flows
from rashomon.harness.report.pictures.finding import FindingView
from rashomon.harness.report.run_directory import RunDirectory, read_run_directory
from rashomon.harness.run_result import RunResult
from rashomon.harness.systems.death import ANSI_COLOR, quoted_error
from rashomon.search.analysis.finding_summary import FindingSummary
from rashomon.search.analysis.stored_setup import StoredSetup
from rashomon.search.analysis.summary import SearchSummary
from rashomon.search.real.saved_runs import find_run

_MAX_LISTED_FAULTS = 10
_MAX_EVENTS_FOR_CONTEXT = 200_000
_MAX_ERROR_LENGTH = 160
_SKIPPED_NUMBERS = " The skipped numbers are faults that were scheduled for another time, or had no effect."
_ACTION_BY_KIND = {
    CRASH: "kill {} with SIGKILL",
    POWER_LOSS: "cut the power of {}",
    PAUSE: "pause {}",
}

_MAX_LINES_BEFORE = 24
_MAX_LINES_AFTER = 16
_MAX_LINE_LENGTH = 400
_COMPARED_LENGTH = 80
_CONTINUATIONS = (" ", "\t", "Caused by")


class RunExcerpt(NamedTuple):
    """The part of a run's report that shows a finding."""

    result: RunResult
    view: FindingView
    messages: FindingMessages
    flows: object | None


@dataclass
class AnalyzedFinding:
    """One finding of a search. Without its run, only the fields that the saved search has are set."""

    summary: FindingSummary
    headline: str
    observed: Sequence[str]
    damage: str = ""
    pattern: str = ""
    """The name of the faults of its run, such as `the leader is isolated`."""
    steps: Sequence[str] = ()
    error: str = ""
    """The last error in the log of a crashed replica."""
    trace: str = ""
    proof: RunExcerpt | None = None
    stored: StoredSetup = field(default_factory=StoredSetup)
    """The set-up of the run with the proof."""
    design: str = ""
    """The sentence that names the line with which the behavior can be declared as intended."""
    campaign: str = ""
    kinds: list[str] = field(default_factory=list)
    """The kinds of fault under which it stands in the table."""

    @property
    def anchor(self) -> str:
        return self.summary.label.replace(" ", "-")


def analyze_findings(summary: SearchSummary, directory: Path, max_proofs: int) -> list[AnalyzedFinding]:
    """Return the findings that count, the worst first. Only the first `max_proofs` get a proof."""
    findings = [
        _without_proof(finding, summary.promise_by_finding.get(index, finding.design))
        for index, finding in summary.findings.items()
    ]
    findings += [_without_proof(earlier, earlier.design) for earlier in summary.earlier_findings]
    for position, finding in enumerate(findings[:max_proofs]):
        for folder, number in finding.summary.examples:
            with suppress(Exception):  # the files of a run may contain anything
                if path := find_run(directory, folder):
                    findings[position] = _with_proof(finding, read_run_directory(path), number)
                    break
    return findings


def _without_proof(summary: FindingSummary, design: str) -> AnalyzedFinding:
    pattern = summary.saved.best.choice.faults_name
    return AnalyzedFinding(
        summary,
        summary.title,
        summary.saved.sentence.splitlines(),
        pattern=pattern,
        steps=[_describe_start(summary), f"Inject these faults: {pattern or 'none'}."],
        design=design,
    )


def _with_proof(finding: AnalyzedFinding, run: RunDirectory, number: int | None) -> AnalyzedFinding:
    summary = finding.summary
    result = run.results
    if number is None:
        number = [found.sentence for found in result.findings].index(summary.saved.sentence)
    operations = read_operations(run.events) if len(run.events) <= _MAX_EVENTS_FOR_CONTEXT else []
    shown = read_shown_findings(run, operations, numbers=[number])
    (view,) = shown.findings
    is_loss = summary.guarantee == guarantees.WRITES_KEPT
    finding = replace(finding, headline=headline_of_finding(view, shown).text)
    if crash := result.findings[number].replica_exit:
        view = _show_crash(finding, view, run, crash)
    finding.observed = [view.lines.headline, *view.lines.details]
    finding.pattern = result.nemesis if shown.faults else ""
    finding.damage = f"In one run, {result.gone}." if is_loss and result.gone else ""
    finding.steps = [_describe_start(summary, run), *_describe_faults(shown.faults, view.ended)]
    messages = finding_messages(run, shown, read_log_lines(run.path, shown.faults))[number]
    if view.scene:
        finding.steps = [f"Start the replicas, and follow the script {view.scene.file_name}. No fault is needed."]
    finding.proof = RunExcerpt(result, view, messages, read_flows(run))
    return finding


def _show_crash(finding: AnalyzedFinding, view: FindingView, run: RunDirectory, crash: ReplicaExit) -> FindingView:
    """Add the replica's error to a finding. Return the view without the log lines that the stack trace shows better."""
    error = quoted_error(crash.error).line
    finding.headline = view.cause or f"{crash.replica} crashed"
    finding.error = shorten(error.removeprefix("Caused by: "), _MAX_ERROR_LENGTH)
    finding.trace = stack_trace(run.logs.get(crash.replica, ""), error)
    if not finding.trace:
        return view
    event = f"At {view.ended / 1e9:.3f} s, {crash.replica} crashed: {crash.status}"
    return replace(view, sentence=plain_text(f"{event}. Its log shows this:"))


def _describe_start(summary: FindingSummary, run: RunDirectory | None = None) -> str:
    choice = summary.saved.best.choice
    replicas = run.results.replicas if run else choice.replicas
    start = f"Start {counted(replicas, 'replica')}" if isinstance(replicas, int) else "Start the replicas"
    functions = [f"`{name}`" for name in run.results.operations.by_function] if run and summary.guarantee else []
    load = f"{join_names(functions)} requests" if functions else f"the requests of the workload `{choice.workload}`"
    return f"{start}, and let the clients send {load}."


def _describe_faults(injections: Sequence[RecordedInjection], until_ns: int) -> Iterator[str]:
    """Yield a step for each of the last faults before the end of a proof."""
    faults = [fault for fault in injections if fault.begun_at <= until_ns and not fault.had_no_effect]
    if not faults:
        yield "No fault is needed: none was injected before the end of the proof."
    if (earlier := len(faults) - _MAX_LISTED_FAULTS) > 0:
        names = join_names(list(dict.fromkeys(f"`{fault.fault}`" for fault in faults[:earlier])))
        yield f"Inject {counted(earlier, 'earlier fault')} ({names})."
    for position, fault in list(enumerate(faults))[-_MAX_LISTED_FAULTS:]:
        follows_gap = position > 0 and fault.number > faults[position - 1].number + 1
        yield _describe_fault(fault) + (_SKIPPED_NUMBERS if follows_gap else "")


def _describe_fault(fault: RecordedInjection) -> str:
    targets = fault.targets_with_roles
    if action := _ACTION_BY_KIND.get(kind_of_injection(fault)):
        action = action.format(targets)
    else:
        action = f"inject `{fault.fault}: {fault.description}`" + (f", aimed at {targets}" if targets else "")
    position = f", {fault.held.position}" if fault.held else ""
    end = f", which ends at {fault.healing_at / 1e9:.1f} s" if fault.healing_at is not None else ""
    return f"At {fault.began / 1e9:.1f} s, {action}{position}. This is {fault.title}{end}."


def stack_trace(log: str, error: str) -> str:
    """Return the last line of a log with `error`, and the trace around it. Empty if the log lacks that line.

    Python prints the frames before the error, and most other languages after it.
    """
    lines = [line.rstrip() for line in ANSI_COLOR.sub("", log).splitlines() if line.strip()]
    wanted = error[:_COMPARED_LENGTH].removesuffix("...")
    position = next((index for index in reversed(range(len(lines))) if wanted in lines[index]), None)
    if position is None or not wanted:
        return ""
    first = position
    while first > 0 and (lines[first].startswith(_CONTINUATIONS) or lines[first - 1].startswith(_CONTINUATIONS)):
        first -= 1
    before = lines[first:position]
    if len(before) > _MAX_LINES_BEFORE:
        before = [before[0], "    ...", *before[2 - _MAX_LINES_BEFORE :]]
    shown = [*before, *lines[position : position + _MAX_LINES_AFTER]]
    return "\n".join(shorten(line, _MAX_LINE_LENGTH) for line in shown)
