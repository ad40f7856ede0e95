"""State machines: their results, and their agreement with the independently written models of the checkers."""

from __future__ import annotations

import json
import random
from typing import Any

import pytest
from inline_snapshot import snapshot

from rashomon.checking.checkers.models import MODELS
from rashomon.checking.history.operations import HistoryOperation
from rashomon.node.machine import Machine, Operation
from rashomon.node.machines import MACHINES
from tests.support.brute import operation as history_operation
from tests.support.snapshots import wording

NAMES = ["a", "b"]
KEYED = [name for name in MACHINES if name != "transactions"]
"""The machines whose operations have one key each."""


def op(f: str, value: Any = None, key: str = "x") -> Operation:
    return {"f": f, "key": "" if f == "transaction" else key, "value": value}


@pytest.mark.parametrize(
    ("name", "steps"),
    [
        (
            "lock",
            [
                ("acquire", "p1", 1),
                ("acquire", "p2", False),
                ("acquire", "p1", False),
                ("release", "p2", False),
                ("release", "p1", True),
                ("release", "p1", False),
                ("acquire", "p2", 2),
            ],
        ),
        ("queue", [("dequeue", None, None), ("enqueue", 1, None), ("enqueue", 2, None), ("dequeue", None, 1)]),
        ("counter", [("read", None, 0), ("add", 3, 3), ("add", -1, 2), ("add", 0, 2), ("read", None, 2)]),
        (
            "set",
            [
                ("add", 3, True),
                ("add", 3.0, False),
                ("add", True, True),
                ("contains", 3, True),
                ("contains", 1, False),
                ("read", None, [3, True]),
                ("remove", 3, True),
                ("remove", 3, False),
                ("read", None, [True]),
            ],
        ),
        (
            "write-once",
            [("read", None, None), ("write", 5, True), ("write", 6, False), ("write", 5, False), ("read", None, 5)],
        ),
        ("log", [("append", "a", 0), ("append", None, 1), ("read", None, ["a", None])]),
        (
            "auction",
            [
                ("look", "vase", None),
                ("open", ["ann", "vase"], "not registered"),
                ("register", "ann", True),
                ("register", "ann", False),
                ("bid", ["ann", "vase", 1], "no such auction"),
                ("open", ["ann", "vase"], True),
                ("open", ["ann", "vase"], "there is one already"),
                ("bid", ["bob", "vase", 10], "not registered"),
                ("register", "bob", True),
                ("bid", ["bob", "vase", 10], True),
                ("bid", ["ann", "vase", 10], "too low"),
                ("close", ["bob", "vase"], "not yours"),
                ("look", "vase", ["open", "bob", 10]),
                ("close", ["ann", "vase"], ["bob", 10]),
                ("bid", ["ann", "vase", 99], "closed"),
                ("look", "vase", ["closed", "bob", 10]),
            ],
        ),
        (
            "mailbox",
            [
                ("mark", "m1", False),
                ("send", "m1", None),
                ("send", "m1", None),
                ("send", "m2", None),
                ("mark", "m1", True),
                ("mark", "m1", True),
                ("list", None, [["m1", True], ["m2", False]]),
            ],
        ),
        (
            "transactions",
            [
                ("transaction", [["r", "x", None]], [["r", "x", None]]),
                (
                    "transaction",
                    [["r", "x", None], ["append", "x", 1], ["r", "x", None], ["w", "y", 5], ["append", "x", 2]],
                    [["r", "x", None], ["append", "x", 1], ["r", "x", [1]], ["w", "y", 5], ["append", "x", 2]],
                ),
                ("transaction", [["r", "y", None], ["r", "x", None]], [["r", "y", 5], ["r", "x", [1, 2]]]),
                ("transaction", [["append", "y", 6], ["r", "y", None]], [["append", "y", 6], ["r", "y", [5, 6]]]),
                ("transaction", [["w", "y", None], ["r", "y", None]], [["w", "y", None], ["r", "y", None]]),
            ],
        ),
    ],
)
def test_results_of_operations(name: str, steps: list[tuple[str, Any, Any]]) -> None:
    machine: Machine = MACHINES[name]()
    for f, value, expected in steps:
        result = machine.apply(op(f, value))
        assert json.dumps(result) == json.dumps(expected), (f, value)


@pytest.mark.parametrize(
    ("name", "operation", "sentence"),
    [
        ("lock", op("acquire"), snapshot("acquire needs the owner as its value")),
        ("lock", op("grab", "p1"), snapshot("lock has no function 'grab': use one of acquire, release")),
        ("queue", op("enqueue"), snapshot("null can't be enqueued")),
        ("queue", op("dequeue", 1), snapshot("a dequeue takes no value, not 1")),
        ("queue", op("dequeue", None, ""), snapshot("queue needs a key that is a string and not empty")),
        ("counter", op("add", True), snapshot("an add takes a whole number of at most 64 bits, not True")),
        (
            "counter",
            op("add", 2**63),
            snapshot("an add takes a whole number of at most 64 bits, not 9223372036854775808"),
        ),
        ("log", op("read", 1), snapshot("a read takes no value")),
        ("write-once", op("write"), snapshot("null can't be written")),
        ("auction", op("register", ["ann"]), snapshot("register takes a name")),
        ("auction", op("bid", ["ann", "vase"]), snapshot("bid takes [person, auction, amount]")),
        ("auction", op("bid", ["ann", "vase", 0]), snapshot("a bid is a whole number above 0, not 0")),
        ("auction", op("open", ["ann", 1]), snapshot("open takes [person, auction], not")),
        ("mailbox", op("send", 1), snapshot("send takes the name of a message, not 1")),
        (
            "transactions",
            op("read", [["r", "x", None]], ""),
            snapshot("transactions has no function 'read': use 'transaction'"),
        ),
        (
            "transactions",
            {"f": "transaction", "key": "x", "value": [["r", "x", None]]},
            snapshot("a transaction names its keys"),
        ),
        ("transactions", op("transaction", []), snapshot("a transaction is a list of steps")),
        ("transactions", op("transaction", {"r": "x"}), snapshot("a transaction is a list of steps")),
        (
            "transactions",
            op("transaction", [["r", "x", None], ["cas", "x", [1, 2]]]),
            snapshot("['cas', 'x', [1, 2]] is no step"),
        ),
        ("transactions", op("transaction", [["r", "x"]]), snapshot("['r', 'x'] is no step")),
        ("transactions", op("transaction", [["w", 1, 1]]), snapshot("['w', 1, 1] is no step")),
        ("transactions", op("transaction", [[["r"], "x", None]]), snapshot("[['r'], 'x', None] is no step")),
        ("transactions", op("transaction", [["r", "x", 5]]), snapshot("a read takes no value, not 5")),
    ],
)
def test_invalid_operations_are_rejected(name: str, operation: Operation, sentence: str) -> None:
    problem = MACHINES[name]().problem(operation)
    assert problem is not None and wording(problem).startswith(sentence)


def random_operation(name: str, rng: random.Random, number: int) -> tuple[str, Any]:
    """Return a random function and a valid argument for it."""
    person, few = rng.choice(NAMES), rng.randrange(3)
    choices: dict[str, list[tuple[str, Any]]] = {
        "auction": [
            ("register", person),
            ("open", [person, "vase"]),
            ("bid", [person, "vase", few + 1]),
            ("close", [person, "vase"]),
            ("look", "vase"),
        ],
        "counter": [("add", few - 1), ("read", None)],
        "kv": [("read", None), ("write", few), ("cas", [few, number])],
        "lock": [("acquire", person), ("release", person)],
        "log": [("append", few), ("read", None)],
        "mailbox": [("send", f"m{few}"), ("mark", f"m{few}"), ("list", None)],
        "queue": [("enqueue", number), ("dequeue", None)],
        "set": [("add", few), ("remove", few), ("contains", few), ("read", None)],
        "transactions": [
            ("transaction", [["r", "a", None], ["r", "b", None]]),
            ("transaction", [["append", person, number], ["r", person, None], ["append", person, few]]),
            ("transaction", [["w", person, rng.choice([None, few, [few]])], ["append", "b", number]]),
        ],
        "write-once": [("write", number), ("read", None)],
    }
    return rng.choice(choices[name])


@pytest.mark.long
@pytest.mark.parametrize("name", MACHINES)
def test_a_machine_and_its_model_give_the_same_results(name: str) -> None:
    """Also checks that `execute` changes nothing, that effects are the same on every replica, and that snapshots are
    complete.
    """
    model = MODELS["register" if name == "kv" else name]()
    for seed in range(100):
        rng = random.Random(f"{name} {seed}")
        machine, copy, state = MACHINES[name](), MACHINES[name](), model.initial()
        for number in range(25):
            f, value = random_operation(name, rng, number)
            where = f"{name}, seed {seed}, operation {number}: {f}({value})"
            assert machine.problem(op(f, value)) is None, where
            before = machine.digest()
            result, effect = machine.execute(op(f, value))
            assert machine.digest() == before, where
            assert [result, effect] == json.loads(json.dumps([result, effect])), f"{where}: not a JSON value"
            machine.apply_effect(effect)
            copy.apply_effect(json.loads(json.dumps(effect)))
            assert copy.digest() == machine.digest(), where
            if machine.is_query(op(f, value)):
                assert effect is None, where
            seen: HistoryOperation = history_operation(0, f, value, json.loads(json.dumps(result)), 0, 1)
            assert model.problem(seen) is None, where
            response = model.step(state, seen)
            assert not isinstance(response, str), f"{where} = {result}: {response}"
            state = response[0]
            if rng.random() < 0.2:
                restored: Machine = MACHINES[name]()
                restored.restore(json.loads(json.dumps(machine.snapshot())))
                assert restored.digest() == machine.digest(), where
                copy = restored
        machine.restore(None)
        assert machine.digest() == MACHINES[name]().digest()


@pytest.mark.parametrize("name", KEYED)
def test_objects_are_independent(name: str) -> None:
    rng = random.Random(name)
    together, apart = MACHINES[name](), {"x": MACHINES[name](), "y": MACHINES[name]()}
    for number in range(60):
        f, value = random_operation(name, rng, number)
        key = rng.choice(["x", "y"])
        operation = op(f, value, key)
        assert together.apply(operation) == apart[key].apply(operation), (number, operation)


def test_a_snapshot_is_not_affected_by_later_operations() -> None:
    for name in MACHINES:
        machine: Machine = MACHINES[name]()
        rng = random.Random(f"snapshot {name}")
        for number in range(20):
            f, value = random_operation(name, rng, number)
            snapshot = machine.snapshot()
            text = json.dumps(snapshot, sort_keys=True)
            machine.apply(op(f, value))
            assert json.dumps(snapshot, sort_keys=True) == text, name
