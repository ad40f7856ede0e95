"""The workload `causal`: reads and writes of several shared keys, so that causes pass from one key to another.

A group of processes shares `keys_at_once` keys (see `rashomon.harness.workloads.keyed`), and each operation takes one of
them at random. So what a process writes to one key often follows from what it read in another one: there a missing cause
shows. Most operations are reads, since only a process that has read a value knows of it.

It can find all that `register` finds, broken causality, and replicas that disagree for ever.
"""

from __future__ import annotations

from collections.abc import Collection, Sequence

from pydantic import Field

from rashomon.harness.checkers.causal import final_reads_position
from rashomon.harness.checkers.causal_durability import find_missing_writes
from rashomon.harness.history.events import Event
from rashomon.harness.history.operations import pair_events
from rashomon.harness.workloads.keyed import KeyedOptions, KeyedWorkload, choose_by_weight
from rashomon.harness.workloads.workload import WorkloadTraits
from rashomon.node.machine import Operation


class CausalWorkloadOptions(KeyedOptions):
    processes_per_key: int = Field(default=6, ge=1, le=1_000_000, description="about how many clients share their keys")
    keys_at_once: int = Field(default=3, ge=1, le=1_000, description="among how many keys an operation chooses")
    read: float = Field(default=12.0, ge=0, le=1e6, description="how often an operation is a read, against write")
    write: float = Field(default=1.0, gt=0, le=1e6, description="how often an operation is a write")


class Causal(KeyedWorkload):
    name = "causal"
    summary = "Reads and writes of values written once, each of one of several shared keys."
    key_prefix = "x"
    machine = "kv"
    model = "register"
    checkers = ("causal", "convergent", "availability", "faults")
    Options = CausalWorkloadOptions
    traits = WorkloadTraits(more_option_values={"keys_at_once": (1, 3, 3, 10), "operations_per_key": (20, 100, 300)})
    options: CausalWorkloadOptions

    def plan(self, process: int, number: int) -> Operation:
        rng = self.rng(process, number)
        f = choose_by_weight(rng, {"read": self.options.read, "write": self.options.write})
        key = f"{self.key(process, number)}.{rng.randrange(self.options.keys_at_once)}"
        return {"f": f, "key": key, "value": self.value(process, number) if f == "write" else None}

    def keys_with_missing_writes(self, history: Sequence[Event], since: int) -> Collection[str]:
        missing = find_missing_writes(pair_events(history).operations, final_reads_position(history))
        return {found.write.key for found in missing}

    def final_operation(self, key: str) -> Operation:
        return {"f": "read", "key": key, "value": None}
