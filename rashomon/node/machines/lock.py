"""The machine `lock`: a lock server. Each key is a lock with at most one holder, and with fencing tokens that only
increase.

`acquire` gives a free lock to the owner named by its value. It returns a fencing token, which is greater than all
earlier tokens of this lock. A protected resource rejects a token if it has seen a greater token, so an owner that was
paused while someone else acquired the lock can do no harm. `release` frees the lock if its value names the current
owner::

    {"f": "acquire", "key": "l", "value": "p1"}     -> 1
    {"f": "acquire", "key": "l", "value": "p2"}     -> false, p1 holds it
    {"f": "release", "key": "l", "value": "p2"}     -> false, and p1 still holds it
    {"f": "release", "key": "l", "value": "p1"}     -> true
    {"f": "acquire", "key": "l", "value": "p2"}     -> 2

Locks are not reentrant: a second `acquire` by the same owner returns false. The state machine cannot tell a retried
`acquire` from a new request, so the replication protocol must filter out retries.
"""

from __future__ import annotations

from typing import Any

from rashomon.node.machine import Executed
from rashomon.node.machines.keyed import Keyed


class Lock(Keyed):
    """A lock for each key. Acquiring a lock returns a fencing token that is greater than all earlier tokens of that lock."""

    name = "lock"
    functions = {
        "acquire": "takes the owner's name; returns the fencing token, or false if the lock is held",
        "release": "takes the owner's name; if that owner holds the lock, frees it and returns true; otherwise returns false",
    }
    initial = (None, 0)

    def problem_of_value(self, f: str, value: Any) -> str | None:
        if not isinstance(value, str) or not value:
            return f"{f} needs the owner as its value, a string and not empty, not {value!r}"
        return None

    def compute(self, state: Any, f: str, value: Any) -> Executed:
        owner, token = state
        if f == "acquire":
            return Executed(False, None) if owner is not None else Executed(token + 1, [value, token + 1])
        return Executed(True, [None, token]) if owner == value else Executed(False, None)
