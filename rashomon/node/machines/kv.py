"""The machine `kv`: a register for each key, with read, write, compare-and-set and delete.

A key that was never written holds null, and writing null equals a delete. Values are compared as JSON values. Objects
and arrays are compared by content, 1 equals 1.0, and true does not equal 1::

    {"f": "write", "key": "x", "value": 1}          -> null
    {"f": "cas", "key": "x", "value": [1, 2]}       -> true, and x holds 2
    {"f": "cas", "key": "x", "value": [true, 3]}    -> false, and x still holds 2
    {"f": "read", "key": "x", "value": null}        -> 2
    {"f": "delete", "key": "x", "value": null}      -> null, and x holds null
"""

from __future__ import annotations

from typing import Any

from rashomon.node.machine import Executed, Operation
from rashomon.node.machines.keyed import StateByKey


class KeyValue(StateByKey):
    """A key-value store with read, write, compare-and-set and delete. A key that was never written holds null."""

    name = "kv"
    functions = {
        "read": "takes no value; returns the key's value, or null if it was never written",
        "write": "writes `value` to the key; returns null",
        "cas": "takes [from, to]; if the key holds `from`, writes `to` and returns true; otherwise returns false",
        "delete": "takes no value; removes the key if it exists; returns null",
    }
    queries = frozenset({"read"})
    takes_no_value = frozenset({"read", "delete"})

    def problem_of_value(self, f: str, value: Any) -> str | None:
        if f == "cas" and not (isinstance(value, list) and len(value) == 2):
            return f"a cas takes the value [from, to], not {value!r}"
        return None

    def execute(self, operation: Operation) -> Executed:
        key, value = operation["key"], operation["value"]
        current = self._values.get(key)
        if operation["f"] == "read":
            return Executed(current, None)
        if operation["f"] in ("write", "delete"):
            return Executed(None, [key, value])
        expected, new = value
        if json_equal(current, expected):
            return Executed(True, [key, new])
        return Executed(False, None)

    def apply_effect(self, effect: Any) -> None:
        if effect is None:
            return
        key, value = effect
        if value is None:
            self._values.pop(key, None)
        else:
            self._values[key] = value


def json_equal(left: Any, right: Any) -> bool:
    """Return whether two JSON values are equal. Unlike with Python's `==`, true and false do not equal 1 and 0."""
    if isinstance(left, bool) or isinstance(right, bool):
        return left is right
    if isinstance(left, list) and isinstance(right, list):
        return len(left) == len(right) and all(map(json_equal, left, right))
    if isinstance(left, dict) and isinstance(right, dict):
        return left.keys() == right.keys() and all(json_equal(value, right[key]) for key, value in left.items())
    return bool(left == right)
