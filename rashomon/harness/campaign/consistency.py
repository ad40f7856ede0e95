"""Applies the `consistency` that a system promises to the workloads and checkers of its cases."""

from __future__ import annotations

from collections.abc import Collection

from rashomon.harness.campaign.checks import checker_names
from rashomon.harness.checkers.linearizable import Linearizable
from rashomon.harness.sources import short_name
from rashomon.harness.spec.run import RunSpec
from rashomon.harness.systems.by_name import make_system
from rashomon.harness.systems.system import EVENTUAL, System
from rashomon.harness.workloads import WORKLOADS
from rashomon.harness.yaml_document import validation_error


def workload_for_promise(system: System, name: str) -> str | None:
    """Return the workload that tests the same operations as `name` against the system's promise, or None if there is none."""
    workload = WORKLOADS[name]
    if system.consistency != EVENTUAL or Linearizable.name not in workload.checkers or workload.eventual_checker:
        return name
    return workload.eventual_workload or None


def with_promised_checkers(case: RunSpec, system: System) -> RunSpec:
    """Replace `linearizable` among the default checkers of an eventually consistent system, or reject the workload."""
    workload = WORKLOADS[case.workload.name]
    defaults = workload.checkers_for(case.workload.options)
    if system.consistency != EVENTUAL or case.checks.checkers or Linearizable.name not in defaults:
        return case
    if not workload.eventual_checker:
        other = (
            f"use the workload {workload.eventual_workload!r}" if workload.eventual_workload else "use another workload"
        )
        sentence = (
            f"{short_name(case.system.name)} has `consistency: eventual`, but the workload {case.workload.name!r} requires "
            f"linearizability: {other}, or choose the checkers with `checks.checkers`"
        )
        raise validation_error(sentence, "workloads")
    checkers = [workload.eventual_checker if name == Linearizable.name else name for name in defaults]
    if case.scenario is not None and any(operation.outcome for operation in case.scenario.operations):
        checkers.append("scenario")
    return case.model_copy(update={"checks": case.checks.model_copy(update={"checkers": checkers})})


def suggest_eventual_consistency(case: RunSpec, anomalies: Collection[str]) -> str | None:
    """Return a sentence that names `consistency: eventual`, if a run of the case found a stale read that this line allows."""
    if "stale read" not in anomalies or case.replicas < 2 or case.checks.checkers:
        return None
    workload = WORKLOADS[case.workload.name]
    has_alternative = Linearizable.name in checker_names(case) and (
        workload.eventual_checker or workload.eventual_workload
    )
    if not (has_alternative and make_system(case.system.name).may_promise_less):
        return None
    return (
        f"If {short_name(case.system.name)} may return stale reads, add the line `consistency: eventual` to its description. "
        "They are then only measured, and lost data is still a violation. "
        "If the system has an option for consistent reads, you can also test it with that option."
    )
