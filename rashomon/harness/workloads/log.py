"""The workload `log`: processes append values to logs, each once, and read whole logs.

An `append` returns the place of its value. So two values with the same place are seen at once, and so is a read that has
another value there. Two reads of which neither is the beginning of the other show that there is no single order. Keys and
values are chosen as `rashomon.harness.workloads.keyed` says.
"""

from __future__ import annotations

from pydantic import Field

from rashomon.harness.workloads.keyed import BUSY_KEYS, KeyedOptions, KeyedWorkload, choose_by_weight
from rashomon.harness.workloads.workload import WorkloadTraits
from rashomon.node.machine import Operation


class LogOptions(KeyedOptions):
    operations_per_key: int = Field(
        default=30, ge=1, le=1_000_000_000, description="a process moves to its next key after so many"
    )
    append: float = Field(default=2.0, gt=0, le=1e6, description="how often an operation is an append, against read")
    read: float = Field(default=1.0, ge=0, le=1e6, description="how often an operation is a read")


class Log(KeyedWorkload):
    name = "log"
    summary = "Values are appended to logs, each once, and whole logs are read: the total order itself."
    key_prefix = "g"
    takes_null = True
    machine = "log"
    model = "log"
    checkers = ("linearizable", "availability", "faults")
    Options = LogOptions
    traits = WorkloadTraits(
        option_values=BUSY_KEYS, more_option_values={"near_values": (0.0, 0.0, 0.0, 0.05), "append": (2.0, 2.0, 10.0)}
    )
    options: LogOptions

    def plan(self, process: int, number: int) -> Operation:
        f = choose_by_weight(self.rng(process, number), {"append": self.options.append, "read": self.options.read})
        value = self.value(process, number) if f == "append" else None
        return {"f": f, "key": self.key(process, number), "value": value}

    def final_operation(self, key: str) -> Operation:
        return {"f": "read", "key": key, "value": None}
