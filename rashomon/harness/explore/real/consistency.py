"""Builds the consistency report of a search on real replicas from its saved state."""

from __future__ import annotations

from dataclasses import replace
from pathlib import PurePath

from rashomon.harness.diagnosis.consistency import ConsistencyTable, TableBuilder
from rashomon.harness.diagnosis.fault_kinds import (
    NO_FAULT,
    RESTART,
    USUAL_KINDS,
    in_order,
    kind_of_fault,
    planned_kinds,
)
from rashomon.harness.explore.real.allowances import describe_allowances, weakened_guarantees
from rashomon.harness.explore.real.failed_restart import why_no_restart
from rashomon.harness.explore.real.plan import Plan
from rashomon.harness.explore.real.playbook import PATTERNS
from rashomon.harness.explore.real.state import Learned, SearchState
from rashomon.harness.explore.real.subject import Subject
from rashomon.harness.workloads import WORKLOADS


def failing_kinds(subject: Subject) -> dict[str, str]:
    """Return the kinds of fault that the campaign allows and `failed_restart` prevents, each with the reason."""
    if "faults" in subject.entry:
        names = (choice.fault for case in subject.cases for stream in case.nemesis.streams for choice in stream.choices)
        faults = [(name, options) for name in dict.fromkeys(names) for options in subject.declared_options(name)]
    else:
        faults = [(name, {**options}) for pattern in PATTERNS.values() for name, options in pattern.faults.items()]
    return {
        kind_of_fault(name, bool(options.get("power"))): f"{reason}."
        for name, options in faults
        if (reason := why_no_restart(subject.system, name, {"target": "all", **options}))
    }


def kinds_of_patterns(plan: Plan) -> list[str]:
    return in_order(kind for pattern in plan.pattern_names for kind in plan.kinds_of(pattern))


def _usable_kinds(plan: Plan) -> set[str]:
    return {*kinds_of_patterns(plan)}.union(*map(planned_kinds, plan.subject.cases))


def required_kinds(plan: Plan) -> list[str]:
    """Return the kinds of fault that have to take effect. Only the runs of a workload with a model record that."""
    kinds = _usable_kinds(plan) if plan.subject.campaign_faults else {*kinds_of_patterns(plan)}
    if plan.learned.outlasts_clean_stops:
        kinds.discard(RESTART)
    return in_order(kinds) if any(WORKLOADS[name].model for name in plan.subject.workloads) else []


def columns_of(plan: Plan) -> list[str]:
    return in_order([*USUAL_KINDS, *kinds_of_patterns(plan), *failing_kinds(plan.subject)])


def excluded_kinds(plan: Plan) -> dict[str, str]:
    """Return the columns that no run will fill, each with the reason and what to change."""
    planned = {NO_FAULT, *_usable_kinds(plan)}
    reasons = dict.fromkeys(USUAL_KINDS, "The search may not use such a fault. Add one to the campaign's `faults`.")
    for pattern, reason in plan.reason_by_skipped_pattern.items():
        reasons |= dict.fromkeys(plan.kinds_of(pattern), f"The search has skipped such faults: {reason}.")
    return {kind: reason for kind, reason in reasons.items() if kind not in planned} | failing_kinds(plan.subject)


def table_of_search(state: SearchState, subject: int, system: str) -> ConsistencyTable | None:
    """Return the table of one system, or None if none of its runs has a workload that the table describes."""
    builder = TableBuilder(system, set(state.fault_kinds.get(subject, ())), state.excluded_kinds.get(subject, {}))
    allowances = state.learned.get(subject, Learned()).allowances
    builder.weakened = weakened_guarantees(allowances)
    for run in (run for run in state.runs if run.subject == subject):
        builder.add_tests(run.verdict, run.guarantees, PurePath(run.folder).name if run.count == 1 else "", run.count)
        for damage in run.doubted:
            builder.add_doubt(damage)
    for number, finding in state.distinct_findings().items():
        for sighting in finding.sightings if finding.subject == subject else ():
            builder.add_finding(f"finding {number + 1}", sighting, PurePath(finding.folder).name)
    for earlier in state.earlier_findings:
        finding = earlier.finding
        for sighting in finding.sightings if earlier.is_pending and finding.subject == subject else ():
            builder.add_finding(f"earlier finding {earlier.number + 1}", sighting, PurePath(finding.folder).name)
    table = builder.build(state.tally(subject))
    return table and replace(table, advice=(*describe_allowances(allowances), *table.advice))
