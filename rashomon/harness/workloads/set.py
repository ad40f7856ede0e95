"""The `set` workload. `rashomon.harness.workloads.keyed` describes how keys and elements are chosen."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any

from pydantic import Field

from rashomon.harness.workloads.keyed import BUSY_KEYS, NEAR_VALUES, KeyedWorkload, StoredValueOptions
from rashomon.harness.workloads.odd_values import look_alike, near_value
from rashomon.harness.workloads.workload import (
    RETURNS_RESULT,
    SENDS_KEY,
    SENDS_VALUE,
    Memory,
    OperationNeeds,
    WorkloadTraits,
)
from rashomon.node.machine import Operation
from rashomon.node.option_types import Count, PositiveWeight, Weight

_MAX_REMEMBERED = 20
"""A client remembers only this many of the latest elements that it has seen in a set."""


class SetOptions(StoredValueOptions):
    operations_per_key: Count = Field(
        default=40, description="The number of operations after which a client moves on to a new set."
    )
    add: PositiveWeight = Field(
        default=4.0, description="The weight of adding an element, relative to `remove`, `contains` and `read`."
    )
    remove: Weight = Field(
        default=1.0, description="The weight of removing an element, relative to `add`, `contains` and `read`."
    )
    contains: Weight = Field(
        default=3.0, description="The weight of looking up one element, relative to `add`, `remove` and `read`."
    )
    read: Weight = Field(
        default=2.0, description="The weight of reading the whole set, relative to `add`, `remove` and `contains`."
    )


class Set(KeyedWorkload):
    """Clients add unique elements to sets, remove them, look them up, and read whole sets.

    A client removes and looks up elements that it added itself or saw in its last read of the set. If it knows no
    element, it reads the set instead. Occasionally it uses a look-alike of the element, such as `0` for `false`. With
    the option `near_values`, it also uses elements that are off by one.

    This workload finds acknowledged elements that are lost, elements that appear late, and removed elements that
    reappear.
    """

    name = "set"
    summary = "Clients add unique elements to sets, remove them, and look them up."
    key_prefix = "s"
    takes_null = True
    machine = "set"
    operation_needs = {
        "add": SENDS_KEY,
        "remove": SENDS_VALUE,
        "contains": OperationNeeds(("key", "value"), has_result=True, is_boolean=True),
        "read": RETURNS_RESULT,
    }
    model = "set"
    checkers = ("linearizable", "set", "availability", "faults")
    eventual_workload = "g-set"
    Options = SetOptions
    traits = WorkloadTraits(
        option_values=BUSY_KEYS, more_option_values={**NEAR_VALUES, "add": (4.0, 4.0, 15.0), "remove": (1.0, 4.0)}
    )
    options: SetOptions

    def plan(self, process: int, number: int) -> Operation:
        rng = self.rng(process, number)
        f = self.choose_function(rng, "add", "remove", "contains", "read")
        value: Any = self.value(process, number) if f == "add" else None
        if f in ("remove", "contains"):
            value = rng.randrange(_MAX_REMEMBERED)  # an index into the remembered elements, which `bind` resolves
        return {"f": f, "key": self.key(process, number), "value": value}

    def bind(self, planned: Operation, memory: Mapping[str, Any]) -> Operation:
        if planned["f"] not in ("remove", "contains"):
            return planned
        known = [element for element in memory.get(planned["key"], ()) if self.may_compare(element)]
        if not known:
            return {"f": "read", "key": planned["key"], "value": None}
        element = known[planned["value"] % len(known)]
        if self.options.near_values and planned["value"] % 4 == 0:
            element = near_value(element, planned["value"] / _MAX_REMEMBERED)
        if type(element) is not int and planned["value"] % 2:
            element = look_alike(element)
        return {**planned, "value": element}

    def observe(self, operation: Operation, result: Any, memory: Memory) -> None:
        key = operation["key"]
        if operation["f"] == "add":
            memory[key] = [*memory.get(key, []), operation["value"]][-_MAX_REMEMBERED:]
        elif operation["f"] == "read" and isinstance(result, list | tuple):
            memory[key] = list(result)[-_MAX_REMEMBERED:]

    def planned_part(self, operation: Operation) -> Any:
        return (operation["key"], operation["value"] if operation["f"] == "add" else None)
