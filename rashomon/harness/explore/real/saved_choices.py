"""Fits the runs of a saved search to the campaign as it is today.

A state file may come from another checkout or from someone else, and the name or an option of a workload or fault can run
code. So a saved run keeps only what a search of the user's own campaign could have chosen.
"""

from __future__ import annotations

import json
from dataclasses import replace
from typing import Any

from rashomon.harness.campaign.defaults import SINGLE_WRITE
from rashomon.harness.explore.real.choice import (
    BALLAST_MIB,
    PARTIAL_WRITES,
    Allowances,
    FaultItem,
    RunChoice,
    schedule_of,
    split_named,
)
from rashomon.harness.explore.real.earlier_formats import FORMER_WORKLOAD_OPTIONS
from rashomon.harness.explore.real.plan import KEY_OPTIONS, VALUE_OPTIONS
from rashomon.harness.explore.real.playbook import DEFAULT_FAULTS, MILD_LATENCY, OPTIONAL_PATTERNS, PROMOTIONS
from rashomon.harness.explore.real.point_runs import MANY_SINGLE_WRITES
from rashomon.harness.explore.real.subject import Subject
from rashomon.harness.history.flow_trials import FLOWS
from rashomon.harness.history.functions import DELETE

_ADDED_OPTIONS = {DELETE: 1, SINGLE_WRITE: 1}
_CHOSEN_OPTIONS = {**_ADDED_OPTIONS, "mixed_keys": True, "cas": 0, **FORMER_WORKLOAD_OPTIONS}
"""The workload options that a search sets."""
_SCHEDULE_KEYS = {"every_seconds", "first_seconds", "at_seconds", "trigger"}
_CHOSEN_KEYS = {*_SCHEDULE_KEYS, "for_seconds", "weight", "target"}


def fit_choice(saved: RunChoice, subject: Subject, has_campaign_changed: bool = False) -> RunChoice | None:
    """Return a saved run as a run of `subject`, or None if a search of `subject` could not have chosen such a run.

    If the campaign has changed, the run's faults must still be permitted, or else they could cause a false alarm.
    """
    try:
        return _fit(saved, subject, has_campaign_changed)
    except (AttributeError, LookupError, TypeError, ValueError):  # the run has an unexpected structure or choice
        return None


def _fit(saved: RunChoice, subject: Subject, has_campaign_changed: bool) -> RunChoice:
    if saved.workload == FLOWS:  # its options only select what the user wrote
        faults = subject.step_faults(saved.workload_options) if saved.faults else []
        if saved.faults and not faults:
            raise ValueError("the campaign does not allow faults at the steps of a flow")
        return subject.with_flow(saved.workload_options, saved.seed, faults)
    allowances = Allowances(synced_setup=saved.allowances.synced_setup) if has_campaign_changed else saved.allowances
    subject = subject.allowing(allowances)
    faults = [_fault(item, subject, has_campaign_changed) for item in saved.faults]
    if has_campaign_changed and not saved.has_steps and not subject.can_overlap(_kinds_that_may_overlap(faults)):
        raise ValueError("the campaign does not combine these faults")
    are_own_faults = not has_campaign_changed or _plain(faults) in _plain([*subject.campaign_faults.values()])
    options = saved.system_options
    randomized = {name: value for name, value in options.items() if value in subject.explore.options.get(name, ())}
    lowered = {name: value for name, value in subject.search_options.items() if name in options}
    sizes = [*subject.replicas, *([1] if subject.can_be_alone else [])]
    if saved.has_limits:  # such a run has the size that the campaign states
        sizes.append(subject.entry.get("replicas") or subject.cases[0].replicas)
    load = replace(saved.load, resend=saved.load.resend and subject.has_request_ids).updated(subject.stated_clients)
    return RunChoice(
        system=subject.short_name,
        system_options={**lowered, **randomized, **subject.system_options},
        workload=saved.workload,
        workload_options=_workload_options(saved.workload, saved.workload_options, subject),
        replicas=saved.replicas if saved.replicas in sizes else sizes[0],
        load=replace(load, concurrency=min(load.concurrency, saved.load.concurrency)),
        seconds=min(saved.seconds, subject.max_seconds),
        seed=saved.seed,
        recovery_seconds=None if "recovery_seconds" in subject.fixed_keys else saved.recovery_seconds,
        faults=faults,
        faults_name=saved.faults_name,
        stages=saved.stages if all("at_seconds" in schedule_of(item) for item in faults) else [],
        network=saved.network if saved.network in subject.networks else None,
        skips_idle_time=subject.entry.get("skip_idle_time", saved.skips_idle_time),
        has_maintenance=saved.has_maintenance and subject.allows_maintenance,
        has_limits=saved.has_limits and bool(subject.require) and are_own_faults,
        allowances=allowances,
        is_value_test=saved.is_value_test and not faults,
    )


def _kinds_that_may_overlap(faults: list[FaultItem]) -> list[str]:
    """Return the kinds of a run's faults. Scheduled faults of the same kind count once, because they follow each other."""
    named_faults = [split_named(item) for item in faults if "mix" not in item]
    scheduled = {name for name, options in named_faults if "trigger" not in options}
    return [*scheduled, *(name for name, options in named_faults if "trigger" in options)]


def _workload_options(name: str, options: dict[str, Any], subject: Subject) -> dict[str, Any]:
    stated = subject.workloads[name]
    matching = [choice for choice in stated if all(options.get(key) == value for key, value in _plain(choice).items())]
    chosen = {key: value for key, value in _CHOSEN_OPTIONS.items() if key in options and options[key] == value}
    if "value_kinds" in options and all(map(VALUE_OPTIONS.isdisjoint, stated)):
        chosen["value_kinds"] = options["value_kinds"]
    if BALLAST_MIB in options and not any(BALLAST_MIB in choice for choice in stated):
        if options[BALLAST_MIB] > subject.explore.ballast_mib:
            raise ValueError("the campaign does not allow so much ballast")
        chosen[BALLAST_MIB] = options[BALLAST_MIB]
    closest = next((choice for choice in matching if options == _plain({**chosen, **choice})), (matching or stated)[0])
    added = subject.added_options(name, closest)
    chosen = {key: value for key, value in chosen.items() if key not in _ADDED_OPTIONS or key in added}
    if added and options.get(SINGLE_WRITE) == MANY_SINGLE_WRITES:
        chosen[SINGLE_WRITE] = MANY_SINGLE_WRITES
    if not KEY_OPTIONS.isdisjoint(closest):
        chosen.pop("mixed_keys", None)
    return {**chosen, **closest}


def _fault(item: FaultItem, subject: Subject, must_be_allowed: bool) -> FaultItem:
    if "mix" in item:
        schedule = {key: value for key, value in item.items() if key in _SCHEDULE_KEYS}
        return {"mix": [_fault(choice, subject, must_be_allowed) for choice in item["mix"]], **schedule}
    name, options = split_named(item)
    is_declared = any(PARTIAL_WRITES in stated for stated in subject.declared_options(name))
    if PARTIAL_WRITES in options and not (is_declared or subject.explore.partial_writes):
        raise ValueError("the campaign does not allow partly written files")
    # The description's `survives` may restrict a fault, and may have changed although the campaign has not.
    must_be_allowed = must_be_allowed or ("faults" not in subject.entry and bool(subject.declared_options(name)))
    allowed = subject.allowed(name, options) if must_be_allowed else {name: options}
    if allowed is None or not (name in DEFAULT_FAULTS or _has_own_options(name, allowed[name], subject)):
        raise ValueError("the campaign does not allow this fault")
    return allowed


def _has_own_options(fault: str, options: dict[str, Any], subject: Subject) -> bool:
    """Return whether the campaign allows a fault, and all its options come from the user or from the playbook.

    Other options cannot be trusted, because an option may be a script, or the version of a program to start.
    """
    patterns = (OPTIONAL_PATTERNS | PROMOTIONS | MILD_LATENCY).values()
    stages = [stage for pattern in patterns for stage in (pattern.faults, *pattern.afterwards)]
    chosen = [stage.get(fault, {}) for stage in stages]
    declared = subject.declared_options(fault)
    if not declared and any(fault in stage for stage in stages) and subject.allowed(fault, {}):
        declared = [{}]
    saved = {key: value for key, value in options.items() if key not in _CHOSEN_KEYS}
    return any(
        _plain(saved).items() <= _plain({**from_playbook, **stated}).items()
        for stated in declared
        for from_playbook in chosen
    )


def _plain(value: Any) -> Any:
    return json.loads(json.dumps(value))
