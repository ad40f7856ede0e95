"""Searches the crash points of a system, and reduces each finding to the points that it needs.

- `points`: tries as many points as fit into one run (`point_runs.py`), beginning with those that earlier runs have missed.
- `point isolation`: repeats a finding's run with a timer instead of the points, and then with fewer and fewer points.
  If the timer suffices, no point is the cause.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from functools import partial

from rashomon.faults.randomness import rng_for
from rashomon.harness.crash_points import ANY
from rashomon.harness.explore.real.entries import faults_of, points_in
from rashomon.harness.explore.real.findings import count_attempt, sighting_in, use_as_example
from rashomon.harness.explore.real.plan import Plan
from rashomon.harness.explore.real.playbook import POINT_RUNS
from rashomon.harness.explore.real.point_runs import point_run, with_points
from rashomon.harness.explore.real.point_suspects import Suspects
from rashomon.harness.explore.real.state import (
    PointIsolation,
    PointProgress,
    Purpose,
    RealFinding,
    SearchState,
    Version,
)
from rashomon.harness.explore.real.subject import Entry, why_impossible
from rashomon.harness.explore.real.trials import RunOutcome, Trial
from rashomon.harness.history.point_coverage import PointCoverage

_FIRST_RUN_SECONDS = 15
_RUN_SECONDS = 25
_ISOLATION_SECONDS = 8
_MAX_OVERHEAD_SECONDS = 15  # beyond that, a run has waited for missing data
_HEAD_START_SECONDS = 120
"""How long the fault patterns have the search almost for themselves, because they find the commonest bugs."""
_SHARE_OF_TIME = 0.5
_SECONDS_PER_POINT = 5
"""Once the runs have had this much time for each point that they have seen, they get only `_LATER_SHARE`."""
_LATER_SHARE = 0.15
_MAX_MISSES = 10
_REPETITIONS_AT_ONCE = 3


class PointSearch:
    """The `TargetedSearch` for the points behind a finding. It also offers the runs that look for such findings."""

    purposes: tuple[Purpose, ...] = ("points", "point isolation")

    def __init__(self, plans: Sequence[Plan], state: SearchState) -> None:
        self._plans = plans
        self._state = state

    # Looking for findings

    def why_unavailable(self, subject: int) -> str | None:
        """Return why the machine or the kind of cluster has no crash points, if the campaign would allow them."""
        entries = filter(None, (point_run(self._plans[subject], name, _RUN_SECONDS, 1) for name in POINT_RUNS))
        reasons = [why_impossible(entry) for entry in entries]
        return reasons[0] if reasons and all(reasons) else None

    def has_points(self, subject: int) -> bool:
        """Return whether crash points were seen, or may still be."""
        return bool(self.coverage(subject).seen) or any(self._candidates(subject))

    def coverage(self, subject: int) -> PointCoverage:
        return sum((self._progress(subject, name).coverage for name in POINT_RUNS), PointCoverage())

    @property
    def is_head_start_over(self) -> bool:
        return self._state.seconds > _HEAD_START_SECONDS

    def due_trial(self) -> Trial | None:
        """Return the next run at crash points, unless such runs have had their share of the time."""
        candidates = [trial for subject in range(len(self._plans)) for trial in self._candidates(subject)]

        def order(trial: Trial) -> tuple[bool, float]:
            progress = self._progress(trial.subject, trial.words)
            return not progress.is_promising, (progress.seconds + _RUN_SECONDS) / POINT_RUNS[trial.words].weight

        if (trial := min(candidates, key=order, default=None)) is None:
            return None
        spent = sum(progress.seconds for progress in self._state.point_runs.values())
        seen = sum(len(self.coverage(subject).seen) for subject in range(len(self._plans)))
        share = _SHARE_OF_TIME if spent < seen * _SECONDS_PER_POINT else _LATER_SHARE
        return trial if spent <= share * max(0, self._state.seconds - _HEAD_START_SECONDS) else None

    def _candidates(self, subject: int) -> Iterator[Trial]:
        plan = self._plans[subject]
        has_files = any(event.subject == subject and "file" in event.trigger for event in self._state.moments)
        if plan.subject.system.has_local_files and not has_files:
            return
        seconds = _RUN_SECONDS if self._state.point_runs else _FIRST_RUN_SECONDS
        for name, run in POINT_RUNS.items():
            progress = self._progress(subject, name)
            known = self.coverage(subject) if run.outage else progress.coverage
            seed = rng_for(self._state.seed, name, round(progress.seconds)).randrange(1, 1_000_000)
            entry = None if progress.is_over else point_run(plan, name, seconds, seed, known.tried)
            if entry is not None and not why_impossible(entry):
                yield Trial("points", subject, entry, name)

    def _progress(self, subject: int, name: str) -> PointProgress:
        return self._state.point_runs.get(f"{subject} {name}", PointProgress())

    def record(self, trial: Trial, outcome: RunOutcome) -> None:
        if trial.purpose == "point isolation":
            self._record_isolation(self._state.findings[trial.number], trial, outcome)
            return
        progress = self._state.point_runs.setdefault(trial.shape_key, PointProgress())
        progress.seconds += trial.entry["duration_seconds"] + min(outcome.overhead_seconds or 0, _MAX_OVERHEAD_SECONDS)
        has_new_points = not set(outcome.points.tried).issubset(progress.coverage.tried)
        progress.is_promising = has_new_points and outcome.verdict != "violation"
        progress.coverage += outcome.points
        repeats_finding = outcome.verdict == "violation" and not has_new_points
        progress.is_over = repeats_finding or not progress.coverage.seen
        if not (self.coverage(trial.subject).seen or POINT_RUNS[trial.words].is_alone):
            for name in POINT_RUNS:
                self._state.point_runs.setdefault(f"{trial.subject} {name}", PointProgress()).is_over = True

    # Isolating the points of a finding

    def begin_isolations(self, trial: Trial, outcome: RunOutcome) -> None:
        """Take over the findings that this run has discovered at crash points."""
        for finding in self._state.findings:
            is_new = finding.points is None and finding.best.entry == trial.entry and points_in(trial.entry)
            sighting = sighting_in(finding, trial, outcome) if is_new else None
            if sighting and (suspects := outcome.suspects.get(sighting.finding)):
                finding.points = PointIsolation(suspects=suspects)

    def trials(self) -> Iterator[Trial]:
        for number, finding in enumerate(self._state.findings):
            if finding.points is None or not points_in(finding.best.entry):
                continue
            if entry := self._next_entry(finding, finding.points):
                yield Trial("point isolation", finding.subject, entry, number=number)
            elif finding.points.crashes and finding.best.tried < _REPETITIONS_AT_ONCE:
                yield Trial("repetition", finding.subject, finding.best.next_entry, number=number)

    def _next_entry(self, finding: RealFinding, isolation: PointIsolation) -> Entry | None:
        """Return the next version to try. Each set of suspects gets a short run, and later one of the full length."""
        best = finding.best.entry
        suspects: Suspects = []
        seconds = _ISOLATION_SECONDS
        if isolation.has_tried_timer:
            current = points_in(best)
            smaller = [some for some in isolation.suspects if some and (ANY in current or len(some) < len(current))]
            if isolation.misses >= min(_MAX_MISSES, 2 * len(smaller)):
                return None
            turn, index = divmod(isolation.misses, len(smaller))
            suspects = smaller[index]
            seconds = _RUN_SECONDS if turn else _ISOLATION_SECONDS * len(faults_of(best)) + len(suspects)
        entry = with_points(best, [held.point for held in suspects], all(held.is_recovering for held in suspects))
        limit = self._plans[finding.subject].subject.fixed_keys.get("duration_seconds", _RUN_SECONDS)
        entry |= {"duration_seconds": min(seconds, limit), "seeds": best["seeds"] + isolation.misses + 1}
        return None if why_impossible(entry) else entry

    def _record_isolation(self, finding: RealFinding, trial: Trial, outcome: RunOutcome) -> None:
        isolation = finding.points
        assert isolation is not None
        version = Version(entry=trial.entry)
        if sighting := count_attempt(version, finding, trial, outcome):
            use_as_example(finding, outcome, sighting)
            finding.best = version
            finding.changes = list(trial.entry["faults"])
            suspects = outcome.suspects.get(sighting.finding, [[]])
            isolation.crashes = suspects[-1]
            isolation.suspects = sorted(suspects, key=partial(_has_passed, isolation))
            isolation.misses = 0
        elif isolation.has_tried_timer:
            isolation.misses += 1
            isolation.harmless.append(points_in(trial.entry))
        isolation.has_tried_timer = True


def _has_passed(isolation: PointIsolation, suspects: Suspects) -> bool:
    points = {held.point for held in suspects}
    return any(points.issubset(harmless) for harmless in isolation.harmless)
