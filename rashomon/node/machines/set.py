"""The machine `set`. Each key is a set of JSON values, empty at first.

For example::

    {"f": "add", "key": "s", "value": 3}          -> true, it is new
    {"f": "add", "key": "s", "value": 3}          -> false, it was there
    {"f": "contains", "key": "s", "value": 3}     -> true
    {"f": "read", "key": "s", "value": null}      -> [3]
    {"f": "remove", "key": "s", "value": 3}       -> true, it was there

Elements are compared as JSON values, so 1 equals 1.0, but true does not equal 1. `read` returns them in
the order in which they were added.
"""

from __future__ import annotations

from typing import Any

from rashomon.node.machine import Executed
from rashomon.node.machines.keyed import Keyed
from rashomon.node.machines.kv import json_equal


class Set(Keyed):
    """A set of JSON values for each key, which starts empty."""

    name = "set"
    functions = {
        "add": "adds `value` to the set; returns whether it was new",
        "remove": "removes `value` from the set; returns whether it was present",
        "contains": "returns whether `value` is in the set",
        "read": "takes no value; returns an array of all elements",
    }
    queries = frozenset({"contains", "read"})
    initial = ()
    takes_no_value = frozenset({"read"})

    def compute(self, state: Any, f: str, value: Any) -> Executed:
        if f == "read":
            return Executed(list(state), None)
        is_present = any(json_equal(element, value) for element in state)
        if f == "contains":
            return Executed(is_present, None)
        if f == "add":
            return Executed(not is_present, None if is_present else ["add", value])
        return Executed(is_present, ["remove", value] if is_present else None)

    def next_state(self, state: Any, effect: Any) -> Any:
        action, value = effect
        rest = [element for element in state if not json_equal(element, value)]
        return [*rest, value] if action == "add" else rest
