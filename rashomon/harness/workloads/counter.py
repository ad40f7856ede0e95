"""The `counter` workload. `rashomon.harness.workloads.keyed` describes how keys are chosen."""

from __future__ import annotations

from pydantic import Field

from rashomon.harness.workloads.keyed import BUSY_KEYS, KeyedOptions, KeyedWorkload
from rashomon.harness.workloads.odd_values import LARGE
from rashomon.harness.workloads.workload import RETURNS_RESULT, SENDS_KEY, WorkloadTraits
from rashomon.node.machine import Operation
from rashomon.node.option_types import Count, OperationsPerKey, PositiveWeight, Weight

_ODD_UNITS = (LARGE + 1, -LARGE - 1, 2**31, -1)


class CounterOptions(KeyedOptions):
    operations_per_key: OperationsPerKey = 50
    add: PositiveWeight = Field(
        default=2.0, description="The weight of `add` in the operation mix, relative to `read`."
    )
    read: Weight = Field(default=1.0, description="The weight of reads in the operation mix, relative to `add`.")
    largest: Count = Field(
        default=1, description="The largest increment. Each `add` uses a random amount between 1 and this number."
    )


class Counter(KeyedWorkload):
    """Clients add small amounts to counters and read the counters.

    An `add` returns the new sum, so a lost or duplicated increment shows in the result of the next `add`. With
    `odd_values`, a few amounts are 0, and a few counters get only very large or negative amounts.
    """

    name = "counter"
    summary = "Clients increment and read counters; each increment returns the new sum."
    key_prefix = "c"
    machine = "counter"
    operation_needs = {"add": SENDS_KEY, "read": RETURNS_RESULT}
    model = "counter"
    checkers = ("linearizable", "counter", "availability", "faults")
    eventual_workload = "g-counter"
    Options = CounterOptions
    traits = WorkloadTraits(
        option_values=BUSY_KEYS, more_option_values={"add": (2.0, 10.0), "largest": (1, 1, 3, 1000)}
    )
    options: CounterOptions

    def plan(self, process: int, number: int) -> Operation:
        rng = self.rng(process, number)
        f = self.choose_function(rng, "add", "read")
        key = self.key(process, number)
        amount = None
        if f == "add":
            amount = 0 if self.odd_kind("zero", process, number) else rng.randint(1, self.options.largest)
            amount *= self._unit(key)
        return {"f": f, "key": key, "value": amount}

    def _unit(self, key: str) -> int:
        """Return the unit of which all amounts for this key are multiples. A common unit lets the checker count the
        increments in a sum.
        """
        kind = self.odd_kind("unit", key)
        return 1 if kind is None else _ODD_UNITS[int(kind * len(_ODD_UNITS))]
