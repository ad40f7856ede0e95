"""The machine `counter`. Each key is an integer that starts at 0.

`add` adds its value, which may be negative, and returns the new sum. `read` returns the sum. An addition that is lost
or executed twice is therefore visible immediately::

    {"f": "add", "key": "c", "value": 1}      -> 1
    {"f": "add", "key": "c", "value": 3}      -> 4
    {"f": "read", "key": "c", "value": null}  -> 4
"""

from __future__ import annotations

from typing import Any

from rashomon.node.machine import Executed
from rashomon.node.machines.keyed import Keyed, is_int64


class Counter(Keyed):
    """An integer counter for each key, which starts at 0."""

    name = "counter"
    functions = {
        "add": "adds `value`, an integer of at most 64 bits; returns the new sum",
        "read": "takes no value; returns the sum",
    }
    queries = frozenset({"read"})
    initial = 0
    takes_no_value = frozenset({"read"})

    def problem_of_value(self, f: str, value: Any) -> str | None:
        return (
            f"an add takes a whole number of at most 64 bits, not {value!r}"
            if f == "add" and not is_int64(value)
            else None
        )

    def compute(self, state: Any, f: str, value: Any) -> Executed:
        return Executed(state, None) if f == "read" else Executed(state + value, state + value)
