"""The invariant checker shares no code with the protocols that it checks.

A bug in shared code would also affect the expected results, and would go undetected.
"""

from __future__ import annotations

import importlib
import pkgutil
from collections.abc import Iterator
from types import ModuleType
from typing import Any

import pytest
from inline_snapshot import snapshot

from rashomon.checking.checkers import models
from rashomon.harness import invariants
from rashomon.harness.workloads.register import Register
from rashomon.node.machine import Executed
from rashomon.node.machines.counter import Counter
from rashomon.node.machines.kv import KeyValue
from rashomon.node.protocols.client_table import ClientTable
from rashomon.simulation.explore.simulate_and_check import FindingKind, explore_run
from rashomon.simulation.selftest.cases import cases
from rashomon.simulation.simulator.run import simulate
from tests.support.simulations import simulated_spec
from tests.support.snapshots import wording

CHECKED_PACKAGES = ("rashomon.node.protocols", "rashomon.node.machines", "rashomon.node.bugs")


def checker_modules() -> Iterator[ModuleType]:
    for package in (invariants, models):
        yield package
        for module in pkgutil.walk_packages(package.__path__, f"{package.__name__}."):
            yield importlib.import_module(module.name)


@pytest.mark.parametrize(
    "module", list(checker_modules()), ids=lambda module: module.__name__.removeprefix("rashomon.")
)
def test_the_checker_imports_only_invariant_names_from_the_checked_code(module: ModuleType) -> None:
    homes = {
        name: getattr(value, "__module__", None) or getattr(value, "__name__", "")
        for name, value in vars(module).items()
    }
    assert not {name: home for name, home in homes.items() if str(home).startswith(CHECKED_PACKAGES)}


def broken_invariants(**changes: Any) -> dict[str, str]:
    """Simulate two seconds without faults. Return the messages about violated invariants and about the whole run."""
    events = simulate(simulated_spec(**changes), statuses=False).events
    return {event.get("invariant", ""): event["value"] for event in events if event["f"] in ("broken", "invariants")}


@pytest.mark.long
def test_a_client_table_bug_is_detected_even_if_all_replicas_share_it(monkeypatch: pytest.MonkeyPatch) -> None:
    def covers(self: ClientTable, client: str, sequence: int) -> bool:
        return client in self and sequence < self[client][0]  # the last request is executed once more

    monkeypatch.setattr(ClientTable, "covers", covers)
    (case,) = (case for case in cases(["raft"]) if case.title == "raft")
    found = [finding.kind for seed in (1, 2) for finding in explore_run(case.spec, seed).findings]
    assert FindingKind("invariants", "replicas that have applied as much are equal") in found


class CountsOneTooMany(Counter):
    """All replicas agree on the wrong sum."""

    def compute(self, state: Any, f: str, value: Any) -> Executed:
        return super().compute(state, f, value + 1 if state == 5 and f == "add" else value)


class ShortSnapshots(KeyValue):
    """A machine whose snapshots lack the last key. Every replica has this bug, and no digest reveals it."""

    def snapshot(self) -> Any:
        return dict(list(super().snapshot().items())[:-1])


class WithoutModel(Register):
    """A workload like a user-defined one: it has no model, and names its own checker."""

    name = "without-model"
    model = None  # type: ignore[assignment]
    checkers = ("availability",)


@pytest.mark.slow
@pytest.mark.parametrize("protocol", ["raft", "multi-paxos", "two-phase-commit"])
def test_a_state_machine_bug_is_detected_by_its_model(protocol: str) -> None:
    broken = broken_invariants(
        system={"name": protocol}, machine=f"{__name__}:CountsOneTooMany", workload={"name": "counter"}
    )
    assert snapshot("for add") in wording(broken["the state machine does what its model says"])


@pytest.mark.slow
@pytest.mark.parametrize("protocol", ["raft", "multi-paxos"])
def test_a_snapshot_is_checked_even_if_no_replica_needs_it(protocol: str) -> None:
    system = {"name": protocol, "options": {"snapshot_every": 5}}
    broken = broken_invariants(system=system, machine=f"{__name__}:ShortSnapshots")
    assert snapshot("machine restored from the snapshot returns") in wording(
        broken["a snapshot has the state and the clients' last requests that the log gives"]
    )


@pytest.mark.slow
def test_the_verdict_says_if_there_is_no_model() -> None:
    sentence = broken_invariants(system={"name": "raft"}, workload={"name": f"{__name__}:WithoutModel"})
    assert sentence == {
        "": snapshot("no invariant of raft was broken; kv has no model, so replicas were only compared with each other")
    }
    assert broken_invariants(system={"name": "raft"}) == {"": snapshot("no invariant of raft was broken")}
