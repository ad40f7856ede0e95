"""Proposes the runs of the fault patterns, and the runs without faults on which they depend.

The *first pass* lasts until every pattern has been tried. A pattern whose run had no verdict, or missed its chance to see a
first stale read, is repeated once. Randomized runs follow.

This module also adds an opening run for each kind of fault under which no replica has had to catch up yet.

The opening hits the leader, and a system without failover takes no writes meanwhile. These runs hit a follower instead, or
each replica in turn if the leader is unknown. They fill the row "replicas recover" of the consistency report. If the
leader is unknown, they also make sure that it is hit.

This module also adds a run for each kind of fault under which a guarantee has held on thin evidence.

The run repeats a fault pattern of that kind, but lets the clients work for longer before its first fault.
"""

from __future__ import annotations

import math
from collections import Counter
from collections.abc import Collection, Hashable, Iterator, Sequence
from dataclasses import replace
from itertools import chain, takewhile, zip_longest

from rashomon.harness.checkers.guarantees import READS_CURRENT, REPLICAS_RECOVER
from rashomon.harness.diagnosis.cell_evidence import SPARED_LEADER, faults_in_plural, needs_more_work
from rashomon.harness.diagnosis.held_rules import REACHED_DATA
from rashomon.harness.explore.real.ballast_runs import ballast_trials
from rashomon.harness.explore.real.consistency import table_of_search
from rashomon.harness.explore.real.findings import damage_of
from rashomon.harness.explore.real.plan import Plan
from rashomon.harness.explore.real.playbook import (
    BALLAST_RUN,
    CATCH_UP_RUNS,
    PATTERNS,
    FaultPattern,
    Faults,
    longest_seconds,
)
from rashomon.harness.explore.real.stages import (
    completed_patterns,
    has_plain_schedule,
    with_later_patterns,
    with_longer_start,
)
from rashomon.harness.explore.real.state import Purpose, SearchState
from rashomon.harness.explore.real.trials import RunOutcome, Trial
from rashomon.harness.history.counts import LEADER_HITS, MISSED_WRITES
from rashomon.harness.run_result import RunGuarantees
from rashomon.harness.systems.routers import members_behind_routers

_MAX_VALUE_TESTS = 2
_MAX_SKIPPED = 100  # consecutive planned runs that may be skipped because their pattern already has a finding

_EXTRA_SECONDS = 8


class PatternSearch:
    """The `TargetedSearch` for the runs of each system's `Plan`."""

    purposes: tuple[Purpose, ...] = ("shape", "first try", "values")

    def __init__(self, plans: Sequence[Plan], state: SearchState) -> None:
        self._plans = plans
        self._state = state
        self._first_passes: dict[Hashable, list[Trial]] = {}
        for subject in range(len(plans)) if len(plans) > 1 else ():
            state.draws_by_subject.setdefault(subject, state.draws)

    def workloads(self) -> list[tuple[int, str]]:
        """Return a pair of system index and workload name for each workload, unless its first run without faults did
        not pass.
        """
        return [
            (number, workload)
            for number, plan in enumerate(self._plans)
            for workload in plan.subject.workloads
            if not self._state.first_tries.get(f"{number} {workload}")
        ]

    def randomized(self, number: int) -> Trial:
        """Return the planned run with this sequence number. The combinations of system and workload take turns."""
        workloads = self.workloads()
        subject, workload = workloads[number % len(workloads)]
        run = self._plans[subject].generate(workload, number // len(workloads))
        return Trial("shape", subject, run.choice, run.pattern, number)

    def first_pass(self) -> list[Trial]:
        """Return the runs that remain until every fault pattern has been tried. The systems take turns."""
        passes = map(self._planned_trials, range(len(self._plans)))
        trials = [trial for trial in chain(*zip_longest(*passes)) if trial is not None]
        total = Counter(trial.pattern_key for trial in trials)
        planned = Counter[str]()
        with_stale_reads = {finding.subject for finding in self._state.findings if finding.guarantee == READS_CURRENT}
        remaining = []
        for trial in trials:
            key = trial.pattern_key
            planned[key] += 1
            if planned[key] > self._state.runs_by_shape.get(key, 0) and key not in self._state.shapes_with_findings:
                remaining.append(trial)
            elif self._state.runs_by_shape.get(key, 0) != 1 or total[key] != 1:
                continue
            elif key in self._state.misses_by_shape and trial.subject not in with_stale_reads:
                remaining.append(replace(trial, choice=replace(trial.choice, seed=trial.choice.seed + 1)))
            elif key in self._state.undecided_shapes and not trial.choice.has_limits:
                remaining.append(
                    replace(trial, choice=self._plans[trial.subject].second_try(trial.words, trial.choice))
                )
        # A run with many stages can leave as many second tries, which must not keep the other patterns waiting.
        shared = {f"{run.subject} {name}" for run in self._state.runs if run.patterns[1:] for name in run.patterns}
        earlier = self._state.earlier_runs_by_shape
        remaining.sort(key=lambda trial: 0 if trial.is_opening else earlier.get(trial.pattern_key, 0))
        remaining.sort(key=lambda trial: trial.pattern_key in shared and not trial.is_opening)
        waiting = {trial.subject for trial in remaining if trial.is_opening and not _is_long_outage(trial)}
        for number, plan in enumerate(self._plans):
            if number not in waiting:
                remaining[:0] = catch_up_trials(plan, self._state, number)
        return remaining

    def _planned_trials(self, subject: int) -> list[Trial]:
        """Return the whole first pass of a system. It is slow to generate, and changes only with what was learned."""
        plan = self._plans[subject]
        workloads = tuple(workload for number, workload in self.workloads() if number == subject)
        key = (plan, workloads, plan.learned.model_dump_json(exclude={"cluster_seconds"}))
        if key not in self._first_passes:
            self._first_passes[key] = [
                Trial("shape", subject, run.choice, run.pattern, is_first_pass=True, is_opening=run.is_opening)
                for run in plan.first_pass(workloads)
            ]
        return self._first_passes[key]

    def untried_patterns(self) -> list[tuple[int, str]]:
        """Return the index of the system and the name of each fault pattern that has had no run yet."""
        patterns = [(number, pattern) for number, plan in enumerate(self._plans) for pattern in plan.pattern_names]
        tried = {*self._state.runs_by_shape, *self._state.shapes_with_findings}
        return [(number, pattern) for number, pattern in patterns if f"{number} {pattern}" not in tried]

    def of_untried_patterns(self) -> list[Trial]:
        return [trial for trial in self.first_pass() if trial.pattern_key not in self._state.runs_by_shape]

    def neglected(self) -> Iterator[Trial]:
        """Yield the runs that earlier searches have had least often, and the tests before them."""
        earlier = self._state.earlier_runs_by_shape
        trials = sorted(self.of_untried_patterns() if earlier else (), key=lambda run: earlier.get(run.pattern_key, 0))
        if trials and not trials[0].is_opening:
            yield from chain(self.first_tries(), self.value_tests())
        yield from trials

    def with_ballast(self) -> Iterator[Trial]:
        for number, plan in enumerate(self._plans):
            yield from ballast_trials(plan, self._state, number)

    def of_thin_cells(self) -> Iterator[Trial]:
        for number, plan in enumerate(self._plans):
            yield from strengthening_trials(plan, self._state, number, self._planned_trials(number))

    def openings(self) -> list[Trial]:
        return [trial for trial in self.first_pass() if trial.is_opening]

    def repeated_failovers(self) -> list[Trial]:
        """Return the opening runs that repeat the first pattern of a system, once its first run has been recorded."""
        return [
            trial
            for trial in self.openings()
            if trial.words == self._plans[trial.subject].pattern_names[0]
            if trial.pattern_key in self._state.runs_by_shape
        ]

    def openings_unless_long_outage_is_next(self) -> Iterator[Trial]:
        """Yield the remaining opening runs up to the long outage, or all of them once it has run."""
        return takewhile(lambda trial: not _is_long_outage(trial), self.openings())

    def first_tries(self) -> Iterator[Trial]:
        """Yield the remaining runs that test whether the client supports a workload."""
        for number, plan in enumerate(self._plans):
            for workload in list(plan.subject.workloads)[1:]:
                if "workloads" not in plan.subject.entry and f"{number} {workload}" not in self._state.first_tries:
                    yield Trial("first try", number, plan.without_faults(workload), workload)

    def value_tests(self) -> Iterator[Trial]:
        """Yield the remaining runs that learn which kinds of value a system accepts."""
        for number, workload in self.workloads():
            plan = self._plans[number]
            if not (plan.needs_values() and workload in plan.workloads_with_varied_values()):
                continue
            results, tests = plan.learned.values.get(workload, {}).values(), plan.learned.value_tests.get(workload, 0)
            if "harmful" in results:
                trial = with_verdict(Trial("values", number, plan.with_all_values(workload, tests > 1), workload))
                if trial.pattern_key not in self._state.runs_by_shape:
                    yield trial
            elif tests < _MAX_VALUE_TESTS and (not results or "undecided" in results):
                choice = plan.with_all_values(workload, is_long=tests > 0)
                yield Trial("values", number, replace(choice, recovery_seconds=plan.quiet_seconds), workload)

    def trials(self) -> Iterator[Trial]:
        """Yield the next randomized runs."""
        for trial in chain.from_iterable(map(self._randomized_trials, range(len(self._plans)))):
            is_known = trial.pattern_key in self._state.shapes_with_findings
            if not is_known and not self._plans[trial.subject].subject.why_impossible(trial.choice):
                yield trial

    def _randomized_trials(self, subject: int) -> Iterator[Trial]:
        workloads = self.workloads()
        first = self._state.draws_by_subject.get(subject, self._state.draws)
        for number in range(first, first + _MAX_SKIPPED) if workloads else ():
            if workloads[number % len(workloads)][0] == subject:
                yield self.randomized(number)

    def give_back(self, trials: Sequence[Trial]) -> None:
        """Make the next invocation repeat runs that were interrupted, even if later runs of the plan are complete."""
        for trial in trials:
            if trial.purpose == "shape" and not trial.is_first_pass:
                self._state.draws = min(self._state.draws, trial.number)
                if trial.number < self._state.draws_by_subject.get(trial.subject, 0):
                    self._state.draws_by_subject[trial.subject] = trial.number

    def record(self, trial: Trial, outcome: RunOutcome) -> None:
        if trial.purpose == "values":
            learned = self._plans[trial.subject].learned
            learned.values[trial.words] = outcome.acceptance or learned.values.get(trial.words, {})
            learned.value_tests[trial.words] = learned.value_tests.get(trial.words, 0) + 1
        elif trial.purpose == "first try":
            has_passed = outcome.verdict == "valid" or has_only_stale_reads(trial, outcome)
            self._state.first_tries[trial.pattern_key] = "" if has_passed else outcome.reason
        else:
            for tried in tried_patterns(trial, outcome):
                self._count_pattern(tried, outcome if tried is trial else replace(outcome, missed_chance=""))

    def try_again(self, trial: Trial, outcome: RunOutcome) -> None:
        """Take back the count of a run's patterns, because its finding may have hidden what they do."""
        state = self._state
        keys = [tried.pattern_key for tried in tried_patterns(trial, outcome)]
        state.runs_by_shape = dict(Counter(state.runs_by_shape) - Counter(keys))
        state.shapes_with_findings = [key for key in state.shapes_with_findings if key not in keys]

    def with_later_patterns(self, trial: Trial, running: Collection[Trial], seconds_left: float) -> Trial:
        """Return the first run of a pattern with other untried patterns as its later stages, if that saves time."""
        busy = {key for other in running for key in other.pattern_keys}
        untried = [other for other in self.of_untried_patterns() if other.pattern_key not in busy]
        if trial not in untried:
            return trial
        return with_later_patterns(self._plans[trial.subject], trial, untried, seconds_left)

    def _count_pattern(self, trial: Trial, outcome: RunOutcome) -> None:
        state = self._state
        key = trial.pattern_key
        if not trial.is_first_pass:
            state.draws = max(state.draws, trial.number + 1)
            if trial.number >= state.draws_by_subject.get(trial.subject, math.inf):
                state.draws_by_subject[trial.subject] = trial.number + 1
        state.runs_by_shape[key] = state.runs_by_shape.get(key, 0) + 1
        deserves_second_try = outcome.verdict == "unknown" and outcome.set_aside != "untracked"
        if deserves_second_try and key not in state.undecided_shapes:
            state.undecided_shapes.append(key)
        if trial.words == BALLAST_RUN:
            self._plans[trial.subject].learned.ballast = outcome.ballast
        if outcome.missed_chance:
            state.misses_by_shape[key] = state.misses_by_shape.get(key, 0) + 1


def tried_patterns(trial: Trial, outcome: RunOutcome) -> list[Trial]:
    """Return the runs of single patterns that a run stands for. It may have ended before its later stages."""
    return [trial, *completed_patterns(trial, outcome.injections)] if trial.purpose == "shape" else []


def with_verdict(value_test: Trial) -> Trial:
    """Return a test of values as an ordinary run, whose crash or stall is a finding."""
    return replace(value_test, purpose="shape", words=f"values of {value_test.words}", is_first_pass=True)


def _is_long_outage(trial: Trial) -> bool:
    return trial.words in PATTERNS and PATTERNS[trial.words].is_heavy


def has_only_stale_reads(trial: Trial, outcome: RunOutcome) -> bool:
    """Return whether a violation is so mild that the same workload and faults may still reveal a worse one."""
    return {damage.guarantee for damage in damage_of(trial, outcome)} == {READS_CURRENT}


def catch_up_trials(plan: Plan, state: SearchState, subject: int) -> Iterator[Trial]:
    """Yield the remaining runs for the system with the index `subject`."""
    results = [run.guarantees for run in state.runs if run.subject == subject and run.guarantees]
    for kind, run in CATCH_UP_RUNS.items():
        has_leader = "leader" not in plan.missing_roles
        is_needed = _needs_follower(results, kind) or (not has_leader and _may_have_spared_leader(results, kind))
        if f"{subject} {run.name}" in state.runs_by_shape or not is_needed:
            continue
        stages = run.stages if has_leader else _in_turn(run.stages[-1], _replicas_of(plan))
        name = run.name if has_leader else run.name_without_leader
        if choice := plan.with_pattern(name, _as_pattern(stages)):
            yield Trial("shape", subject, choice, run.name, is_first_pass=True, is_opening=True)


def _needs_follower(results: Sequence[RunGuarantees], kind: str) -> bool:
    """Return whether no replica has had to catch up, and a run has shown that this takes another target."""
    cell = (REPLICAS_RECOVER, kind)
    tests = [test for result in results for test in result.tests if (test.guarantee, test.faults) == cell]
    missed = [test for result in results for test in result.missed if (test.guarantee, test.faults) == cell]
    damage = [item for result in results for item in result.damage if item.guarantee == REPLICAS_RECOVER]
    decided = (test.met for test in tests if test.outcome != "unknown")
    if any(not (met and met.is_zero(MISSED_WRITES)) for met in decided) or any(kind in item.faults for item in damage):
        return False
    reasons = {test.reason for test in tests} | {test.reason for test in missed}
    has_zero = any(kind in result.met and result.met[kind].is_zero(MISSED_WRITES) for result in results)
    return has_zero or not reasons.isdisjoint((MISSED_WRITES, REACHED_DATA.name))


def _may_have_spared_leader(results: Sequence[RunGuarantees], kind: str) -> bool:
    """Return whether a guarantee has held only in runs that did not hit each replica."""
    held = [test for result in results for test in result.tests if test.faults == kind and test.outcome == "held"]
    spared = {test.guarantee for test in held if test.met and SPARED_LEADER.limits(test.guarantee, kind, test.met)}
    return bool(spared - {test.guarantee for test in held if test.met and test.met[LEADER_HITS]})


def _replicas_of(plan: Plan) -> Sequence[str]:
    case = plan.subject.case(plan.without_faults(plan.subject.first_workload))
    return members_behind_routers(plan.subject.system, case)


def _in_turn(stage: Faults, replicas: Sequence[str]) -> list[Faults]:
    return [{fault: {**options, "target": replica} for fault, options in stage.items()} for replica in replicas]


def _as_pattern(stages: Sequence[Faults]) -> FaultPattern:
    first, *later = stages
    faults = {
        fault: {name: value for name, value in options.items() if name != "for_seconds"}
        for fault, options in first.items()
    }
    return FaultPattern(faults, longest_seconds(first), later)


def strengthening_trials(plan: Plan, state: SearchState, subject: int, planned: Sequence[Trial]) -> Iterator[Trial]:
    """Yield the remaining runs for the system with the index `subject`. `planned` is its first pass."""
    table = table_of_search(state, subject, "")
    for row in table.rows if table else ():
        for cell in row.cells:
            name = f"{faults_in_plural(cell.faults)} after more operations"
            if f"{subject} {name}" in state.runs_by_shape or cell.met is None:
                continue
            if not needs_more_work(row.guarantee, cell.faults, cell.met):
                continue
            earned = _patterns_that_held(state, subject, row.guarantee, cell.faults)
            similar = (
                trial for trial in planned if has_plain_schedule(trial) and cell.faults in trial.choice.fault_kinds
            )
            for trial in sorted(similar, key=lambda trial: trial.words not in earned):
                choice = with_longer_start(trial.choice, _EXTRA_SECONDS)
                is_possible = choice.seconds <= plan.subject.max_seconds and not plan.subject.why_impossible(choice)
                if is_possible and trial.pattern_key not in state.shapes_with_findings:
                    yield Trial("shape", subject, replace(choice, seed=choice.seed + 1), name, is_first_pass=True)
                    break


def _patterns_that_held(state: SearchState, subject: int, guarantee: str, kind: str) -> set[str]:
    return {
        pattern
        for run in state.runs
        if run.subject == subject and run.guarantees
        if any(
            (test.guarantee, test.faults, test.outcome) == (guarantee, kind, "held") for test in run.guarantees.tests
        )
        for pattern in run.patterns
    }
