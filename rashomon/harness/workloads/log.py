"""The `log` workload. `rashomon.harness.workloads.keyed` describes how keys and values are chosen."""

from __future__ import annotations

from pydantic import Field

from rashomon.harness.workloads.keyed import BUSY_KEYS, KeyedWorkload, StoredValueOptions
from rashomon.harness.workloads.workload import RETURNS_RESULT, SENDS_VALUE, WorkloadTraits
from rashomon.node.machine import Operation
from rashomon.node.option_types import Count, PositiveWeight, Weight


class LogOptions(StoredValueOptions):
    operations_per_key: Count = Field(
        default=30, description="The number of operations after which a client moves on to a new log."
    )
    append: PositiveWeight = Field(
        default=2.0, description="The weight of appends in the operation mix, relative to `read`."
    )
    read: Weight = Field(default=1.0, description="The weight of reads in the operation mix, relative to `append`.")


class Log(KeyedWorkload):
    """Clients append unique values to logs and read whole logs, which tests total order directly.

    An `append` returns the position of its value. Two values with the same position are a violation, and so is a read
    that shows a different value at that position. For any two reads of a log, one must be a prefix of the other.
    """

    name = "log"
    summary = "Clients append unique values to logs and read whole logs, which tests total order directly."
    key_prefix = "g"
    takes_null = True
    machine = "log"
    operation_needs = {"append": SENDS_VALUE, "read": RETURNS_RESULT}
    model = "log"
    checkers = ("linearizable", "availability", "faults")
    Options = LogOptions
    traits = WorkloadTraits(
        option_values=BUSY_KEYS, more_option_values={"near_values": (0.0, 0.0, 0.0, 0.05), "append": (2.0, 2.0, 10.0)}
    )
    options: LogOptions

    def plan(self, process: int, number: int) -> Operation:
        f = self.choose_function(self.rng(process, number), "append", "read")
        value = self.value(process, number) if f == "append" else None
        return {"f": f, "key": self.key(process, number), "value": value}
