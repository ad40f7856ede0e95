"""Tries as many crash points as fit into each run (`point_runs.py`), beginning with those that earlier runs have missed."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from dataclasses import dataclass, replace

from rashomon.checking.checkers.text.finding_text import first_line
from rashomon.checking.history.point_coverage import PointCoverage
from rashomon.faults.randomness import rng_for
from rashomon.harness.diagnosis.explanation.path_cause import FAILED_START
from rashomon.harness.run_result import Damage
from rashomon.search.real.ballast_runs import mib_between_crashes, works_alone
from rashomon.search.real.choice import RunChoice
from rashomon.search.real.findings import damage_of
from rashomon.search.real.pattern_search import has_only_stale_reads
from rashomon.search.real.plan import Plan
from rashomon.search.real.playbook import POINT_RUNS
from rashomon.search.real.point_runs import RUN_SECONDS, point_run, with_long_writes, with_partial_writes
from rashomon.search.real.state import PointProgress, Purpose, SearchState
from rashomon.search.real.trials import RunOutcome, Trial

_FIRST_RUN_SECONDS = 15
_SECONDS_AFTER_BALLAST = 5
_TRIES = 2
_MAX_FATAL_POINTS = 2
"""If a kind of run finds more points that break the start, the points hardly matter."""
_RUNS_BEFORE_MISSED_POINTS = 5
"""The first runs try the risky points. Each run learns again which points are minor, so these would otherwise wait forever."""


@dataclass
class PointSearch:
    """The `TargetedSearch` for bugs at crash points."""

    plans: Sequence[Plan]
    state: SearchState
    purposes: tuple[Purpose, ...] = ("points",)

    def why_unavailable(self, subject: int) -> str | None:
        """Return why the machine or the kind of cluster has no crash points, if the campaign would allow them."""
        choices = filter(None, (point_run(self.plans[subject], name, RUN_SECONDS, 1) for name in POINT_RUNS))
        reasons = [self.plans[subject].subject.why_impossible(choice) for choice in choices]
        return reasons[0] if reasons and all(reasons) else None

    def coverage(self, subject: int) -> PointCoverage:
        return sum((self._progress(subject, name).coverage for name in POINT_RUNS), PointCoverage())

    def why_none_seen(self, subject: int) -> str | None:
        """Return why a run at crash points has seen none, if such a run has ended."""
        return next(filter(None, (self._progress(subject, name).why_no_points for name in POINT_RUNS)), None)

    def trials(self) -> Iterator[Trial]:
        """Yield the next run of each kind, in the order of their turns."""

        def order(trial: Trial) -> tuple[bool, int, int]:
            progress = self._progress(trial.subject, trial.words)
            turns = POINT_RUNS[trial.words].turns
            round_number, index = divmod(progress.runs, len(turns))
            return not progress.is_promising, round_number, turns[index]

        candidates = (trial for subject in range(len(self.plans)) for trial in self._candidates(subject))
        yield from sorted(candidates, key=order)

    def promising_trials(self) -> Iterator[Trial]:
        """Yield the runs of the kinds that may still try a point for the first time."""
        return (trial for trial in self.trials() if self._progress(trial.subject, trial.words).is_promising)

    def _candidates(self, subject: int) -> Iterator[Trial]:
        plan = self.plans[subject]
        if plan.subject.system.traits.has_local_files and not plan.learned.changes_files:
            return
        seconds = RUN_SECONDS if self.coverage(subject).seen else _FIRST_RUN_SECONDS
        for name in POINT_RUNS:
            progress = self._progress(subject, name)
            if progress.is_over:
                continue
            seed = rng_for(self.state.seed, name, progress.runs).randrange(1, 1_000_000)
            preferred = [] if POINT_RUNS[name].is_specialized else self._missed(subject)
            postponed = self._postponed(subject, name)
            choice = point_run(plan, name, seconds, seed, postponed, preferred, self._avoided(subject, name))
            choice = choice and self._completed(subject, name, choice)
            if choice is not None and not plan.subject.why_impossible(choice):
                yield Trial("points", subject, choice, name)

    def _completed(self, subject: int, name: str, choice: RunChoice) -> RunChoice | None:
        """Add the ballast, the values and the partly written files that earlier runs allow."""
        plan = self.plans[subject]
        run = POINT_RUNS[name]
        if run.state:
            return with_long_writes(plan, choice, run.state)
        if not self._fails_with_partial_writes(subject, name):
            choice = with_partial_writes(plan, choice, has_long_values=self._progress(subject, name).runs % 2 == 1)
        return self._with_ballast(subject, choice) if run.has_ballast else choice

    def _fails_with_partial_writes(self, subject: int, name: str) -> bool:
        """Return whether a known finding would end the run early, and so hide the bugs that it is meant for."""
        names = POINT_RUNS if POINT_RUNS[name].is_specialized else [name]
        return any(self._progress(subject, other).fails_with_partial_writes for other in names)

    def _with_ballast(self, subject: int, choice: RunChoice) -> RunChoice | None:
        if not (mib := mib_between_crashes(self.plans[subject], self.state, subject)):
            return None
        replicas = 1 if works_alone(self.state, subject) else choice.replicas
        return replace(choice.with_ballast(mib).lasting_at_most(_SECONDS_AFTER_BALLAST), replicas=replicas)

    def _postponed(self, subject: int, name: str) -> list[str]:
        """Return the points to try last. A recovery hardly depends on the other replicas, but it does on a power loss."""
        own = self._progress(subject, name).coverage.tried
        run = POINT_RUNS[name]
        if run.state:
            total = self.coverage(subject)
            return [point for point in total.seen if not point.startswith("sync ") or point in total.tried_in_recovery]
        if run.has_ballast or (run.options.get("power") and not run.clean_stops):
            return own
        total = self.coverage(subject)
        return total.tried if run.outage else sorted({*own, *total.tried_in_recovery})

    def _avoided(self, subject: int, name: str) -> list[str]:
        """Return the points that would break the start. A point that is fatal in a power loss may be harmless in a crash."""
        names = [other for other in POINT_RUNS if _loses_power(name) or not _loses_power(other)]
        return sorted({point for other in names for point in self._progress(subject, other).fatal_points})

    def _missed(self, subject: int) -> list[str]:
        """Return the points to try first, because several runs have not reached their turn."""
        if sum(self._progress(subject, name).runs for name in POINT_RUNS) < _RUNS_BEFORE_MISSED_POINTS:
            return []
        total = self.coverage(subject)
        return sorted({*total.seen} - {*total.tried})

    def _progress(self, subject: int, name: str) -> PointProgress:
        return self.state.point_runs.get(f"{subject} {name}", PointProgress())

    def record(self, trial: Trial, outcome: RunOutcome) -> None:
        progress = self.state.point_runs.setdefault(trial.pattern_key, PointProgress())
        progress.runs += 1
        progress.has_passed |= outcome.verdict == "valid"
        if trial.choice.replicas != 1 and has_only_stale_reads(trial, outcome):  # a single replica cannot lag
            outcome = replace(outcome, verdict="valid")
        if POINT_RUNS[trial.words].has_ballast:
            self._record_with_ballast(trial, outcome, progress)
            return
        has_finding = outcome.verdict == "violation"
        failed_start = _failed_start(trial, outcome)
        is_unavoidable = failed_start is not None and self._occurs_without_points(trial.subject, failed_start)
        may_need_partial_writes = trial.choice.has_partial_writes and not is_unavoidable
        if has_finding and may_need_partial_writes and not progress.fails_with_partial_writes:
            progress.fails_with_partial_writes = True
            progress.is_over = POINT_RUNS[trial.words].state is not None
            progress.coverage += outcome.points
            return
        if failed_start and not is_unavoidable and (likeliest := outcome.suspects.get(failed_start.finding, [[]])[0]):
            progress.fatal_points.append(likeliest[0].point)
            has_finding = len(progress.fatal_points) > _MAX_FATAL_POINTS  # otherwise the next run gets further
        has_new_points = not set(outcome.points.tried).issubset(progress.coverage.tried)
        progress.is_promising = has_new_points and not has_finding
        progress.coverage += outcome.points
        repeats_finding = has_finding and not has_new_points
        progress.failures = progress.failures + 1 if outcome.verdict == "failed" else 0
        progress.why_no_points = "" if outcome.points.seen else first_line(outcome.reason)
        is_alone = POINT_RUNS[trial.words].is_alone  # many systems fail to start alone
        may_be_bad_luck = 0 < progress.failures < _TRIES and not is_alone
        progress.is_over = repeats_finding or not (progress.coverage.seen or may_be_bad_luck)
        runs_alone = [name for name, run in POINT_RUNS.items() if run.is_alone]
        if is_alone and has_finding:  # the other runs of a single replica would show it again
            for other in self._stored_progress(trial.subject, runs_alone):
                other.is_promising = False
        seen = progress.coverage.seen if is_alone else self.coverage(trial.subject).seen
        if not (seen or may_be_bad_luck):
            for other in self._stored_progress(trial.subject, runs_alone if is_alone else list(POINT_RUNS)):
                other.is_over = True

    def _occurs_without_points(self, subject: int, damage: Damage) -> bool:
        others = (other for other in self.state.sightings if other.key.subject == subject and not other.choice.points)
        return any((other.damage.cause, other.damage.faults) == (damage.cause, damage.faults) for other in others)

    def _record_with_ballast(self, trial: Trial, outcome: RunOutcome, progress: PointProgress) -> None:
        """End these slow runs once they try no point that needs ballast for the first time."""
        names = [name for name, run in POINT_RUNS.items() if run.has_ballast]
        others = (self._progress(trial.subject, name) for name in POINT_RUNS if name not in names)
        usual_points = {point for other in others for point in other.coverage.seen}
        new_points = {*outcome.points.tried} - usual_points - {*progress.coverage.tried}
        progress.coverage += outcome.points
        progress.is_over = outcome.verdict != "valid" or not new_points
        if usual_points.issuperset(self.coverage(trial.subject).seen):
            for other in self._stored_progress(trial.subject, names):
                other.is_promising = False

    def _stored_progress(self, subject: int, names: Sequence[str]) -> list[PointProgress]:
        return [self.state.point_runs.setdefault(f"{subject} {name}", PointProgress()) for name in names]


def _loses_power(name: str) -> bool:
    return bool(POINT_RUNS[name].options.get("power"))


def _failed_start(trial: Trial, outcome: RunOutcome) -> Damage | None:
    """Return the worst damage of a run if it is that a replica could not start again."""
    return next((worst for worst in damage_of(trial, outcome)[:1] if worst.cause.startswith(FAILED_START)), None)
