"""Decides which run on real replicas comes next, and collects the findings. It does no I/O and keeps all state in
`SearchState`.

Each run has one of these purposes, in order of priority:

- the second attempt at a run whose outcome may be due to the load of other clusters, or of too many clients. It runs
  alone.
- `confirmation`: repeats a run that stopped waiting for missing data which no finding explains, and waits in full.
- `recheck`: repeats a finding after the system has changed (`rechecks.py`). Bugs that remain must not keep a fix from
  being confirmed.
- `regression`: repeats a run that failed in an earlier invocation, with the same seed.
- the purposes of another `TargetedSearch`, such as `step`, which tries the steps of a request (`step_search.py`).
- `first try`: runs a workload that the campaign does not name, without faults, to see whether the client supports it.
  Only the short opening runs, which have the first workload, precede it.
- `points`: crashes replicas at their crash points, for a share of the time (`point_search.py`).
- `values`: learns which kinds of value the healthy cluster accepts. It has no verdict, and does not count as a run.
- `repetition`: repeats a new finding with another seed, to measure in how many of `REPETITIONS` runs it occurs.
- `reduction`: tries a smaller version of a finding, in every second run. The version is kept if it reproduces the
  finding as often.
- `moment`: injects a fault at a trigger event, in every second remaining run. File events and log events take turns.
  Within each kind, the least tried events come first, then replaced files, then the rarest events. File events are
  used only in a system without crash points.
- `shape`: injects the next fault pattern of the plan.

The first pass lasts until every fault pattern has been tried. It has no repetitions or reductions, except at crash
points. In a system without those, it has one `moment`. A pattern whose run had no verdict, or missed its chance to see a
stale read, is repeated once. Once the opening runs are over, the end of the budget goes to the repetitions of the worst
findings, even in the first pass, because their rate decides how many repeats confirm a fix.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Collection, Iterator, Sequence
from dataclasses import replace
from itertools import chain, zip_longest

from rashomon.harness.campaign.expectation import Expectation
from rashomon.harness.checkers.guarantees import READS_CURRENT
from rashomon.harness.explore.real.catch_up import catch_up_trials
from rashomon.harness.explore.real.consistency import columns_of, excluded_kinds
from rashomon.harness.explore.real.entries import faults_of, is_value_test
from rashomon.harness.explore.real.findings import (
    add_findings,
    count_attempt,
    damage_of,
    planned_damage,
    sighting_in,
    use_as_example,
)
from rashomon.harness.explore.real.plan import Plan
from rashomon.harness.explore.real.playbook import REACTIONS, SHAPES
from rashomon.harness.explore.real.point_search import PointSearch
from rashomon.harness.explore.real.races import RaceSearch
from rashomon.harness.explore.real.rechecks import Rechecks
from rashomon.harness.explore.real.reduce import smaller_versions, with_fewer_clients
from rashomon.harness.explore.real.state import (
    REPETITIONS,
    Learned,
    RealFinding,
    Run,
    SavedTrigger,
    SearchState,
    Version,
)
from rashomon.harness.explore.real.step_search import StepSearch
from rashomon.harness.explore.real.subject import Entry, Subject, load_entry, why_impossible
from rashomon.harness.explore.real.trials import RunOutcome, TargetedSearch, Trial
from rashomon.harness.explore.real.trigger_events import has_room_for, is_from_harness
from rashomon.harness.outcome import CommandOutcome, conclude, settings_of

RUNS_BEFORE_TRIGGER = 4
_MAX_VALUE_TESTS = 2
_MIN_SIGHTINGS = 2  # an event that was seen only once may contain a random name, and never occur again
_MAX_SKIPPED = 100  # consecutive planned runs that may be skipped because their shape already has a finding


class Search:
    """Chooses the next run on real replicas, and updates the `SearchState` with the outcome of each run."""

    def __init__(self, subjects: Sequence[Subject], state: SearchState, regressions: Sequence[Trial] = ()) -> None:
        self.state = state
        self.regressions = list(regressions)
        """The runs that failed before, and that this invocation has not repeated yet."""
        self.confirmations: list[Trial] = []
        """The runs that have to be repeated alone or with the full wait, even if the budget is used up."""
        self.plans = [
            Plan(subject, state.seed, state.exchanges.get(number, ()), state.learned.setdefault(number, Learned()))
            for number, subject in enumerate(subjects)
        ]
        state.expectations = [Expectation.from_spec(subject.cases[0]) for subject in subjects]
        state.fault_kinds = {number: columns_of(plan) for number, plan in enumerate(self.plans)}
        state.excluded_kinds = {number: excluded_kinds(plan) for number, plan in enumerate(self.plans)}
        for finding in (*state.findings, *(earlier.finding for earlier in state.earlier_findings)):
            if not (finding.sightings or finding.is_final):  # an earlier version has saved it
                finding.sightings = planned_damage(finding.best.entry, finding.anomalies)
                if finding.guarantee == READS_CURRENT:  # it ended its pattern, which may still reveal a loss
                    state.shapes_with_findings.clear()
        self.races = RaceSearch(subjects, state)
        self.points = PointSearch(self.plans, state)
        self._rechecks = Rechecks(state)
        self._targeted: list[TargetedSearch] = [self._rechecks, self.races, StepSearch(self.plans, state), self.points]

    @classmethod
    def is_finished(cls, subjects: Sequence[Subject], state: SearchState) -> bool:
        """Return whether a saved search has no run left that it has not executed before."""
        search = cls(subjects, state.model_copy(deep=True))
        search.races.skip_earlier_runs()
        return search.next_trial() is None

    def next_trial(self, running: Collection[Trial] = (), *, is_budget_ending: bool = False) -> Trial | None:
        """Return the next run to execute, or None if every fault pattern has a finding and nothing else remains to be
        tried. `running` are the runs that have started, but are not recorded yet.
        """
        trial = self._choose_trial(running, is_budget_ending)
        if trial is None:
            return None
        findings = [self.state.findings[trial.number]] if trial.examines_finding else []
        findings += [
            known for known in self.state.findings if trial.purpose == "regression" and _is_run_of(known, trial)
        ]
        absent = tuple(name for known in findings for name in known.absent_without_faults)
        return replace(trial, absent_without_faults=absent)

    def _choose_trial(self, running: Collection[Trial], is_budget_ending: bool) -> Trial | None:
        urgent = chain(self.confirmations, self._rechecks.trials(), self.regressions, self.targeted_trials())
        if trial := next(urgent, None):
            return trial
        purposes: list[str] = [run.purpose for run in self.state.runs if run.purpose != "regression"]
        purposes += [trial.purpose for trial in running]
        searches = [purpose for purpose in purposes if purpose in ("shape", "moment")]
        busy_shapes = {trial.shape_key for trial in running}
        first_pass = [trial for trial in self.first_pass() if trial.shape_key not in busy_shapes]
        openings = [trial for trial in first_pass if trial.is_opening]
        if openings and not _is_long_outage(openings[0]):
            return openings[0]
        reserved = self._repetitions() if is_budget_ending and not openings else ()
        if trial := next(chain(reserved, self.first_tries()), None):
            return trial
        if (self.points.is_head_start_over or not openings) and (trial := self.points.due_trial()):
            return trial
        if openings:
            return openings[0]
        if trial := next((trial for trial in self.value_tests() if trial not in running), None):
            return trial
        busy_events = {trial.number for trial in running if trial.purpose == "moment"}
        triggered = (trial for trial in self._triggered_trials() if trial.number not in busy_events)
        if first_pass:
            is_trigger_due = len(searches) >= RUNS_BEFORE_TRIGGER and {"moment", "points"}.isdisjoint(purposes)
            return next(triggered, first_pass[0]) if is_trigger_due else first_pass[0]
        if trial := next(self._repetitions(), None):
            return trial
        findings = [(number, self.state.findings[number]) for number in self.state.worst_first()]
        reductions = (
            Trial("reduction", finding.subject, finding.smaller.next_entry, finding.smaller.change, number)
            for number, finding in findings
            if finding.smaller is not None
        )
        sources = [(trial for trial in self._shapes() if trial not in running), triggered]
        if searches[-1:] == ["shape"]:
            sources.reverse()
        sources.insert(len(sources) if purposes[-1:] == ["reduction"] else 0, reductions)
        return next((trial for source in sources for trial in source), None) or self.points.due_trial(
            has_spare_time=True
        )

    def _repetitions(self) -> Iterator[Trial]:
        for number in self.state.worst_first():
            if not (finding := self.state.findings[number]).is_repeated:
                yield Trial("repetition", finding.subject, finding.best.next_entry, number=number)

    def record(self, trial: Trial, outcome: RunOutcome) -> None:
        """Record the outcome of a run."""
        state, learned = self.state, self.plans[trial.subject].learned
        if trial.purpose == "values":
            learned.values[trial.words] = outcome.acceptance or learned.values.get(trial.words, {})
            learned.value_tests[trial.words] = learned.value_tests.get(trial.words, 0) + 1
            return
        if trial.is_opening and learned.failover_seconds is None:
            learned.failover_seconds = outcome.failover_seconds
        state.reached_points = sorted({*state.reached_points, *outcome.points.reached})
        names = ("verdict", "reason", "folder", "overhead_seconds", "coverage", "guarantees")
        outcome_fields = {name: getattr(outcome, name) for name in names}
        outcome_fields["anomalies"] = outcome.confirmed_anomalies
        outcome_fields["has_limits"] = "require" in trial.entry
        outcome_fields["set_aside"] = "failed" if outcome.verdict == "failed" else outcome.set_aside
        (case,) = load_entry(trial.entry)
        settings = [*settings_of(case, self.plans[trial.subject].subject.explore.options)]
        state.runs.append(
            Run(subject=trial.subject, purpose=trial.purpose, case=case.case, settings=settings, **outcome_fields)
        )
        repeated = trial.entry if outcome.set_aside == "load" else None
        if smaller := self.with_fewer_clients(trial, outcome):
            fewer = smaller["clients"]["concurrency"]
            if not case.needs_sync_tracing:  # tracing slows the replicas down
                learned.max_clients = min(fewer, learned.max_clients or fewer)
            repeated = smaller if outcome.verdict == "unknown" else repeated
        if trial.confirms is not None:
            del self.confirmations[0]
            if outcome.verdict in ("valid", "violation") or repeated is not None:
                state.runs[trial.confirms].set_aside = "load"
        elif trial.purpose == "confirmation":
            del self.confirmations[0]
        if repeated is not None:
            state.runs[-1].set_aside = None  # the doubt stands until the run has been repeated
            self.confirmations.append(replace(trial, entry=repeated, confirms=len(state.runs) - 1))
        elif outcome.verdict != "failed" or trial.purpose in ("shape", "moment", "points", "regression"):
            self._count(trial, outcome)  # otherwise the run says nothing about the workload or finding, and is repeated
        if trial.purpose != "flow" and add_findings(state, trial, outcome):
            self.confirmations.append(Trial("confirmation", trial.subject, trial.entry))
        self.points.begin_isolations(trial, outcome)

    def _count(self, trial: Trial, outcome: RunOutcome) -> None:
        """Count a run toward its purpose."""
        state = self.state
        if targeted := [search for search in self._targeted if trial.purpose in search.purposes]:
            targeted[0].record(trial, outcome)
        elif trial.purpose == "regression":
            self._count_regression(trial, outcome)
        elif trial.purpose in ("repetition", "reduction"):
            self._count_version(state.findings[trial.number], trial, outcome)
        elif trial.purpose == "first try":
            has_passed = outcome.verdict == "valid" or _has_only_stale_reads(trial, outcome)
            state.first_tries[trial.shape_key] = "" if has_passed else outcome.reason
        elif trial.purpose == "shape":
            self._count_shape(trial, outcome)
            self._learn(trial, outcome)
        elif trial.purpose == "moment":
            state.moments[trial.number].tried += 1
            state.moments[trial.number].next_reaction = trial.reaction + 1
            self._skip_events_that_need_peers(trial, outcome)

    def with_fewer_clients(self, trial: Trial, outcome: RunOutcome) -> Entry | None:
        """Return the run with fewer clients if it had too many, and if the search may choose their number."""
        stated = self.plans[trial.subject].subject.fixed_keys.get("clients", {})
        may_change = (
            trial.purpose in ("shape", "moment") and "concurrency" not in stated and "require" not in trial.entry
        )
        if not (outcome.is_overloaded and may_change):
            return None
        return with_fewer_clients(trial.entry, 2 * load_entry(trial.entry)[0].replicas)

    def give_back(self, trials: Sequence[Trial]) -> None:
        """Make the next invocation repeat runs that were interrupted, even if later runs of the plan are complete."""
        for trial in trials:
            if trial.purpose == "shape" and not trial.is_first_pass:
                self.state.draws = min(self.state.draws, trial.number)

    def outcome(self, interrupted: bool = False, error_code: int = 0) -> CommandOutcome:
        """Return the outcome of the runs so far, with a tally for each system."""
        tallies = [self.state.tally(number, plan.subject.name) for number, plan in enumerate(self.plans)]
        return conclude(tallies, interrupted, error_code)

    def workloads(self) -> list[tuple[int, str]]:
        """Return a pair of system index and workload name for each workload, unless its first run without faults did
        not pass.
        """
        return [
            (number, workload)
            for number, plan in enumerate(self.plans)
            for workload in plan.subject.workloads
            if not self.state.first_tries.get(f"{number} {workload}")
        ]

    def shape(self, number: int) -> Trial:
        """Return the planned run with this sequence number. The combinations of system and workload take turns."""
        workloads = self.workloads()
        subject, workload = workloads[number % len(workloads)]
        run = self.plans[subject].generate(workload, number // len(workloads))
        return Trial("shape", subject, run.entry, run.shape, number)

    def first_pass(self) -> list[Trial]:
        """Return the runs that remain until every fault pattern has been tried. The systems take turns."""
        passes = []
        for number, plan in enumerate(self.plans):
            runs = plan.first_pass([workload for subject, workload in self.workloads() if subject == number])
            passes.append(
                [
                    Trial("shape", number, run.entry, run.shape, is_first_pass=True, is_opening=run.is_opening)
                    for run in runs
                ]
            )
        trials = [trial for trial in chain(*zip_longest(*passes)) if trial is not None]
        total = Counter(trial.shape_key for trial in trials)
        planned = Counter[str]()
        remaining = []
        for trial in trials:
            key = trial.shape_key
            planned[key] += 1
            if planned[key] > self.state.runs_by_shape.get(key, 0) and key not in self.state.shapes_with_findings:
                remaining.append(trial)
            elif self.state.runs_by_shape.get(key, 0) != 1 or total[key] != 1:
                continue
            elif key in self.state.misses_by_shape:
                remaining.append(replace(trial, entry={**trial.entry, "seeds": trial.entry["seeds"] + 1}))
            elif key in self.state.undecided_shapes and "require" not in trial.entry:
                remaining.append(replace(trial, entry=self.plans[trial.subject].second_try(trial.words, trial.entry)))
        waiting = {trial.subject for trial in remaining if trial.is_opening and not _is_long_outage(trial)}
        for number, plan in enumerate(self.plans):
            if number not in waiting:
                remaining[:0] = catch_up_trials(plan, self.state, number)
        return remaining

    def untried_shapes(self) -> list[tuple[int, str]]:
        """Return the index of the system and the name of each fault pattern that has had no run yet."""
        shapes = [(number, shape) for number, plan in enumerate(self.plans) for shape in plan.shapes]
        tried = {*self.state.runs_by_shape, *self.state.shapes_with_findings}
        return [(number, shape) for number, shape in shapes if f"{number} {shape}" not in tried]

    def targeted_trials(self) -> Iterator[Trial]:
        """Yield the remaining runs of the targeted searches."""
        for search in self._targeted:
            yield from search.trials()

    def first_tries(self) -> Iterator[Trial]:
        """Yield the remaining runs that test whether the client supports a workload."""
        for number, plan in enumerate(self.plans):
            for workload in list(plan.subject.workloads)[1:]:
                if "workloads" not in plan.subject.entry and f"{number} {workload}" not in self.state.first_tries:
                    yield Trial("first try", number, plan.without_faults(workload), workload)

    def value_tests(self) -> Iterator[Trial]:
        """Yield the remaining runs that learn which kinds of value a system accepts."""
        for number, workload in self.workloads():
            plan = self.plans[number]
            if not (plan.needs_values() and workload in plan.workloads_with_varied_values()):
                continue
            results, tests = plan.learned.values.get(workload, {}).values(), plan.learned.value_tests.get(workload, 0)
            if "harmful" in results:
                trial = with_verdict(Trial("values", number, plan.with_all_values(workload, tests > 1), workload))
                if trial.shape_key not in self.state.runs_by_shape:
                    yield trial
            elif tests < _MAX_VALUE_TESTS and (not results or "undecided" in results):
                entry = plan.with_all_values(workload, is_long=tests > 0)
                yield Trial("values", number, {**entry, "recovery_seconds": plan.quiet_seconds}, workload)

    def _shapes(self) -> Iterator[Trial]:
        numbers = range(self.state.draws, self.state.draws + _MAX_SKIPPED)
        for trial in map(self.shape, numbers if self.workloads() else ()):
            is_known = trial.shape_key in self.state.shapes_with_findings
            if not is_known and not why_impossible(trial.entry):
                yield trial

    def _triggered_trials(self) -> Iterator[Trial]:
        """Yield runs that inject a fault at a learned trigger event, in order of priority.

        File events and log events take turns, because a system has about ten times as many kinds of log lines as of
        file changes.
        """
        events = self.state.moments
        tried = {kind: sum(event.tried for event in events if kind in event.trigger) for kind in REACTIONS}

        def order(number: int) -> tuple[int, int, bool, int]:
            event = events[number]
            # Replaced files come first, because replacing a file usually marks a state transition with several steps.
            return tried[_event_kind(event)], event.tried, event.trigger.get("is") != "replaced", event.count

        with_points = {number for number in range(len(self.plans)) if self.points.has_points(number)}
        for number in sorted(range(len(events)), key=order):
            event = events[number]
            if is_from_harness(*event.trigger.values()):  # an earlier version may have saved it
                continue
            if _event_kind(event) == "file" and event.subject in with_points:
                continue
            may_occur = event.keeps_faults or _event_kind(event) == "file"  # without faults few lines are logged
            reactions = REACTIONS[_event_kind(event)] if may_occur and event.count >= _MIN_SIGHTINGS else ()
            for index in range(event.next_reaction, len(reactions)):
                plan = self.plans[event.subject]
                if entry := plan.with_triggered_fault(
                    event.trigger, reactions[index], event.seen_in, event.keeps_faults
                ):
                    yield Trial("moment", event.subject, entry, number=number, reaction=index)

    def _count_shape(self, trial: Trial, outcome: RunOutcome) -> None:
        state = self.state
        key = trial.shape_key
        if not trial.is_first_pass:
            state.draws = max(state.draws, trial.number + 1)
        state.runs_by_shape[key] = state.runs_by_shape.get(key, 0) + 1
        if outcome.verdict == "unknown" and key not in state.undecided_shapes:
            state.undecided_shapes.append(key)
        if outcome.missed_chance:
            state.misses_by_shape[key] = state.misses_by_shape.get(key, 0) + 1

    def _learn(self, trial: Trial, outcome: RunOutcome) -> None:
        if self.plans[trial.subject].subject.explore.triggers == {} or is_value_test(trial.entry):
            return
        known = {tuple(event.trigger.items()): event for event in self.state.moments if event.subject == trial.subject}
        keeps = outcome.verdict != "violation" or _has_only_stale_reads(trial, outcome)
        for key, count in outcome.moments.items():
            if key in known:
                known[key].count += count
                if keeps and not known[key].keeps_faults:
                    known[key].seen_in, known[key].keeps_faults = trial.entry, True
            elif has_room_for(key, known):
                known[key] = SavedTrigger(
                    subject=trial.subject, trigger=dict(key), count=count, seen_in=trial.entry, keeps_faults=keeps
                )
                self.state.moments.append(known[key])

    def _skip_events_that_need_peers(self, trial: Trial, outcome: RunOutcome) -> None:
        """Skip single-replica runs for trigger events that seem to require several replicas.

        This applies after a single-replica run in which the awaited event never occurred. Other events of the same kind
        are skipped if they were learned from the same run as the awaited event, and did not occur either.
        """
        awaited = self.state.moments[trial.number]
        if not REACTIONS[_event_kind(awaited)][trial.reaction].is_alone or not outcome.moments:
            return
        absent = [event for event in self.state.moments if tuple(event.trigger.items()) not in outcome.moments]
        for event in absent if awaited in absent else ():
            if event.seen_in == awaited.seen_in and _event_kind(event) == _event_kind(awaited):
                event.next_reaction = max(event.next_reaction, trial.reaction + 1)

    def _count_regression(self, trial: Trial, outcome: RunOutcome) -> None:
        """Record the repetition of a run that failed before."""
        del self.regressions[:1]
        if outcome.verdict != "violation":
            return
        self.regressions = [other for other in self.regressions if other.number != trial.number]
        for known in self.state.findings:
            if _is_run_of(known, trial) and (sighting := sighting_in(known, trial, outcome)):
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


def with_verdict(value_test: Trial) -> Trial:
    """Return a test of values as an ordinary run, whose crash or stall is a finding."""
    return replace(value_test, purpose="shape", words=f"values of {value_test.words}", is_first_pass=True)


def _is_long_outage(trial: Trial) -> bool:
    return trial.words in SHAPES and SHAPES[trial.words].is_heavy


def _has_only_stale_reads(trial: Trial, outcome: RunOutcome) -> bool:
    """Return whether a violation is so mild that the same workload and faults may still reveal a worse one."""
    return {damage.guarantee for damage in damage_of(trial, outcome)} == {READS_CURRENT}


def _is_run_of(finding: RealFinding, trial: Trial) -> bool:
    return {**finding.best.entry, "seeds": trial.entry["seeds"]} == trial.entry


def _next_version(finding: RealFinding) -> Version | None:
    for change, entry in smaller_versions(finding.best.entry):
        if change not in finding.refused and not why_impossible(entry):
            return Version(entry=entry, change=change)
    return None


def _event_kind(event: SavedTrigger) -> str:
    return "file" if "file" in event.trigger else "log"
