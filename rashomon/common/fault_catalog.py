"""The registry of faults, with functions that look up a fault's traits and create a fault from its name and options."""

from __future__ import annotations

from collections.abc import Collection, Mapping
from typing import Any

from pydantic import ValidationError

from rashomon.faults.fault import Fault, RunContext
from rashomon.faults.targets import unknown_target_problem
from rashomon.faults.traits import Category, FaultTraits
from rashomon.node.registry import Registry, UnknownName, declared_traits, unknown_name

FAULTS = Registry(
    "fault",
    {
        "partition": "rashomon.faults.partitions:Partition",
        "latency": "rashomon.faults.links:Latency",
        "slow": "rashomon.faults.links:Slow",
        "reset": "rashomon.faults.links:Reset",
        "lose-response": "rashomon.faults.responses:LoseResponse",
        "kill": "rashomon.faults.processes:Kill",
        "pause": "rashomon.faults.processes:Pause",
        "wipe": "rashomon.faults.processes:Wipe",
        "restart": "rashomon.faults.restarts:Restart",
        "upgrade": "rashomon.faults.restarts:Upgrade",
        "clock": "rashomon.faults.clocks:Clock",
        "message-loss": "rashomon.faults.messages:MessageLoss",
        "duplicate": "rashomon.faults.messages:Duplicate",
        "reorder": "rashomon.faults.messages:Reorder",
        "disk-slow": "rashomon.faults.disks:DiskSlow",
        "disk-full": "rashomon.faults.disks:DiskFull",
        "sync-fails": "rashomon.faults.disks:SyncFails",
        "corrupt": "rashomon.faults.corruption:Corrupt",
        "join": "rashomon.faults.membership:Join",
        "leave": "rashomon.faults.membership:Leave",
        "replace": "rashomon.faults.membership:Replace",
        "promote": "rashomon.faults.promotion:Promote",
        "packet-loss": "rashomon.faults.packets:PacketLoss",
        "packet-duplicate": "rashomon.faults.packets:PacketDuplicate",
        "packet-reorder": "rashomon.faults.packets:PacketReorder",
        "pause-client": "rashomon.faults.client_pause:PauseClient",
        "script": "rashomon.faults.scripts:ScriptFault",
    },
    groups=("rashomon.faults",),
)
"""The fault classes by name. A user-defined fault is named as `package.module:Class`."""

ISOLATE_LEADER = "isolate-leader"
"""A pseudo-event for `ExploreSpec.triggers`. `partition: [isolate-leader]` makes an exploration isolate the leader."""


def fault_traits(name: str) -> FaultTraits:
    """Return the traits of a fault, and import its class if necessary. Raises `UnknownName`."""
    return declared_traits(FAULTS[name], FaultTraits)


def recorded_fault_traits(name: str) -> FaultTraits:
    """Return the traits of a fault that is named in a history or another stored file.

    This function never imports user code. A fault that is unknown, or not yet imported, gets the default traits.
    """
    return declared_traits(FAULTS.trusted(name), FaultTraits)


def builtin_faults(category: Category) -> list[str]:
    """Return the names of the built-in faults in a category."""
    return [name for name in FAULTS.paths if fault_traits(name).category == category]


def trigger_problem(name: str, events: Collection[str]) -> str | None:
    """Return why an exploration cannot trigger the fault with these events, or None if it can. Never imports user code."""
    traits = recorded_fault_traits(name)
    if traits.trigger_seconds is None:
        triggerable = [other for other in FAULTS.paths if fault_traits(other).trigger_seconds is not None]
        advice = ": set `trigger_seconds` in the traits of its class" if ":" in name else ""
        return f"{name!r} can't be triggered by events (only {', '.join(triggerable)} can){advice}"
    if ISOLATE_LEADER in events and traits.isolation is None:
        return "`isolate-leader` is a kind of partition: write `partition: [isolate-leader]`"
    return None


def fault_class(name: str) -> type[Fault]:
    """Return the class of the fault `name`, and import it if necessary. Raises `UnknownName`."""
    found = FAULTS[name]
    if not (isinstance(found, type) and issubclass(found, Fault)):
        raise UnknownName(f"{name!r} is not a fault: derive the class from rashomon.faults.fault.Fault")
    if missing := found.__abstractmethods__:
        raise UnknownName(f"{name!r} can't be used: it does not implement {', '.join(sorted(missing))}")
    return found


def make_fault(name: str, options: Mapping[str, Any]) -> Fault:
    """Create the fault `name` with these options. Raises `UnknownName`."""
    fault = fault_class(name)
    try:
        return fault(fault.Options.model_validate(dict(options)))
    except ValidationError as error:
        raise UnknownName(f"fault {name!r}: {_first_problem(error, fault)}") from error


def with_implied_options(name: str, stated: Mapping[str, Any]) -> dict[str, Any]:
    """Return the options that a user has stated, with those that they imply. Raises `UnknownName`."""
    return {**fault_class(name).implied_options(stated), **stated}


def ignored_options(name: str, stated: Mapping[str, Any], run: RunContext) -> dict[str, str]:
    """Return the stated options that have no effect, as in `Fault.ignored_options`.

    Raises `UnknownName` if the options are invalid, or if a `target` without effect names nothing.
    """
    reasons = make_fault(name, with_implied_options(name, stated)).ignored_options(run)
    ignored = {option: reasons[option] for option in sorted(stated) if option in reasons}
    if "target" in ignored and (problem := unknown_target_problem(stated["target"], run)):
        raise UnknownName(problem)
    return ignored


def fault_problem(name: str, options: Mapping[str, Any], run: RunContext) -> str | None:
    """Return a sentence that says why the fault cannot be injected in this run and what to use instead, or None if it can."""
    try:
        return make_fault(name, options).unsupported_reason(run)
    except UnknownName as error:
        return str(error)


def _first_problem(error: ValidationError, fault: type[Fault]) -> str:
    first = error.errors()[0]
    option = ".".join(str(part) for part in first["loc"])
    if first["type"] == "extra_forbidden":
        return str(unknown_name("option", option, fault.Options.model_fields))
    problem = first["msg"].removeprefix("Value error, ")
    return f"option {option!r}: {problem}, and not {first['input']!r}" if option else problem
