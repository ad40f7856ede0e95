"""The machine `mailbox`. Each key is a mailbox that starts empty. Messages must be durable, but read marks may be lost.

This machine shows two consistency levels in one service. A sent message must never disappear, so `send` is acknowledged
only after it is replicated. Showing a message as unread again does little harm, so `mark` (as read) is
`weakly_durable`. A protocol may acknowledge a `mark` immediately, and replicate it later::

    {"f": "send", "key": "ann", "value": "m1"}    -> null
    {"f": "mark", "key": "ann", "value": "m1"}    -> true
    {"f": "list", "key": "ann", "value": null}    -> [["m1", true]]

`mark` returns false if the message does not exist. `list` returns each message once, in the order of sending, together
with its mark.
"""

from __future__ import annotations

from typing import Any

from rashomon.node.machine import Executed
from rashomon.node.machines.keyed import Keyed


class Mailbox(Keyed):
    """A mailbox for each key. Sent messages must be durable, but the marks that say a message was read may be lost."""

    name = "mailbox"
    functions = {
        "send": "adds the message named by `value` to the mailbox; returns null",
        "mark": "marks the message named by `value` as read; returns whether the message exists",
        "list": "takes no value; returns an array of [message, whether it is marked]",
    }
    queries = frozenset({"list"})
    weakly_durable = frozenset({"mark"})
    initial = ()
    takes_no_value = frozenset({"list"})

    def problem_of_value(self, f: str, value: Any) -> str | None:
        if f != "list" and not (isinstance(value, str) and value):
            return f"{f} takes the name of a message, not {value!r}"
        return None

    def compute(self, state: Any, f: str, value: Any) -> Executed:
        if f == "list":
            return Executed([list(entry) for entry in state], None)
        marked = next((entry[1] for entry in state if entry[0] == value), None)
        if f == "send":
            return Executed(None, None if marked is not None else ["send", value])
        return Executed(marked is not None, ["mark", value] if marked is False else None)

    def next_state(self, state: Any, effect: Any) -> Any:
        action, message = effect
        if action == "send":
            return [*state, [message, False]]
        return [[message, True] if entry[0] == message else entry for entry in state]
