"""The `broadcast` and `g-set` workloads, which test an eventually consistent set."""

from __future__ import annotations

from typing import Literal

from pydantic import Field

from rashomon.faults.randomness import random_share_for
from rashomon.harness.workloads.eventual import EventualOptions, EventualWorkload
from rashomon.node.machine import Operation


class GrowOnlySet(EventualWorkload):
    """Clients add unique integers to one eventually consistent set, and read the set. Half of the operations are reads.

    Reads may be stale. After the quiet period, every replica must have every acknowledged element. This workload finds
    elements that are lost or never reach some replica, and elements that no client added. The client of an external system
    needs the methods `add(key, element)` and `read(key)`.
    """

    name = "g-set"
    summary = "Clients add integers to a grow-only set, which must eventually be the same on all replicas."
    key = "s"
    client_functions = ("add", "read")
    model = "eventual-set"
    checkers = ("eventual-set", "availability", "faults")

    def plan(self, process: int, number: int) -> Operation:
        if random_share_for(self.seed, "is read", process, number) < 0.5:
            return self.final_operation()
        return {"f": "add", "key": self.key, "value": self.unique_number(process, number)}


class BroadcastOptions(EventualOptions):
    function: Literal["add", "broadcast"] = Field(
        default="add",
        description="The name of a broadcast in the history. It is `broadcast` for a Maelstrom program, and must be `add` "
        "for other systems.",
    )


class Broadcast(GrowOnlySet):
    """Clients broadcast unique integers, and read the integers that their replica has received.

    The operations and the checks are those of `g-set`. The difference is in the messages to a Maelstrom node, which also
    gets a suggested topology.
    """

    name = "broadcast"
    summary = "Clients broadcast integers, which must eventually reach all replicas."
    Options = BroadcastOptions
    options: BroadcastOptions

    def plan(self, process: int, number: int) -> Operation:
        operation = super().plan(process, number)
        return {**operation, "f": self.options.function} if operation["f"] == "add" else operation
