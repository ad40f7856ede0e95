"""Maelstrom's workloads: their mix of operations, their isolation levels, and how their runs end."""

from __future__ import annotations

import threading
from collections import Counter
from pathlib import Path
from typing import Any

import pytest
from inline_snapshot import snapshot

from rashomon.checking.checkers.checker import CheckOptions
from rashomon.checking.checkers.isolation.models import MODEL_OF
from rashomon.checking.checkers.isolation.of_runs import Isolation, IsolationOptions
from rashomon.checking.checkers.run.final_reads import final_reads_begin
from rashomon.checking.checkers.run.invariants import SIMULATION_CHECKERS
from rashomon.common.errors import BadInput
from rashomon.harness.campaign.checks import check_options, make_checkers, run_checkers
from rashomon.harness.campaign.load import load_campaign
from rashomon.harness.runs.results import notes_in
from rashomon.harness.runs.run import NoProgress, run
from rashomon.harness.spec.run import RunSpec
from rashomon.harness.workloads import WORKLOADS
from rashomon.harness.workloads.workload import Workload
from rashomon.node.machine import Operation
from rashomon.node.protocol import Outcome
from rashomon.simulation.simulator.run import simulate
from rashomon.simulation.workloads.consistency_models import SIMILAR_LEVELS_BY_UNCHECKED_MODEL, isolation_level
from rashomon.simulation.workloads.sets import GrowOnlySet
from tests.support.available_store import available_store_history
from tests.support.broken_stores import Correct, DropsWrites

CLIENTS = 4


class SetOnStateMachine(GrowOnlySet):
    """`g-set` for the stores of the simulator."""

    machine = "set"


class RejectsCas(Correct):
    def on_request(self, request):
        if request.operation["f"] == "cas":
            self.io.reply(request, Outcome.fail("not supported"))
        else:
            super().on_request(request)


def make(name: str, **options: Any) -> Workload:
    return WORKLOADS[name](WORKLOADS[name].Options(**options), CLIENTS, 1)


def planned(name: str, **options: Any) -> list[Operation]:
    """Return 2,000 operations. Every client continues under a new process number after 100 of its operations."""
    workload = make(name, **options)
    return [
        workload.plan(client + number // 100 * CLIENTS, number) for number in range(500) for client in range(CLIENTS)
    ]


def case(directory: Path, system: str | type, workload: str, more: str = "", replicas: int = 1) -> RunSpec:
    name = system if isinstance(system, str) else f"'{system.__module__}:{system.__name__}'"
    (directory / "campaign.yaml").write_text(
        f"systems: [{name}]\nworkloads: {workload}\ncluster: simulated\nreplicas: {replicas}\nduration_seconds: 1\n"
        f"simulation: {{liveness_seconds: 0}}\n{more}"
    )
    (spec,) = load_campaign(directory / "campaign.yaml")
    print("seed", spec.seed)
    return spec


@pytest.mark.slow
@pytest.mark.parametrize(
    ("name", "shares"),
    [
        ("broadcast", {"add": 1 / 2, "read": 1 / 2}),
        ("g-counter", {"add": 1 / 3, "read": 2 / 3}),
        ("pn-counter", {"add": 1 / 2, "read": 1 / 2}),
        ("lin-kv", {"read": 1 / 2, "write": 1 / 6, "cas": 1 / 3}),
    ],
)
def test_the_mix_of_operations_is_that_of_maelstrom(name: str, shares: dict[str, float]) -> None:
    counts = Counter(operation["f"] for operation in planned(name))
    assert {f: count / counts.total() for f, count in counts.items()} == pytest.approx(shares, abs=0.03)


@pytest.mark.slow
@pytest.mark.parametrize(
    ("name", "f", "values"),
    [("g-counter", "add", range(5)), ("pn-counter", "add", range(-5, 5)), ("lin-kv", "write", range(5))],
)
def test_the_values_are_those_of_maelstrom(name: str, f: str, values: range) -> None:
    assert {operation["value"] for operation in planned(name) if operation["f"] == f} == set(values)


def test_elements_are_small_and_unique() -> None:
    elements = [operation["value"] for operation in planned("g-set") if operation["f"] == "add"]
    assert len(set(elements)) == len(elements) and set(elements) <= set(range(2000))


def test_the_keys_of_lin_kv_are_numbers_and_differ_between_groups() -> None:
    workload = make("lin-kv", processes_per_key=2)
    first, second = ({int(workload.plan(client, number)["key"]) for number in range(300)} for client in (0, 2))
    assert len(first) > 10 and first.isdisjoint(second)


@pytest.mark.slow
def test_the_options_shape_the_transactions() -> None:
    transactions = [operation["value"] for operation in planned("txn-rw-register", keys=3, steps=12, writes_per_key=30)]
    assert set(map(len, transactions)) == set(range(1, 13))
    steps = [step for transaction in transactions for step in transaction]
    writes = [(int(key), value) for f, key, value in steps if f == "w"]
    assert len(set(writes)) == len(writes) == pytest.approx(len(steps) / 2, rel=0.05)
    assert len(writes) / len({key for key, _ in writes}) == pytest.approx(30, rel=0.1)
    slots = Counter(key % 3 for key, _ in writes)
    assert [slots[slot] / len(writes) for slot in range(3)] == pytest.approx([4 / 7, 2 / 7, 1 / 7], abs=0.03)


@pytest.mark.parametrize(
    ("models", "level"),
    [
        (["PL-2"], "read-committed"),
        (["read-committed", "serializable", "PL-3"], "serializable"),
        (["read-committed", "cursor-stability"], "cursor-stability"),
        (["strong-session-PL-2", "strict-serializable"], "strict-serializable"),
    ],
)
def test_consistency_models_become_the_level_that_implies_them_all(models: list[str], level: str) -> None:
    assert isolation_level(models) == level


def test_models_that_cannot_be_checked_are_rejected() -> None:
    def message(*models: str) -> str:
        with pytest.raises(ValueError, match=r"model|level") as error:
            isolation_level(models)
        return str(error.value)

    assert set(SIMILAR_LEVELS_BY_UNCHECKED_MODEL.values()) <= set(MODEL_OF)
    assert [
        message(),
        message("read-commited"),
        message("monotonic-view"),
        message("serializable", "strong-snapshot-isolation"),
        message("read-atomic", "cursor-stability"),
    ] == snapshot(
        [
            "name at least one consistency model, such as `serializable`",
            "unknown consistency model 'read-commited': did you mean 'read-committed'?",
            "the consistency model 'monotonic-view' cannot be checked: a similar level is 'read-committed'",
            "a run checks one isolation level, and none of serializable, strong-snapshot-isolation implies the others: test each in its own run",
            "a run checks one isolation level, and none of read-atomic, cursor-stability implies the others: test each in its own run",
        ]
    )


@pytest.mark.parametrize(
    ("options", "more", "level"),
    [
        ("{}", "", "strict-serializable"),
        ("{consistency_models: 'PL-1, read-committed'}", "", "read-committed"),
        ("{consistency_models: [causal]}", "checks: {options: {isolation: {level: serializable}}}", "serializable"),
    ],
)
def test_the_checker_gets_the_level_of_the_workload(tmp_path: Path, options: str, more: str, level: str) -> None:
    spec = case(tmp_path, Correct, f"{{txn-list-append: {options}}}", more)
    assert spec.checks.options["isolation"]["level"] == level


def test_the_level_of_a_system_replaces_only_the_default_level() -> None:
    workload = WORKLOADS["txn-rw-register"]
    assert "level" not in workload.checker_options(workload.Options(), "read-committed")["isolation"]
    stated = workload.Options(consistency_models=["strict-serializable"])
    assert workload.checker_options(stated, "read-committed")["isolation"]["level"] == "strict-serializable"


@pytest.mark.slow
@pytest.mark.parametrize(("option", "verdict"), [("final_keys: 0", "valid"), ("", "violation")])
def test_a_weak_level_allows_lost_writes_only_without_final_reads(tmp_path: Path, option: str, verdict: str) -> None:
    workload = f"{{txn-rw-register: {{consistency_models: read-committed, {option}}}}}"
    spec = case(tmp_path, DropsWrites, workload, "clients: {rate_per_second: 300}")
    events = simulate(spec).events
    result = run_checkers(make_checkers(spec), events, check_options(spec))[0]
    assert result.verdict == verdict
    assert ("no lost write" in result.sentence) == (not option)
    assert not (option and notes_in(events))


@pytest.mark.long
@pytest.mark.parametrize("last_write_wins", [True, False])
def test_a_totally_available_store_is_read_committed_but_not_serializable(last_write_wins: bool) -> None:
    history = available_store_history(make("txn-rw-register"), 500, 1, last_write_wins)
    for level, verdict in {"read-uncommitted": "valid", "read-committed": "valid", "serializable": "violation"}.items():
        checker = Isolation()
        checker.options = IsolationOptions(level=level, durability=False)
        assert checker.check(history, CheckOptions()).verdict == verdict, level


@pytest.mark.slow
@pytest.mark.parametrize(("clients", "reads"), [(1, [1, 1, 1]), (7, [3, 2, 2])])
def test_every_replica_is_read_after_the_quiet_period(tmp_path: Path, clients: int, reads: list[int]) -> None:
    """The replicas of this store never exchange their data."""
    workload = f"{{'{__name__}:SetOnStateMachine': {{quiet_seconds: 7}}}}"
    spec = case(
        tmp_path,
        Correct,
        workload,
        f"clients: {{concurrency: {clients}, mode: pinned, rate_per_second: 50}}",
        replicas=3,
    )
    events = simulate(spec).events
    begin = final_reads_begin(events)
    last_return = max(
        event["time"] for event in events[:begin] if event.get("type") == "ok" and event.get("f") == "add"
    )
    final = [event for event in events[begin:] if event.get("type") == "invoke"]
    assert 7 <= (final[0]["time"] - last_return) / 1e9 < 8
    assert Counter(event["replica"] for event in final) == dict(zip(spec.replica_names, reads, strict=True))
    result = run_checkers(make_checkers(spec, without=SIMULATION_CHECKERS), events, check_options(spec))[0]
    assert result.findings[0].anomaly == "lost element"


@pytest.mark.slow
@pytest.mark.parametrize(("store", "verdict"), [(Correct, "valid"), (RejectsCas, "unknown")])
def test_every_kind_of_request_must_succeed_once(tmp_path: Path, store: type, verdict: str) -> None:
    spec = case(tmp_path, store, "lin-kv", "clients: {rate_per_second: 20, concurrency: 2}\nminimum_operations: 1")
    result = run(spec, tmp_path / "run", NoProgress(), threading.Event())
    assert result.operations.by_function["cas"].unsuccessful < 20
    assert result.verdict == verdict, result.reason


def test_a_built_in_protocol_rejects_a_workload_without_a_state_machine(tmp_path: Path) -> None:
    with pytest.raises(BadInput) as error:
        case(tmp_path, "raft", "broadcast")
    assert str(error.value).partition(": ")[2] == snapshot(
        "raft cannot run the workload 'broadcast', which has no state machine: this workload needs an external system whose client has `add` and `read`, or a program that speaks Maelstrom's protocol"
    )
