"""All workloads: plans depend on the seed only, and operations are those of the state machine and the model."""

from __future__ import annotations

import itertools
import json
import random
from collections import Counter
from pathlib import Path
from typing import Any, get_args

import pytest
from annotated_types import Le, Lt
from inline_snapshot import snapshot
from pydantic import BaseModel

from rashomon.checking.checkers import CHECKERS
from rashomon.checking.checkers.models import MODELS
from rashomon.checking.history.operations import HistoryOperation
from rashomon.common.errors import BadInput
from rashomon.common.fault_catalog import FAULTS
from rashomon.harness.campaign.load import load_campaign
from rashomon.harness.workloads import WORKLOADS
from rashomon.harness.workloads.workload import Memory, Workload, WorkloadTraits
from rashomon.node.machines import MACHINES
from rashomon.node.protocols import PROTOCOLS
from rashomon.node.registry import declared_traits
from tests.support.brute import operation as history_operation
from tests.support.snapshots import message_matches
from tests.support.tiers import first_is_fast

WITH_CLIENTS = [name for name in WORKLOADS if not WORKLOADS[name].runs_flows]
KEYED = [name for name in WORKLOADS if WORKLOADS[name].machine and not WORKLOADS[name].has_transactions()]
"""The workloads whose operations have one key each."""
LEFT_ALONE = {"causal": {"cas", "delete"}, "lin-kv": {"delete"}}
"""Functions that the workload leaves out on purpose."""


def make(name: str, seed: int = 1, clients: int = 6) -> Workload:
    kind: type[Workload] = WORKLOADS[name]
    return kind(kind.Options(), clients, seed)


@pytest.mark.parametrize("name", WITH_CLIENTS)
def test_a_workload_names_only_registered_parts(name: str) -> None:
    workload = make(name)
    assert workload.name == name and workload.summary.endswith(".")
    assert workload.model in MODELS
    assert workload.machine in MACHINES or set(workload.client_functions) <= set(MODELS[workload.model].functions)
    assert set(workload.checkers) <= set(CHECKERS)


UNLIMITED: dict[str, str] = {}
"""Options without an upper limit, such as `register.read`, each with the reason."""


def test_every_option_has_an_upper_limit() -> None:
    """A number that is far too large must not eat the memory, or look like a bug of Rashomon."""
    missing = [
        f"{name}.{option}"
        for registry in (WORKLOADS, PROTOCOLS, FAULTS, MACHINES)
        for name in registry.paths
        for option, field in getattr(registry[name], "Options", BaseModel).model_fields.items()
        if {int, float} & {field.annotation, *get_args(field.annotation)}
        and not any(isinstance(limit, Le | Lt) for limit in field.metadata)
    ]
    assert missing == list(UNLIMITED)


def test_an_option_above_its_limit_is_rejected_with_a_message(tmp_path: Path) -> None:
    campaign = tmp_path / "many.yaml"
    campaign.write_text("systems: raft\nworkloads: {register: {final_reads_per_key: 1000000000}}\n")
    with pytest.raises(
        BadInput, check=message_matches(snapshot(r"many.yaml:2: .*should be less than or equal to 1000"))
    ):
        load_campaign(campaign)


@pytest.mark.parametrize("name", WITH_CLIENTS)
def test_a_plan_follows_from_seed_process_and_number_alone(name: str) -> None:
    workload, same, other = make(name), make(name), make(name, seed=2)
    forward = [[workload.plan(process, number) for number in range(40)] for process in (0, 3, 13)]
    for place, process in reversed(list(enumerate((0, 3, 13)))):
        for number in reversed(range(40)):
            assert same.plan(process, number) == forward[place][number]
    assert [other.plan(0, number) for number in range(40)] != forward[0] or name == "unique-ids"  # it has no arguments


@pytest.mark.slow
@pytest.mark.parametrize("name", first_is_fast([name for name in WORKLOADS if WORKLOADS[name].machine]))
def test_machine_and_model_know_every_operation_and_agree_on_a_life(name: str) -> None:
    """Six processes take turns on one state machine without faults."""
    kind, rng = WORKLOADS[name], random.Random(name)
    workload = kind(kind.Options(**declared_traits(kind, WorkloadTraits).delete_options), 6, 1)
    machine, model = MACHINES[workload.machine](), MODELS[workload.model]()
    states = {}
    memories: dict[int, Memory] = {}
    functions: Counter[str] = Counter()
    numbers: Counter[int] = Counter()
    for _ in range(600):
        process = rng.randrange(6)
        planned = workload.plan(process, numbers[process])
        numbers[process] += 1
        memory = memories.setdefault(process, {})
        operation = workload.bind(planned, memory)
        assert workload.planned_part(operation) == workload.planned_part(planned)
        where = f"{name}: {operation}"
        assert machine.problem(operation) is None, where
        result = json.loads(json.dumps(machine.apply(operation)))
        seen: HistoryOperation = history_operation(process, operation["f"], operation["value"], result, 0, 1)
        assert model.problem(seen) is None, where
        after = model.step(states.get(operation["key"], model.initial()), seen)
        assert not isinstance(after, str), f"{where} = {result}: {after}"
        states[operation["key"]] = after[0]
        workload.observe(operation, result, memory)
        functions[operation["f"]] += 1
    assert set(functions) | LEFT_ALONE.get(name, set()) == set(machine.functions), "some function is never used"


@pytest.mark.slow
@pytest.mark.parametrize("name", first_is_fast(["log", "mailbox", "queue", "register", "set", "write-once"]))
def test_near_values_meet_in_one_key(name: str) -> None:
    """Equal ones, neighbours, and for free values objects whose fields differ in a name or a number."""
    kind: type[Workload] = WORKLOADS[name]
    options = kind.Options.model_validate({"near_values": 0.5, "odd_values": 0.0})
    workload = kind(options, 6, 1)
    machine, by_key = MACHINES[workload.machine](), dict[str, list[Any]]()
    for process, number in itertools.product(range(6), range(200)):
        planned = workload.plan(process, number)
        if planned["f"] in ("append", "send", "enqueue", "write", "add"):
            assert machine.problem(planned) is None
            by_key.setdefault(planned["key"], []).append(planned["value"])
    pairs = [(first, other) for values in by_key.values() for first, other in itertools.combinations(values, 2)]
    assert any(first == other for first, other in pairs)
    if name == "mailbox":
        assert any(first != other and first.lower().strip() == other.lower().strip() for first, other in pairs)
        return
    assert any(
        isinstance(first, dict) and isinstance(other, dict) and len(first) != len(other) for first, other in pairs
    )
    assert any(isinstance(first, int) and isinstance(other, int) and first == other + 1 for first, other in pairs)
    assert "near_values" in options.model_dump() and "near_values" not in kind.Options().model_dump()


@pytest.mark.parametrize("name", KEYED)
def test_every_key_is_read_at_the_end_through_several_replicas(name: str) -> None:
    workload = make(name)
    machine = MACHINES[workload.machine]()
    final_operations = workload.final_operations(["a", "b"], ["n1", "n2", "n3"])
    ways: dict[str, set[str]] = {}
    for operation, replica in final_operations:
        assert machine.problem(operation) is None
        ways.setdefault(operation["key"], set()).add(replica)
    assert ways == {"a": {"n1", "n2", "n3"}, "b": {"n1", "n2", "n3"}}


def test_keys_are_shared_by_few_and_left_in_time() -> None:
    workload = make("lock", clients=9)
    groups: dict[str, set[int]] = {}
    for process in range(9):
        groups.setdefault(workload.plan(process, 0)["key"], set()).add(process)
    assert sorted(map(len, groups.values())) == [3, 3, 3]
    busy = {workload.plan(0, number)["key"] for number in range(60)} & {f"l0.{epoch}" for epoch in range(9)}
    assert busy == {"l0.0", "l0.1", "l0.2"}
    successor = {workload.plan(9, number)["key"] for number in range(20)}
    assert "l0.0" not in successor, "the holder of that lock is unknown"


@pytest.mark.parametrize("name", WITH_CLIENTS)
@pytest.mark.parametrize("result", [None, True, 5, "text", [5], [[1, 2, 3, 4]], {"a": 1}])
def test_a_result_of_the_wrong_type_does_not_stop_a_client(name: str, result: Any) -> None:
    workload, memory = make(name), {}
    for number in range(40):
        workload.observe(workload.bind(workload.plan(0, number), memory), result, memory)
