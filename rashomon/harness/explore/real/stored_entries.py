"""Rebuilds the runs that a saved search describes, for the campaign as it is today.

A saved run is a campaign, and a campaign can run any code. It also names its system by an absolute path. A state file may
come from another checkout or from someone else, so only the choices that a search makes are taken from it: the workload,
the faults, the size and the seed. Everything else comes from the user's own campaign.
"""

from __future__ import annotations

import json
from typing import Any

from rashomon.harness.explore.real.entries import WITHOUT_MODEL, faults_of, has_steps, is_value_test, with_faults
from rashomon.harness.explore.real.plan import KEY_OPTIONS, VALUE_OPTIONS
from rashomon.harness.explore.real.playbook import DEFAULT_FAULTS, OPTIONAL_SHAPES
from rashomon.harness.explore.real.point_runs import MANY_SINGLE_WRITES
from rashomon.harness.explore.real.subject import (
    SINGLE_WRITE,
    Entry,
    FaultItem,
    Subject,
    named,
    split_named,
    why_impossible,
)
from rashomon.harness.history.functions import DELETE
from rashomon.harness.sources import short_name
from rashomon.harness.workloads.flows import FlowsWorkload

_CLIENT_NUMBERS = ("concurrency", "rate_per_second", "timeout_seconds")
_ADDED_OPTIONS = {DELETE: 1, SINGLE_WRITE: 1}
_CHOSEN_OPTIONS = {**_ADDED_OPTIONS, "mixed_keys": True, "cas": 0, "shared_keys": False, "processes_per_key": 1}
"""The workload options that a search sets. Only earlier versions set the last two."""
_SCHEDULE_KEYS = {"every_seconds", "first_seconds", "at_seconds", "trigger"}
_CHOSEN_KEYS = {*_SCHEDULE_KEYS, "for_seconds", "weight", "target"}


def rebuild_entry(saved: Entry, subject: Subject, has_campaign_changed: bool = False) -> Entry | None:
    """Return a saved run as a run of `subject`, or None if a search of `subject` could not have chosen such a run.

    If the campaign has changed, the run's faults must still be permitted, or else they could cause a false alarm.
    """
    try:
        entry = _rebuild(saved, subject, has_campaign_changed)
    except (AttributeError, LookupError, TypeError, ValueError):  # the run has an unexpected structure or choice
        return None
    return None if has_campaign_changed and why_impossible(entry) else entry


def system_of(saved: Entry) -> tuple[str, dict[str, Any]]:
    """Return the short name and the options of a saved run's system. The name is empty if the run is malformed."""
    try:
        name, options = split_named(saved["systems"])
        return short_name(name), options
    except (AttributeError, LookupError, TypeError, ValueError):
        return "", {}


def _rebuild(saved: Entry, subject: Subject, has_campaign_changed: bool) -> Entry:
    workload = split_named(saved["workloads"])
    if workload[0] == FlowsWorkload.name:  # its options only select what the user wrote
        has_faults = saved["faults"] != "none"
        faults = subject.step_faults(workload[1]) if has_faults else []
        if has_faults and not faults:
            raise ValueError("the campaign does not allow faults at the steps of a flow")
        return subject.with_flow(workload[1], int(saved["seeds"]), faults)
    fixed, (_, options) = subject.fixed_keys, split_named(saved["systems"])
    randomized = {name: value for name, value in options.items() if value in subject.explore.options.get(name, ())}
    lowered = {name: value for name, value in subject.search_options.items() if name in options}
    sizes = [*subject.replicas, *([1] if subject.can_be_alone else [])]
    if "require" in saved:  # a run with limits has the size that the campaign states
        sizes.append(subject.entry.get("replicas") or subject.cases[0].replicas)
    clients = {
        name: saved["clients"][name] for name in _CLIENT_NUMBERS if isinstance(saved["clients"].get(name), int | float)
    }
    if saved["clients"].get("resend") is True and subject.has_request_ids:
        clients["resend"] = True
    if saved["clients"].get("dedicated_readers") is True:
        clients["dedicated_readers"] = True
    clients |= fixed.get("clients", {})
    clients["concurrency"] = min(clients["concurrency"], saved["clients"]["concurrency"])
    entry = {
        "systems": named(subject.cases[0].system.name, {**lowered, **randomized, **subject.system_options}),
        "workloads": _workload(saved["workloads"], subject),
        "replicas": saved["replicas"] if saved["replicas"] in sizes else sizes[0],
        **fixed,
        "duration_seconds": min(saved["duration_seconds"], fixed.get("duration_seconds", float("inf"))),
        "clients": clients,
        "seeds": int(saved["seeds"]),
    }
    if saved.get("skip_idle_time") is True:
        entry.setdefault("skip_idle_time", True)
    if saved.get("maintenance"):
        entry |= subject.maintenance_keys
    elif entry.get("maintenance"):  # the reduction has dropped it
        del entry["maintenance"]
    if is_value_test(saved):
        entry["checks"] = WITHOUT_MODEL
    if saved.get("simulation") in subject.networks:
        entry["simulation"] = saved["simulation"]
    faults = [_fault(item, subject, has_campaign_changed) for item in faults_of(saved)]
    overlapping = [] if has_steps(saved) else _kinds_that_may_overlap(faults)
    if has_campaign_changed and not subject.can_overlap(overlapping):
        raise ValueError("the campaign does not combine these faults")
    are_own_faults = not has_campaign_changed or _plain(faults) in _plain([*subject.campaign_faults.values()])
    if "require" in saved and subject.require and are_own_faults:  # limits hold only for the campaign's own faults
        entry["require"] = subject.require
    return with_faults(entry, next(iter(saved["faults"])), faults)


def _kinds_that_may_overlap(faults: list[FaultItem]) -> list[str]:
    """Return the kinds of a run's faults. Scheduled faults of the same kind count once, because they follow each other."""
    named_faults = [split_named(item) for item in faults if "mix" not in item]
    scheduled = {name for name, options in named_faults if "trigger" not in options}
    return [*scheduled, *(name for name, options in named_faults if "trigger" in options)]


def _workload(saved: Any, subject: Subject) -> Any:
    name, options = split_named(saved)
    stated = subject.workloads[name]
    matching = [choice for choice in stated if all(options.get(key) == value for key, value in _plain(choice).items())]
    chosen = {key: value for key, value in _CHOSEN_OPTIONS.items() if key in options and options[key] == value}
    if "value_kinds" in options and all(map(VALUE_OPTIONS.isdisjoint, stated)):
        chosen["value_kinds"] = options["value_kinds"]
    closest = next((choice for choice in matching if options == _plain({**chosen, **choice})), (matching or stated)[0])
    added = subject.added_options(name, closest)
    chosen = {key: value for key, value in chosen.items() if key not in _ADDED_OPTIONS or key in added}
    if added and options.get(SINGLE_WRITE) == MANY_SINGLE_WRITES:
        chosen[SINGLE_WRITE] = MANY_SINGLE_WRITES
    if not KEY_OPTIONS.isdisjoint(closest):
        chosen.pop("mixed_keys", None)
    return named(name, {**chosen, **closest})


def _fault(item: FaultItem, subject: Subject, must_be_allowed: bool) -> FaultItem:
    if "mix" in item:
        schedule = {key: value for key, value in item.items() if key in _SCHEDULE_KEYS}
        return {"mix": [_fault(choice, subject, must_be_allowed) for choice in item["mix"]], **schedule}
    name, options = split_named(item)
    # The description's `survives` may restrict a fault, and may have changed although the campaign has not.
    must_be_allowed = must_be_allowed or ("faults" not in subject.entry and bool(subject.declared_options(name)))
    allowed = subject.allowed(name, options) if must_be_allowed else {name: options}
    if allowed is None or not (name in DEFAULT_FAULTS or _has_own_options(name, allowed[name], subject)):
        raise ValueError("the campaign does not allow this fault")
    return allowed


def _has_own_options(fault: str, options: dict[str, Any], subject: Subject) -> bool:
    """Return whether the user lists a fault, and all its options come from the user or from the playbook.

    Other options cannot be trusted, because an option may be a script, or the version of a program to start.
    """
    chosen = [pattern.faults.get(fault, {}) for pattern in OPTIONAL_SHAPES.values()]
    saved = {key: value for key, value in options.items() if key not in _CHOSEN_KEYS}
    return any(
        _plain(saved).items() <= _plain({**from_playbook, **stated}).items()
        for stated in subject.declared_options(fault)
        for from_playbook in chosen
    )


def _plain(value: Any) -> Any:
    return json.loads(json.dumps(value))
