"""Runs each flow of an application without and with faults, and turns each anomaly into a finding that repeats its schedule."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from itertools import product

from rashomon.harness.checkers.flows.details import details_of
from rashomon.harness.explore.real.state import Purpose, RealFinding, SearchState, Version
from rashomon.harness.explore.real.subject import Subject
from rashomon.harness.explore.real.trials import FlowFinding, RunOutcome, Trial
from rashomon.harness.run_result import RunResult
from rashomon.harness.workloads.flows import FlowsWorkload

_MAX_SECONDS = 3600
"""The limit of a flow's run if the search has no time limit."""


class RaceSearch:
    """The `TargetedSearch` for races and half-done requests. A run confirms its findings itself."""

    purposes: tuple[Purpose, ...] = ("flow",)

    def __init__(self, subjects: Sequence[Subject], state: SearchState) -> None:
        self._subjects = subjects
        self._state = state
        self._undecided: set[str] = set()
        """The runs without a verdict, which the next invocation tries again."""

    def trials(self) -> Iterator[Trial]:
        for has_faults, (number, subject) in product((False, True), enumerate(self._subjects)):
            for options in subject.flow_options:
                faults = subject.step_faults(options) if has_faults else []
                if has_faults and not faults:
                    continue
                entry = {"duration_seconds": _MAX_SECONDS, **subject.with_flow(options, self._state.seed, faults)}
                words = ["the flow", options["flow"], *options.get("pair", ())]
                if has_faults:
                    words.append("with faults")
                trial = Trial("flow", number, entry, " ".join(words))
                if trial.shape_key not in (*self._state.flow_runs, *self._undecided):
                    yield trial

    def record(self, trial: Trial, outcome: RunOutcome) -> RealFinding | None:
        if outcome.verdict == "unknown":
            self._undecided.add(trial.shape_key)
            return None
        self._state.flow_runs.append(trial.shape_key)
        subject = self._subjects[trial.subject]
        finding = None
        for found in outcome.flow_findings:
            options = {**trial.entry["workloads"][FlowsWorkload.name], **found.options}
            best = Version(entry={**subject.with_flow(options, self._state.seed), "faults": trial.entry["faults"]})
            finding = RealFinding(
                subject=trial.subject,
                anomalies=[found.anomaly],
                sentence=found.sentence,
                folder=outcome.folder,
                best=best,
                is_final=True,
            )
            self._state.findings.append(finding)
        return finding


def flow_findings(result: RunResult) -> list[FlowFinding]:
    """Return each race of a run, and the first finding of each other anomaly, such as a crash."""
    if result.verdict != "violation":
        return []
    races = []
    others_by_anomaly: dict[str, FlowFinding] = {}
    for finding in result.findings:
        if details := details_of(finding, result.checks):
            races.append(FlowFinding(finding.anomaly, finding.sentence, {"pair": details.pair, "hold": details.hold}))
        else:
            others_by_anomaly.setdefault(finding.anomaly, FlowFinding(finding.anomaly, finding.sentence, {}))
    return [*races, *others_by_anomaly.values()]
