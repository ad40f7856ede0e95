"""Shrinking of findings that need a coincidence: similar small runs, and perturbed scenarios."""

from __future__ import annotations

import dataclasses
import io
import itertools
import random

import pytest
from rich.console import Console

from rashomon.checking.checkers.run.invariants import SIMULATION_CHECKERS
from rashomon.checking.history.events import FINAL_READS
from rashomon.cli.shrink import print_sizes
from rashomon.harness.spec.run import (
    ClientsSpec,
    FaultChoice,
    FaultStream,
    NemesisSpec,
    RunSpec,
    ScenarioFault,
    ScenarioOperation,
    ScenarioSpec,
    SimulationSpec,
    SystemSpec,
)
from rashomon.node.protocols import PROTOCOLS
from rashomon.simulation.explore.simulate_and_check import FindingKind, RunFinding, check_run, has_finding
from rashomon.simulation.shrink import shrink as shrink_module
from rashomon.simulation.shrink import size
from rashomon.simulation.shrink.budget import ShrinkBudget
from rashomon.simulation.shrink.protocols import ProtocolShrinker
from rashomon.simulation.shrink.scenario_edits import keep_replicas, start_at, swap_replicas
from rashomon.simulation.shrink.shrink import NotReproduced, RunSize, ShrinkResult, shrink
from rashomon.simulation.shrink.size import MAX_SMALL_FAULTS, MAX_SMALL_OPERATIONS
from rashomon.simulation.shrink.to_scenario import as_scenario
from rashomon.simulation.shrink.variations import generate_similar_run, perturb
from rashomon.simulation.simulator.run import simulate
from tests.simulation.shrink.test_shrink import spec

CALM = spec(1, nemesis=NemesisSpec(), simulation=SimulationSpec(liveness_seconds=0), duration_seconds=0.5)

# Similar runs


def similar_run(original: RunSpec, number: int, min_replicas: int = 1) -> RunSpec:
    return generate_similar_run(original, number, ProtocolShrinker.similar_run_seconds, min_replicas)


@pytest.mark.long
def test_a_similar_run_is_small_and_has_nothing_new() -> None:
    large = spec(7, replicas=5)
    pool = {(choice.fault, str(choice.options)) for stream in large.nemesis.streams for choice in stream.choices}
    max_seconds_by_fault = {
        choice.fault: choice.for_seconds for stream in large.nemesis.streams for choice in stream.choices
    }
    for number in range(300):
        small = similar_run(large, number)
        RunSpec.model_validate(small.model_dump())
        choices = [choice for stream in small.nemesis.streams for choice in stream.choices]
        assert {(choice.fault, str(choice.options)) for choice in choices} <= pool, number
        assert all(choice.for_seconds <= max_seconds_by_fault[choice.fault] for choice in choices), number
        assert small.simulation.model_copy(update={"liveness_seconds": 0}) in (
            SimulationSpec(liveness_seconds=0),
            large.simulation.model_copy(update={"liveness_seconds": 0}),
        )
        assert small.system.bugs == large.system.bugs and small.machine == large.machine
        assert small.duration_seconds <= large.duration_seconds and small.replicas in (3, 5) and small.scenario is None
        assert 2 <= small.clients.concurrency <= large.clients.concurrency
        assert small.clients.rate_per_second * small.duration_seconds <= 20.1


def test_a_similar_run_depends_on_the_run_and_a_number_alone() -> None:
    large = spec(7)
    assert similar_run(large, 3) == similar_run(large, 3) != similar_run(large, 4)
    assert similar_run(large, 3).seed != similar_run(spec(8), 3).seed


@pytest.mark.slow
def test_a_similar_run_has_at_least_the_requested_replicas() -> None:
    assert {similar_run(spec(7, replicas=5), number, min_replicas=4).replicas for number in range(50)} == {
        4,
        5,
    }
    assert {similar_run(spec(7, replicas=2), number).replicas for number in range(50)} == {2}


def test_a_similar_run_has_the_replica_that_all_clients_use() -> None:
    named = spec(7, replicas=5, clients=ClientsSpec(concurrency=6, mode="n4"))
    assert {similar_run(named, number).replicas for number in range(50)} == {4, 5}


def test_every_replica_has_a_client_if_clients_are_pinned() -> None:
    pinned = spec(7, replicas=5, clients=ClientsSpec(concurrency=6, rate_per_second=50, mode="pinned"))
    for number in range(50):
        small = similar_run(pinned, number)
        assert small.clients.concurrency >= small.replicas


# Changed scenarios


def operation(at: float, process: int = 0) -> ScenarioOperation:
    return ScenarioOperation(at_seconds=at, process=process, replica="n1", f="write", key="k", value=at)


def kill(at: float, until: float) -> ScenarioFault:
    return ScenarioFault(fault="kill", options={"target": "n1"}, at_seconds=at, until_seconds=until)


SCRIPT = ScenarioSpec(
    operations=[operation(0.5), operation(1.0), operation(2.0)],
    faults=[kill(0.2, 0.6), kill(0.9, 1.4), kill(1.8, 2.2)],
    messages={"n1->n2 accept @0.500000": "lost", "n1->n2 accept @1.500000": "lost", "n1->n2 accept 3": "lost"},
)


@pytest.mark.long
@pytest.mark.parametrize("fewer_faults", [False, True])
def test_a_perturbed_scenario_has_fewer_items_and_no_new_ones(fewer_faults: bool) -> None:
    whole = spec(1, nemesis={"name": "scenario"}, scenario=SCRIPT)
    assert whole.scenario is not None
    rng, moved, reseeded = random.Random("shaken"), 0, 0
    for _ in range(300):
        less = perturb(whole, rng, fewer_faults)
        assert less.scenario is not None
        operations, faults = len(less.scenario.operations), len(less.scenario.faults)
        assert (faults in (1, 2) and operations == 3) if fewer_faults else (operations in (1, 2) and faults == 3)
        values = [op.value for op in whole.scenario.operations]
        assert all(op.value in values for op in less.scenario.operations)
        assert all(0 <= fault.at_seconds <= fault.until_seconds for fault in less.scenario.faults)
        RunSpec.model_validate(less.model_dump())
        moved += any(fault not in whole.scenario.faults for fault in less.scenario.faults)
        reseeded += less.seed != whole.seed
    assert 100 < moved < 290 and 50 < reseeded < 290


def test_a_later_beginning_leaves_out_everything_before() -> None:
    late = start_at(SCRIPT, 1.0)
    assert [op.at_seconds for op in late.operations] == [0.0, 1.0]
    assert [(fault.at_seconds, fault.until_seconds) for fault in late.faults] == [(0.0, 0.4), (0.8, 1.2)]
    assert list(late.messages.values()) == ["lost"] and next(iter(late.messages)).startswith("n1->n2 accept @0.4999")


def test_replicas_are_swapped() -> None:
    other = swap_replicas(SCRIPT, "n1", "n2")
    assert {item.replica for item in other.operations} == {item.options["target"] for item in other.faults} == {"n2"}
    assert list(other.messages)[-1] == "n2->n1 accept 3"
    assert swap_replicas(other, "n2", "n1") == SCRIPT and swap_replicas(SCRIPT, "n2", "n3") != SCRIPT
    everybody = SCRIPT.model_copy(update={"faults": [kill(0.2, 0.6).model_copy(update={"options": {"target": "all"}})]})
    assert swap_replicas(everybody, "n1", "n2").faults == everybody.faults


def test_a_scenario_for_fewer_replicas_names_no_others() -> None:
    few = keep_replicas(swap_replicas(SCRIPT, "n1", "n3"), ("n1", "n2"))
    assert {op.replica for op in few.operations} == {"n1"} and few.faults == [] and few.messages == {}
    assert keep_replicas(SCRIPT, ("n1", "n2")) == SCRIPT


@pytest.mark.slow
def test_a_run_begins_later_with_another_leader_if_the_finding_stays(monkeypatch: pytest.MonkeyPatch) -> None:
    """n2 leads when it is cut off, since n1 was killed before. Swapped, n1 leads from the beginning."""
    monkeypatch.setattr(size, "MAX_SMALL_FAULTS", 0)
    requested = [("write", 0, "n1", 0.3), ("write", 0, "n2", 2.0), ("read", 1, "n3", 4.5), ("read", 1, "n1", 5.0)]
    operations = [
        ScenarioOperation(
            at_seconds=at, process=process, replica=replica, f=f, key="k", value=at if f == "write" else None
        )
        for f, process, replica, at in requested
    ]
    cut = ScenarioFault(
        fault="partition", options={"shape": "isolate", "target": "n2"}, at_seconds=1.9, until_seconds=5.5
    )
    faults = [kill(0.5, 2.3), cut]
    script = ScenarioSpec(operations=operations, faults=faults)
    both = spec(
        1,
        "replies-before-commit",
        nemesis=NemesisSpec(),
        simulation=CALM.simulation,
        scenario=script,
        duration_seconds=6.0,
    )
    found = next(result for result in check_run(both, simulate(both))[0] if result.kind.checker == "linearizable")
    shrinker = ProtocolShrinker(both, found, ShrinkBudget(600, 60, lambda: False))
    shrinker._begin_at_event()
    script = shrinker.smallest.scenario
    assert script is not None and script.faults[-1].options == {"shape": "isolate", "target": "n1"}
    assert shrinker.smallest.duration_seconds < 4.5 and has_finding(shrinker.smallest, found.kind)


# The search


@pytest.mark.long
@pytest.mark.parametrize("seed", range(5))
def test_final_reads_of_pinned_clients_are_repeated_by_the_scenario(seed: int) -> None:
    """Final reads follow the leader. The pinned clients of a scenario don't. In both, nothing is sent again by then."""
    original = spec(seed, protocol="raft", clients=ClientsSpec(concurrency=4, rate_per_second=30, mode="pinned"))
    original = original.model_copy(update={"duration_seconds": 3.0})
    simulated = simulate(original, trace=True)
    begin = next(event["time"] for event in simulated.events if event.get("value") == FINAL_READS)

    def completed(events: list) -> dict:
        late = [event for event in events if event["time"] >= begin and event["type"] == "ok" and event["f"] == "read"]
        return {(event["process"], event["key"]): event.get("result") for event in late}

    requested = completed(simulated.events)
    assert (
        len(requested) >= 5
        and requested.items() <= completed(simulate(as_scenario(original, simulated)).events).items()
    )


def test_clients_that_all_use_one_replica_are_repeated_by_the_scenario() -> None:
    clients = ClientsSpec(concurrency=4, rate_per_second=30, mode="n2")
    original = spec(1, protocol="raft", clients=clients).model_copy(update={"duration_seconds": 3.0})
    simulated = simulate(original, trace=True)

    def sent(events: list) -> list:
        begun = [event for event in events if event["type"] == "invoke" and isinstance(event["process"], int)]
        return [(event["process"], event["replica"], event["key"]) for event in begun]

    again = sent(simulate(as_scenario(original, simulated)).events)
    assert len(again) > 50 and {replica for _, replica, _ in again} == {"n2"}
    assert again[:50] == sent(simulated.events)[:50], "the final reads are closer together"


@pytest.mark.long
def test_a_violated_invariant_is_kept_even_if_it_is_not_the_first_one() -> None:
    """Then attempts must not stop at the first violation."""
    original = spec(9, "same-ballot-twice", duration_seconds=2.5)
    seen = [result.kind for result in check_run(original, simulate(original))[0] if result.kind.checker == "invariants"]
    assert len(seen) >= 2, seen
    shrunk = shrink(original, seen[-1], limit_seconds=600, max_attempts=30)
    assert shrunk.finding.kind == seen[-1] and shrunk.after.operations < shrunk.before.operations / 2


@pytest.mark.long
def test_a_run_that_loses_its_finding_as_a_scenario_is_replaced_by_a_similar_one(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    original, kind = spec(1, "majority-off-by-one"), None
    same_finding, calls = shrink_module.same_finding, itertools.count()
    monkeypatch.setattr(
        shrink_module, "same_finding", lambda *arguments: same_finding(*arguments) if next(calls) else None
    )
    shrunk = shrink(original, kind, limit_seconds=600, max_attempts=300)
    assert (
        shrunk.from_similar_run
        and shrunk.spec.seed != original.seed
        and shrunk.after.operations <= MAX_SMALL_OPERATIONS
    )
    assert shrunk.finding.kind in [result.kind for result in check_run(shrunk.spec, simulate(shrunk.spec))[0]]
    calls = itertools.count()
    with pytest.raises(NotReproduced, match="converted to a scenario"):
        shrink(original, kind, limit_seconds=600, max_attempts=0)


@pytest.mark.slow
def test_the_command_says_if_the_result_is_from_a_similar_run() -> None:
    size = RunSize(3, 1, 0, 3, 1.0)
    own = ShrinkResult(
        spec(1), RunFinding(FindingKind("linearizable", "lost write"), "gone"), simulate(CALM), size, size, 7, True
    )
    for replaced in (False, True):
        out = Console(file=io.StringIO(), width=200)
        print_sizes(out, dataclasses.replace(own, from_similar_run=replaced))
        assert isinstance(out.file, io.StringIO)
        assert ("another run with the same faults" in out.file.getvalue()) == replaced


def test_a_budget_is_used_up_by_attempts_and_in_shares() -> None:
    budget = ShrinkBudget(600, 10, lambda: False)
    assert not budget.is_used_up()
    budget.attempts = 5
    assert budget.is_used_up(0.5) and not budget.is_used_up()
    budget.attempts = 10
    assert budget.is_used_up()
    assert (
        ShrinkBudget(600, None, lambda: True).is_used_up() and not ShrinkBudget(600, None, lambda: False).is_used_up()
    )


@pytest.mark.long
def test_perturbing_never_loses_the_finding() -> None:
    original = spec(1, "majority-off-by-one")
    shrunk = shrink(original, limit_seconds=600, max_attempts=25)
    shrinker = ProtocolShrinker(shrunk.spec, shrunk.finding, ShrinkBudget(600, 40, lambda: False))
    while not shrinker._is_used_up():
        before = shrinker.smallest
        assert shrinker.perturb() == (shrinker.smallest is not before)
    assert shrunk.finding.kind in [
        result.kind for result in check_run(shrinker.smallest, simulate(shrinker.smallest))[0]
    ]


# Bugs that are hard to shrink


@pytest.mark.long
@pytest.mark.timeout(900)  # counted in attempts, of which thousands may be needed: a busy machine takes its time
@pytest.mark.parametrize(
    ("protocol", "bug", "options"),
    [
        ("multi-paxos", "snapshot-without-clients", {"snapshot_every": 20}),
        ("raft", "snapshot-without-clients", {"snapshot_every": 5}),
        ("raft", "no-log-matching", {}),
        ("raft", "short-log-wins", {}),
        ("raft", "stale-reads", {}),
        ("paxos", "accepted-not-persisted", {}),
        ("read-only-replicas", "copies-skip-gaps", {}),
    ],
)
def test_a_bug_that_needs_a_coincidence_shrinks_to_a_readable_run(protocol: str, bug: str, options: dict) -> None:
    original, kind = found(protocol, bug, options)
    shrunk = shrink(original, kind, limit_seconds=600, max_attempts=4_000)
    assert shrunk.after.operations <= MAX_SMALL_OPERATIONS and shrunk.after.faults <= MAX_SMALL_FAULTS, shrunk.after
    assert kind in [result.kind for result in check_run(shrunk.spec, simulate(shrunk.spec))[0]]


def found(protocol: str, bug: str, options: dict) -> tuple[RunSpec, FindingKind]:
    """Return the first run with a finding of this bug, and the finding's kind. Findings that clients see are preferred."""
    more: dict[str, object] = {}
    if protocol == "read-only-replicas":
        more = {"workload": {"name": "register", "options": {"cas": 0}}, "checks": {"checkers": ["invariants"]}}
    if protocol == "paxos":
        more = {"workload": {"name": "write-once"}, "machine": "write-once"}
    if PROTOCOLS[protocol].leader_role != "leader":
        cut = FaultChoice(fault="partition", options={"shape": "isolate", "target": "one"}, for_seconds=1.5)
        crash = FaultChoice(fault="kill", options={"target": "one"}, for_seconds=0.5)
        streams = [FaultStream(choices=[fault], every_seconds=1.0) for fault in (cut, crash)]
        more["nemesis"] = NemesisSpec(name="storm", streams=streams)
    for seed in range(1, 600):
        run_spec = spec(seed, bug, protocol, **more)
        run_spec = run_spec.model_copy(update={"system": SystemSpec(name=protocol, bugs=[bug], options=options)})
        seen = check_run(run_spec, simulate(run_spec, statuses=False))[0]
        if seen:
            return run_spec, min(seen, key=lambda finding: finding.kind.checker in SIMULATION_CHECKERS).kind
    raise AssertionError(f"{protocol} {bug} was not found")
