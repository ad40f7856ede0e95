"""The base class of most state machines. Each key has a separate object, and an operation affects only its key's
object.

A subclass defines the state of a new object (`initial`), the result and the effect of an operation (`compute`), and the
state after an effect (`next_state`). States are JSON values. They are replaced instead of modified in place, so that
snapshots can share them.
"""

from __future__ import annotations

from abc import abstractmethod
from typing import Any, ClassVar

from rashomon.node.machine import Executed, Machine, Operation


class StateByKey(Machine):
    """A machine whose state is a JSON value for each key."""

    takes_no_value: ClassVar[frozenset[str]] = frozenset()
    """The functions that take no argument, so their operation's `value` must be null."""

    def __init__(self) -> None:
        self._values: dict[str, Any] = {}

    def problem_of_value(self, f: str, value: Any) -> str | None:
        """Return a sentence that says why `value` is not a valid argument of the function `f`, or None if it is valid."""
        return None

    def problem(self, operation: Operation) -> str | None:
        f, key, value = operation.get("f"), operation.get("key"), operation.get("value")
        if not isinstance(f, str) or f not in self.functions:
            return f"{self.name} has no function {f!r}: use one of {', '.join(self.functions)}"
        if not isinstance(key, str) or not key:
            return f"{self.name} needs a key that is a string and not empty, not {key!r}"
        if f in self.takes_no_value and value is not None:
            return f"a {f} takes no value, not {value!r}"
        return self.problem_of_value(f, value)

    def snapshot(self) -> Any:
        # The values themselves are shared: they are replaced, never changed in place.
        return dict(self._values)

    def restore(self, snapshot: Any) -> None:
        self._values = {} if snapshot is None else dict(snapshot)


class Keyed(StateByKey):
    """A machine with a separate object for each key."""

    initial: ClassVar[Any] = None
    """The initial state of each key's object."""

    @abstractmethod
    def compute(self, state: Any, f: str, value: Any) -> Executed:
        """Return the result and the effect of the function `f` on an object in `state`. The effect is None if nothing
        changes.
        """

    def next_state(self, state: Any, effect: Any) -> Any:
        """Return the state after an effect that `compute` returned. Must not change `state` itself.

        By default, the effect is the new state.
        """
        return effect

    def execute(self, operation: Operation) -> Executed:
        key = operation["key"]
        result, effect = self.compute(self._values.get(key, self.initial), operation["f"], operation["value"])
        return Executed(result, None if effect is None else [key, effect])

    def apply_effect(self, effect: Any) -> None:
        if effect is None:
            return
        key, object_effect = effect
        self._values[key] = self.next_state(self._values.get(key, self.initial), object_effect)


def is_int64(value: Any) -> bool:
    """Return whether a JSON value is a signed 64-bit integer. Booleans do not count as integers."""
    return isinstance(value, int) and not isinstance(value, bool) and -(2**63) <= value < 2**63
