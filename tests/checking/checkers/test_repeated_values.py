"""Registers and keys whose values repeat: ways to prove a violation without trying all orders, compared with brute force."""

from __future__ import annotations

import random

import pytest

from rashomon.checking.checkers.checker import Limits
from rashomon.checking.checkers.limits import Budget
from rashomon.checking.checkers.linearizable.search import SearchProgress
from rashomon.checking.checkers.models import MODELS
from rashomon.checking.checkers.models.model import Model
from rashomon.checking.checkers.models.shared import last_operations
from rashomon.checking.checkers.models.shared.stale_value import find_stale_value
from rashomon.checking.history.formats.python import record_from
from rashomon.checking.history.operations import HistoryOperation
from tests.support.every_order import JsonOperation, has_order, service
from tests.support.small_histories import random_history
from tests.support.soundness import history_count, report

pytestmark = pytest.mark.long


def generate_history(
    rng: random.Random, name: str
) -> tuple[list[JsonOperation], list[HistoryOperation], object, Model]:
    """Return the operations of one key, twice: as JSON and as the checker has them; the initial value; and the model."""
    history, initial = random_history(rng, name)
    history = [row for row in history if row["key"] == "a"]
    return history, list(record_from(history).operations), initial, MODELS[name](initial)  # type: ignore[call-arg]


@pytest.mark.parametrize("name", ["register", "kv"])
def test_a_stale_value_is_a_violation(name: str) -> None:
    rng = random.Random(name)
    wanted, violations, found = history_count(1500), 0, 0
    for number in range(wanted):
        history, operations, initial, model = generate_history(rng, name)
        proof = {operation.replica for operation in find_stale_value(operations, model.initial(), Budget(Limits()))}
        optional = [row for row in history if proof and row["type"] == "ok" and row["replica"] not in proof]
        needed = [{**row, "type": "maybe"} if row in optional else row for row in history]
        is_explained = has_order(service(name, initial), needed)
        assert not (proof and is_explained), f"history {number}, initial value {initial!r}, {proof}:\n{history}"
        violations += not is_explained
        found += bool(proof)
    assert found > violations / 3 > wanted / 10
    report(f"stale values, {name}", wanted, wanted - violations)


@pytest.mark.parametrize("name", ["register", "kv"])
def test_a_contradiction_among_the_last_operations_is_a_violation(name: str, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(last_operations, "_INITIAL_WIDTH", 1)
    monkeypatch.setattr(last_operations, "_GROWTH", 2)
    rng = random.Random(name)
    wanted, violations, found = history_count(1500), 0, 0
    for number in range(wanted):
        history, operations, initial, model = generate_history(rng, name)
        completed = [operation for operation in operations if operation.type == "ok"]
        if not completed:
            continue
        last = max(completed, key=lambda operation: operation.ended or 0)
        progress = SearchProgress(current_operation=last)
        search = last_operations.search_last_operations(operations, model, Budget(Limits()), progress)
        is_violation = any(result is not None for result in search)
        is_explained = has_order(service(name, initial), history)
        assert not (is_violation and is_explained), f"history {number}, initial value {initial!r}:\n{history}"
        violations += not is_explained
        found += is_violation
    assert found > wanted / 100
    report(f"last operations, {name}", wanted, wanted - violations)
