"""Checks whether a case can have a fault that is triggered at crash points."""

from __future__ import annotations

from rashomon.faults.fault import RunContext
from rashomon.harness.fault_catalog import fault_traits
from rashomon.harness.spec.run import RunSpec
from rashomon.harness.systems.system import System


def point_problem(case: RunSpec, system: System, context: RunContext) -> str | None:
    """Return why the case's trigger with `call` cannot work and what to do, or None if it can."""
    stream, *others = case.nemesis.point_streams
    if case.cluster_kind.is_simulated or not case.cluster_kind.has_local_processes:
        return f"a {case.cluster} cluster has no crash points: use `cluster: local`"
    if not system.can_be_watched:
        return "crash points need replicas that Rashomon starts: use a description with `run` or `compose`"
    if problem := context.why_no_disk_errors():
        return f"crash points are unavailable, because {problem}"
    if others:
        return "only one fault can have a trigger with `call`: list several points under `call`, or use a `mix`"
    services = context.services
    for choice in stream.choices:
        traits = fault_traits(choice.fault)
        if not (traits.kills_target or traits.target_state == "paused"):
            return f"a crash point cannot trigger {choice.fault}: use `kill` or `pause`"
        target = choice.options["target"] if "target" in choice.stated else "all"
        if target not in ("all", *case.replica_names, *services.others) and not services.resolve(target):
            return (
                f"a fault at a crash point hits the replica that has reached it, so `target` cannot be {target}: name a "
                "replica, a service or `all`, or write `of: leader` in the trigger"
            )
    if len({choice.options.get("target") for choice in stream.choices if "target" in choice.stated} - {"all"}) > 1:
        return "the faults at crash points name different targets: use a separate case for each"
    for fault in sorted(case.allowed_faults):
        traits = fault_traits(fault)
        if traits.loses_data or traits.category == "membership":
            return f"with {fault}, a crash point could interrupt a replica's first start: use a separate case for each"
    return None
