"""Generates long linearizable histories of several state machines, optionally with one wrong result at the end.

Every client always has an operation pending, and each operation takes effect atomically between its call and its
return. A crashed operation may or may not have taken effect, and its client continues as a new process.
"""

from __future__ import annotations

import random
from collections import deque
from collections.abc import Callable
from typing import Any, Protocol

from msgspec.structs import replace

from rashomon.checking.history.operations import HistoryOperation
from tests.support.brute import operation

WrongEnd = list[tuple[str, Any, Any]]
"""The operations to append, each as (function, value, result). The last operation has a wrong result."""


class Machine(Protocol):
    wrong_end: WrongEnd

    def choose(self, rng: random.Random, number: int) -> tuple[str, Any]:
        """Return the function and the value of the operation with this number."""

    def do(self, f: str, value: Any) -> Any:
        """Execute an operation, and return its result."""


class RegisterMachine:
    """A register. Each value is written once, or is chosen at random from `values` different values."""

    wrong_end: WrongEnd = [("write", "old", None), ("write", "new", None), ("read", None, "old")]

    def __init__(self, values: int | None = None) -> None:
        self.held: Any = None
        self._values = values

    def choose(self, rng: random.Random, number: int) -> tuple[str, Any]:
        roll = rng.random()
        if roll < 0.4:
            return "read", None
        new = number if self._values is None else rng.randrange(self._values)
        return ("write", new) if roll < 0.75 else ("cas", [self.held, new])

    def do(self, f: str, value: Any) -> Any:
        if f == "read":
            return self.held
        if f == "write":
            self.held = value
            return None
        if self.held != value[0]:
            return False
        self.held = value[1]
        return True


class KeyMachine:
    """A key of a key-value store: mostly appended to, sometimes put."""

    wrong_end: WrongEnd = [("put", "<old>", None), ("put", "<new>", None), ("get", None, "<old>")]

    def __init__(self) -> None:
        self.held: str | None = None

    def choose(self, rng: random.Random, number: int) -> tuple[str, Any]:
        roll = rng.random()
        if roll < 0.5:
            return "get", None
        return "put" if roll < 0.55 else "append", f"<{number}>"

    def do(self, f: str, value: Any) -> Any:
        if f == "get":
            return self.held
        self.held = value if f == "put" or self.held is None else self.held + value
        return None


class QueueMachine:
    """A queue that is mostly short."""

    wrong_end: WrongEnd = [("enqueue", "new", None), ("dequeue", None, 0)]

    def __init__(self) -> None:
        self.held: deque[Any] = deque()

    def choose(self, rng: random.Random, number: int) -> tuple[str, Any]:
        return ("enqueue", number) if number == 0 or rng.random() < 0.5 else ("dequeue", None)

    def do(self, f: str, value: Any) -> Any:
        if f == "enqueue":
            self.held.append(value)
            return None
        return self.held.popleft() if self.held else None


class SetMachine:
    """A set. Each element is added once, looked up, and possibly removed."""

    wrong_end: WrongEnd = [("add", "new", True), ("contains", "new", False)]

    def __init__(self) -> None:
        self.held: set[int] = set()

    def choose(self, rng: random.Random, number: int) -> tuple[str, Any]:
        if number % 4 == 0:
            return "add", number
        recent = 4 * max(0, number // 4 - rng.randint(0, 20))
        return ("remove" if rng.random() < 0.2 else "contains"), recent

    def do(self, f: str, value: Any) -> Any:
        inside = value in self.held
        if f == "add":
            self.held.add(value)
        elif f == "remove":
            self.held.discard(value)
        return inside if f != "add" else not inside


MACHINES: dict[str, Callable[[], Machine]] = {
    "register": RegisterMachine,
    "kv": KeyMachine,
    "queue": QueueMachine,
    "set": SetMachine,
}
"""The state machine for each model name."""


def long_history(
    machine: Machine, operations: int, processes: int, crashed: float = 0.0, key: str = "x", seed: int = 1
) -> list[HistoryOperation]:
    """Return a linearizable history on one key. `crashed` is the share of operations with an unknown outcome."""
    rng = random.Random(seed)
    roll = rng.random
    names, next_name, clock = list(range(processes)), processes, 0
    busy: list[HistoryOperation | None] = [None] * processes
    happened = [False] * processes
    made: list[HistoryOperation] = []
    pending = 0
    while len(made) < operations or pending:
        slot = int(roll() * processes)
        clock += 1
        op = busy[slot]
        if op is None:
            if len(made) < operations:
                f, value = machine.choose(rng, len(made))
                op = operation(names[slot], f, value, None, clock, key=key)
                op.began = op.index = clock
                made.append(op)
                busy[slot] = op
                pending += 1
        elif happened[slot]:
            op.type, op.return_ns, op.ended = "ok", clock, clock
            busy[slot], happened[slot] = None, False
            pending -= 1
        elif crashed and roll() < crashed and len(made) > 1:
            if roll() < 0.5:
                machine.do(op.f, op.value)
            names[slot], next_name = next_name, next_name + 1
            busy[slot] = None
            pending -= 1
        else:
            op.result = machine.do(op.f, op.value)
            happened[slot] = True
    for op in made:
        if op.type == "info":
            op.result = None
    return made


def with_wrong_end(history: list[HistoryOperation], wrong_end: WrongEnd) -> list[HistoryOperation]:
    """Return a copy of the history with these operations at its end."""
    end = max(max(op.began, op.ended or 0) for op in history) + 1
    added = []
    for number, (f, value, result) in enumerate(wrong_end):
        op = operation(-1 - number, f, value, result, end + 2 * number, end + 2 * number + 1, key=history[0].key)
        op.began = op.index = end + 2 * number
        op.ended = op.began + 1
        added.append(op)
    return [*(replace(op) for op in history), *added]
