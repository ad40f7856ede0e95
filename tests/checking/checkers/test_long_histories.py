"""Tests histories that exceed the memory limit. They stay on disk and are checked one group of keys at a time."""

from __future__ import annotations

import json
import random
import tracemalloc
from pathlib import Path
from typing import Any

import pytest

from rashomon.checking.checkers import CHECKERS
from rashomon.checking.checkers.checker import CheckOptions, run_checker
from rashomon.checking.checkers.models import MODELS
from rashomon.checking.history.events import Event, read_history
from rashomon.checking.history.validate import validate

pytestmark = pytest.mark.long

CHECKERS_OF_REGISTERS = ("linearizable", "availability", "faults", "staleness")


def write_history(path: Path, operations: int, wrong_reads: int = 0) -> None:
    """Write a history of 20 clients and as many registers. Some of the last reads return an overwritten value."""
    rng = random.Random(1)
    written: dict[str, int] = {}
    events: list[Event] = []
    for number in range(operations):
        process, key = number % 20, f"k{rng.randrange(20)}"
        operation: dict[str, Any] = {"process": process, "f": "read", "key": key, "value": None, "replica": "n1"}
        response: dict[str, Any] = {"result": written.get(key)}
        if rng.random() < 0.5:
            operation |= {"f": "write", "value": number}
            response = {}
            written[key] = number
        elif number >= operations - wrong_reads:
            response = {"result": None}
        events += [{"type": "invoke", **operation}, {"type": "ok", **operation, **response}]
    with path.open("w", encoding="utf-8") as file:
        for index, event in enumerate(events):
            file.write(json.dumps({"index": index, "time": 300_000 * index, **event}) + "\n")


@pytest.fixture(autouse=True)
def _no_history_stays_in_memory(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("rashomon.checking.history.events._MAX_KEPT", 0)


@pytest.mark.parametrize("wrong_reads", [0, 200])
def test_checking_in_parts_gives_the_same_verdict_as_checking_the_whole(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, wrong_reads: int
) -> None:
    path = tmp_path / "history.jsonl"
    write_history(path, 2000, wrong_reads)
    options = CheckOptions(model=MODELS["register"](), staleness_limit_ms=1.0)

    def results() -> list[dict[str, Any]]:
        found = []
        for name in CHECKERS_OF_REGISTERS:
            result = run_checker(CHECKERS[name](), read_history(path), options).as_json()
            del result["statistics"]["seconds"]
            found.append(result)
        return found

    whole = results()
    assert whole[0]["verdict"] == ("violation" if wrong_reads else "valid")
    for module in ("linearizable.checker", "single_pass"):
        monkeypatch.setattr(f"rashomon.checking.checkers.{module}.max_operations", lambda limits: 300)
    parts = results()
    assert [result["sentence"] for result in parts] == [result["sentence"] for result in whole]
    assert [result["statistics"] for result in parts] == [result["statistics"] for result in whole]
    assert {str(finding) for finding in parts[0]["findings"]} == {str(finding) for finding in whole[0]["findings"]}


def test_checking_takes_half_a_kilobyte_per_operation(tmp_path: Path) -> None:
    path, operations = tmp_path / "history.jsonl", 20_000
    write_history(path, operations)
    options = CheckOptions(model=MODELS["register"]())
    tracemalloc.start()
    try:
        history = read_history(path)
        assert not validate(history)
        for name in CHECKERS_OF_REGISTERS:
            assert run_checker(CHECKERS[name](), history, options).verdict == "valid"
        _, peak = tracemalloc.get_traced_memory()
    finally:
        tracemalloc.stop()
    assert peak / operations < 512
