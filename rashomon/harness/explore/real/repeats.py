"""Proposes the runs that repeat and reduce findings.

- `regression`: repeats a run that failed in an earlier invocation, with the same seed.
- `repetition`: repeats a new finding with another seed, to measure in how many of `REPETITIONS` runs it occurs.
- `reduction`: tries a smaller version of a finding. The version is kept if it reproduces the finding as often.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence

from rashomon.harness.explore.real.entries import faults_of
from rashomon.harness.explore.real.findings import (
    count_attempt,
    sighting_in,
    use_as_example,
)
from rashomon.harness.explore.real.reduce import smaller_versions
from rashomon.harness.explore.real.state import (
    REPETITIONS,
    Purpose,
    RealFinding,
    SearchState,
    Version,
)
from rashomon.harness.explore.real.subject import why_impossible
from rashomon.harness.explore.real.trials import RunOutcome, Trial


class Repeats:
    """The `TargetedSearch` for the rate and the smallest run of each finding. The worst finding comes first."""

    purposes: tuple[Purpose, ...] = ("regression", "repetition", "reduction")

    def __init__(self, state: SearchState, regressions: Sequence[Trial]) -> None:
        self._state = state
        self.regressions = list(regressions)
        """The runs that failed before, and that this invocation has not repeated yet."""

    def trials(self) -> Iterator[Trial]:
        for number in self._state.worst_first():
            if not (finding := self._state.findings[number]).is_repeated:
                yield Trial("repetition", finding.subject, finding.best.next_entry, number=number)

    def reductions(self) -> Iterator[Trial]:
        for number in self._state.worst_first():
            finding = self._state.findings[number]
            if finding.smaller is not None:
                yield Trial("reduction", finding.subject, finding.smaller.next_entry, finding.smaller.change, number)

    def findings_of(self, trial: Trial) -> list[RealFinding]:
        """Return the findings that a run repeats."""
        if trial.examines_finding:
            return [self._state.findings[trial.number]]
        return [known for known in self._state.findings if trial.purpose == "regression" and _is_run_of(known, trial)]

    def record(self, trial: Trial, outcome: RunOutcome) -> None:
        if trial.purpose == "regression":
            self._count_regression(trial, outcome)
        else:
            self._count_version(self._state.findings[trial.number], trial, outcome)

    def _count_regression(self, trial: Trial, outcome: RunOutcome) -> None:
        """Record the repetition of a run that failed before."""
        del self.regressions[:1]
        if outcome.verdict != "violation":
            return
        self.regressions = [other for other in self.regressions if other.number != trial.number]
        for known in self.findings_of(trial):
            if sighting := sighting_in(known, trial, outcome):
                use_as_example(known, outcome, sighting)  # the earlier directory may be gone

    def _count_version(self, finding: RealFinding, trial: Trial, outcome: RunOutcome) -> None:
        version = finding.smaller or finding.best
        sighting = count_attempt(version, finding, trial, outcome)
        if version is finding.smaller:
            missed = version.tried - len(version.showed)
            # Few findings need no fault at all, so one run is enough to reject that version.
            needs_fault = not version.showed and faults_of(finding.best.entry) and not faults_of(version.entry)
            if needs_fault or REPETITIONS - missed < len(finding.best.showed):
                finding.refused.append(version.change)
            elif version.tried < REPETITIONS:
                return
            else:
                finding.best = version
                finding.changes.append(version.change)
        if sighting and version is finding.best:
            use_as_example(finding, outcome, sighting)
        finding.smaller = _next_version(finding) if finding.is_repeated and finding.best.showed else None


def _is_run_of(finding: RealFinding, trial: Trial) -> bool:
    return {**finding.best.entry, "seeds": trial.entry["seeds"]} == trial.entry


def _next_version(finding: RealFinding) -> Version | None:
    for change, entry in smaller_versions(finding.best.entry):
        if change not in finding.refused and not why_impossible(entry):
            return Version(entry=entry, change=change)
    return None
