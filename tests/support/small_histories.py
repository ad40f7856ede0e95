"""Generates small random histories of every model, with equal times, unusual values, unknown outcomes and failures.

The services of `every_order` compute the results, and more than half of the histories are corrupted afterwards. This
module imports nothing from the checker.
"""

from __future__ import annotations

import random
from collections.abc import Callable
from typing import Any

from tests.support.every_order import ANY, FALSE, JsonOperation, hashable, plain, service

ODD_VALUES = [1, 1.0, True, "1", 0, False, "", [], [1], [True], {"a": 1}, {"a": True}, -1, 2**64, 0.5, "é"]
"""Values that are easily taken for others."""


class Values:
    """Generates the values of one history. They can be few or many, ordinary or unusual, and unique or repeated."""

    def __init__(self, rng: random.Random, model: str) -> None:
        self._rng = rng
        self.pool: list[Any]
        self._unused: list[Any] = []
        if model == "lock":
            self.pool = rng.choice([["a", "b"], ["a", "b", "c"], ["a", "b", None], [None]])
        elif rng.random() < 0.5:
            self.pool = list(range(1, rng.choice([3, 4, 10])))
        else:
            self.pool = rng.choice([["a", "b", "ab", ""], ["<1>", "<2>", "<3>"], *2 * [rng.sample(ODD_VALUES, 4)]])
        if model != "lock" and rng.random() < 0.5:
            self._unused = rng.sample(self.pool, len(self.pool))

    def old(self) -> Any:
        return self._rng.choice(self.pool)

    def new(self) -> Any:
        return self._unused.pop() if self._unused else self.old()

    def pair(self) -> list[Any]:
        return [self.old(), self.new()]

    def tail(self) -> Any:
        """A value for `append` to a key."""
        value = self.new()
        return value if isinstance(value, str | list) else [value]

    def nothing(self) -> None:
        return None

    def amount(self) -> int:
        return self._rng.choice([1, 1, 1, 1, 2, 0, -1])

    def person(self) -> str:
        return self._rng.choice("pq")

    def lot(self) -> str:
        return self._rng.choice("xxy")

    def person_and_lot(self) -> list[Any]:
        return [self.person(), self.lot()]

    def bid(self) -> list[Any]:
        return [self.person(), self.lot(), self._rng.choice([1, 2, 3])]

    def end(self) -> str | None:
        """The key where a range ends."""
        return self._rng.choice([None, None, "a", "b", "c"])

    def transaction(self) -> list[Any]:
        expected = self._rng.choice([0, 0, 1, 2, 2, 3, 3, 4, 5])
        return [expected, "delete"] if self._rng.random() < 0.3 else [expected, "put", self.new()]

    def steps(self) -> list[Any]:
        """The steps of a transaction of several keys."""
        steps = [[self._rng.choice(["r", "r", "w", "append"]), self._rng.choice("xxy")] for _ in range(3)]
        return [[f, key, None if f == "r" else self.new()] for f, key in steps[: self._rng.randint(1, 3)]]


FUNCTIONS: dict[str, list[tuple[str, Callable[[Values], Any]]]] = {
    "register": [("read", Values.nothing), ("read", Values.nothing), ("write", Values.new), ("cas", Values.pair)],
    "kv": [
        ("get", Values.nothing),
        ("put", Values.new),
        ("append", Values.tail),
        ("cas", Values.pair),
        ("delete", Values.nothing),
    ],
    "write-once": [("read", Values.nothing), ("write", Values.new)],
    "counter": [("read", Values.nothing), ("add", Values.amount)],
    "set": [("add", Values.new), ("remove", Values.old), ("contains", Values.old), ("read", Values.nothing)],
    "queue": [("enqueue", Values.new), ("dequeue", Values.nothing)],
    "stack": [("push", Values.new), ("pop", Values.nothing)],
    "lock": [("acquire", Values.old), ("release", Values.old)],
    "log": [("append", Values.new), ("read", Values.nothing)],
    "auction": [
        ("register", Values.person),
        ("open", Values.person_and_lot),
        ("bid", Values.bid),
        ("close", Values.person_and_lot),
        ("look", Values.lot),
    ],
    "mailbox": [("send", Values.new), ("mark", Values.old), ("list", Values.nothing)],
    "revisions": [
        ("put", Values.new),
        ("get", Values.nothing),
        ("range", Values.end),
        ("delete", Values.nothing),
        ("txn", Values.transaction),
        ("txn", Values.transaction),
    ],
    "transactions": [("transaction", Values.steps)],
}
"""For each model, its functions and the generators of their arguments."""


def random_history(rng: random.Random, model: str, most: int = 8) -> tuple[list[JsonOperation], Any]:
    """Return a history of 2 to `most` operations, in the order in which they take effect, and the initial value.

    Each operation has a unique `replica`, which identifies the operation in the checker's result.
    """
    values = Values(rng, model)
    initial = None
    if model in ("register", "kv", "revisions") and rng.random() < 0.3:
        initial = rng.choice([0, 2]) if model == "revisions" else values.old()
    specification = service(model, initial)
    functions = [entry for entry in FUNCTIONS[model] if rng.random() < 0.8] or FUNCTIONS[model]
    overlap, crashed, failed = rng.choice([1, 3, 6, 10]), rng.choice([0, 0, 0.2, 0.4]), rng.choice([0, 0, 0.1])
    open_results = rng.choice(["null", "true", "token"])  # what comes back where the model leaves it open
    keys = ["a", "b"] if rng.random() < (0.5 if specification.has_one_state else 0.1) else ["a"]
    states = dict.fromkeys(map(specification.part, keys), specification.initial)
    history: list[JsonOperation] = []
    for number in range(rng.randint(2, most)):
        key = rng.choice(keys)
        part = specification.part(key)
        wanted = {"null": None, "true": True, "token": number}[open_results]
        for _ in range(3):  # a rejected operation is usually generated again
            f, generate = rng.choice(functions)
            value = generate(values)
            argument = specification.argument({"key": key, "value": value})
            response, state = specification.execute(states[part], f, argument, wanted)
            is_rejected = response == FALSE or (model == "revisions" and f in ("txn", "delete") and FALSE in response)
            if not is_rejected or rng.random() < 0.2:
                break
        effect = 2 * number  # the time at which the operation takes effect
        operation = {"f": f, "key": key, "value": value, "replica": f"n{number}"}
        operation["call"] = max(0, effect - rng.randint(0, overlap))
        chance = rng.random()
        if chance < crashed:
            operation |= {"type": "info", "call": max(0, effect - rng.randint(0, 2 * overlap))}
        elif chance < crashed + failed:
            operation |= {"type": "fail", "return": effect + 1}
        else:
            is_silent = response is ANY or (f in specification.may_be_silent and open_results == "null")
            result = None if is_silent else plain(response)
            operation |= {"type": "ok", "result": result, "return": effect + rng.randint(0, overlap)}
        if operation["type"] == "ok" or (operation["type"] == "info" and rng.random() < 0.5):
            states[part] = state
        history.append(operation)
    if rng.random() < 0.8:
        _spoil(rng, model, history, values)
    if rng.random() < 0.5:
        _name_processes(history)
    return history, initial


def _name_processes(history: list[JsonOperation]) -> None:
    """Assign the operations to as few processes as possible, so that the operations of a process do not overlap."""
    free_after: list[float] = []
    for operation in sorted(history, key=lambda op: op["call"]):
        free = [process for process, end in enumerate(free_after) if end < operation["call"]]
        process = free[0] if free else len(free_after)
        free_after[process : process + 1] = [operation.get("return", float("inf"))]
        operation["process"] = process


def _spoil(rng: random.Random, model: str, history: list[JsonOperation], values: Values) -> None:
    """Change the results of one to three operations, usually to a written value or to the result of another operation."""
    completed = [op for op in history if op["type"] == "ok"]
    for operation in rng.sample(completed, min(len(completed), rng.choice([1, 1, 2, 3]))):
        f, result = operation["f"], operation["result"]
        results = [op["result"] for op in completed if op["f"] == f]
        if model == "revisions":
            operation["result"] = rng.choice([_with_another_part(rng, f, result, values), rng.choice(results)])
        elif model == "transactions":
            operation["result"] = _with_another_read(rng, history, result)
        elif (model, f) in READS_OF_ONE_VALUE:
            written = [op["value"] for op in history if op["f"] in ("write", "put", "enqueue", "push")]
            others = [candidate for candidate in (None, *results, *written) if hashable(candidate) != hashable(result)]
            operation["result"] = rng.choice([values.old(), *others])
        elif isinstance(result, bool):
            operation["result"] = not result
        elif isinstance(result, int):
            operation["result"] = max(0, result + rng.choice([-1, 1]))
        elif isinstance(result, list) and len(result) > 1 and rng.random() < 0.7:
            operation["result"] = rng.sample(result, rng.randint(1, len(result)))
        else:
            operation["result"] = rng.choice(results)


def _with_another_part(rng: random.Random, f: str, result: Any, values: Values) -> Any:
    """Return a response of a store with revisions, usually with a changed revision, value or set of keys."""
    step = rng.choice([-1, 1])
    if f == "put":
        return max(0, result + step)
    response = list(result)
    place = rng.randint(
        1, min(3, len(response))
    )  # from the end: its revision, that of the key's last change, the value
    if place == 3:
        response[-3] = values.old()
    elif place == 1 or len(response) > 2:
        response[-place] = max(0, response[-place] + step)
    elif f == "delete":
        response[0] = not response[0]
    elif f == "range":
        entries = response[0].items()
        response[0] = {key: [rng.choice([held, values.old()]), at] for key, (held, at) in entries if rng.random() < 0.7}
    return response


def _with_another_read(rng: random.Random, history: list[JsonOperation], result: Any) -> Any:
    """Return the steps of a transaction with one read changed, usually to a value that another transaction read or wrote."""
    reads = [place for place, (f, _, _) in enumerate(result) if f == "r"]
    if not reads:
        return result
    changed = rng.choice(reads)
    steps = [step for op in history for step in op.get("result") or op["value"]]
    others = [None, *(value for _, key, value in steps if key == result[changed][1])]
    others += [[value] for value in others if not isinstance(value, list)]
    return [[f, key, rng.choice(others) if place == changed else value] for place, (f, key, value) in enumerate(result)]


READS_OF_ONE_VALUE = {
    ("register", "read"),
    ("write-once", "read"),
    ("kv", "get"),
    ("queue", "dequeue"),
    ("stack", "pop"),
}
