"""Proposes the runs that repeat and reduce findings.

A `regression` repeats a run that failed in an earlier invocation, with the same seed. `reduce.py` describes the other purposes.
"""

from __future__ import annotations

import os
from collections.abc import Iterable, Iterator, Sequence
from dataclasses import replace

from rashomon.search.real.episodes import episodes_with
from rashomon.search.real.findings import sighting_in, use_as_example
from rashomon.search.real.reduce import next_candidate, record_attempt
from rashomon.search.real.sightings import may_be_load
from rashomon.search.real.state import Purpose, RealFinding, SearchState, SuspectedPoints
from rashomon.search.real.subject import Subject
from rashomon.search.real.trials import ISOLATING, RunOutcome, Trial

_REPETITIONS_AT_ONCE = 3


class Repeats:
    """The `TargetedSearch` for the rate and the smallest run of each finding. The worst finding comes first."""

    purposes: tuple[Purpose, ...] = ("regression", *ISOLATING, "repetition", "reduction")

    def __init__(self, subjects: Sequence[Subject], state: SearchState, regressions: Sequence[Trial]) -> None:
        self._subjects = subjects
        self._state = state
        self.regressions = list(regressions)
        """The runs that failed before, and that this invocation has not repeated yet."""

    def step_isolations(self) -> Iterator[Trial]:
        trials = self._next_runs(self._state.distinct_findings())
        return (
            trial
            for trial in trials
            if trial.purpose in ISOLATING and self._state.real_findings[trial.number].isolation
        )

    def isolations(self) -> Iterator[Trial]:
        """Yield the runs that isolate episodes or crash points, and the first repetitions at isolated points."""
        for trial in self._next_runs(self._state.distinct_findings()):
            finding = self._state.real_findings[trial.number]
            is_at_points = finding.points and finding.points.crashes and finding.best.choice.points
            if trial.purpose in ISOLATING or (is_at_points and finding.best.tried < _REPETITIONS_AT_ONCE):
                yield trial

    def trials(self) -> Iterator[Trial]:
        return (trial for trial in self._next_runs(self._state.worst_first()) if trial.purpose == "repetition")

    def reductions(self) -> Iterator[Trial]:
        return (trial for trial in self._next_runs(self._state.worst_first()) if trial.purpose == "reduction")

    def of_worst_finding(self) -> Iterator[Trial]:
        return self._next_runs(self._state.worst_first()[:1])

    def _next_runs(self, numbers: Iterable[int]) -> Iterator[Trial]:
        for number in numbers:
            finding = self._state.real_findings.get(number)  # the run of a flow repeats its findings itself
            if finding and (candidate := next_candidate(finding, self._subjects[finding.subject])):
                change = candidate.version.change if candidate.purpose == "reduction" else ""
                needs_machine = finding.isolation is not None or any(map(may_be_load, finding.sightings))
                yield Trial(
                    candidate.purpose, finding.subject, candidate.choice, change, number, needs_machine=needs_machine
                )

    def findings_of(self, trial: Trial) -> list[RealFinding]:
        """Return the findings that a run repeats."""
        if trial.examines_finding:
            return [self._state.real_findings[trial.number]]
        findings = self._state.real_findings.values() if trial.purpose == "regression" else ()
        return [known for known in findings if replace(known.best.choice, seed=trial.choice.seed) == trial.choice]

    def record(self, trial: Trial, outcome: RunOutcome) -> None:
        if trial.purpose == "regression":
            self._count_regression(trial, outcome)
        else:
            record_attempt(self._state.real_findings[trial.number], self._subjects[trial.subject], trial, outcome)

    def _count_regression(self, trial: Trial, outcome: RunOutcome) -> None:
        """Record the repetition of a run that failed before."""
        del self.regressions[:1]
        if outcome.verdict != "violation":
            return
        self.regressions = [other for other in self.regressions if other.number != trial.number]
        for known in self.findings_of(trial):
            # A finding keeps its words, unless an earlier version has not kept its run.
            if not os.path.isdir(known.folder) and (sighting := sighting_in(known, trial, outcome)):  # noqa: PTH112
                use_as_example(known, outcome, sighting)

    def note_suspects(self, trial: Trial, outcome: RunOutcome) -> None:
        """Begin the isolation of the findings that this run has discovered at crash points, or in one of its episodes."""
        for finding in self._state.real_findings.values():
            if finding.best.choice == trial.choice and trial.choice.episodes and not finding.best.tried:
                damage = sighting_in(finding, trial, outcome)
                injections = outcome.suspected_injections.get(damage.finding, []) if damage else []
                # A proof begins with the affected write, and ends in the episode after which the damage first showed.
                spanned = episodes_with(trial.choice, injections) or [0]
                finding.reduction.suspected_episodes = list(dict.fromkeys([spanned[-1], spanned[0]]))
            is_new = finding.points is None and finding.best.choice == trial.choice and trial.choice.points
            sighting = sighting_in(finding, trial, outcome) if is_new else None
            if sighting and (suspects := outcome.suspects.get(sighting.finding)):
                finding.points = SuspectedPoints(suspects=suspects)
