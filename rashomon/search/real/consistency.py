"""Decides which kinds of fault a search can use and has to use. They are the columns of its consistency report."""

from __future__ import annotations

from rashomon.harness.diagnosis.fault_kinds import (
    NO_FAULT,
    RESTART,
    USUAL_KINDS,
    in_order,
    kind_of_fault,
    planned_kinds,
)
from rashomon.harness.mappings import without_keys
from rashomon.harness.workloads import WORKLOADS
from rashomon.search.real.failed_restart import why_no_restart
from rashomon.search.real.plan import Plan
from rashomon.search.real.playbook import PATTERNS
from rashomon.search.real.subject import Subject


def failing_kinds(subject: Subject) -> dict[str, str]:
    """Return the kinds of fault that the campaign allows and `failed_restart` prevents, each with the reason."""
    if "faults" in subject.entry:
        names = (choice.fault for case in subject.cases for choice in case.nemesis.choices)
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
    return without_keys(reasons, planned) | failing_kinds(plan.subject)
