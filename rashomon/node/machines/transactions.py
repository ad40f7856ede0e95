"""The machine `transactions`, which executes several reads and writes of any keys atomically.

Its only function is `transaction`. The argument is a list of steps, which are executed in order. The result is the same
list, with the values of the reads filled in::

    [["r", "x", null], ["append", "x", 1], ["r", "x", null]]    -> [["r", "x", null], ["append", "x", 1], ["r", "x", [1]]]
    [["w", "y", 5], ["append", "x", 2]]                         -> [["w", "y", 5], ["append", "x", 2]]
    [["r", "x", null], ["r", "y", null]]                        -> [["r", "x", [1, 2]], ["r", "y", 5]]

A key that was never written holds null, and writing null deletes the key. `append` adds a value to the key's list. If
the key holds a value that is not a list, that value becomes the first element of a new list.

A read-only transaction is a query, so protocols may serve it without writing anything.
"""

from __future__ import annotations

from typing import Any, Final

from rashomon.node.machine import Executed, Operation
from rashomon.node.machines.keyed import StateByKey

READ: Final = "r"
WRITE: Final = "w"
APPEND: Final = "append"
STEPS: Final = (READ, WRITE, APPEND)
"""The functions that a step of a transaction can use."""


class Transactions(StateByKey):
    """A key-value store that executes transactions of reads, writes and list appends atomically."""

    name = "transactions"
    functions = {
        "transaction": 'takes a list of steps: ["r", key, null] reads, ["w", key, value] writes, and ["append", key, value] '
        "appends to a list; returns the same list with the values of the reads filled in"
    }

    @classmethod
    def is_query(cls, operation: Operation) -> bool:
        return all(f == READ for f, _, _ in operation["value"])

    def problem(self, operation: Operation) -> str | None:
        f, key, steps = operation.get("f"), operation.get("key"), operation.get("value")
        if f != "transaction":
            return f"transactions has no function {f!r}: use 'transaction'"
        if key != "":
            return f"a transaction names its keys in its steps, so its own key is empty, not {key!r}"
        if not isinstance(steps, list) or not steps:
            return f'a transaction is a list of steps such as ["r", "x", null], not {steps!r}'
        return next(filter(None, map(_problem_of_step, steps)), None)

    def execute(self, operation: Operation) -> Executed:
        written: dict[str, Any] = {}
        """The values that this transaction has written so far. Other transactions cannot see them yet."""
        results = []
        effect = []
        for f, key, value in operation["value"]:
            current = written[key] if key in written else self._values.get(key)
            if f == READ:
                results.append([f, key, current])
                continue
            written[key] = _value_after(current, f, value)
            results.append([f, key, value])
            effect.append([f, key, value])
        return Executed(results, effect or None)

    def apply_effect(self, effect: Any) -> None:
        for f, key, value in effect or ():
            new_value = _value_after(self._values.get(key), f, value)
            if new_value is None:
                self._values.pop(key, None)
            else:
                self._values[key] = new_value


def _value_after(current: Any, f: str, value: Any) -> Any:
    """Return a key's new value after a write or append step, without modifying `current`."""
    if f == WRITE:
        return value
    if current is None:
        return [value]
    return [*current, value] if isinstance(current, list) else [current, value]


def _problem_of_step(step: Any) -> str | None:
    if not (isinstance(step, list) and len(step) == 3 and step[0] in STEPS and isinstance(step[1], str) and step[1]):
        return f'{step!r} is no step of a transaction: use ["r", "x", null], ["w", "x", 1] or ["append", "x", 1]'
    if step[0] == READ and step[2] is not None:
        return f"a read takes no value, not {step[2]!r}"
    return None
