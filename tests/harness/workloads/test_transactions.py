"""The workloads with transactions: unique values, busy and quiet keys, and clients that keep up with one another."""

from __future__ import annotations

import random
from collections import Counter
from typing import Any

import pytest
from inline_snapshot import snapshot

from rashomon.checking.checkers.bank import Bank
from rashomon.checking.checkers.checker import CheckOptions
from rashomon.checking.checkers.isolation.of_runs import Isolation
from rashomon.checking.history.operations import TRANSACTION
from rashomon.checking.history.validate import validate
from rashomon.harness.workloads import WORKLOADS
from rashomon.harness.workloads.client_process import Send
from rashomon.harness.workloads.workload import Memory, Workload
from rashomon.node.protocol import Outcome
from tests.harness.workloads.test_client_process import World
from tests.support.snapshots import wording
from tests.support.tiers import first_is_fast

NAMES = [name for name in WORKLOADS if WORKLOADS[name].has_transactions()]
CLIENTS = 6


def make(name: str, **options: Any) -> Workload:
    kind: type[Workload] = WORKLOADS[name]
    return kind(kind.Options(**options), CLIENTS, seed=1)


def execute(state: dict[str, Any], steps: list[Any]) -> list[Any]:
    """Execute a transaction at once."""
    done = []
    for f, key, value in steps:
        if f == "append":
            state[key] = [*state.get(key, []), value]
        elif f == "w":
            state[key] = value
        done.append([f, key, state.get(key) if f == "r" else value])
    return done


def live(workload: Workload, count: int, weights: list[int]) -> tuple[list[dict[str, Any]], dict[str, Any]]:
    """Let clients of different speed take turns; returns the history and the final state."""
    rng, state, history = random.Random(5), dict[str, Any](), list[dict[str, Any]]()
    memories: list[Memory] = [{} for _ in range(CLIENTS)]
    numbers: Counter[int] = Counter()
    for _ in range(count):
        (process,) = rng.choices(range(CLIENTS), weights)
        planned = workload.plan(process, numbers[process])
        numbers[process] += 1
        operation = workload.bind(planned, memories[process])
        assert workload.planned_part(operation) == workload.planned_part(planned)
        result = execute(state, operation["value"])
        workload.observe(operation, result, memories[process])
        event = {"process": process, **operation}
        history.append({"index": len(history), "time": len(history), "type": "invoke", **event})
        history.append({"index": len(history), "time": len(history), "type": "ok", **event, "result": result})
    return history, state


@pytest.mark.long
@pytest.mark.parametrize("name", NAMES)
def test_clients_that_work_sequentially_are_serializable(name: str) -> None:
    history, state = live(make(name), 1500, [1] * CLIENTS)
    result = Isolation().check(history, CheckOptions())
    assert (result.statistics["broken"], result.statistics["undecided"]) == ([], []), result.sentence
    if name == "bank":
        assert Bank().check(history, CheckOptions()).verdict == "valid"
    assert len(state) > 10


@pytest.mark.slow
@pytest.mark.parametrize("name", first_is_fast(NAMES))
def test_no_value_is_written_twice_to_a_key(name: str) -> None:
    workload = make(name, **({} if name == "bank" else {"steps": 9, "keys": 2}))
    written = Counter(
        (key, value)
        for process in (0, 1, 8)
        for number in range(300)
        for f, key, value in workload.plan(process, number)["value"]
        if f != "r"
    )
    assert set(written.values()) == {1}


@pytest.mark.slow
def test_keys_are_busy_or_quiet_and_left_in_time() -> None:
    _, state = live(make("list-append", writes_per_key=20), 3000, [1] * CLIENTS)
    lengths = {key: len(values) for key, values in state.items()}
    epochs = Counter(key.partition("_")[0] for key in lengths)
    assert epochs["x0"] > 4 * epochs["x9"]
    assert max(lengths.values()) < 60
    assert sum(lengths.values()) / len(lengths) > 10


@pytest.mark.slow
def test_without_skew_keys_are_alike_and_readers_can_see_all_of_them() -> None:
    workload = make("list-append", keys=8, skew=0, read_all=1)
    plans = [workload.plan(process, number)["value"] for process in range(CLIENTS) for number in range(400)]
    written = Counter(key.partition("_")[0] for steps in plans for f, key, _ in steps if f != "r")
    assert max(written.values()) < 1.3 * min(written.values())
    reads = [steps for steps in plans if all(f == "r" for f, _, _ in steps)]
    assert {len(steps) for steps in reads} == {8}


@pytest.mark.long
def test_slow_clients_continue_with_the_keys_of_the_others() -> None:
    history, _ = live(make("list-append", writes_per_key=20), 3000, [9, 9, 9, 9, 9, 1])
    latest: dict[int, str] = {}
    for event in history:
        for _, key, _ in event["value"]:
            if key.startswith("x0_"):
                latest[event["process"]] = key
    epochs = {process: int(key.partition("_")[2]) for process, key in latest.items()}
    assert epochs[5] > 0.7 * max(epochs.values()) > 5, epochs


@pytest.mark.slow
def test_transactions_that_only_read_may_go_to_any_replica() -> None:
    workload = make("list-append")
    plans = [workload.plan(0, number) for number in range(400)]
    reads = [plan for plan in plans if all(f == "r" for f, _, _ in plan["value"])]
    assert 0.2 < len(reads) / len(plans) < 0.4
    assert [plan for plan in plans if workload.asks_any_replica(plan)] == reads
    assert not any(make("list-append", read_replicas=False).asks_any_replica(plan) for plan in plans)


@pytest.mark.long
def test_rejected_transactions_are_followed_by_new_transactions_and_reads_go_everywhere() -> None:
    chance = random.Random(3)

    def reject_some(request: Send) -> tuple[float, Outcome]:
        rejected = chance.random() < 0.5
        return 0.01, Outcome.fail("serialization failure") if rejected else Outcome.ok(request.operation["value"])

    world = World(
        reject_some, leaders=lambda: ["n2"], workload=make("list-append"), concurrency=CLIENTS, rate_per_second=0
    )
    world.run(world.clients)
    requests = [request for _, request in world.requests]
    assert len(requests) > 0.4 * 10 / 0.01 * CLIENTS, "clients barely wait after a rejection"
    assert {request.replica for request in requests if any(f != "r" for f, _, _ in request.operation["value"])} <= {
        "n1",
        "n2",
    }
    reads = Counter(request.replica for request in requests if all(f == "r" for f, _, _ in request.operation["value"]))
    assert min(reads[replica] for replica in ("n1", "n2", "n3")) > 0.25 * reads.total()
    written = Counter((key, value) for request in requests for f, key, value in request.operation["value"] if f != "r")
    assert set(written.values()) == {1}


@pytest.mark.slow
@pytest.mark.parametrize("name", NAMES)
def test_final_reads_fetch_the_latest_keys_from_each_replica(name: str) -> None:
    workload = make(name, final_keys=10)
    keys = list(dict.fromkeys(key for number in range(400) for _, key, _ in workload.plan(0, number)["value"]))
    keys_by_replica: dict[str, set[str]] = {"n1": set(), "n2": set()}
    for operation, replica in workload.final_operations(keys, ["n1", "n2"]):
        assert operation["f"] == TRANSACTION
        assert {f for f, _, _ in operation["value"]} == {"r"}
        keys_by_replica[replica] |= {key for _, key, _ in operation["value"]}
    assert keys_by_replica["n1"] == keys_by_replica["n2"] >= set(keys[-10:])


def recorded(*transactions: tuple[str, list[Any], list[Any] | None]) -> list[dict[str, Any]]:
    """Return the events of transactions that followed one another: type, steps, and the result if there is one."""
    history: list[dict[str, Any]] = []
    for process, (kind, steps, result) in enumerate(transactions):
        event = {"process": process, "f": TRANSACTION, "key": "", "value": steps}
        known = {} if result is None else {"result": result}
        for type, more in (("invoke", {}), (kind, known)):
            history.append({"index": len(history), "time": len(history) * 10**6, "type": type, **event, **more})
    return history


@pytest.mark.parametrize(
    ("steps", "sentence"),
    [
        (
            ["pop", "x", None],
            snapshot('a transaction has the step ["pop", "x", null], but only append, w and r are supported'),
        ),
        (["append", "x", 1], snapshot('1 is written to "x" twice (p0 at 0.000 s and p1 at 0.002 s)')),
        (["w", "x", 2], snapshot("a key must be used either as a list (append) or as a register (w)")),
    ],
)
def test_a_history_that_cannot_be_checked_is_unknown_with_the_reason(steps: list[Any], sentence: str) -> None:
    result = Isolation().check(recorded(("ok", [["append", "x", 1]], None), ("ok", [steps], None)), CheckOptions())
    assert result.verdict == "unknown"
    assert sentence in wording(result.sentence)


def test_an_unknown_outcome_may_have_a_result() -> None:
    write, read = [["r", "y", None], ["append", "x", 1]], [["r", "x", None]]
    history = recorded(("info", write, [["r", "y", []], ["append", "x", 1]]), ("ok", read, [["r", "x", [1]]]))
    assert validate(history) == []
    assert Isolation().check(history, CheckOptions()).verdict == "valid"


def test_a_part_of_a_transfer_is_named() -> None:
    transfer = [["append", "a", -5], ["append", "b", 5]]
    look = [["r", "a", None], ["r", "b", None]]
    history = [
        {"type": "invoke", "process": 1, "f": TRANSACTION, "value": transfer},
        {"type": "ok", "process": 1, "f": TRANSACTION, "value": transfer, "result": transfer},
        {"type": "invoke", "process": 3, "f": TRANSACTION, "value": look},
        {"type": "ok", "process": 3, "f": TRANSACTION, "value": look, "result": [["r", "a", [-5]], ["r", "b", None]]},
    ]
    result = Bank().check(history, CheckOptions())
    (finding,) = result.findings
    assert finding.sentence == (
        snapshot(
            "A transaction saw only one half of a transfer.\n"
            "p3 saw a total of -5 in a, b, but the total must be 0.\n"
            "It saw that p1's transfer added -5 to a, but not 5 to b."
        )
    )
    for level, verdict in [
        ("read-committed", "valid"),
        ("causal", "valid"),
        ("parallel-snapshot-isolation", "violation"),
    ]:
        checker = Bank()
        checker.options = Bank.Options(level=level)
        assert checker.check(history, CheckOptions()).verdict == verdict, level
