"""The `causal` workload. `rashomon.harness.workloads.keyed` describes how clients are grouped and keys are chosen."""

from __future__ import annotations

from collections.abc import Collection, Sequence

from pydantic import Field

from rashomon.checking.checkers.causal_durability import find_missing_writes
from rashomon.checking.checkers.run.final_reads import final_reads_position
from rashomon.checking.history.events import Event
from rashomon.checking.history.operations import pair_events
from rashomon.harness.workloads.keyed import KeyedOptions, KeyedWorkload
from rashomon.harness.workloads.workload import WorkloadTraits
from rashomon.node.machine import Operation
from rashomon.node.option_types import PositiveWeight, Weight


class CausalWorkloadOptions(KeyedOptions):
    processes_per_key: int = Field(
        default=6, ge=1, le=1_000_000, description="The approximate number of clients that share the same set of keys."
    )
    keys_at_once: int = Field(
        default=3,
        ge=1,
        le=1_000,
        description="The number of keys that a group of clients uses at the same time. Each operation picks one at random.",
    )
    read: Weight = Field(default=12.0, description="The weight of reads in the operation mix, relative to `write`.")
    write: PositiveWeight = Field(
        default=1.0, description="The weight of writes in the operation mix, relative to `read`."
    )


class Causal(KeyedWorkload):
    """Clients read and write several shared keys, which creates causal dependencies between keys.

    A group of clients shares `keys_at_once` keys, and each operation picks one of these keys at random. A client
    therefore often reads a value from one key and then writes another key. Causal consistency requires that any client
    that sees this write also sees the value that was read, or a newer value. Most operations are reads, because reads
    create these causal dependencies.

    By default, the history is checked for causal consistency and for replicas that never converge. With the
    `linearizable` checker, this workload also finds lost writes and stale reads, like `register`.
    """

    name = "causal"
    summary = "Clients read and write unique values on several shared keys, to test causal consistency."
    key_prefix = "x"
    machine = "kv"
    model = "register"
    checkers = ("causal", "convergent", "availability", "faults")
    Options = CausalWorkloadOptions
    traits = WorkloadTraits(more_option_values={"keys_at_once": (1, 3, 3, 10), "operations_per_key": (20, 100, 300)})
    options: CausalWorkloadOptions

    def plan(self, process: int, number: int) -> Operation:
        rng = self.rng(process, number)
        f = self.choose_function(rng, "read", "write")
        key = f"{self.key(process, number)}.{rng.randrange(self.options.keys_at_once)}"
        return {"f": f, "key": key, "value": self.value(process, number) if f == "write" else None}

    def keys_with_missing_writes(self, history: Sequence[Event], since: int) -> Collection[str]:
        missing = find_missing_writes(pair_events(history).operations, final_reads_position(history))
        return {missing_write.write.key for missing_write in missing}
