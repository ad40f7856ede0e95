"""What Rashomon must intercept in a container, so that the faults of a run can affect it."""

from __future__ import annotations

from collections.abc import Sequence
from enum import Flag, auto

from rashomon.common.fault_catalog import fault_traits
from rashomon.faults.services import ServiceMap
from rashomon.faults.traits import OptionsByName
from rashomon.harness.spec.run import RunSpec


class Interception(Flag):
    CLOCKS = auto()
    DISK_CALLS = auto()
    """Writes and syncs can fail or be delayed."""
    SYNCS = auto()
    """An undo log is kept, so that unsynced data can be discarded. Needs `DISK_CALLS`."""
    FILES = auto()
    """Files can be damaged while the container is down."""
    POINTS = auto()
    """Each call that changes a file can be held. Needs `DISK_CALLS`."""
    OPTIONAL = auto()
    """No fault is known to need the interception, so a container that does not allow it runs without it."""


BY_HAND = Interception.CLOCKS | Interception.OPTIONAL
"""The interception for faults that are not known in advance."""
_FOR_POINTS = Interception.POINTS | Interception.DISK_CALLS


def interceptions_of(spec: RunSpec, services: ServiceMap) -> dict[str, Interception]:
    """Return the interception of each container that a fault of the run can hit and that needs any."""
    everything = (*spec.replica_names, *services.others)
    faults = [(fault.fault, fault.options, False) for fault in (spec.scenario.faults if spec.scenario else ())]
    for stream in spec.nemesis.streams:
        follows_trigger = stream.trigger is not None and stream.trigger.hits == "replica"
        faults += [
            (choice.fault, choice.options, follows_trigger and "target" not in choice.stated)
            for choice in stream.choices
        ]
    needs: dict[str, Interception] = {}
    for fault, options, hits_any in faults:
        if need := interception_for(fault, options):
            target = str(options.get("target", ""))
            named = (target,) if target in everything else services.resolve(target.rpartition(" of ")[2])
            for name in everything if hits_any or not target else named or spec.replica_names:
                needs[name] = needs.get(name, need) | need
    watched = watched_for_points(spec, services)
    for name in watched:
        is_optional = name not in spec.replica_names and len(watched) == len(everything)
        needs[name] = needs.get(name, Interception.OPTIONAL if is_optional else Interception(0)) | _FOR_POINTS
    if spec.interactive:
        needs = {name: needs[name] | Interception.CLOCKS if name in needs else BY_HAND for name in everything}
    return needs


def watched_for_points(spec: RunSpec, services: ServiceMap) -> Sequence[str]:
    """Return the replicas and other containers whose crash points can trigger a fault of the run."""
    everything = (*spec.replica_names, *services.others)
    choices = [choice for stream in spec.nemesis.point_streams for choice in stream.choices]
    targets = {choice.options["target"] for choice in choices if "target" in choice.stated}
    for target in targets - {"all"}:
        return (target,) if target in everything else services.resolve(target)
    if targets:
        return spec.replica_names
    return everything if choices else ()


def interception_for(fault: str, options: OptionsByName) -> Interception:
    """Return the interception that a fault needs in its targets."""
    traits = fault_traits(fault)
    need = Interception(0)
    for flag, is_needed in (
        (Interception.CLOCKS, traits.skews_clocks),
        (Interception.DISK_CALLS, traits.intercepts_disk_calls),
        (Interception.SYNCS | Interception.DISK_CALLS, traits.needs_sync_tracing or options.get("power")),
        (Interception.FILES, traits.damages_files),
    ):
        if is_needed:
            need |= flag
    return need
