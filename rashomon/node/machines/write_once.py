"""The machine `write-once`. Each key is a register that starts as null, and keeps the first value written to it
forever.

For example::

    {"f": "read", "key": "x", "value": null}    -> null
    {"f": "write", "key": "x", "value": 5}      -> true
    {"f": "write", "key": "x", "value": 6}      -> false, and x still holds 5
    {"f": "read", "key": "x", "value": null}    -> 5

This is consensus in its simplest form: the first write wins, and all replicas agree which write was first.
"""

from __future__ import annotations

from typing import Any

from rashomon.node.machine import Executed
from rashomon.node.machines.keyed import Keyed


class WriteOnce(Keyed):
    """A write-once register for each key. The first write wins, and later writes have no effect."""

    name = "write-once"
    functions = {
        "read": "takes no value; returns the value that was written, or null if there is none",
        "write": "writes `value`, which must not be null, if the key has no value yet; returns whether it was written",
    }
    queries = frozenset({"read"})
    takes_no_value = frozenset({"read"})

    def problem_of_value(self, f: str, value: Any) -> str | None:
        unwritable = f == "write" and value is None
        return "null can't be written: it is what a read gives before anything is written" if unwritable else None

    def compute(self, state: Any, f: str, value: Any) -> Executed:
        if f == "read":
            return Executed(state, None)
        return Executed(True, value) if state is None else Executed(False, None)
