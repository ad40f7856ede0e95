"""A user's protocol, fault and workload get the traits that they declare, and no others."""

from __future__ import annotations

import sys
from collections.abc import Iterable
from pathlib import Path
from typing import Any

import pytest

from rashomon import FaultTraits, ProtocolTraits, ProtocolVariant, TargetIsolation, WorkloadTraits
from rashomon.common.errors import BadInput
from rashomon.common.fault_catalog import fault_traits, recorded_fault_traits
from rashomon.faults.links import Reset
from rashomon.faults.processes import Kill
from rashomon.harness.campaign.load import parse_campaign
from rashomon.harness.runs.results import CRASH, NETWORK, summarize_evidence
from rashomon.harness.spec.run import FaultStream, RunSpec, ScenarioFault
from rashomon.harness.workloads.register import Register
from rashomon.node.protocols import protocol_traits
from rashomon.node.protocols.raft import Raft
from rashomon.simulation.generate.run import generate_run
from rashomon.simulation.generate.targeted_faults import is_long_isolation
from rashomon.simulation.generate.triggered_faults import possible_triggers
from rashomon.simulation.shrink.scenario_edits import simpler_faults, single_replica_partitions
from rashomon.simulation.simulator.run import simulate
from rashomon.studies import cost
from rashomon.studies.availability import estimate
from tests.harness.runs.test_evidence_summary import fault as fault_events

SEEDS = range(80)


class DeclaringRaft(Raft):
    traits = ProtocolTraits(
        trigger_messages=("voted",),
        trigger_records=("term",),
        option_values={"window": (7,), "heartbeat_seconds": (0.011,)},
        cost_variants=(ProtocolVariant(), ProtocolVariant({"window": 1})),
        cost_rank=0,
        availability_variants=(ProtocolVariant(label="wide"), ProtocolVariant({"window": 1})),
        availability_note="{0} or {1}, with {replay_seconds:g}",
    )


class PlainRaft(Raft):
    pass


class DeclaringKill(Kill):
    traits = FaultTraits(
        category="crash",
        target_state="down",
        option_values={"target": ("majority",)},
        trigger_seconds=(0.02, 0.03),
        shrink_rank=0,
    )


class PlainKill(Kill):
    pass


class UnrelatedAttribute(Kill):
    traits = "quick"  # type: ignore[assignment]


class IsolatingReset(Reset):
    traits = FaultTraits(category="link", isolation=TargetIsolation(), trigger_seconds=(0.1, 0.2))


class DeclaringRegister(Register):
    traits = WorkloadTraits(option_values={"operations_per_key": (11, 12)})


def path(kind: type) -> str:
    return f"{kind.__module__}:{kind.__name__}"


def load_case(**keys: Any) -> RunSpec:
    campaign = {"cluster": "simulated", "systems": "raft", "workloads": "register", "faults": "kill", **keys}
    (case,) = parse_campaign({"replicas": 3, "duration_seconds": 5, **campaign}, Path("traits.yaml"))
    return case


def generate_runs(**keys: Any) -> list[RunSpec]:
    case = load_case(**keys)
    return [generate_run(case, seed) for seed in SEEDS]


def streams_of(runs: Iterable[RunSpec]) -> list[FaultStream]:
    return [stream for run in runs for stream in run.nemesis.streams]


@pytest.mark.slow
def test_a_protocol_declares_its_trigger_events() -> None:
    streams = streams_of(generate_runs(systems=path(DeclaringRaft)))
    events = {(stream.trigger.event, stream.trigger.kind) for stream in streams if stream.trigger}
    assert events == {("any", ""), ("send", "voted"), ("deliver", "voted"), ("append", "term")}


@pytest.mark.slow
def test_a_protocol_declares_values_that_extend_the_common_ones() -> None:
    options, defaults = [run.system.options for run in generate_runs(systems=path(DeclaringRaft))], Raft.Options()
    assert {chosen["window"] for chosen in options} == {7, defaults.window}
    assert {chosen["heartbeat_seconds"] for chosen in options} == {0.011, defaults.heartbeat_seconds}
    assert {chosen["snapshot_every"] for chosen in options} >= {2, 5, 20, 100}


def test_a_protocol_declares_the_variants_whose_cost_is_measured() -> None:
    declaring, plain = path(DeclaringRaft), path(PlainRaft)
    variants = cost.variants_of([plain, "raft", declaring])
    assert [(variant.protocol, variant.options) for variant in variants] == [
        (declaring, {}),
        (declaring, {"window": 1}),
        ("raft", {}),
        (plain, {}),
    ]


def test_a_protocol_declares_the_variants_whose_availability_is_measured() -> None:
    name = path(DeclaringRaft)
    variants = wide, narrow = estimate.variants_of([name])
    assert (wide.title, narrow.options) == (f"{name}, wide", {"window": 1})
    assert narrow.title.endswith("(window=1)")
    assert list(estimate.protocol_notes(variants, {wide.title: "3", narrow.title: "4"}, 0.5)) == ["3 or 4, with 0.5"]
    assert list(estimate.protocol_notes(variants, {wide.title: "3"}, 0.5)) == []


@pytest.mark.slow
def test_a_workload_declares_its_option_values() -> None:
    runs = generate_runs(workloads=path(DeclaringRegister))
    assert {run.workload.options["operations_per_key"] for run in runs} == {11, 12}


@pytest.mark.slow
def test_a_fault_declares_its_option_values_and_can_be_triggered() -> None:
    streams = streams_of(generate_runs(faults=path(DeclaringKill)))
    assert {stream.choices[0].options["target"] for stream in streams if stream.every_seconds} == {"majority"}
    durations = [stream.choices[0].for_seconds for stream in streams if stream.trigger]
    assert durations and all(0.02 <= seconds <= 0.03 for seconds in durations)


@pytest.mark.slow
def test_a_fault_that_kills_replicas_is_used_for_staggered_crashes() -> None:
    streams = streams_of(generate_runs(faults=path(DeclaringKill)))
    crashes = {
        (stream.choices[0].fault, stream.choices[0].options["target"]) for stream in streams if stream.at_seconds
    }
    assert crashes == {(path(DeclaringKill), "leader"), (path(DeclaringKill), "all")}


@pytest.mark.slow
def test_a_fault_that_isolates_replicas_is_aimed_at_the_leader() -> None:
    name = path(IsolatingReset)
    runs = generate_runs(faults=name, explore={"triggers": {name: ["isolate-leader"]}})
    targets = [stream.choices[0].options["target"] for stream in streams_of(runs) if is_long_isolation(stream)]
    assert len(targets) > len(SEEDS) / 2 and set(targets) == {"leader"}
    assert {run.simulation.minority for run in runs} == {"killed", "isolated"}


@pytest.mark.slow
def test_an_event_injects_a_fault_of_a_user() -> None:
    name = path(DeclaringKill)
    runs = generate_runs(faults=name, explore={"triggers": {name: ["send append"]}, "network": False})
    run = next(run for run in runs if all(stream.trigger for stream in run.nemesis.streams) and run.nemesis.streams)
    injections = simulate(run.model_copy(update={"duration_seconds": 1.0})).injections
    assert {injection.fault for injection in injections} == {name}


@pytest.mark.parametrize(
    ("kind", "event", "named"),
    [(PlainKill, "send vote", "trigger_seconds"), (DeclaringKill, "isolate-leader", "partition")],
)
def test_a_campaign_cannot_trigger_a_fault_against_its_traits(kind: type, event: str, named: str) -> None:
    with pytest.raises(BadInput, match=named):
        load_case(faults=path(kind), explore={"triggers": {path(kind): [event]}})


def test_the_shrinker_uses_the_faults_of_a_user() -> None:
    latency = ScenarioFault(fault="latency", at_seconds=0, until_seconds=1)
    allowed = ["partition", "latency", "kill", path(DeclaringKill), path(PlainKill)]
    simpler = [changes["fault"] for changes in simpler_faults(latency, allowed, ["n1"])]
    assert simpler == [path(DeclaringKill), "kill", "partition"]
    assert single_replica_partitions(["kill", path(IsolatingReset)], ["n1"]) == [
        (path(IsolatingReset), {"target": "n1"})
    ]


@pytest.mark.parametrize(("shape", "simpler"), [("isolate", ["kill"]), ("ring", ["kill", "partition"])])
def test_only_an_isolation_counts_as_the_simplest_partition(shape: str, simpler: list[str]) -> None:
    partition = ScenarioFault(fault="partition", options={"shape": shape}, at_seconds=0, until_seconds=1)
    assert [changes["fault"] for changes in simpler_faults(partition, ["partition", "kill"], ["n1"])] == simpler


@pytest.mark.parametrize(
    ("kind", "never_tried"), [(DeclaringKill, [NETWORK]), (IsolatingReset, [CRASH]), (PlainKill, [])]
)
def test_a_verdict_uses_the_category_of_a_fault(kind: type, never_tried: list[str]) -> None:
    sentence = summarize_evidence([], fault_events(1, path(kind), {"n1": "leader"}), "leader")
    assert [category for category in (NETWORK, CRASH) if category in sentence] == never_tried


def test_subclasses_do_not_inherit_traits() -> None:
    assert protocol_traits(path(PlainRaft)) == ProtocolTraits()
    assert possible_triggers(path(PlainRaft)) == ["send", "deliver", "append"]
    assert fault_traits(path(PlainKill)) == FaultTraits()


def test_an_unrelated_attribute_with_the_same_name_is_ignored() -> None:
    assert fault_traits(path(UnrelatedAttribute)) == FaultTraits()


def test_stored_files_do_not_import_a_fault(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    (tmp_path / "stored_fault.py").write_text("class Crash:\n    pass\n")
    monkeypatch.syspath_prepend(tmp_path)
    name = "stored_fault:Crash"
    assert recorded_fault_traits(name) == recorded_fault_traits("no-such-fault") == FaultTraits()
    summarize_evidence([], fault_events(1, name, {"n1": "leader"}), "leader")
    RunSpec.model_validate({**load_case().model_dump(), "explore": {"triggers": {name: ["send"]}}})
    assert "stored_fault" not in sys.modules
