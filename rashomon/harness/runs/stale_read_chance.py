"""Finds out from its history whether a run could have seen a stale read.

A partition or a pause offers that chance if a change succeeds on one side of it. The run takes the chance if a read of the
changed key is then sent to the other side before the healing. The read need not succeed, since a correct system rejects it.
"""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass, field

from rashomon.checking.history.events import Event
from rashomon.checking.history.faults import RecordedInjection
from rashomon.harness.engine.cut_off_reads import other_sides, separates_replicas
from rashomon.harness.spec.run import RunSpec
from rashomon.harness.workloads import WORKLOADS
from rashomon.harness.workloads.stale_reads import looks_for_stale_reads
from rashomon.harness.workloads.workload import keys_of, operation_of, written_keys

MISSED_CHANCE = "stale reads were not tested: no read of a newly written key went to a cut-off replica"


@dataclass
class _Cut:
    """A period in which some replicas could not hear each other."""

    began: int
    ended: float
    other_side_by_replica: dict[str, set[str]]
    outdated_by_key: dict[str, set[str]] = field(default_factory=dict)
    """The replicas that were cut off from an acknowledged change of each key."""


def has_missed_chance(
    spec: RunSpec, history: Sequence[Event], injections: Sequence[RecordedInjection], leader_role: str | None
) -> bool:
    """Return whether faults offered a chance to see a stale read, and the run never took it."""
    if spec.scenario is not None or spec.interactive:  # the user chose each operation
        return False
    only_role = leader_role if spec.clients.mode == "leader" else None
    cuts = [
        _Cut(injection.began, injection.healing_or_never, other_sides(injection, spec.replica_names, only_role))
        for injection in injections
        if injection.proof == "verified" and separates_replicas(injection.fault)
    ]
    if not cuts or not looks_for_stale_reads(spec):
        return False
    is_read = WORKLOADS[spec.workload.name].is_read
    called_by_process: dict[int, int] = {}
    contacted: set[str] = set()
    for event in history:
        if not isinstance(event.get("process"), int) or "replica" not in event:
            continue
        if event["type"] == "invoke":
            called_by_process[event["process"]] = event["time"]
            contacted.add(event["replica"])
        called = called_by_process.get(event["process"], 0)
        for cut in (cut for cut in cuts if cut.began <= called and event["time"] <= cut.ended):
            operation = operation_of(event)
            if is_read(operation):
                outdated = (cut.outdated_by_key.get(key, ()) for key in keys_of(operation))
                if event["type"] == "invoke" and any(event["replica"] in replicas for replicas in outdated):
                    return False
            elif event["type"] == "ok" and event.get("result") is not False:
                for key in written_keys(operation):
                    cut.outdated_by_key.setdefault(key, set()).update(
                        cut.other_side_by_replica.get(event["replica"], ())
                    )
    # Not even the final reads go to a replica that serves no clients, such as an arbiter.
    return any(replicas & contacted for cut in cuts for replicas in cut.outdated_by_key.values())


def describe_missed_chance(spec: RunSpec) -> str:
    if not spec.clients.dedicated_readers:
        return f"{MISSED_CHANCE} (set `clients.dedicated_readers`)"
    if len(spec.clients.readers(spec.replicas)) < spec.replicas:
        return f"{MISSED_CHANCE} (raise `clients.concurrency` to {2 * spec.replicas})"
    return f"{MISSED_CHANCE} (let the faults last longer)"
