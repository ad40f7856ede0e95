"""The workload `register`: its plan, what processes remember, and the final reads."""

from __future__ import annotations

import itertools
import random
from collections import Counter
from pathlib import Path
from typing import Any

import pytest
from inline_snapshot import snapshot
from pydantic import ValidationError

from rashomon.checking.checkers.check import check
from rashomon.checking.checkers.text.client_advice import question_of_client
from rashomon.harness.campaign.load import load_campaign, parse_campaign
from rashomon.harness.workloads import WORKLOADS, make_workload
from rashomon.harness.workloads.register import NEVER_WRITTEN, Register, RegisterOptions
from rashomon.harness.workloads.workload import Memory, Workload
from tests.support.snapshots import wording
from tests.support.specs import spec_of


def register(clients: int = 9, seed: int = 1, **options: float) -> Register:
    return Register(RegisterOptions.model_validate(options), clients, seed)


def test_it_is_registered_and_made_from_a_spec() -> None:
    assert WORKLOADS["register"] is Register
    workload = make_workload(spec_of(seed=7))
    assert isinstance(workload, Register)
    assert workload.seed == 7


def test_the_plan_is_a_pure_function() -> None:
    places = [(process, number) for process in (0, 4, 31) for number in range(40)]
    first = {place: register().plan(*place) for place in places}
    random.Random(1).shuffle(places)
    again = register()
    assert {place: again.plan(*place) for place in places} == first
    assert {place: register(seed=2).plan(*place) for place in places} != first


@pytest.mark.slow
def test_values_are_written_once_in_a_run() -> None:
    workload = register(read=0)
    values = []
    for process in range(30):
        for number in range(200):
            planned = workload.plan(process, number)
            values.append(planned["value"][1] if planned["f"] == "cas" else planned["value"])
    whole = [value for value in values if type(value) is int and value]
    assert len(set(whole)) == len(whole) > 0.8 * len(values), "odd values may be written once a key"


@pytest.mark.slow
def test_functions_come_in_their_proportions() -> None:
    workload = register(read=6, write=3, cas=1)
    counts = Counter(workload.plan(process, number)["f"] for process in range(10) for number in range(300))
    assert 1650 <= counts["read"] <= 1950
    assert 780 <= counts["write"] <= 1020
    assert 200 <= counts["cas"] <= 400
    assert {register(write=0, read=0).plan(0, number)["f"] for number in range(50)} == {"cas"}


def test_few_processes_share_a_key() -> None:
    for clients in (1, 2, 3, 10, 20):
        workload = register(clients=clients)
        sharing = Counter(workload.plan(process, 0)["key"] for process in range(clients))
        assert max(sharing.values()) <= 5
        assert min(sharing.values()) >= min(3, clients)


@pytest.mark.slow
def test_clients_of_one_key_contact_different_replicas_first() -> None:
    for clients, replicas in itertools.product(range(1, 13), range(1, 8)):
        workload = register(clients=clients)
        replicas_by_key: dict[str, list[int]] = {}
        for client in range(clients):
            replicas_by_key.setdefault(workload.plan(client, 0)["key"], []).append(client % replicas)
        for first_replicas in replicas_by_key.values():
            assert len(set(first_replicas)) == min(replicas, len(first_replicas)), (
                f"{clients} clients, {replicas} replicas"
            )


def test_one_key_has_hundreds_of_operations_and_many_keys_have_a_few() -> None:
    workload = register(clients=3)
    planned = [workload.plan(client, number) for number in range(100) for client in range(3)]
    counts = Counter(operation["key"] for operation in planned)
    busy = counts.pop("k0.0")
    assert busy == 240, "four of five operations"
    assert len(counts) >= 5 and max(counts.values()) <= 30
    assert any(count > 6 for count in counts.values()), "the group comes back to some resting keys"
    next_keys = {workload.plan(0, number)["key"] for number in range(100, 200)}
    assert "k0.1" in next_keys and "k0.0" not in next_keys


def test_a_replaced_client_keeps_its_keys_in_every_other_group() -> None:
    def keys(client: int, generation: int) -> set[str]:
        return {workload.plan(client + 9 * generation, number)["key"] for number in range(20)}

    workload = register(clients=9)
    staying, moving = (4, 1) if "k1.0" in keys(4, 1) else (1, 4)
    for generation in range(Register.processes_per_epoch):
        assert keys(staying, generation) == keys(staying, 0)
    assert keys(staying, Register.processes_per_epoch) != keys(staying, 0)
    assert f"k{moving // 3}.1" in keys(moving, 1) and f"k{moving // 3}.0" not in keys(moving, 1)


@pytest.mark.slow
def test_readers_stay_readers_and_every_group_has_a_writer() -> None:
    for share in (0.3, 1.0):
        workload = register(clients=10, readers=share, read=1)
        groups: dict[str, set[bool]] = {}
        for client in range(10):
            reads_only = [
                all(workload.plan(client + 10 * generation, number)["f"] == "read" for number in range(30))
                for generation in range(5)
            ]
            assert len(set(reads_only)) == 1
            groups.setdefault(workload.plan(client, 0)["key"][:3], set()).add(reads_only[0])
        assert all(False in group for group in groups.values())


@pytest.mark.slow
def test_on_shared_keys_every_replica_has_readers_and_every_group_a_writer() -> None:
    for seed in (1, 2):
        workload = register(seed=seed, clients=10, shared_keys=True)
        plans = {client: [workload.plan(client, number) for number in range(500)] for client in range(10)}
        readers = {client for client, plan in plans.items() if all(operation["f"] == "read" for operation in plan)}
        for replicas in (3, 5):
            assert {client % replicas for client in readers} == set(range(replicas))
        busy = {
            client: {operation["key"] for operation in plan if ".r" not in operation["key"]}
            for client, plan in plans.items()
        }
        assert all(len(keys) == 1 for keys in busy.values())
        assert {next(iter(busy[client])) for client in plans.keys() - readers} == {"k0.0", "k1.0", "k2.0"}
        assert workload.plan(10 * 7 + 2, 900)["key"].startswith("k0.")


def roles_by_replica(case, replicas):
    """Return, for each replica, whether each of its clients only reads."""
    workload, dedicated = make_workload(case), case.clients.readers(replicas)
    roles = {replica: [] for replica in range(replicas)}
    for client in range(case.clients.concurrency):
        only_reads = all(workload.plan(client, number)["f"] == "read" for number in range(40))
        roles[client % replicas].append(only_reads or client in dedicated)
    return roles


@pytest.mark.long
@pytest.mark.parametrize("clients", ["{}", "{dedicated_readers: true}"])
def test_with_default_clients_every_replica_has_a_writer_and_a_reader(tmp_path: Path, clients: str) -> None:
    for replicas in range(2, 26):
        (tmp_path / "trial.yaml").write_text(
            f"{{systems: redis, replicas: {replicas}, seeds: [1, 2], clients: {clients}}}"
        )
        for case in load_campaign(tmp_path / "trial.yaml"):
            assert all(set(roles) == {False, True} for roles in roles_by_replica(case, replicas).values()), replicas


@pytest.mark.slow
def test_the_only_client_of_a_replica_writes(tmp_path: Path) -> None:
    (tmp_path / "trial.yaml").write_text("{systems: redis, replicas: 3, seeds: [1, 2], clients: {concurrency: 4}}")
    for case in load_campaign(tmp_path / "trial.yaml"):
        assert all(False in roles for roles in roles_by_replica(case, 3).values())


def test_replicas_without_clients_do_not_shift_the_readers(tmp_path: Path) -> None:
    (tmp_path / "store.yaml").write_text(
        """
        kinds: {data: {run: sleep 9, replicas: 2}, arbiter: {run: sleep 9, clients: false}}
        http:
          port: 80
          operations: {read: {request: "GET /{key}", result: ""}, write: {request: "PUT /{key}", body: "{value}"}}
        """
    )
    (tmp_path / "trial.yaml").write_text("systems: store.yaml")
    (case,) = load_campaign(tmp_path / "trial.yaml")
    assert all(set(roles) == {False, True} for roles in roles_by_replica(case, 2).values())
    older = case.model_copy(update={"pinned_replicas": 0})
    assert roles_by_replica(older, 2) == {0: [True] * 5, 1: [False] * 5}


def test_a_cas_compares_with_what_its_process_saw_last_on_the_key() -> None:
    workload, memory = register(failing_cas=0), Memory()
    cas = {"f": "cas", "key": "x", "value": [None, 9]}
    assert workload.bind(cas, memory) == {"f": "write", "key": "x", "value": 9}
    workload.observe({"f": "read", "key": "x", "value": None}, None, memory)
    assert workload.bind(cas, memory)["value"] == [None, 9]
    workload.observe({"f": "write", "key": "x", "value": 5}, None, memory)
    assert workload.bind(cas, memory)["value"] == [5, 9]
    workload.observe({"f": "cas", "key": "x", "value": [5, 9]}, True, memory)
    assert workload.bind({"f": "cas", "key": "x", "value": [None, 10]}, memory)["value"] == [9, 10]
    workload.observe({"f": "read", "key": "y", "value": None}, 3, memory)
    assert workload.bind(cas, memory)["value"] == [9, 9]
    workload.observe({"f": "cas", "key": "x", "value": [9, 10]}, False, memory)
    assert workload.bind(cas, memory)["f"] == "write"
    assert workload.bind({"f": "read", "key": "x", "value": None}, memory)["f"] == "read"


def test_the_planned_part_of_an_operation_does_not_depend_on_what_was_seen() -> None:
    workload = register()
    for number in range(60):
        planned = workload.plan(2, number)
        bound = [workload.bind(planned, memory) for memory in ({}, {planned["key"]: None}, {planned["key"]: 77})]
        assert all(workload.planned_part(operation) == workload.planned_part(planned) for operation in bound)
    assert len({str(workload.planned_part(workload.plan(2, number))) for number in range(60)}) > 20


def test_every_key_is_read_at_the_end_through_several_replicas() -> None:
    replicas = ("n1", "n2", "n3", "n4", "n5")
    final = register().final_operations(["a", "b"], replicas)
    assert len(final) == 6
    assert all(operation["f"] == "read" and operation["value"] is None for operation, _ in final)
    for key in "ab":
        assert len({replica for operation, replica in final if operation["key"] == key}) == 3


def test_of_very_many_keys_the_latest_and_a_sample_are_read() -> None:
    keys = [f"k{number}" for number in range(1000)]
    workload = register(final_keys=20, final_reads_per_key=1)
    chosen = [operation["key"] for operation, _ in workload.final_operations(keys, ("n1",))]
    assert len(chosen) == len(set(chosen)) == 20
    assert set(keys[-10:]) <= set(chosen)
    assert chosen == [operation["key"] for operation, _ in workload.final_operations(keys, ("n1",))]
    single_read = register(final_keys=1, final_reads_per_key=1).final_operations(keys, ("n1",))
    assert [operation["key"] for operation, _ in single_read] == ["k999"]


@pytest.mark.parametrize("options", [{"write": 0, "cas": 0}, {"read": -1}, {"processes_per_key": 0}, {"reads": 1}])
def test_invalid_options_are_rejected(options: dict[str, float]) -> None:
    with pytest.raises(ValidationError):
        register(**options)


def serial_history(workload: Workload, ignores: str = "") -> list[dict[str, Any]]:
    """Return 1,500 operations on a store whose cas ignores the expected value of `missing` keys, `existing` keys, or none."""
    store: dict[str, Any] = {}
    memories = [Memory() for _ in range(workload.clients)]
    history: list[dict[str, Any]] = []
    for step in range(1500):
        number, process = divmod(step, workload.clients)
        operation = workload.bind(workload.plan(process, number), memories[process])
        key, value, result = operation["key"], operation["value"], None
        if operation["f"] == "read":
            result = store.get(key)
        elif operation["f"] == "write":
            store[key] = value
        elif operation["f"] == "delete":
            del store[key]
        elif result := store.get(key) == value[0] or ignores == ("existing" if key in store else "missing"):
            store[key] = value[1]
        workload.observe(operation, result, memories[process])
        history.append({"type": "invoke", "process": process, **operation, "time": 2 * step})
        history.append({"type": "ok", "process": process, **operation, "result": result, "time": 2 * step + 1})
    return history


@pytest.mark.long
@pytest.mark.parametrize("seed", range(1, 6))
def test_default_settings_find_a_store_that_ignores_the_expected_value_of_a_missing_key(seed: int) -> None:
    campaign = {"systems": "raft", "seeds": seed, "workloads": {"register": {"odd_values": 0}}}
    workload = make_workload(parse_campaign(campaign, Path("campaign.yaml"))[0])
    assert check(serial_history(workload), "register").verdict == "valid"
    findings = check(serial_history(workload, "missing"), "register").findings
    assert findings
    for finding in findings:
        assert snapshot("the system ignored the expected value") in wording(finding.sentence)
        assert "client" not in finding.sentence
        assert question_of_client(finding) == ""


@pytest.mark.slow
def test_a_cas_that_must_fail_is_also_sent_to_existing_keys() -> None:
    findings = check(serial_history(register(odd_values=0), "existing"), "register").findings
    assert any(str(NEVER_WRITTEN) in finding.sentence and question_of_client(finding) for finding in findings)
