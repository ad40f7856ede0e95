"""The models, compared with references and with brute force; and JSON values in their states."""

from __future__ import annotations

import random
from collections import Counter
from typing import Any

import pytest
from inline_snapshot import snapshot

from rashomon.checking.checkers.checker import Limits
from rashomon.checking.checkers.limits import Budget
from rashomon.checking.checkers.linearizable.algorithms import decide
from rashomon.checking.checkers.models import MODELS
from rashomon.checking.checkers.models.model import Model
from rashomon.checking.checkers.models.register import Register
from rashomon.checking.history.values import canonical, show
from rashomon.node.machines.kv import json_equal
from tests.support.brute import linearizable, operation
from tests.support.builtin_models import SEQUENTIAL_MODELS
from tests.support.references import REFERENCES, random_history
from tests.support.snapshots import matches, message_contains, message_matches
from tests.support.soundness import history_count, report

VALUES: list[object] = [
    None,
    True,
    False,
    0,
    1,
    1.0,
    -1,
    2**60,
    float(2**60),
    "1",
    "",
    "true",
    [],
    [1],
    [1.0],
    [True],
    [[1]],
    ["array", 1],
    {},
    {"a": 1},
    {"a": 1.0},
    {"a": True},
    {"a": [1]},
    {"b": 1, "a": 2},
    {"a": 2, "b": 1},
]


@pytest.mark.parametrize("value", VALUES, ids=repr)
def test_canonical_values_are_equal_exactly_if_the_machine_calls_them_equal(value: object) -> None:
    for other in VALUES:
        assert (canonical(value) == canonical(other)) is json_equal(value, other), (value, other)
        if json_equal(value, other):
            assert hash(canonical(value)) == hash(canonical(other))


def test_non_json_values_are_rejected() -> None:
    with pytest.raises(TypeError, check=message_contains(snapshot("not a JSON value"))):
        canonical({1, 2})


def test_long_values_are_truncated_in_messages() -> None:
    assert show("é") == '"é"'
    assert len(show(list(range(1000)))) == 60


def ok(f: str, value: object = None, result: object = None) -> object:
    return operation(0, f, value, result, 0, 1)


@pytest.mark.parametrize(
    ("state", "step", "after"),
    [
        (None, ok("read"), [None]),
        (1, ok("read", None, 1.0), [1]),
        (1, ok("read", None, True), None),
        (1, ok("write", [2]), [canonical([2])]),
        (canonical([2]), ok("cas", [[2], 3], True), [3]),
        (2, ok("cas", [1, 3], True), None),
        (2, ok("cas", [1, 3], False), [2]),
        (1, ok("cas", [1, 3], False), None),
        (1, operation(0, "cas", [1, 3]), [3]),
        (2, operation(0, "cas", [1, 3]), [2]),
        (2, operation(0, "write", 5), [5]),
    ],
)
def test_the_register(state, step, after) -> None:
    response = Register().step(state, step)
    if after is None:
        assert isinstance(response, str)
    else:
        assert response == after


def test_the_register_identifies_pure_operations() -> None:
    register = Register()
    assert register.pure(ok("read"))
    assert register.pure(ok("cas", [1, 2], False))
    assert register.pure(ok("cas", [1, 1.0], True))
    assert not register.pure(ok("cas", [1, 2], True))
    assert not register.pure(operation(0, "cas", [1, 2]))
    assert not register.pure(ok("write", 1))


@pytest.mark.parametrize(
    ("wrong", "message"),
    [
        (ok("append", 1), snapshot("no function 'append'")),
        (ok("cas", 1, True), r"\[from, to\]"),
        (ok("cas", [1, 2], None), snapshot("true or false")),
    ],
)
def test_the_register_reports_unsupported_operations(wrong, message) -> None:
    with pytest.raises(AssertionError, check=message_matches(message)):
        problem = Register().problem(wrong)
        raise AssertionError(problem)


def test_models_are_found_by_name() -> None:
    assert MODELS["register"] is Register


def random_step(name: str, rng: random.Random, state: Any, number: int) -> tuple[str, Any, Any, Any]:
    """Return a random operation and the reference model's response as (function, value, next state, result)."""
    f, value = REFERENCES[name].ask(rng, number)
    after, result = REFERENCES[name].step(state, f, value)
    return f, value, after, result


@pytest.mark.slow
@pytest.mark.parametrize("name", SEQUENTIAL_MODELS)
def test_a_model_agrees_with_its_reference(name: str) -> None:
    """In random runs the model accepts the right result only."""
    model: Model = MODELS[name]()
    for seed in range(50):
        rng = random.Random(seed)
        state, held = REFERENCES[name].initial, model.initial()
        results: dict[str, list[Any]] = {}
        for number in range(12):
            f, value, after, result = random_step(name, rng, state, number)
            where = f"seed {seed}, operation {number}: {f}({value}) = {result} in {state}"
            true = operation(0, f, value, result, 0, 1)
            assert model.problem(true) is None, where
            response = model.step(held, true)
            assert not isinstance(response, str) and len(response) == 1, f"{response}, {where}"
            for other in results.setdefault(f, []):
                wrong = operation(0, f, value, other, 0, 1)
                if canonical(other) != canonical(result) and not (name == "lock" and f == "acquire"):
                    assert isinstance(model.step(held, wrong), str), f"{other} was accepted, {where}"
            results[f].append(result)
            if not (name == "lock" and result not in (True, False)):  # a token that no client received is unknown
                crashed = operation(0, f, value)
                assert list(model.step(held, crashed)) == list(response), where
            if model.pure(true):
                assert response[0] == held, where
            state, (held,) = after, response


@pytest.mark.slow
@pytest.mark.parametrize("name", SEQUENTIAL_MODELS)
def test_pure_operations_never_change_a_state(name: str) -> None:
    model: Model = MODELS[name]()
    rng = random.Random(name)
    states, pure = [model.initial()], 0
    for number in range(400):
        f, value, _, result = random_step(name, rng, REFERENCES[name].initial, number)
        for op in (operation(0, f, value, result, 0, 1), operation(0, f, value)):
            for state in rng.sample(states, min(20, len(states))):
                response = model.step(state, op)
                if not isinstance(response, str):
                    assert not model.pure(op) or response == [state], (state, op)
                    states += [after for after in response if after not in states][: 60 - len(states)]
            pure += model.pure(op)
    assert pure > 50


def compare_with_brute_force(name: str, seed: int, wanted: int) -> Counter[bool]:
    rng = random.Random(f"{name} {seed}")
    model: Model = MODELS[name]()
    outcomes: Counter[bool] = Counter()
    for number in range(wanted):
        crashed = rng.choice([0, 0.2, 0.4])
        history = random_history(rng, REFERENCES[name], rng.randint(1, 7), crashed, spoiled=0.7)
        where = f"{name}, seed {seed}, history {number}:\n" + "\n".join(map(str, history))
        assert all(model.problem(operation) is None for operation in history), where
        truth = linearizable(history, model)
        assert decide(history, model, Budget(Limits())).linearizable is truth, where
        outcomes[truth] += 1
    report(name, wanted, outcomes[True])
    return outcomes


@pytest.mark.slow
@pytest.mark.parametrize("name", SEQUENTIAL_MODELS)
def test_small_histories_of_every_model_agree_with_brute_force(name: str) -> None:
    outcomes = compare_with_brute_force(name, seed=1, wanted=400)
    assert min(outcomes[True], outcomes[False]) > 20, outcomes


@pytest.mark.slow
@pytest.mark.parametrize("name", SEQUENTIAL_MODELS)
def test_many_small_histories_of_every_model_agree_with_brute_force(name: str) -> None:
    """`RASHOMON_SOUNDNESS` sets the number of histories. `make test-soundness` defines it."""
    compare_with_brute_force(name, seed=2, wanted=history_count(300))


def test_results_of_a_sequential_execution_are_linearizable() -> None:
    """Histories of the reference are linearizable by the model."""
    for name, reference in REFERENCES.items():
        rng = random.Random(name)
        for number in range(20):
            history = random_history(rng, reference, 12, rng.choice([0, 0.1]), spoiled=0)
            response = decide(history, MODELS[name](), Budget(Limits()))
            assert response.linearizable, f"{name}, history {number}"


@pytest.mark.parametrize(
    ("name", "wrong", "message"),
    [
        ("kv", ok("append", 1), snapshot("takes a string or an array, not 1")),
        ("kv", ok("cas", [1], True), r"\[from, to\]"),
        ("auction", ok("close", [["ann"], "vase"], True), snapshot(r"close takes \[person, auction\], both names")),
        ("auction", ok("bid", ["ann", "vase", "5"], True), snapshot("two names and a whole number")),
        ("kv", ok("delete", None, 1), snapshot("a delete returns true, false or null, not 1")),
        (
            "register",
            ok("read", 1),
            snapshot("a read takes no value, but this one has 1: put the returned value in"),
        ),
        ("kv", ok("get", "k"), snapshot("a get takes no value")),
        ("queue", ok("dequeue", 1), snapshot("a dequeue takes no value")),
        ("set", ok("read", [1]), snapshot("a read takes no value")),
        ("log", ok("read", [1]), snapshot("a read takes no value")),
        ("counter", ok("read", 1), snapshot("a read takes no value")),
        ("write-once", ok("read", 1), snapshot("a read takes no value")),
        ("write-once", ok("write", None), snapshot("null cannot be written")),
        ("write-once", ok("write", 1, 1), "a write returns"),
        ("counter", ok("add", True), snapshot("takes a whole number, not true")),
        ("counter", ok("add", 1, "1"), snapshot("returns a whole number or null")),
        ("counter", ok("read", None, None), snapshot("a read of a counter returns a whole number, not null")),
        ("set", ok("add", 1, 0), snapshot("add returns true, false or null, not 0")),
        ("set", ok("contains", 1, None), snapshot("contains returns true or false")),
        ("set", ok("read", None, 5), snapshot("a read of a set returns an array, not 5")),
        ("queue", ok("enqueue", None), snapshot("cannot enqueue null")),
        ("stack", ok("push", None), snapshot("cannot push null")),
        ("stack", ok("dequeue"), snapshot("the model stack has no function 'dequeue'; its functions are push, pop")),
        ("lock", ok("acquire", None, "me"), snapshot("an acquire returns")),
        ("lock", ok("release", None, 7), "a release returns"),
        ("log", ok("append", 1, "first"), snapshot("an append returns a position")),
        ("log", ok("read", None, None), snapshot("a read of a log returns an array")),
    ],
)
def test_a_model_reports_unsupported_operations(name, wrong, message) -> None:
    problem = MODELS[name]().problem(wrong)
    assert problem is not None and matches(message, problem), problem


def test_unhashable_values_are_ordinary_elements() -> None:
    model = MODELS["set"]()
    (state,) = model.step(model.initial(), ok("add", {"a": [1]}, True))
    assert model.step(state, ok("contains", {"a": [1.0]}, True)) == [state]
    assert isinstance(model.step(state, ok("contains", {"a": [True]}, True)), str)


def test_arrays_are_appended_to_arrays_and_nothing_to_a_number() -> None:
    model = MODELS["kv"]()
    assert model.step(canonical([1]), ok("append", [2, 3])) == [canonical([1, 2, 3])]
    assert model.step(None, ok("append", [2])) == [canonical([2])]
    assert isinstance(model.step(5, ok("append", "x")), str)
    assert isinstance(model.step("5", ok("append", [1])), str)
    assert model.step(5, operation(0, "append", "x")) == [5]


def test_a_key_may_hold_something_before_it_is_written() -> None:
    model = MODELS["kv"]("")
    assert model.step(model.initial(), ok("get", None, "")) == [""]
    assert model.step(model.initial(), ok("append", "x")) == ["x"]
    assert model.step("x", ok("delete", None, True)) == [""]
    assert MODELS["register"](0).step(0, ok("read", None, 0)) == [0]


def test_fencing_tokens_grow_and_only_the_owner_releases() -> None:
    model = MODELS["lock"]()
    (held,) = model.step(model.initial(), ok("acquire", "a", 5))
    assert isinstance(model.step(held, ok("acquire", "b", 6)), str)
    assert isinstance(model.step(held, ok("release", "b")), str)
    assert model.step(held, ok("release", "b", False)) == [held]
    (free,) = model.step(held, ok("release", "a"))
    assert "5" in model.step(free, ok("acquire", "b", 5))
    assert len(model.step(free, ok("acquire", "b", 6))) == 1
    (unnamed,) = model.step(free, ok("acquire"))
    assert len(model.step(unnamed, ok("release", "whoever"))) == 1
