"""Tests that every valid history gets a verified linearization, and that incorrect linearizations are rejected."""

from __future__ import annotations

import random

import pytest
from inline_snapshot import snapshot
from msgspec.structs import replace

from rashomon.checking.checkers.checker import Limits
from rashomon.checking.checkers.limits import Budget, Stopped
from rashomon.checking.checkers.linearizable.linearization import find_linearization, verify_linearization
from rashomon.checking.checkers.models import MODELS
from rashomon.checking.checkers.models.model import Model
from rashomon.checking.checkers.models.register import Register
from rashomon.checking.history.operations import HistoryOperation, set_positions_by_time
from tests.checking.checkers.test_linearizable_fast import CASES, Make
from tests.support.brute import linearizable, linearizable_register_history, operation, random_register_history
from tests.support.builtin_models import SEQUENTIAL_MODELS
from tests.support.references import REFERENCES, random_history
from tests.support.snapshots import message_contains
from tests.support.soundness import history_count, report


def budget() -> Budget:
    return Budget(Limits(time_seconds=60, memory_mb=512))


def compare_with_brute_force(case: str, model: Model, make: Make, seed: int, wanted: int) -> None:
    rng = random.Random(seed)
    explained = 0
    for number in range(wanted):
        history = make(rng, rng.randint(1, 8))
        order = find_linearization(history, model, budget())
        where = f"{case}, seed {seed}, history {number}:\n" + "\n".join(map(str, history))
        assert (order is not None) is linearizable(history, model), where
        if order is not None:
            assert verify_linearization(order, history, model) is None, where
            explained += 1
    assert explained > wanted / 10
    report(f"{case}, linearization", wanted, explained)


@pytest.mark.slow
@pytest.mark.parametrize("case", CASES)
def test_valid_histories_have_a_linearization(case: str) -> None:
    compare_with_brute_force(case, *CASES[case][:2], 50, 150)


@pytest.mark.slow
@pytest.mark.parametrize("case", CASES)
def test_many_valid_histories_have_a_linearization(case: str) -> None:
    compare_with_brute_force(case, *CASES[case][:2], 51, history_count(300))


def of_the_reference(name: str) -> Make:
    """Use any values, with results of the reference, half of the time with errors."""
    return lambda rng, max_operations: random_history(
        rng, REFERENCES[name], max_operations, rng.choice([0, 0.2, 0.4]), spoiled=0.5
    )


@pytest.mark.slow
@pytest.mark.parametrize("name", SEQUENTIAL_MODELS)
def test_valid_histories_of_any_values_have_a_linearization(name: str) -> None:
    compare_with_brute_force(f"{name}, any values", MODELS[name](), of_the_reference(name), 54, history_count(200))


@pytest.mark.slow
@pytest.mark.parametrize("values", ["unique", "few"])
def test_registers_have_linearizations(values: str) -> None:
    seed, model = 52, Register()
    rng = random.Random(seed)
    explained = 0
    for number in range(400):
        history = random_register_history(rng, rng.randint(1, 8), values)
        order = find_linearization(history, model, budget())
        where = f"seed {seed}, history {number}:\n" + "\n".join(map(str, history))
        assert (order is not None) is linearizable(history, model), where
        if order is not None:
            assert verify_linearization(order, history, model) is None, where
            explained += 1
    assert explained > 40


@pytest.mark.slow
@pytest.mark.parametrize("values", [None, 5])
def test_large_histories_have_linearizations(values: int | None) -> None:
    history = linearizable_register_history(random.Random(53), 2000, 5, 0.01, values)
    order = find_linearization(history, Register(), budget())
    assert order is not None
    assert verify_linearization(order, history, Register()) is None


WRITE_1, WRITE_2, READ_2 = short = set_positions_by_time(
    [
        operation(1, "write", 1, None, 0, 1),
        operation(1, "write", 2, None, 2, 3),
        operation(2, "read", None, 2, 4, 5),
    ]
)


@pytest.mark.parametrize(
    ("order", "problem"),
    [
        ([WRITE_1, WRITE_2], snapshot("the read of event 4 took effect, but is not in the linearization")),
        ([WRITE_1, WRITE_2, READ_2, READ_2], snapshot("an operation occurs twice in the linearization")),
        (
            [WRITE_1, WRITE_2, READ_2, replace(READ_2)],
            snapshot("the read of event 4 is in the linearization, but not in the history"),
        ),
        (
            [WRITE_2, WRITE_1, READ_2],
            snapshot(
                "the write of event 2 comes before the write of event 0, although the latter returned before the former was called"
            ),
        ),
    ],
)
def test_wrong_orders_are_rejected(order: list[HistoryOperation], problem: str) -> None:
    assert verify_linearization(order, short, Register()) == problem


def test_the_model_is_called_for_every_step() -> None:
    wrong = set_positions_by_time([operation(1, "write", 1, None, 0, 5), operation(2, "read", None, 2, 0, 5)])
    assert verify_linearization(wrong, wrong, Register()) == (
        snapshot(
            "the model rejects the read of event 1 at position 1: the register held a different value than the read returned"
        )
    )
    assert verify_linearization([], [operation(1, "write", 1)], Register()) is None


@pytest.mark.slow
def test_the_search_for_a_linearization_stops_at_its_limits() -> None:
    busy = linearizable_register_history(random.Random(54), 2000, 20, 0.05, 5)
    with pytest.raises(Stopped, check=message_contains(snapshot("the time limit of 0 s"))):
        find_linearization(busy, Register(), Budget(Limits(time_seconds=0)))
