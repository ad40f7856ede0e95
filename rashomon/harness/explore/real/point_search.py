"""Searches the crash points of a system, and reduces each finding to the points that it needs.

- `points`: tries as many points as fit into one run (`point_runs.py`), beginning with those that earlier runs have missed.
- `point isolation`: repeats a finding's run with a timer instead of the points, and then with fewer and fewer points.
  If the timer suffices, no point is the cause.
"""

from __future__ import annotations

import math
from collections.abc import Iterator, Sequence
from functools import partial

from rashomon.faults.randomness import rng_for
from rashomon.harness.checkers.text.finding_text import first_line
from rashomon.harness.crash_points import ANY
from rashomon.harness.explore.real.entries import faults_of, points_in
from rashomon.harness.explore.real.findings import count_attempt, sighting_in, use_as_example
from rashomon.harness.explore.real.plan import Plan
from rashomon.harness.explore.real.playbook import POINT_RUNS
from rashomon.harness.explore.real.point_runs import RUN_SECONDS, point_run, with_points
from rashomon.harness.explore.real.point_suspects import Suspects
from rashomon.harness.explore.real.state import (
    PointIsolation,
    PointProgress,
    Purpose,
    RealFinding,
    SearchState,
    Version,
)
from rashomon.harness.explore.real.subject import Entry, load_entry, why_impossible
from rashomon.harness.explore.real.trials import RunOutcome, Trial
from rashomon.harness.history.point_coverage import PointCoverage

_FIRST_RUN_SECONDS = 15
_ISOLATION_SECONDS = 8
_MAX_OVERHEAD_SECONDS = 15  # beyond that, a run has waited for missing data
_HEAD_START_SECONDS = 120
"""How long the fault patterns have the search almost for themselves, because they find the commonest bugs."""
_SHARE_OF_TIME = 0.5
_SECONDS_PER_POINT = 5
"""Once the runs have had this much time for each point that they have seen, they get only `_LATER_SHARE`."""
_LATER_SHARE = 0.15
_MAX_MISSES = 10
_TRIES = 2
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
        entries = filter(None, (point_run(self._plans[subject], name, RUN_SECONDS, 1) for name in POINT_RUNS))
        reasons = [why_impossible(entry) for entry in entries]
        return reasons[0] if reasons and all(reasons) else None

    def has_points(self, subject: int) -> bool:
        """Return whether crash points were seen, or may still be."""
        return bool(self.coverage(subject).seen) or any(self._candidates(subject))

    def coverage(self, subject: int) -> PointCoverage:
        return sum((self._progress(subject, name).coverage for name in POINT_RUNS), PointCoverage())

    def describe_coverage(self, subject: int) -> str:
        """Return a sentence for the summary, or an empty string if there has been no run at crash points."""
        system = f" in {self._plans[subject].subject.name}" if len(self._plans) > 1 else ""
        if (coverage := self.coverage(subject)).seen:
            return f"Crashed{system} at {coverage}."
        reasons = filter(None, (self._progress(subject, name).why_no_points for name in POINT_RUNS))
        return next((f"No crash point was tried{system}: {reason}" for reason in reasons), "")

    @property
    def is_head_start_over(self) -> bool:
        return self._state.seconds > _HEAD_START_SECONDS

    def due_trial(self, has_spare_time: bool = False) -> Trial | None:
        """Return the next run at crash points, unless such runs have had their share of the time."""
        is_due = self._spent_seconds <= self._share * max(0, self._state.seconds - _HEAD_START_SECONDS)
        if not (is_due or has_spare_time):
            return None
        candidates = [trial for subject in range(len(self._plans)) for trial in self._candidates(subject)]

        def order(trial: Trial) -> tuple[bool, int, int]:
            progress = self._progress(trial.subject, trial.words)
            turns = POINT_RUNS[trial.words].turns
            round_number, index = divmod(progress.runs, len(turns))
            return not progress.is_promising, round_number, turns[index]

        if (trial := min(candidates, key=order, default=None)) is None:
            return None
        return trial if is_due or self._progress(trial.subject, trial.words).is_promising else None

    def has_runs_left(self) -> bool:
        """Return whether any system may still get a run at crash points."""
        return any(any(self._candidates(subject)) for subject in range(len(self._plans)))

    def expected_seconds(self, other_seconds: float) -> float:
        """Estimate how long the runs at crash points will take while the other runs take `other_seconds` more."""
        others = max(0, self._state.seconds - self._spent_seconds + other_seconds - _HEAD_START_SECONDS)
        at_first = min(others * _SHARE_OF_TIME / (1 - _SHARE_OF_TIME), self._seconds_for_seen_points or math.inf)
        later = others * _LATER_SHARE / (1 - _LATER_SHARE)
        return max(0, max(at_first, later) - self._spent_seconds)

    @property
    def _spent_seconds(self) -> float:
        return sum(progress.seconds for progress in self._state.point_runs.values())

    @property
    def _seconds_for_seen_points(self) -> float:
        return _SECONDS_PER_POINT * sum(len(self.coverage(subject).seen) for subject in range(len(self._plans)))

    @property
    def _share(self) -> float:
        return _SHARE_OF_TIME if self._spent_seconds < self._seconds_for_seen_points else _LATER_SHARE

    def _candidates(self, subject: int) -> Iterator[Trial]:
        plan = self._plans[subject]
        has_files = any(event.subject == subject and "file" in event.trigger for event in self._state.moments)
        if plan.subject.system.has_local_files and not has_files:
            return
        seconds = RUN_SECONDS if self._state.point_runs else _FIRST_RUN_SECONDS
        for name in POINT_RUNS:
            progress = self._progress(subject, name)
            seed = rng_for(self._state.seed, name, progress.runs).randrange(1, 1_000_000)
            entry = None if progress.is_over else point_run(plan, name, seconds, seed, self._postponed(subject, name))
            if entry is not None and not why_impossible(entry):
                yield Trial("points", subject, entry, name)

    def _postponed(self, subject: int, name: str) -> list[str]:
        """Return the points to try last. A recovery hardly depends on the other replicas, but it does on a power loss."""
        own = self._progress(subject, name).coverage.tried
        if POINT_RUNS[name].options.get("power"):
            return own
        total = self.coverage(subject)
        return total.tried if POINT_RUNS[name].outage else sorted({*own, *total.tried_in_recovery})

    def _progress(self, subject: int, name: str) -> PointProgress:
        return self._state.point_runs.get(f"{subject} {name}", PointProgress())

    def record(self, trial: Trial, outcome: RunOutcome) -> None:
        if trial.purpose == "point isolation":
            self._record_isolation(self._state.findings[trial.number], trial, outcome)
            return
        progress = self._state.point_runs.setdefault(trial.shape_key, PointProgress())
        progress.runs += 1
        progress.seconds += trial.entry["duration_seconds"] + min(outcome.overhead_seconds or 0, _MAX_OVERHEAD_SECONDS)
        has_new_points = not set(outcome.points.tried).issubset(progress.coverage.tried)
        progress.is_promising = has_new_points and outcome.verdict != "violation"
        progress.coverage += outcome.points
        repeats_finding = outcome.verdict == "violation" and not has_new_points
        progress.failures = progress.failures + 1 if outcome.verdict == "failed" else 0
        progress.why_no_points = "" if outcome.points.seen else first_line(outcome.reason)
        is_alone = POINT_RUNS[trial.words].is_alone  # many systems fail to start alone
        may_be_bad_luck = 0 < progress.failures < _TRIES and not is_alone
        progress.is_over = repeats_finding or not (progress.coverage.seen or may_be_bad_luck)
        runs_alone = [name for name, run in POINT_RUNS.items() if run.is_alone]
        if is_alone and outcome.verdict == "violation":  # the other runs of a single replica would show it again
            for other in self._stored_progress(trial.subject, runs_alone):
                other.is_promising = False
        seen = progress.coverage.seen if is_alone else self.coverage(trial.subject).seen
        if not (seen or may_be_bad_luck):
            for other in self._stored_progress(trial.subject, runs_alone if is_alone else list(POINT_RUNS)):
                other.is_over = True

    def _stored_progress(self, subject: int, names: Sequence[str]) -> list[PointProgress]:
        return [self._state.point_runs.setdefault(f"{subject} {name}", PointProgress()) for name in names]

    # Isolating the points of a finding

    def begin_isolations(self, trial: Trial, outcome: RunOutcome) -> None:
        """Take over the findings that this run has discovered at crash points."""
        for finding in self._state.findings:
            is_new = finding.points is None and finding.best.entry == trial.entry and points_in(trial.entry)
            sighting = sighting_in(finding, trial, outcome) if is_new else None
            if sighting and (suspects := outcome.suspects.get(sighting.finding)):
                finding.points = PointIsolation(suspects=suspects)

    def trials(self) -> Iterator[Trial]:
        for number, finding in self._state.distinct_findings().items():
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
        seconds = RUN_SECONDS  # a shorter run with a timer would blame a point for a bug that only needs time
        if isolation.has_survived_timer:
            current = points_in(best)
            smaller = [some for some in isolation.suspects if some and (ANY in current or len(some) < len(current))]
            if isolation.misses >= min(_MAX_MISSES, _TRIES * len(smaller)):
                return None
            turn, index = divmod(isolation.misses, len(smaller))
            suspects = smaller[index]
            seconds = RUN_SECONDS if turn else _ISOLATION_SECONDS * len(faults_of(best)) + len(suspects)
        elif isolation.misses >= _TRIES:
            return None
        likeliest = [held.replica for held in (suspects or isolation.suspects[0])[:1]]
        service = next((name for name in likeliest if name not in load_entry(best)[0].replica_names), "")
        needs_restarts = all(held.is_recovering for held in suspects)
        entry = with_points(best, [held.point for held in suspects], needs_restarts, service)
        limit = self._plans[finding.subject].subject.fixed_keys.get("duration_seconds", RUN_SECONDS)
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
            return
        isolation.misses += 1
        if outcome.verdict == "unknown" or not outcome.faults_took_effect:
            return
        if isolation.has_survived_timer:
            isolation.harmless.append(points_in(trial.entry))
        else:
            isolation.has_survived_timer = True
            isolation.misses = 0


def _has_passed(isolation: PointIsolation, suspects: Suspects) -> bool:
    points = {held.point for held in suspects}
    return any(points.issubset(harmless) for harmless in isolation.harmless)
