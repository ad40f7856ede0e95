"""Adds an opening run for each kind of fault under which no replica has had to catch up yet.

The opening hits the leader, and a system without failover takes no writes meanwhile. These runs hit a follower instead, or
each replica in turn if the leader is unknown. They fill the row "replicas recover" of the consistency report. If the
leader is unknown, they also make sure that it is hit.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence

from rashomon.harness.checkers.guarantees import REPLICAS_RECOVER
from rashomon.harness.diagnosis.cell_evidence import SPARED_LEADER
from rashomon.harness.diagnosis.held_rules import REACHED_DATA
from rashomon.harness.explore.real.plan import Plan
from rashomon.harness.explore.real.playbook import (
    CATCH_UP_RUNS,
    FaultPattern,
    Faults,
    longest_seconds,
)
from rashomon.harness.explore.real.state import SearchState
from rashomon.harness.explore.real.trials import Trial
from rashomon.harness.history.counts import LEADER_HITS, MISSED_WRITES
from rashomon.harness.run_result import RunGuarantees
from rashomon.harness.systems.routers import members_behind_routers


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
