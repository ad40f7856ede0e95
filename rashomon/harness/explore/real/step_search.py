"""Tries every step of an application's request, and repeats each finding with its step alone."""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import replace

from rashomon.harness.explore.real.findings import add_finding, count_attempt, use_as_example
from rashomon.harness.explore.real.plan import Plan
from rashomon.harness.explore.real.state import Purpose, RealFinding, SearchState, Version
from rashomon.harness.explore.real.steps import step_runs, with_single_step
from rashomon.harness.explore.real.subject import Entry
from rashomon.harness.explore.real.trials import RunOutcome, Trial

_TRIES_OF_SINGLE_STEP = 2


class StepSearch:
    """The `TargetedSearch` for bugs at the steps of a request."""

    purposes: tuple[Purpose, ...] = ("step", "isolation")

    def __init__(self, plans: list[Plan], state: SearchState) -> None:
        """Create the search. It replaces a system's item of `plans` when it has watched a request of that system."""
        self._plans = plans
        self._state = state

    def trials(self) -> Iterator[Trial]:
        for number in range(len(self._plans)):
            for name, entry in self._step_runs(number).items():
                if f"{number} {name}" not in self._state.step_runs:
                    yield Trial("step", number, entry, name)
        for number, finding in enumerate(self._state.findings):
            if finding.step_run:
                yield Trial("isolation", finding.subject, finding.best.next_entry, number=number)

    def record(self, trial: Trial, outcome: RunOutcome) -> RealFinding | None:
        if trial.purpose == "step":
            return self._record_steps(trial, outcome)
        finding = self._state.findings[trial.number]
        if count_attempt(finding.best, finding, trial, outcome):
            use_as_example(finding, outcome)
            finding.step_run = ""
        elif finding.best.tried >= _TRIES_OF_SINGLE_STEP:  # go back to the run with many steps
            entry = self._step_runs(finding.subject).get(finding.step_run, finding.best.entry)
            finding.best, finding.step_run = Version(entry=entry), ""
        return finding

    def _step_runs(self, subject: int) -> dict[str, Entry]:
        return step_runs(self._plans[subject], self._state.exchanges.get(subject, ()))

    def _record_steps(self, trial: Trial, outcome: RunOutcome) -> RealFinding | None:
        """Record a run with steps. Each of its anomalies becomes a finding whose run has only the step that caused it."""
        state, plans = self._state, self._plans
        state.step_runs.append(trial.shape_key)
        if outcome.exchanges and trial.subject not in state.exchanges:
            state.exchanges[trial.subject] = list(outcome.exchanges)
            plans[trial.subject] = Plan(plans[trial.subject].subject, state.seed, outcome.exchanges)
        new = None
        for anomaly, sentence, step in outcome.step_findings:
            entry = trial.entry if step is None else with_single_step(plans[trial.subject], trial.entry, step)
            part = replace(outcome, anomalies=[anomaly], reason=sentence)
            if finding := add_finding(state, replace(trial, entry=entry), part):
                finding.step_run, new = trial.words if step else "", finding
        return new
