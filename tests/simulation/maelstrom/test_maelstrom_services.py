"""Each of Maelstrom's services keeps its promise, and does not keep a stronger one."""

from __future__ import annotations

import random
from typing import Any

import pytest

from rashomon import check
from rashomon.checking.checkers.checker import CheckOptions
from rashomon.checking.checkers.models import MODELS
from rashomon.checking.checkers.sequential import Sequential
from rashomon.checking.history.events import Event
from rashomon.checking.history.maelstrom_messages import SERVICE_NAMES
from rashomon.simulation.maelstrom.clients import CLIENTS
from rashomon.simulation.maelstrom.services import make_services

STORES = ["lin-kv", "seq-kv", "lww-kv"]


def history_of(name: str, seed: int, count: int = 40) -> list[Event]:
    """Let three nodes take turns at sending random operations on two keys to a store."""
    print("seed", seed)
    service, rng, events = make_services(seed)[name], random.Random(seed), []
    for _ in range(count):
        process, f = rng.randrange(3), rng.choice(["read", "read", "write", "cas"])
        value = {"read": None, "write": rng.randrange(4), "cas": [rng.randrange(4), rng.randrange(4)]}[f]
        operation = {"f": f, "key": rng.choice("xy"), "value": value}
        execution = CLIENTS["lin-kv"]("n0", ["n0"], "grid").execute(operation)
        with pytest.raises(StopIteration) as end:
            execution.send(service.handle(f"n{process}", next(execution)))
        outcome = end.value.value
        events.append({"type": "invoke", "process": process, **operation})
        events.append({"type": outcome.type, "process": process, **operation, "result": outcome.result})
    return [{**event, "index": index, "time": index} for index, event in enumerate(events)]


def sequential_verdict(history: list[Event]) -> str:
    return Sequential().check(history, CheckOptions(model=MODELS["register"]())).verdict


def read(service: Any, sender: str, key: Any) -> Any:
    return service.handle(sender, {"type": "read", "key": key}).get("value")


def test_the_names_are_those_of_the_services() -> None:
    assert tuple(make_services(1)) == SERVICE_NAMES


@pytest.mark.slow
def test_lin_kv_is_linearizable() -> None:
    assert check(history_of("lin-kv", 1, 500), "register").verdict == "valid"


@pytest.mark.slow
def test_seq_kv_is_sequentially_consistent_but_not_linearizable() -> None:
    histories = [history_of("seq-kv", seed) for seed in range(30)]
    assert {sequential_verdict(history) for history in histories} == {"valid"}
    assert any(check(history, "register").verdict == "violation" for history in histories)


def test_seq_kv_serves_only_the_latest_32_states_and_catches_up_after_a_write() -> None:
    service = make_services(1)["seq-kv"]
    for value in range(100):
        service.handle("writer", {"type": "write", "key": "x", "value": value})
    assert {read(service, f"n{number}", "x") for number in range(500)} == set(range(68, 100))
    service.handle("reader", {"type": "write", "key": "other", "value": 1})
    assert read(service, "reader", "x") == 99


def test_seq_kv_never_shows_a_reader_an_older_state_than_before() -> None:
    service = make_services(1)["seq-kv"]
    for value in range(100):
        service.handle("writer", {"type": "write", "key": "x", "value": value})
    values = [read(service, "reader", "x") for _ in range(20)]
    assert values == sorted(values)


def test_seq_kv_may_confirm_a_cas_that_changes_nothing_on_an_old_state() -> None:
    service = make_services(1)["seq-kv"]
    for value in (1, 2):
        service.handle("writer", {"type": "write", "key": "x", "value": value})

    def response_types(new: int) -> set[str]:
        request = {"type": "cas", "key": "x", "from": 1, "to": new}
        return {service.handle(f"n{new}-{number}", request)["type"] for number in range(20)}

    assert response_types(1) == {"cas_ok", "error"}
    assert response_types(3) == {"error"}


def test_lww_kv_is_not_sequentially_consistent() -> None:
    assert any(sequential_verdict(history_of("lww-kv", seed, 20)) == "violation" for seed in range(10))


@pytest.mark.parametrize("seed", range(5))
def test_lww_kv_converges_to_a_written_value(seed: int) -> None:
    service = make_services(seed)["lww-kv"]
    for value in range(20):
        service.handle("n0", {"type": "write", "key": value % 10, "value": value})
    for _ in range(200):
        read(service, "n0", 0)
    for key in range(10):
        assert {read(service, "n0", key) for _ in range(30)} in ({key}, {key + 10})
    service.handle("n0", {"type": "write", "key": 0, "value": "last"})
    assert [read(service, "n0", 0) for _ in range(200)][-30:] == ["last"] * 30


def test_lin_tso_counts_from_zero() -> None:
    service = make_services(1)["lin-tso"]
    responses = [service.handle(sender, {"type": "ts"}) for sender in ("n0", "n1", "n0")]
    assert responses == [{"type": "ts_ok", "ts": number} for number in range(3)]


@pytest.mark.parametrize("name", ["seq-kv", "lww-kv"])
def test_the_responses_follow_from_the_seed(name: str) -> None:
    def responses(seed: int) -> list[Any]:
        service = make_services(seed)[name]
        for value in range(30):
            service.handle("writer", {"type": "write", "key": "x", "value": value})
        return [read(service, f"n{number}", "x") for number in range(30)]

    assert responses(1) == responses(1) != responses(2)


@pytest.mark.parametrize("name", STORES)
def test_a_cas_creates_a_key_only_on_request(name: str) -> None:
    service, request = make_services(1)[name], {"type": "cas", "key": "x", "from": 0, "to": 1}
    assert service.handle("n0", request)["code"] == 20
    assert service.handle("n0", {**request, "create_if_not_exists": True}) == {"type": "cas_ok"}
    assert 1 in [read(service, "n0", "x") for _ in range(50)]


def test_keys_and_values_are_compared_as_json() -> None:
    service = make_services(1)["lin-kv"]
    service.handle("n0", {"type": "write", "key": {"a": [1], "b": 2}, "value": None})
    assert service.handle("n0", {"type": "read", "key": {"b": 2, "a": [1]}}) == {"type": "read_ok", "value": None}
    service.handle("n0", {"type": "write", "key": 1, "value": 1})
    assert [read(service, "n0", key) for key in (1, "1", True)] == [1, None, None]
    assert service.handle("n0", {"type": "cas", "key": 1, "from": True, "to": 2})["code"] == 22


@pytest.mark.parametrize("name", SERVICE_NAMES)
def test_a_bad_request_gets_a_definite_error(name: str) -> None:
    service = make_services(1)[name]
    assert [service.handle("n0", body)["code"] for body in ({}, {"type": "get"}, {"type": ["read"]})] == [10] * 3
    assert service.handle("n0", {"type": "read"})["code"] == (12 if name in STORES else 10)
