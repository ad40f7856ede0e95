"""Tries every step of an application's request, and isolates the step that causes each finding.

A run has one of these purposes:

- `step`: tries many steps in turn (`steps.py`).
- `control`: repeats a finding's run without any fault. If the finding occurs again, no step is its cause.
- `isolation`: repeats a finding's run with fewer steps: first the step that the timing suggests, then each half.

A finding always keeps the smallest run that has shown it, so a wrong guess is never saved.
"""

from __future__ import annotations

import math
from collections.abc import Iterator

from rashomon.harness.explore.real.entries import faults_of, has_steps, with_faults
from rashomon.harness.explore.real.findings import count_attempt, use_as_example
from rashomon.harness.explore.real.plan import Plan, estimate_seconds
from rashomon.harness.explore.real.state import Purpose, RealFinding, SearchState, StepIsolation, Version
from rashomon.harness.explore.real.steps import step_runs
from rashomon.harness.explore.real.subject import Entry, FaultItem, load_entry, why_impossible
from rashomon.harness.explore.real.trials import RunOutcome, Trial

_TRIES = 2
_CONTROL_SECONDS, _LIGHT_CONTROL_SECONDS = 10, 20
_LIGHT_CONTROL_FACTOR = 3


class StepSearch:
    """The `TargetedSearch` for bugs at the steps of a request."""

    purposes: tuple[Purpose, ...] = ("step", "control", "isolation")

    def __init__(self, plans: list[Plan], state: SearchState) -> None:
        """Create the search. It replaces a system's item of `plans` when it has watched a request of that system."""
        self._plans = plans
        self._state = state
        for finding in state.findings:
            if finding.isolation is None and has_steps(finding.best.entry):
                self._forget_guess(finding)

    def trials(self) -> Iterator[Trial]:
        for number, finding in self._state.distinct_findings().items():
            if finding.isolation and (version := _next_version(finding.best, finding.isolation)):
                purpose: Purpose = "control" if finding.isolation.stage == "control" else "isolation"
                yield Trial(purpose, finding.subject, version.next_entry, number=number)
        for number in range(len(self._plans)):
            for name, entry in self._step_runs(number).items():
                if f"{number} {name}" not in self._state.step_runs:
                    yield Trial("step", number, entry, name)

    def record(self, trial: Trial, outcome: RunOutcome) -> None:
        if trial.purpose == "step":
            self._record_steps(trial, outcome)
            return
        finding = self._state.findings[trial.number]
        isolation = finding.isolation
        assert isolation is not None
        version = _next_version(finding.best, isolation)
        assert version is not None
        isolation.tried += 1
        if sighting := count_attempt(version, finding, trial, outcome):
            use_as_example(finding, outcome, sighting)
            if version is not finding.best:
                finding.best, finding.smaller, isolation.tried = version, None, 0
        if trial.purpose == "isolation":
            if isolation.is_confirmed or _next_version(finding.best, isolation) is None:
                isolation.stage = "finished"
        elif sighting:
            isolation.stage = "needs no fault"
        elif outcome.verdict == "valid" or (outcome.verdict == "violation" and not outcome.has_doubts):
            isolation.stage, isolation.tried = "steps", 0
        elif isolation.tried >= _TRIES:
            isolation.stage = "inconclusive"

    def _step_runs(self, subject: int) -> dict[str, Entry]:
        return step_runs(self._plans[subject], self._state.exchanges.get(subject, ()))

    def _record_steps(self, trial: Trial, outcome: RunOutcome) -> None:
        state, plans = self._state, self._plans
        state.step_runs.append(trial.shape_key)
        if outcome.exchanges and trial.subject not in state.exchanges:
            state.exchanges[trial.subject] = list(outcome.exchanges)
            old = plans[trial.subject]
            plans[trial.subject] = Plan(old.subject, state.seed, outcome.exchanges, old.learned)

    def _forget_guess(self, finding: RealFinding) -> None:
        """Prepare a finding of an earlier version for isolation. That version named a step without confirming it."""
        if entry := self._step_runs(finding.subject).get(finding.step_run):
            finding.best = Version(entry=entry)
        for run in self._state.runs:
            if (run.purpose, run.verdict) == ("step", "violation"):
                run.reason = _without_cause(run.reason)
        finding.sentence, finding.isolation, finding.step_run = _without_cause(finding.sentence), StepIsolation(), ""


def _without_cause(sentence: str) -> str:
    headline, _, facts = sentence.partition("\n")
    return f"{headline.partition(': ')[0].rstrip('.')}.\n{facts}".strip()


def _next_version(best: Version, isolation: StepIsolation) -> Version | None:
    """Return the version of a finding's run that the isolation tries next, or None if nothing is left to try."""
    if isolation.stage == "control":
        entry = _without_faults(best.entry, isolation)
        return None if why_impossible(entry) else Version(entry=entry)
    faults = faults_of(best.entry)
    versions = [best] * _TRIES
    if middle := len(faults) // 2:
        suspect = [fault for number, fault in enumerate(faults) if number == isolation.suspect]
        versions = [
            Version(entry=_with_steps(best.entry, part)) for part in (suspect, faults[:middle], faults[middle:]) if part
        ]
    return next(iter(versions[isolation.tried :]), None) if isolation.stage == "steps" else None


def _without_faults(entry: Entry, isolation: StepIsolation) -> Entry:
    """Return a finding's run without its faults.

    The first try has the full load, because concurrent requests alone may cause the finding. That load can overwhelm workers
    or fill a page, so the second try has only a few times as many operations as the run that showed the finding.
    """
    control = with_faults(entry, "", [])
    if not isolation.tried:
        return {**control, "duration_seconds": min(entry["duration_seconds"], _CONTROL_SECONDS)}
    (case,) = load_entry(entry)
    operations = _LIGHT_CONTROL_FACTOR * max(isolation.operations, case.minimum_operations, 1)
    rate = min(case.clients.rate_per_second or math.inf, math.ceil(operations / _LIGHT_CONTROL_SECONDS))
    return {
        **control,
        "duration_seconds": _LIGHT_CONTROL_SECONDS,
        "clients": {**entry["clients"], "rate_per_second": rate},
    }


def _with_steps(entry: Entry, faults: list[FaultItem]) -> Entry:
    name = "steps of a request" if faults[1:] else "one step of a request"
    return {
        **with_faults(entry, name, faults),
        "duration_seconds": min(entry["duration_seconds"], estimate_seconds(faults)),
    }
