"""The `lin-kv` workload, a variant of `register` with integer keys and a few small values."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any

from pydantic import Field

from rashomon.faults.randomness import random_share_for
from rashomon.harness.workloads.keyed import KeyedOptions, KeyedWorkload, choose_by_weight
from rashomon.harness.workloads.workload import Memory, WorkloadTraits
from rashomon.node.machine import Operation
from rashomon.node.option_types import PositiveWeight, Share, Weight

_WEIGHT = "The weight of {} in the operation mix."


class LinearizableKeyValueOptions(KeyedOptions):
    read: Weight = Field(default=3.0, description=_WEIGHT.format("reads"))
    write: PositiveWeight = Field(default=1.0, description=_WEIGHT.format("writes"))
    cas: Weight = Field(default=2.0, description=_WEIGHT.format("compare-and-set operations"))
    odd_values: Share = Field(
        default=0.0, description="The fraction of written values that are edge cases, as in `register`."
    )
    values: int = Field(
        default=5, ge=2, le=1_000_000_000, description="The number of different values. They are the integers from 0."
    )
    shared_keys: int = Field(
        default=0,
        ge=0,
        le=10_000,
        description="If above 0, each operation uses one of this many keys at random, instead of the key of its client's "
        "group. A value then stays long enough to be read from several successive leaders. A compare-and-set "
        "expects the value that its client saw last.",
    )


class LinearizableKeyValue(KeyedWorkload):
    """Clients read, write and compare-and-set registers, as in `register`. Keys are integers, and values are 0 to 4.

    A compare-and-set expects a random value, so most of them are rejected. A rejection and a read of a missing key are results,
    and must be linearizable too.
    """

    name = "lin-kv"
    summary = "Like register, with Maelstrom's keys, values and mix of operations."
    machine = "kv"
    model = "register"
    checkers = ("linearizable", "availability", "faults")
    only_if_named = True
    every_function_must_succeed = True
    Options = LinearizableKeyValueOptions
    traits = WorkloadTraits(
        option_values={
            "processes_per_key": (2, 3, 5),
            "operations_per_key": (20, 100, 100),
            "shared_keys": (0, 4, 12, 12, 30, 30),
            "values": (5, *[1_000_000] * 5),
            "write": (2.0, 4.0),
            "cas": (2.0, 4.0),
            "final_reads_per_key": (1,),
        }
    )
    options: LinearizableKeyValueOptions

    def plan(self, process: int, number: int) -> Operation:
        key = self.key(process, number)
        options = self.options
        rng = self.rng(process, number)
        f = choose_by_weight(rng, {"read": options.read, "write": options.write, "cas": options.cas})
        if f == "read":
            return self.final_operation(key)
        expected = rng.randrange(options.values)
        value = self.value(process, number)
        return {"f": f, "key": key, "value": [expected, value] if f == "cas" else value}

    def bind(self, planned: Operation, memory: Mapping[str, Any]) -> Operation:
        """With `shared_keys`, make a compare-and-set expect the value that its client saw last, so that many succeed."""
        if planned["f"] != "cas" or not memory:
            return planned
        return {"f": "cas", "key": memory["key"], "value": [memory["value"], planned["value"][1]]}

    def observe(self, operation: Operation, result: Any, memory: Memory) -> None:
        f, value = operation["f"], operation["value"]
        seen = result if f == "read" else value if f == "write" else value[1] if result else None
        if self.options.shared_keys and type(seen) is int:
            memory.update(key=operation["key"], value=seen)

    def planned_part(self, operation: Operation) -> Any:
        is_bound = self.options.shared_keys and operation["f"] == "cas"
        return ("cas", operation["value"][1]) if is_bound else operation

    def key(self, process: int, number: int) -> str:
        if count := self.options.shared_keys:
            return str(int(random_share_for(self.seed, "shared key", process, number) * count))
        return super().key(process, number)

    def number(self, process: int, number: int) -> int:
        """Return the integer that an operation writes. Unlike in other workloads, it is not unique."""
        return int(random_share_for(self.seed, "value", process, number) * self.options.values)

    def key_name(self, group: int, index: int, is_resting: bool) -> str:
        return str((2 * index + is_resting) * self.group_count + group)
