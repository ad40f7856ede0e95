"""The `lock` workload. `rashomon.harness.workloads.keyed` describes how keys are chosen."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any

from pydantic import Field

from rashomon.harness.workloads.keyed import KeyedOptions, KeyedWorkload
from rashomon.harness.workloads.workload import Memory, WorkloadTraits
from rashomon.node.machine import Operation

_FINAL_OWNER = "nobody"
"""The lock owner that the final operations use. No client process has this name."""


class LockOptions(KeyedOptions):
    operations_per_key: int = Field(
        default=20,
        ge=1,
        le=1_000_000_000,
        description="The number of operations after which a client moves on to a new lock.",
    )
    wrong_release: float = Field(
        default=0.05,
        ge=0,
        le=1,
        description="The probability (0 to 1) that a client tries to release a lock that it does not hold, instead of trying "
        "to acquire it. The system must reject such a release.",
    )


class Lock(KeyedWorkload):
    """Clients acquire and release distributed locks.

    A client that holds a lock releases it with its next operation on that key. Other clients try to acquire the lock,
    and occasionally try to release it, which the system must reject. After an `acquire` with an unknown outcome, the
    lock may be held forever, so clients move on to a new lock after only a few operations (`operations_per_key`).

    This workload finds violations of mutual exclusion, locks released by the wrong client, and fencing tokens that do
    not increase.
    """

    name = "lock"
    summary = "Clients acquire and release locks with fencing tokens, and try to release locks that they do not hold."
    key_prefix = "l"
    processes_per_epoch = 1
    machine = "lock"
    model = "lock"
    checkers = ("linearizable", "lock", "availability", "faults")
    Options = LockOptions
    # Not `BUSY_KEYS`: a busy lock may take minutes to check.
    traits = WorkloadTraits(more_option_values={"operations_per_key": (5, 20, 20), "wrong_release": (0.05, 0.05, 0.3)})
    options: LockOptions

    def plan(self, process: int, number: int) -> Operation:
        wrong = self.rng(process, number).random() < self.options.wrong_release
        return {
            "f": "release" if wrong else "acquire",
            "key": self.key(process, number),
            "value": self.text(f"p{process}", process),
        }

    def bind(self, planned: Operation, memory: Mapping[str, Any]) -> Operation:
        return {**planned, "f": "release"} if planned["key"] in memory else planned

    def observe(self, operation: Operation, result: Any, memory: Memory) -> None:
        if operation["f"] == "release":
            memory.pop(operation["key"], None)
        elif result is not False:
            memory[operation["key"]] = result

    def planned_part(self, operation: Operation) -> Any:
        return operation["key"], operation["value"]

    def final_operation(self, key: str) -> Operation:
        return {"f": "acquire", "key": key, "value": _FINAL_OWNER}
