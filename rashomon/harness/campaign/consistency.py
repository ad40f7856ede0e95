"""Applies the `consistency` that a system promises to the workloads and checkers of its cases."""

from __future__ import annotations

import math
from collections.abc import Collection

from rashomon.checking.checkers.isolation.models import MODEL_OF
from rashomon.checking.checkers.linearizable import Linearizable
from rashomon.checking.history.sql_levels import SQL_LEVELS
from rashomon.common.yaml_document import validation_error
from rashomon.harness.campaign.checks import checker_names
from rashomon.harness.sources import short_name
from rashomon.harness.spec.run import RunSpec
from rashomon.harness.systems.by_name import make_system
from rashomon.harness.systems.system import CAUSAL_MODELS, WEAK_MODELS, System
from rashomon.harness.workloads import WORKLOADS
from rashomon.node.registry import unknown_name


def workload_for_promise(system: System, name: str) -> str | None:
    """Return the workload that tests the same operations as `name` against the system's promise, or None if there is none."""
    workload = WORKLOADS[name]
    if system.consistency not in WEAK_MODELS or Linearizable.name not in workload.checkers or workload.eventual_checker:
        return name
    return workload.eventual_workload or None


def with_promised_checkers(case: RunSpec, system: System) -> RunSpec:
    """Replace `linearizable` among the default checkers of a system that allows stale reads, or reject the workload."""
    workload = WORKLOADS[case.workload.name]
    defaults = workload.checkers_for(case.workload.options)
    if system.consistency not in WEAK_MODELS or case.checks.checkers or Linearizable.name not in defaults:
        return case
    if not workload.eventual_checker:
        other = (
            f"use the workload {workload.eventual_workload!r}" if workload.eventual_workload else "use another workload"
        )
        if system.client_interface and system.client_interface.only_creates:
            other = "give the client a `write` that also changes an existing key"
        sentence = (
            f"{short_name(case.system.name)} has `consistency: {system.consistency}`, but the workload "
            f"{case.workload.name!r} requires linearizability: {other}, or choose the checkers with `checks.checkers`"
        )
        raise validation_error(sentence, "workloads")
    checkers = [workload.eventual_checker if name == Linearizable.name else name for name in defaults]
    has_sessions = "mode" not in case.clients.model_fields_set or case.clients.mode != "leader"
    if system.consistency in CAUSAL_MODELS and has_sessions:  # a client that changes its replica may go back in time
        checkers.insert(1, "causal")
    if case.scenario is not None and any(operation.outcome for operation in case.scenario.operations):
        checkers.append("scenario")
    return case.model_copy(update={"checks": case.checks.model_copy(update={"checkers": checkers})})


def check_overrides(case: RunSpec, system: System) -> None:
    """Reject the campaign keys `consistency`, `levels` and `synced_setup` where they would be wrong or have no effect."""
    if case.consistency in WEAK_MODELS and system.stale_seconds(case.system.options) == math.inf:
        sentence = (
            f"`consistency: {case.consistency}` needs replicas that converge, and clients that each use their own: "
            "remove it"
        )
        raise validation_error(sentence, "consistency")
    if case.synced_setup and case.cluster_kind.is_simulated:
        raise validation_error("`synced_setup` is not available in virtual time: remove it", "synced_setup")
    settings = [*SQL_LEVELS, str(case.system.options["isolation"])] if "isolation" in case.system.options else []
    for setting, level in case.levels.items():
        if setting not in settings:
            raise validation_error(unknown_name("value of the option `isolation`", setting, settings), "levels")
        if level not in MODEL_OF:
            raise validation_error(unknown_name("isolation level", level, MODEL_OF), "levels", setting)


def suggest_eventual_consistency(case: RunSpec, anomalies: Collection[str]) -> str | None:
    """Return a sentence that names `consistency: eventual`, if a run of the case found a stale read that this line allows."""
    if "stale read" not in anomalies or case.replicas < 2 or case.checks.checkers:
        return None
    workload = WORKLOADS[case.workload.name]
    has_alternative = Linearizable.name in checker_names(case) and (
        workload.eventual_checker or workload.eventual_workload
    )
    system = make_system(case.system.name)
    if (
        not (has_alternative and system.case_defaults.may_promise_less)
        or system.stale_seconds(case.system.options) == math.inf
    ):
        return None
    other = "" if workload.eventual_checker else f", and use the workload {workload.eventual_workload!r}"
    return (
        f"If {short_name(case.system.name)} may return stale reads, add the line `consistency: eventual` to its "
        f"description{other}. "
        "They are then only measured, and lost data is still a violation. "
        "If the system has an option for consistent reads, you can also test it with that option."
    )
