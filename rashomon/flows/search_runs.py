"""Runs each flow of an application without and with faults, and turns each anomaly into a finding that repeats its schedule."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from dataclasses import replace
from itertools import product
from typing import Any

import msgspec

from rashomon.flows.checkers.causes import find_causes
from rashomon.flows.checkers.checker import FlowsChecker
from rashomon.flows.checkers.details import details_of, keyed_findings
from rashomon.flows.checkers.evidence import problems_of_flow
from rashomon.flows.checkers.serial import SerialModel
from rashomon.harness.checkers.run.conditions import OPERATIONS_WORKED, causes_first
from rashomon.harness.explore.real.flow_search import FlowSearch
from rashomon.harness.explore.real.state import RealFinding, Run, SearchState, Version
from rashomon.harness.explore.real.subject import Subject
from rashomon.harness.explore.real.trials import FlowFinding, RunOutcome, Trial, UnfinishedFlow
from rashomon.harness.history.events import SavedHistory
from rashomon.harness.history.flow_trials import FindingKey, RecordedFlow, Schedule, UnfinishedRecording, find_flows
from rashomon.harness.report.summary import flow_notes
from rashomon.harness.run_result import RunResult

_MAX_SECONDS = 3600
"""The limit of a flow's run if the search has no time limit."""


class RaceSearch(FlowSearch):
    """Chooses the runs of flows and recordings. A run confirms its findings itself.

    The application may have changed unnoticed, so each invocation runs every flow, beginning with those that have waited
    longest for a verdict. A run that needed more than its share of the time is continued after all the others. If a
    recording is unfinished, the next invocation does only what is left of it.
    """

    def __init__(self, subjects: Sequence[Subject], state: SearchState) -> None:
        super().__init__(subjects, state)
        self._subjects = subjects
        self._state = state
        self._started: set[str] = set()
        self._continuations: dict[str, Trial] = {}
        self._decided: set[str] = set()
        self._lacked_only_time: dict[str, Run] = {}
        if state.unfinished_recordings:
            self.skip_earlier_runs()
            self._started &= {trial.pattern_key for trial in self._all_trials() if self._is_recording(trial)}

    def _is_recording(self, trial: Trial) -> bool:
        return self._subjects[trial.subject].is_recording(trial.choice.workload_options)

    def trials(self) -> Iterator[Trial]:
        position_by_key = {key: position for position, key in enumerate(self._state.flow_runs)}
        waiting = (trial for trial in self._all_trials() if trial.pattern_key not in self._started)
        yield from sorted(waiting, key=lambda trial: position_by_key.get(trial.pattern_key, -1))
        yield from self._continuations.values()

    def skip_earlier_runs(self) -> None:
        self._started.update(self._state.flow_runs - self._state.unfinished_recordings.keys())

    def _all_trials(self) -> Iterator[Trial]:
        for has_faults, (number, subject) in product((False, True), enumerate(self._subjects)):
            for options in subject.flow_options:
                faults = subject.step_faults(options) if has_faults else []
                if has_faults and not faults:
                    continue
                seconds = subject.entry.get("duration_seconds", _MAX_SECONDS)
                choice = replace(subject.with_flow(options, self._state.seed, faults), seconds=seconds)
                kind = "the recording" if subject.is_recording(options) else "the flow"
                words = [kind, options["flow"], *options.get("pair", ())]
                if has_faults:
                    words.append("with faults")
                trial = Trial("flow", number, choice, " ".join(words))
                yield replace(trial, progress_by_pair=self._state.unfinished_recordings.get(trial.pattern_key, {}))

    @staticmethod
    def complete_outcome(outcome: RunOutcome, result: RunResult, printed: Sequence[FindingKey]) -> RunOutcome:
        flows = find_flows(SavedHistory(result.directory / "history.jsonl"))
        return replace(
            outcome,
            flow_findings=flow_findings(result, printed),
            unfinished_flow=unfinished_recording(flows, result) or unfinished_flow(next(iter(flows), None)),
            notes=flow_notes(result),
            limits=flow_notes(result, "note" if result.verdict == "valid" else "unfinished"),
        )

    def record(self, trial: Trial, outcome: RunOutcome) -> None:
        state = self._state
        key = trial.pattern_key
        self._started.add(key)
        self._continuations.pop(key, None)
        unfinished = outcome.unfinished_flow
        self._record_progress(key, unfinished.recording if unfinished else None)
        if unfinished and trial.settled is None:
            progress_by_pair = state.unfinished_recordings.get(key, {})
            self._continuations[key] = replace(trial, settled=unfinished.settled, progress_by_pair=progress_by_pair)
        if outcome.verdict != "unknown":
            self._decided.add(key)
            state.flow_runs = [*(other for other in state.flow_runs if other != key), key]
        elif unfinished and not unfinished.has_anomaly:
            self._lacked_only_time[key] = state.runs[-1]
        if key in self._decided and key in self._lacked_only_time:
            self._lacked_only_time[key].set_aside = "time"
        self._add_findings(trial, outcome)

    def _record_progress(self, key: str, rest: UnfinishedRecording | None) -> None:
        if rest is None:
            self._state.unfinished_recordings.pop(key, None)
            self.minutes_left_by_key.pop(key, None)
            return
        self._state.unfinished_recordings[key] = rest.progress_by_pair
        if rest.minutes_left:
            self.minutes_left_by_key[key] = rest.minutes_left

    def _add_findings(self, trial: Trial, outcome: RunOutcome) -> None:
        """Add the findings of a run. Those that an earlier run has shown keep their numbers."""
        findings = self._state.findings
        subject = self._subjects[trial.subject]
        for found in outcome.flow_findings:
            options = {**trial.choice.workload_options, **found.options}
            best = Version(choice=subject.with_flow(options, self._state.seed, trial.choice.faults))
            finding = RealFinding(
                subject=trial.subject,
                anomalies=[found.anomaly],
                sentence=found.sentence,
                folder=outcome.folder,
                best=best,
                is_final=True,
                harm=found.harm,
                damage=list(found.damage),
            )
            number = number_of_finding(self._state, trial.subject, key_of(finding))
            if number is None or findings[number].folder == outcome.folder:
                findings.append(finding)
            else:
                findings[number] = finding


def key_of(finding: RealFinding) -> FindingKey:
    """Return the key of a finding that the run of a flow has shown."""
    options = finding.best.choice.workload_options
    pair = tuple(options.get("pair", ()))
    return FindingKey(
        options["flow"], pair, options.get("hold", ""), finding.anomalies[0], options.get("checkpoint", "")
    )


def _options_of(key: FindingKey) -> dict[str, Any]:
    options = {"pair": list(key.pair), "hold": key.hold}
    return {**options, "checkpoint": key.checkpoint} if key.checkpoint else options


def number_of_finding(state: SearchState, subject: int, key: FindingKey) -> int | None:
    """Return the index of a flow's finding, or None if the search does not have it yet."""
    for number, finding in enumerate(state.findings):
        if finding.is_final and finding.subject == subject and key_of(finding) == key:
            return number
    return None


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


def flow_findings(result: RunResult, printed: Sequence[FindingKey] = ()) -> list[FlowFinding]:
    """Return each race of a run, and the first finding of each other anomaly, such as a crash. `printed` come first."""
    if result.verdict != "violation":
        return []
    position_by_key = {key: position for position, key in enumerate(printed)}
    keyed = sorted(keyed_findings(result.checks), key=lambda item: position_by_key.get(item[0], len(printed)))
    races = []
    for key, found in keyed:
        details = details_of(found, result.checks)
        assert details is not None
        races.append(FlowFinding(key.anomaly, found.sentence, _options_of(key), details.harm, details.damage))
    others_by_anomaly: dict[str, FlowFinding] = {}
    for finding in result.findings:
        if not details_of(finding, result.checks):
            others_by_anomaly.setdefault(finding.anomaly, FlowFinding(finding.anomaly, finding.sentence, {}))
    return [*races, *others_by_anomaly.values()]
