"""The `write-once` workload. `rashomon.harness.workloads.keyed` describes how keys and values are chosen."""

from __future__ import annotations

from pydantic import Field

from rashomon.harness.workloads.keyed import NEAR_VALUES, KeyedOptions, KeyedWorkload
from rashomon.harness.workloads.workload import WorkloadTraits
from rashomon.node.machine import Operation
from rashomon.node.option_types import OperationsPerKey, PositiveWeight, Weight


class WriteOnceOptions(KeyedOptions):
    operations_per_key: OperationsPerKey = 6
    read: Weight = Field(default=1.0, description="The weight of reads in the operation mix, relative to `write`.")
    write: PositiveWeight = Field(
        default=1.0, description="The weight of writes in the operation mix, relative to `read`."
    )


class WriteOnce(KeyedWorkload):
    """Clients race to write registers that keep their first value forever. This tests consensus as clients see it.

    The first write to a key wins. All later writes must be rejected, and all later reads must return the winning value.
    Two successful writes to one key are a violation, and so are two reads that return different written values.
    """

    name = "write-once"
    summary = "Clients race to write registers that accept only their first value, and read them."
    key_prefix = "o"
    machine = "write-once"
    model = "write-once"
    checkers = ("linearizable", "availability", "faults")
    Options = WriteOnceOptions
    traits = WorkloadTraits(
        more_option_values={**NEAR_VALUES, "processes_per_key": (3, 3, 10), "operations_per_key": (2, 6, 20)}
    )
    options: WriteOnceOptions

    def plan(self, process: int, number: int) -> Operation:
        f = self.choose_function(self.rng(process, number), "read", "write")
        value = self.value(process, number) if f == "write" else None
        return {"f": f, "key": self.key(process, number), "value": value}
