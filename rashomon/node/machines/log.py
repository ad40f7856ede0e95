"""The machine `log`. Each key is an append-only log that starts empty.

A log makes the total order of operations visible. Every read returns a prefix of the log, so two reads never show
values in different orders::

    {"f": "append", "key": "l", "value": "a"}   -> 0, its index
    {"f": "append", "key": "l", "value": "b"}   -> 1
    {"f": "read", "key": "l", "value": null}    -> ["a", "b"]

A `read` returns the whole log, so clients should switch to a new key before a log gets long.
"""

from __future__ import annotations

from typing import Any

from rashomon.node.machine import Executed
from rashomon.node.machines.keyed import Keyed


class Log(Keyed):
    """An append-only log for each key, which starts empty. A read returns the whole log."""

    name = "log"
    functions = {
        "append": "appends `value` to the log; returns its index, starting at 0",
        "read": "takes no value; returns an array of all values, in log order",
    }
    queries = frozenset({"read"})
    initial = ()
    takes_no_value = frozenset({"read"})

    def compute(self, state: Any, f: str, value: Any) -> Executed:
        # The value is wrapped in an object, because an effect of None would mean that nothing is appended.
        return Executed(list(state), None) if f == "read" else Executed(len(state), {"value": value})

    def next_state(self, state: Any, effect: Any) -> Any:
        return [*state, effect["value"]]
