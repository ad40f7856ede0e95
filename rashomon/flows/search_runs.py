"""Runs each flow of an application without and with faults, and turns each anomaly into a finding that repeats its schedule."""

from __future__ import annotations

import math
import time
from collections.abc import Iterator, Sequence
from dataclasses import replace
from functools import partial
from itertools import product
from typing import Any

import msgspec

from rashomon.checking.checkers.run.conditions import OPERATIONS_WORKED, causes_first
from rashomon.checking.checkers.text.finding_text import first_line
from rashomon.checking.history.events import SavedHistory
from rashomon.checking.history.flow_trials import (
    FLOWS,
    STEP_FAULTS,
    FindingKey,
    RecordedFlow,
    Schedule,
    UnfinishedRecording,
    find_flows,
)
from rashomon.common.text import counted, join_names
from rashomon.faults.traits import OptionsByName
from rashomon.flows.checkers.causes import find_causes
from rashomon.flows.checkers.checker import FlowsChecker
from rashomon.flows.checkers.details import details_of, keyed_findings
from rashomon.flows.checkers.evidence import problems_of_flow
from rashomon.flows.checkers.serial import SerialModel
from rashomon.flows.phases import FlowPhases
from rashomon.flows.search_state import (
    FlowFinding,
    FlowOutcome,
    FlowRun,
    FlowState,
    FlowViolation,
    UnfinishedFlow,
    number_of_finding,
)
from rashomon.harness.report.summary import flow_notes
from rashomon.harness.run_result import RunResult
from rashomon.harness.runs.real import MakePhases
from rashomon.search.real.choice import FaultItem, RunChoice
from rashomon.search.real.flow_search import FlowSearch
from rashomon.search.real.state import Run, SearchState, Version
from rashomon.search.real.subject import Subject
from rashomon.search.real.trials import RunOutcome, Trial

_MAX_SECONDS = 3600
"""The limit of a flow's run if the search has no time limit."""
_DOWN_SECONDS = 0.2
_OVERTIME_SHARE = 0.3
"""The share of the later runs' time that a recording may take. The rest is kept, above all for its faults."""
_SHARE_FOR_CHECKS = 0.04
"""A recording often needs all the time. This share is for checking its many trials, so that the verdict is not late."""


class RaceSearch(FlowSearch):
    """Chooses the runs of flows and recordings. A run confirms its findings itself.

    The application may have changed unnoticed, so each invocation runs every flow, beginning with those that have waited
    longest for a verdict. A run that needed more than its share of the time is continued after all the others. If a
    recording is unfinished, the next invocation does only what is left of it.
    """

    def __init__(self, subjects: Sequence[Subject], state: SearchState) -> None:
        self._subjects = subjects
        self._state = state
        self._progress = state.flows if isinstance(state.flows, FlowState) else FlowState()
        state.flows = self._progress
        kinds = {subject.kind_of_flow(options["flow"]) for subject in subjects for options in subject.flow_options}
        if "recording" in kinds:
            self.reserved_share = _SHARE_FOR_CHECKS
        self._minutes_left_by_key: dict[str, int] = {}
        """The estimated time for the rest of the recordings that this invocation has left unfinished."""
        self._started: set[str] = set()
        self._continuations: dict[str, FlowRun] = {}
        self._decided: set[str] = set()
        self._lacked_only_time: dict[str, Run] = {}
        if self._progress.unfinished_recordings:
            self.skip_earlier_runs()
            self._started &= {trial.pattern_key for trial in self._all_trials() if self._is_recording(trial)}

    def _is_recording(self, trial: Trial) -> bool:
        return self._subjects[trial.subject].kind_of_flow(trial.choice.workload_options["flow"]) == "recording"

    def trials(self) -> Iterator[FlowRun]:
        position_by_key = {key: position for position, key in enumerate(self._progress.decided_runs)}
        waiting = (trial for trial in self._all_trials() if trial.pattern_key not in self._started)
        yield from sorted(waiting, key=lambda trial: position_by_key.get(trial.pattern_key, -1))
        yield from self._continuations.values()

    def skip_earlier_runs(self) -> None:
        self._started.update(self._progress.decided_runs - self._progress.unfinished_recordings.keys())

    def _all_trials(self) -> Iterator[FlowRun]:
        for has_faults, (number, subject) in product((False, True), enumerate(self._subjects)):
            for options in subject.flow_options:
                faults = step_faults(subject, options) if has_faults else []
                if has_faults and not faults:
                    continue
                seconds = subject.entry.get("duration_seconds", _MAX_SECONDS)
                choice = replace(_choice_of(subject, options, self._state.seed, faults), seconds=seconds)
                words = ["the", subject.kind_of_flow(options["flow"]), options["flow"], *options.get("pair", ())]
                if has_faults:
                    words.append("with faults")
                trial = FlowRun("flow", number, choice, " ".join(words))
                yield replace(trial, progress_by_pair=self._progress.unfinished_recordings.get(trial.pattern_key, {}))

    def describe_untried(self) -> Iterator[str]:
        if minutes := sum(self._minutes_left_by_key.values()):
            yield f"The rest of the recording needs about {counted(minutes, 'minute')}."
        waiting = (trial for trial in self.trials() if trial.settled is None)
        untried = [trial for trial in waiting if trial.pattern_key not in self._progress.decided_runs]
        for number, subject in enumerate(self._subjects):
            if names := [trial.words for trial in untried if trial.subject == number]:
                yield f"Not tried yet on {subject.name}: {join_names(names)}."

    def share_time(self, trial: Trial, seconds_left: float, runs_left: float) -> tuple[MakePhases, float]:
        assert isinstance(trial, FlowRun)
        flows = sum(other.settled is None for other in self.trials())
        share_seconds = seconds_left / max(1, min(flows, runs_left))
        overtime = 0.0
        if seconds_left < math.inf and self._is_recording(trial):
            overtime = _OVERTIME_SHARE * max(0.0, seconds_left - share_seconds)
        phases = partial(
            FlowPhases,
            deadline=time.monotonic() + share_seconds,
            settled=trial.settled or (),
            progress_by_pair=trial.progress_by_pair,
            overtime_seconds=overtime,
        )
        return phases, share_seconds + overtime

    @staticmethod
    def fit_choice(saved: RunChoice, subject: Subject) -> RunChoice:
        options = saved.workload_options  # they only select what the user wrote
        faults = step_faults(subject, options) if saved.faults else []
        if saved.faults and not faults:
            raise ValueError("the campaign does not allow faults at the messages of a flow")
        return _choice_of(subject, options, saved.seed, faults)

    @staticmethod
    def complete_outcome(outcome: RunOutcome, result: RunResult, printed: Sequence[FindingKey]) -> FlowOutcome:
        flows = find_flows(SavedHistory(result.directory / "history.jsonl"))
        return replace(
            FlowOutcome.of(outcome),
            violations=_violations_of(result, printed),
            unfinished=unfinished_recording(flows, result) or unfinished_flow(next(iter(flows), None)),
            notes=flow_notes(result),
            limits=flow_notes(result, "note" if result.verdict == "valid" else "unfinished"),
        )

    def record(self, trial: Trial, outcome: RunOutcome) -> None:
        assert isinstance(trial, FlowRun)
        outcome = FlowOutcome.of(outcome)
        key = trial.pattern_key
        self._started.add(key)
        self._continuations.pop(key, None)
        unfinished = outcome.unfinished
        self._record_progress(key, unfinished.recording if unfinished else None)
        if unfinished and trial.settled is None:
            progress_by_pair = self._progress.unfinished_recordings.get(key, {})
            self._continuations[key] = replace(trial, settled=unfinished.settled, progress_by_pair=progress_by_pair)
        if outcome.verdict != "unknown":
            self._decided.add(key)
            self._progress.decided_runs = [*(other for other in self._progress.decided_runs if other != key), key]
        elif unfinished and not unfinished.has_anomaly:
            self._lacked_only_time[key] = self._state.runs[-1]
        if key in self._decided and key in self._lacked_only_time:
            self._lacked_only_time[key].set_aside = "time"
        self._add_findings(trial, outcome)

    def _record_progress(self, key: str, rest: UnfinishedRecording | None) -> None:
        if rest is None:
            self._progress.unfinished_recordings.pop(key, None)
            self._minutes_left_by_key.pop(key, None)
            return
        self._progress.unfinished_recordings[key] = rest.progress_by_pair
        if rest.minutes_left:
            self._minutes_left_by_key[key] = rest.minutes_left

    def _add_findings(self, trial: Trial, outcome: FlowOutcome) -> None:
        """Add the findings of a run. Those that an earlier run has shown keep their numbers."""
        findings = self._state.findings
        subject = self._subjects[trial.subject]
        for found in outcome.violations:
            options = {**trial.choice.workload_options, **found.options}
            best = Version(choice=_choice_of(subject, options, self._state.seed, trial.choice.faults))
            finding = FlowFinding(
                subject=trial.subject,
                anomalies=[found.anomaly],
                sentence=found.sentence,
                folder=outcome.folder,
                best=best,
                headline=first_line(found.sentence),
                harm=found.harm,
                damage=list(found.damage),
            )
            number = number_of_finding(self._state, trial.subject, finding.key)
            if number is None or findings[number].folder == outcome.folder:
                findings.append(finding)
            else:
                findings[number] = finding


def _choice_of(subject: Subject, options: OptionsByName, seed: int, faults: Sequence[FaultItem]) -> RunChoice:
    """Return a run of the workload `flows` with these options."""
    return subject.new_choice(FLOWS, options, seed).with_faults("at each step", faults)


def step_faults(subject: Subject, flow_options: OptionsByName) -> list[FaultItem]:
    """Return the faults for the steps of a flow that both the campaign and the system allow."""
    if subject.explore.triggers == {}:
        return []
    items: list[FaultItem] = []
    for fault in STEP_FAULTS:
        variants = subject.declared_options(fault)
        if not variants and subject.allowed(fault, {}):
            variants = [{}]
        items += [{fault: {"for_seconds": _DOWN_SECONDS, **options}} for options in variants]
    return [item for item in items if not subject.why_impossible(_choice_of(subject, flow_options, 1, [item]))]


def _options_of(key: FindingKey) -> dict[str, Any]:
    options = {"pair": list(key.pair), "hold": key.hold}
    return {**options, "checkpoint": key.checkpoint} if key.checkpoint else options


def unfinished_flow(flow: RecordedFlow | None) -> UnfinishedFlow | None:
    """Return what the run of one flow has achieved, or None unless its time was up."""
    if flow is None or flow.end is None or not flow.end.is_cut_short:
        return None
    # A trial counts only if later serial trials have shown that the observers still work.
    revisited = max((trial.index for trial in flow.trials if trial.schedule == Schedule("serial", ())), default=0)
    tried = {trial.schedule for trial in flow.trials if trial.is_concurrent and trial.index < revisited}
    tested = [sorted(schedule.actions) for schedule in tried]
    pairs = tuple(pair for pair in flow.plan.pairs if sorted(pair) in tested)
    model = SerialModel(msgspec.structs.replace(flow.plan, pairs=pairs), flow.trials)
    causes = find_causes(model)
    unconfirmed = {found.trial.schedule for cause in causes if cause.proof is None for found in cause.deviations}
    settled = set() if any(problems_of_flow(model)) else tried - unconfirmed
    return UnfinishedFlow(frozenset(settled), bool(causes))


def unfinished_recording(flows: Sequence[RecordedFlow], result: RunResult) -> UnfinishedFlow | None:
    """Return how far the search of a recording has come, unless another check has cast doubt on its trials."""
    end = flows[0].end if flows else None
    if end is None or end.unfinished is None:
        return None
    if result.verdict == "violation":
        return UnfinishedFlow(frozenset(), True, end.unfinished)
    if result.findings or not _is_undecided_by_flows(result):
        return None
    has_anomaly = any(find_causes(SerialModel(flow.plan, flow.trials)) for flow in flows)
    return UnfinishedFlow(frozenset(), has_anomaly, end.unfinished)


def _is_undecided_by_flows(result: RunResult) -> bool:
    """Return whether the reason for a run's verdict is a doubt that the checker of flows has raised itself."""
    first = min((check for check in result.checks if check.verdict == "unknown"), key=causes_first, default=None)
    return first is not None and first.checker == FlowsChecker.name and result.unmet == OPERATIONS_WORKED


def _violations_of(result: RunResult, printed: Sequence[FindingKey]) -> list[FlowViolation]:
    """Return each race of a run, and the first finding of each other anomaly, such as a crash. `printed` come first."""
    if result.verdict != "violation":
        return []
    position_by_key = {key: position for position, key in enumerate(printed)}
    keyed = sorted(keyed_findings(result.checks), key=lambda item: position_by_key.get(item[0], len(printed)))
    races = []
    for key, found in keyed:
        details = details_of(found, result.checks)
        assert details is not None
        races.append(FlowViolation(key.anomaly, found.sentence, _options_of(key), details.harm, details.damage))
    others_by_anomaly: dict[str, FlowViolation] = {}
    for finding in result.findings:
        if not details_of(finding, result.checks):
            others_by_anomaly.setdefault(finding.anomaly, FlowViolation(finding.anomaly, finding.sentence, {}))
    return [*races, *others_by_anomaly.values()]
