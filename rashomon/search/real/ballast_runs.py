"""Proposes the run that fills a store with ballast and then restarts it, and learns how much the store keeps.

Only that much is written between crashes (`point_runs.py`), where eviction could not be told from loss.
"""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import replace

from rashomon.harness.workloads import WORKLOADS
from rashomon.search.real.choice import BALLAST_MIB
from rashomon.search.real.plan import Plan
from rashomon.search.real.playbook import BALLAST_PATTERNS, BALLAST_RUN, POINT_RUNS
from rashomon.search.real.state import SearchState
from rashomon.search.real.trials import Trial

_MIN_MIB = 4  # the runs with long values write that much anyway
_MAX_RUNS = 2
_SAFE_SHARE = 0.9  # the workload needs room too


def ballast_trials(plan: Plan, state: SearchState, subject: int) -> Iterator[Trial]:
    """Yield the run if it is still due. If the store has refused more data, it is repeated with half as much."""
    runs = state.runs_by_shape.get(f"{subject} {BALLAST_RUN}", 0)
    workload = plan.subject.first_workload
    if runs >= _MAX_RUNS or plan.learned.values.get(workload, {}).get("64-kib") != "accepted":
        return
    mib = plan.subject.explore.ballast_mib
    if record := plan.learned.ballast:
        mib = record.mib // 2 if record.end == "refused" and record.mib >= _MIN_MIB else 0
    choices = (plan.with_pattern(BALLAST_RUN, pattern) for pattern in BALLAST_PATTERNS if mib)
    choice = next(filter(None, choices), None)
    if choice is None or BALLAST_MIB in choice.workload_options:  # the campaign has chosen the ballast of all runs
        return
    choice = choice.with_ballast(mib)
    if works_alone(state, subject):
        choice = replace(choice, replicas=1, load=replace(choice.load, dedicated_readers=False))
    if not plan.subject.why_impossible(choice):
        yield Trial("shape", subject, choice, BALLAST_RUN, is_first_pass=True)


def is_ballast_ahead(plan: Plan, state: SearchState, subject: int) -> bool:
    """Return whether the run is due, or waits only for the test of values."""
    workload = plan.subject.first_workload
    if workload in plan.learned.values:
        return any(ballast_trials(plan, state, subject))
    takes_ballast = (
        workload in plan.workloads_with_varied_values() and BALLAST_MIB in WORKLOADS[workload].Options.model_fields
    )
    if not (takes_ballast and plan.needs_values() and plan.subject.explore.ballast_mib):
        return False
    return any(plan.with_pattern(BALLAST_RUN, pattern) for pattern in BALLAST_PATTERNS)


def works_alone(state: SearchState, subject: int) -> bool:
    """Return whether a single replica has worked. It needs less room than a cluster, and no peer hides its damage."""
    progress = (state.point_runs.get(f"{subject} {name}") for name, run in POINT_RUNS.items() if run.is_alone)
    return any(known.coverage.tried and known.has_passed for known in progress if known)


def mib_between_crashes(plan: Plan, state: SearchState, subject: int) -> int:
    """Return how much ballast a run with crash points may write."""
    record = plan.learned.ballast
    if record is None or record.end in ("refused", "vanished", "stopped") or record.mib < _MIN_MIB:
        return 0
    return 0 if f"{subject} {BALLAST_RUN}" in state.shapes_with_findings else int(record.mib * _SAFE_SHARE)
