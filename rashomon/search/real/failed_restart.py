"""Keeps the faults out of a search after which `rashomon init` has seen that the replicas do not return."""

from __future__ import annotations

from rashomon.common.fault_catalog import recorded_fault_traits
from rashomon.faults.traits import OptionsByName
from rashomon.harness.diagnosis.fault_kinds import RESTART
from rashomon.harness.systems.start_lines.system import StartLinesSystem
from rashomon.harness.systems.system import System


def why_no_restart(system: System, fault: str, options: OptionsByName) -> str | None:
    """Return the description's `failed_restart` as a sentence, if this fault would cause it."""
    if not isinstance(system, StartLinesSystem) or (failure := system.description.failed_restart) is None:
        return None
    traits = recorded_fault_traits(fault)
    if traits.category != RESTART and traits.target_state != "down":
        return None
    stops_all = options.get("target") == "all" and not options.get("rolling")
    return failure.sentence if failure.follows("restart" if traits.category == RESTART else "kill", stops_all) else None
