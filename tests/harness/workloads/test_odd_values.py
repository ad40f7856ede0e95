"""Odd values: every workload writes them, once a key; correct services keep them, and careless ones are found."""

from __future__ import annotations

import json
import random
from collections import Counter
from pathlib import Path
from typing import Any

import pytest

from rashomon.checking.checkers.models import MODELS
from rashomon.checking.history.events import HistoryWriter, read_history
from rashomon.checking.history.values import canonical
from rashomon.harness.campaign.load import load_campaign
from rashomon.harness.runs.replay import read_spec
from rashomon.harness.spec.run import ScenarioOperation, ScenarioSpec
from rashomon.harness.workloads import WORKLOADS
from rashomon.harness.workloads.keyed import KeyedWorkload
from rashomon.harness.workloads.odd_values import EMPTY_VALUES, odd_value
from rashomon.harness.workloads.workload import Memory
from rashomon.node.codec import copy
from rashomon.node.machine import Machine
from rashomon.simulation.explore.simulate_and_check import check_run
from rashomon.simulation.simulator.run import simulate
from tests.support import careless_machines
from tests.support.brute import operation as history_operation
from tests.support.simulations import simulated_spec

pytestmark = pytest.mark.slow

WRITES = {
    "register": "write",
    "causal": "write",
    "log": "append",
    "set": "add",
    "queue": "enqueue",
    "write-once": "write",
    "mailbox": "send",
}
"""The function that writes a new value, of workloads that write each value once."""
CARELESS = [kind for kind in vars(careless_machines).values() if getattr(kind, "__module__", "").endswith("machines")]
ALL_ODD = [*EMPTY_VALUES, *(odd_value(number, kind / 20) for number in (1, 3_000_018) for kind in range(20))]


def make(name: str, seed: int = 1, **options: float) -> KeyedWorkload:
    kind: type[KeyedWorkload] = WORKLOADS[name]
    return kind(kind.Options.model_validate(options), 6, seed)


@pytest.mark.parametrize("name", WRITES)
def test_no_key_gets_the_same_odd_value_twice(name: str) -> None:
    workload, written = make(name), Counter[Any]()
    for process in range(6):
        for number in range(110):
            planned = workload.plan(process, number)
            if planned["f"] == WRITES[name]:
                written[planned["key"], canonical(planned["value"])] += 1
    assert max(written.values()) == 1
    odd = [value for _, value in written if not str(value).removeprefix("m").isdigit() or value == "0"]
    assert 0.04 * len(written) < len(odd) < 0.25 * len(written), "a small share"
    calm = make(name, odd_values=0)
    plain = [calm.plan(process, number)["value"] for process in range(6) for number in range(110)]
    assert all(type(value) in (int, type(None), list) or str(value).startswith("m") for value in plain)


def differs_from_model(kind: type[Machine], seed: int) -> bool:
    """Whether a machine gives a result that the model doesn't allow, while six processes take turns."""
    workload = make("register" if kind.name == "kv" else kind.name, seed)
    rng, machine, model = random.Random(seed), kind(), MODELS[workload.model]()
    states: dict[str, Any] = {}
    memories: dict[int, Memory] = {process: {} for process in range(6)}
    numbers = Counter[int]()
    for _ in range(600):
        process = rng.randrange(6)
        operation = workload.bind(workload.plan(process, numbers[process]), memories[process])
        numbers[process] += 1
        assert machine.problem(operation) is None, operation
        result = json.loads(json.dumps(machine.apply(operation)))
        seen = history_operation(process, operation["f"], operation["value"], result, 0, 1)
        after = model.step(states.get(operation["key"], model.initial()), seen)
        if isinstance(after, str):
            return True
        states[operation["key"]] = after[0]
        workload.observe(operation, result, memories[process])
    return False


@pytest.mark.parametrize("kind", CARELESS, ids=lambda kind: kind.__name__)
def test_a_careless_machine_gives_wrong_results_soon(kind: type[Machine]) -> None:
    seed = next((seed for seed in range(100) if differs_from_model(kind, seed)), None)
    print(f"seed {seed}")
    assert seed is not None


def test_a_simulated_run_finds_a_machine_that_takes_empty_values_for_null() -> None:
    for seed in range(20):
        spec = simulated_spec(
            seed=seed, system={"name": "raft"}, machine="tests.support.careless_machines:EmptyIsNothing"
        )
        if any(result.kind.checker == "linearizable" for result in check_run(spec, simulate(spec, statuses=False))[0]):
            return
    raise AssertionError("not found in 20 runs")


def test_odd_values_stay_the_same_in_simulated_messages_histories_and_scenarios(tmp_path: Path) -> None:
    values = [*ALL_ODD, 2**63, -(2**70), {"sum": [2**64 + 1]}]
    writer = HistoryWriter(tmp_path / "history.jsonl")
    for value in values:
        assert repr(copy(value)) == repr(value)
        writer.append({"type": "invoke", "process": 0, "f": "write", "key": "k", "value": value})
    writer.close()
    assert [repr(event["value"]) for event in read_history(tmp_path / "history.jsonl")] == [*map(repr, values)]
    operations = [
        ScenarioOperation(at_seconds=0.1, process=0, replica="n1", f="write", key="k", value=value) for value in values
    ]
    simulated_spec(scenario=ScenarioSpec(operations=operations)).save(tmp_path / "run.yaml")
    scenario = read_spec(tmp_path).scenario
    assert scenario is not None and [repr(operation.value) for operation in scenario.operations] == [*map(repr, values)]


def test_an_external_system_gets_odd_values_only_if_it_or_the_campaign_enables_them(tmp_path: Path) -> None:
    campaign = tmp_path / "campaign.yaml"

    def share(text: str) -> float:
        campaign.write_text(text)
        return float(load_campaign(campaign)[0].workload.options["odd_values"])

    assert share("systems: raft") > 0
    assert share("systems: tests.support.dictionary:Dictionary\nworkloads: {register: {cas: 0}}") == 0
    assert (
        share("systems: tests.support.dictionary:Dictionary\nworkloads: {register: {cas: 0, odd_values: 0.5}}") == 0.5
    )
