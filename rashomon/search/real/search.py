"""A search on real replicas: records the outcome of each run that `schedule.py` has chosen. It does no I/O."""

from __future__ import annotations

import math
from collections.abc import Sequence
from dataclasses import replace

from rashomon.faults.targets import LEADER
from rashomon.harness.campaign.expectation import Expectation
from rashomon.harness.diagnosis.fault_kinds import PROMOTION, in_order
from rashomon.harness.outcome import CommandOutcome, conclude, settings_of
from rashomon.search.real.accepted import note_accepted
from rashomon.search.real.allowances import combine_allowances
from rashomon.search.real.candidates import with_fewer_clients
from rashomon.search.real.choice import Allowances, RunChoice
from rashomon.search.real.consistency import columns_of, excluded_kinds, failing_kinds, required_kinds
from rashomon.search.real.episodes import expected_seconds
from rashomon.search.real.findings import add_findings
from rashomon.search.real.pattern_search import has_only_stale_reads
from rashomon.search.real.plan import Plan
from rashomon.search.real.schedule import Scheduler
from rashomon.search.real.state import Learned, Run, SearchState
from rashomon.search.real.subject import Entry, Subject
from rashomon.search.real.time_limit import overhead_seconds
from rashomon.search.real.trials import RunOutcome, TargetedSearch, Trial

_TOLERANCE_FACTOR = 1.5
_TOLERANCE_SECONDS = 2.0
"""Election timeouts are random, and a run has more load than the measurement had."""


class Search(Scheduler):
    """Chooses the next run on real replicas, and updates the `SearchState` with the outcome of each run."""

    def __init__(self, subjects: Sequence[Subject], state: SearchState, regressions: Sequence[Trial] = ()) -> None:
        plans = [
            Plan(subject, state.seed, state.exchanges.get(number, ()), state.learned.setdefault(number, Learned()))
            for number, subject in enumerate(subjects)
        ]
        state.expectations = [Expectation.from_spec(subject.cases[0]) for subject in subjects]
        state.fault_kinds = {number: columns_of(plan) for number, plan in enumerate(plans)}
        state.unknown_kinds = {number: in_order(failing_kinds(plan.subject)) for number, plan in enumerate(plans)}
        state.excluded_kinds = {number: excluded_kinds(plan) for number, plan in enumerate(plans)}
        super().__init__(subjects, plans, state, regressions)
        self.has_occurred_by_entry: dict[str, bool] = {}
        """For the entries of `accept` that this invocation has matched, or whose finding it has repeated in a valid run."""
        self._note_first_pass()
        for number in range(len(plans)):
            self.patterns.reopen(number)
        self._note_first_pass()

    @classmethod
    def is_finished(cls, subjects: Sequence[Subject], state: SearchState) -> bool:
        """Return whether a saved search has no run left that it has not executed before."""
        search = cls(subjects, state.model_copy(deep=True))
        search.flows.skip_earlier_runs()
        return search.next_trial() is None

    def campaign_of(self, trial: Trial) -> Entry:
        return self.subjects[trial.subject].campaign(trial.choice)

    def record(self, trial: Trial, outcome: RunOutcome) -> None:
        """Record the outcome of a run."""
        state, learned = self.state, self.plans[trial.subject].learned
        self.confirmations.remove(trial)
        seconds = outcome.seconds or expected_seconds(trial.choice)
        state.seconds_by_subject[trial.subject] = state.seconds_by_subject.get(trial.subject, 0.0) + seconds
        if trial.purpose == "values":
            self.patterns.record(trial, outcome)
            return
        if trial.purpose == "shape" and outcome.cluster_seconds is not None:
            learned.cluster_seconds = min(outcome.cluster_seconds, learned.cluster_seconds or math.inf)
        learned.changes_files |= outcome.has_changed_files
        learned.outlasts_clean_stops |= outcome.has_forced_stop
        if learned.has_leader is None and outcome.guarantees and outcome.guarantees.leaders:
            learned.has_leader = outcome.guarantees.leaders == [LEADER]
            self._plan_again(trial.subject)
        state.reached_points = sorted({*state.reached_points, *outcome.points.reached})
        names = ("verdict", "reason", "folder", "overhead_seconds", "guarantees", "doubted")
        outcome_fields = {name: getattr(outcome, name) for name in names}
        outcome_fields["anomalies"] = outcome.confirmed_anomalies
        outcome_fields["set_aside"] = "failed" if outcome.verdict == "failed" else outcome.set_aside
        case = self.case_of(trial)
        is_slowed = outcome.is_overloaded or case.needs_sync_tracing
        if trial.purpose == "shape" and not is_slowed and PROMOTION not in trial.choice.fault_kinds:
            outcome_fields["contradiction"] = correct_waits(learned, trial, outcome)
        settings = [*settings_of(case, self.subjects[trial.subject].explore.options)]
        state.runs.append(
            Run(subject=trial.subject, purpose=trial.purpose, case=case.case, settings=settings, **outcome_fields)
        )
        repeated = trial.choice if outcome.set_aside == "load" else None
        if smaller := self.with_fewer_clients(trial, outcome):
            fewer = smaller.load.concurrency
            if not case.needs_sync_tracing:  # tracing slows the replicas down
                learned.max_clients = min(fewer, learned.max_clients or fewer)
            repeated = smaller if outcome.verdict == "unknown" else repeated
        is_repeated = self.confirmations.record(trial, outcome, repeated)
        # Another failed run says nothing about its workload or finding, so its source proposes it again.
        is_counted = outcome.verdict != "failed" or trial.purpose in ("shape", "points", "regression")
        if is_counted and not is_repeated:
            self._count(trial, outcome)
        if trial.purpose != "flow" and add_findings(state, trial, outcome):
            self.confirmations.add(Trial("confirmation", trial.subject, trial.choice, number=len(state.runs) - 1))
        self._note_accepted(trial, outcome)
        if (outcome.verdict == "violation" or outcome.has_accepted) and outcome.allowances != Allowances():
            learned.allowances = combine_allowances(
                self.subjects[trial.subject], learned.allowances, outcome.allowances
            )
            self._plan_again(trial.subject)
            may_hide_others = not (is_repeated or has_only_stale_reads(trial, outcome))
            if learned.allowances != trial.choice.allowances and may_hide_others:
                self.patterns.try_again(trial, outcome)
        self.repeats.note_suspects(trial, outcome)
        self.confirmations.drop_known()
        self._note_first_pass()

    def _note_first_pass(self) -> None:
        """Store what the search lacks for a pass, so that readers of the state come to the same verdict."""
        state = self.state
        state.required_kinds = dict(enumerate(map(required_kinds, self.plans)))
        state.first_pass_seconds_left = sum(
            expected_seconds(trial.choice, state.learned[trial.subject].failover_seconds or 0.0)
            + overhead_seconds(state, trial.subject)
            for trial in self.patterns.openings()
        )

    def _note_accepted(self, trial: Trial, outcome: RunOutcome) -> None:
        note_accepted(self.state, trial, outcome)
        if trial.purpose == "regression" and outcome.verdict == "valid" and outcome.faults_took_effect:
            self.has_occurred_by_entry.setdefault(trial.words, False)
        for damage in outcome.guarantees.accepted if outcome.guarantees else ():
            self.has_occurred_by_entry[damage.entry] = True
            pattern = replace(trial, words=trial.choice.faults_name)
            is_pattern = pattern.words in self.plans[trial.subject].pattern_names
            if (
                damage.entry == trial.words
                and is_pattern
                and pattern.pattern_key not in self.state.shapes_with_findings
            ):
                self.state.shapes_with_findings.append(pattern.pattern_key)  # the repeat stands in for its runs

    def _plan_again(self, subject: int) -> None:
        state = self.state
        exchanges = state.exchanges.get(subject, ())
        self.plans[subject] = Plan(self.subjects[subject], state.seed, exchanges, state.learned[subject])

    def _count(self, trial: Trial, outcome: RunOutcome) -> None:
        """Count a run toward its purpose."""
        source: TargetedSearch
        for source in (self.rechecks, self.repeats, self.flows, self.steps, self.points, self.patterns):
            if trial.purpose in source.purposes:
                source.record(trial, outcome)

    def with_fewer_clients(self, trial: Trial, outcome: RunOutcome) -> RunChoice | None:
        """Return the run with fewer clients if it had too many, and if the search may choose their number."""
        stated = self.subjects[trial.subject].stated_clients
        may_change = trial.purpose == "shape" and "concurrency" not in stated and not trial.choice.has_limits
        if not (outcome.is_overloaded and may_change):
            return None
        return with_fewer_clients(trial.choice, 2 * self.case_of(trial).replicas)

    def outcome(self, interrupted: bool = False, error_code: int = 0) -> CommandOutcome:
        """Return the outcome of the runs so far, with a tally for each system."""
        tallies = [self.state.tally(number, plan.subject.name) for number, plan in enumerate(self.plans)]
        return conclude(tallies, interrupted, error_code)


def correct_waits(learned: Learned, trial: Trial, outcome: RunOutcome) -> str:
    """Make later runs wait longer if this one contradicts a time. Return a sentence about that, or an empty string."""
    expected = learned.failover_seconds
    if (seconds := outcome.failover_seconds) and _exceeds(seconds, expected):
        learned.failover_seconds = seconds
        instead = f"instead of {expected:g} s" if expected else "although none was measured"
        return f"A failover took {seconds:.1f} s {instead}, so later faults of the leader last longer."
    # Outside the opening, other faults may rightly prevent a failover.
    if expected and trial.is_opening and not seconds and _exceeds(outcome.seconds_without_failover, expected):
        missed = f"No replica took over within {outcome.seconds_without_failover:.0f} s"
        if learned.needs_settling:
            learned.failover_seconds, learned.needs_settling = 0.0, False
            return f"{missed} either, so later runs do not wait for a failover."
        learned.failover_seconds, learned.needs_settling = round(outcome.seconds_without_failover, 1), True
        return f"{missed}, although {expected:g} s were measured, so later faults of the leader begin later and last longer."
    if outcome.recovery_seconds > learned.recovery_seconds / 2:
        learned.restart_seconds = outcome.recovery_seconds
        return f"The recovery took {outcome.recovery_seconds:.0f} s, so later runs wait {learned.recovery_seconds} s for it."
    return ""


def _exceeds(seconds: float, expected: float | None) -> bool:
    return seconds > _TOLERANCE_FACTOR * (expected or 0.0) + _TOLERANCE_SECONDS
