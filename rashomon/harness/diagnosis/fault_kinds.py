"""The kinds of fault that form the columns of a consistency report, and the faults on which a proof can depend."""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence
from typing import Any, Final

from rashomon.checking.history.faults import AFTEREFFECT_NS, RecordedInjection
from rashomon.common.fault_catalog import recorded_fault_traits
from rashomon.faults.traits import NETWORK_CATEGORIES
from rashomon.harness.spec.run import RunSpec

NO_FAULT: Final = "no fault"
NETWORK: Final = "network"
PAUSE: Final = "pause"
CRASH: Final = "crash"
POWER_LOSS: Final = "power loss"
RESTART: Final = "restart"
DISK: Final = "disk"
MEMBERSHIP: Final = "membership"
PROMOTION: Final = "promotion"
_OTHER: Final = "other"
USUAL_KINDS: Final = (NO_FAULT, NETWORK, PAUSE, CRASH, POWER_LOSS)
FAULT_KINDS: Final = (*USUAL_KINDS, RESTART, PROMOTION, "clock", DISK, MEMBERSHIP, _OTHER)


def kind_of_fault(fault: str, loses_power: bool) -> str:
    if loses_power:
        return POWER_LOSS
    traits = recorded_fault_traits(fault)
    if traits.loses_data or traits.intercepts_disk_calls:
        return DISK
    if traits.category in NETWORK_CATEGORIES:
        return NETWORK
    return traits.category if traits.category is not None and traits.category in FAULT_KINDS else _OTHER


def kind_of_injection(injection: RecordedInjection) -> str:
    return kind_of_fault(injection.acted_as, injection.is_power_loss)


def kinds_of_injections(injections: Iterable[RecordedInjection]) -> list[str]:
    return in_order(map(kind_of_injection, injections))


def kinds_of_faults(faults: Iterable[tuple[str, Mapping[str, Any]]]) -> list[str]:
    """Return the kinds of faults that are given by their names and options."""
    return in_order(kind_of_fault(fault, bool(options.get("power"))) for fault, options in faults)


def planned_kinds(spec: RunSpec) -> list[str]:
    """Return the kinds of the faults in a run's schedule."""
    return kinds_of_faults((choice.fault, choice.options) for choice in spec.nemesis.choices)


def in_order(kinds: Iterable[str]) -> list[str]:
    """Return the distinct kinds in the order of the columns."""
    present = set(kinds)
    return [kind for kind in FAULT_KINDS if kind in present]


def stops_all(fault: RecordedInjection, replicas: Iterable[str]) -> bool:
    is_down = recorded_fault_traits(fault.fault).target_state == "down" or fault.is_plain_restart
    return is_down and set(fault.targets).issuperset(replicas)


def faults_behind(injections: Sequence[RecordedInjection], first_ns: float, last_ns: float) -> list[RecordedInjection]:
    """Return the faults that can explain what happened between two times.

    These are the faults that were active then, or had just been healed. If there are none, they are the last faults before.
    """
    begun = [fault for fault in injections if fault.begun_at <= last_ns and not fault.had_no_effect]
    ends = [fault.ended_or_never for fault in begun]
    since_ns = min(first_ns, max(ends, default=0)) - AFTEREFFECT_NS
    return [fault for fault, end in zip(begun, ends, strict=True) if end >= since_ns]
