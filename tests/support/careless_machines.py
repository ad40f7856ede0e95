"""State machines with bugs that only unusual values reveal."""

from __future__ import annotations

from typing import Any

from rashomon.node.machine import Executed, Operation
from rashomon.node.machines.counter import Counter
from rashomon.node.machines.kv import KeyValue
from rashomon.node.machines.lock import Lock
from rashomon.node.machines.log import Log
from rashomon.node.machines.mailbox import Mailbox
from rashomon.node.machines.queue import Queue
from rashomon.node.machines.set import Set
from rashomon.node.machines.write_once import WriteOnce


class EmptyIsNothing(KeyValue):
    """Takes 0, false, "", [] and {} for null."""

    def apply_effect(self, effect: Any) -> None:
        super().apply_effect(effect and [effect[0], effect[1] or None])


class ZeroIsFalse(KeyValue):
    """A compare-and-set compares as Python does."""

    def execute(self, operation: Operation) -> Executed:
        key, value = operation["key"], operation["value"]
        if operation["f"] != "cas":
            return super().execute(operation)
        return Executed(True, [key, value[1]]) if self._values.get(key) == value[0] else Executed(False, None)


class NumberIsText(KeyValue):
    """Takes texts of digits for numbers."""

    def apply_effect(self, effect: Any) -> None:
        if effect and isinstance(effect[1], str) and effect[1].isdigit():
            effect = [effect[0], int(effect[1])]
        super().apply_effect(effect)


class FloatSums(Counter):
    """Keeps sums as floating-point numbers, of which it returns whole numbers."""

    def compute(self, state: Any, f: str, value: Any) -> Executed:
        total = int(float(state + (value or 0)))
        return Executed(total, None if f == "read" else total)


class SkipsEmpty(Queue):
    """Gives nothing out if the first value is 0, false, "", [] or {}."""

    def compute(self, state: Any, f: str, value: Any) -> Executed:
        executed = super().compute(state, f, value)
        return executed if f == "enqueue" else Executed(executed.result or None, executed.effect)


class PythonSet(Set):
    """Compares elements as Python does."""

    def compute(self, state: Any, f: str, value: Any) -> Executed:
        if f != "add":
            return super().compute(state, f, value)
        return Executed(False, None) if value in state else Executed(True, ["add", value])


class SkipsNull(Log):
    """Appends everything but null."""

    def next_state(self, state: Any, effect: Any) -> Any:
        return state if effect["value"] is None else super().next_state(state, effect)


class WritesAgain(WriteOnce):
    """Takes 0, false, "", [] and {} for null."""

    def compute(self, state: Any, f: str, value: Any) -> Executed:
        return super().compute(state or None, f, value)


class ShortNames(Mailbox):
    """Keeps the first 100 characters of a message's name."""

    def next_state(self, state: Any, effect: Any) -> Any:
        return super().next_state(state, [effect[0], effect[1][:100]])


class TrimsNames(Lock):
    """Keeps the name of an owner without the spaces around it."""

    def next_state(self, state: Any, effect: Any) -> Any:
        owner, token = effect
        return [owner and owner.strip(), token]
