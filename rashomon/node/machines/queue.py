"""The machine `queue`. Each key is a first-in, first-out queue that starts empty.

For example::

    {"f": "enqueue", "key": "q", "value": 1}     -> null
    {"f": "enqueue", "key": "q", "value": 2}     -> null
    {"f": "dequeue", "key": "q", "value": null}  -> 1
    {"f": "dequeue", "key": "q", "value": null}  -> 2
    {"f": "dequeue", "key": "q", "value": null}  -> null, it is empty

Null cannot be enqueued, because it is the result for an empty queue. A `dequeue` changes the state, so if its reply is
lost, it may have removed a value that no client will ever see.
"""

from __future__ import annotations

from typing import Any

from rashomon.node.machine import Executed
from rashomon.node.machines.keyed import Keyed


class Queue(Keyed):
    """A first-in, first-out queue for each key, which starts empty."""

    name = "queue"
    functions = {
        "enqueue": "appends `value`, which must not be null, to the queue; returns null",
        "dequeue": "takes no value; removes and returns the first value, or returns null if the queue is empty",
    }
    initial = ()
    takes_no_value = frozenset({"dequeue"})

    def problem_of_value(self, f: str, value: Any) -> str | None:
        return "null can't be enqueued: it is what an empty queue answers" if f == "enqueue" and value is None else None

    def compute(self, state: Any, f: str, value: Any) -> Executed:
        if f == "enqueue":
            return Executed(None, ["put", value])
        return Executed(state[0], ["take", None]) if state else Executed(None, None)

    def next_state(self, state: Any, effect: Any) -> Any:
        action, value = effect
        return [*state, value] if action == "put" else state[1:]
