"""Targeted faults: they use only the faults of the campaign, and only the options that it leaves open."""

from __future__ import annotations

from typing import Any

import pytest
from pydantic import ValidationError

from rashomon.faults.schedule import PlannedInjection, plan_injections
from rashomon.harness.spec.run import ExploreSpec, FaultStream, RunSpec
from rashomon.node.protocols import PROTOCOLS, protocol_traits
from rashomon.simulation.generate.run import generate_run
from rashomon.simulation.generate.settings import MIN_SECONDS
from rashomon.simulation.generate.triggered_faults import possible_triggers
from rashomon.simulation.selftest.cases import promised_cases
from rashomon.simulation.shrink.to_scenario import as_scenario
from rashomon.simulation.simulator.run import simulate
from tests.simulation.generate.test_generate_run import DEFAULT_FAULTS, case_with

SEEDS = range(150)


def triggered_streams(case: RunSpec) -> list[FaultStream]:
    return [
        stream for seed in SEEDS for stream in generate_run(case, seed).nemesis.streams if stream.trigger is not None
    ]


@pytest.mark.long
def test_some_runs_have_triggered_faults_of_the_campaign() -> None:
    case = case_with(*DEFAULT_FAULTS, system={"name": "raft"})
    generated = [generate_run(case, seed) for seed in SEEDS]
    with_triggers = sum(any(stream.trigger for stream in spec.nemesis.streams) for spec in generated)
    assert 0.45 * len(SEEDS) < with_triggers < 0.75 * len(SEEDS)
    assert {stream.choices[0].fault for stream in triggered_streams(case)} == {
        "kill",
        "pause",
        "partition",
        "sync-fails",
        "message-loss",
        "duplicate",
        "disk-slow",
    }
    assert {stream.choices[0].fault for stream in triggered_streams(case_with("pause", "reset"))} == {"pause"}
    triggers = [stream.trigger for stream in triggered_streams(case) if stream.trigger is not None]
    assert {f"{trigger.event} {trigger.kind}" for trigger in triggers if not trigger.rarity} <= set(
        possible_triggers("raft")
    )
    assert {trigger.hits for trigger in triggers} == {"replica", "peer", "target"}


@pytest.mark.long
def test_partitions_of_every_shape_outlast_a_long_lease() -> None:
    case = case_with("partition", system={"name": "cached", "options": {"lease_seconds": 20}}, duration_seconds=60.0)
    longer = [choice for stream in triggered_streams(case) for choice in stream.choices if choice.for_seconds > 25]
    assert {choice.options["shape"] for choice in longer} == {"isolate", "one-way", "partial"}


@pytest.mark.long
@pytest.mark.parametrize("protocol", ["raft", "cached", "partitioned"])
@pytest.mark.parametrize("seed", [1, 2, 9])
def test_the_scenario_of_a_generated_run_has_the_same_operations(protocol: str, seed: int) -> None:
    def operations(result):
        return sorted(
            (event["time"], str(event))
            for event in map(without_index, result.events)
            if isinstance(event["process"], int)
        )

    def without_index(event):
        return {key: value for key, value in event.items() if key != "index"}

    run, until_ns = generate_run(promised_cases(protocol)[0], seed), 5_000_000_000
    original = simulate(run, trace=True, until_ns=until_ns)
    assert operations(simulate(as_scenario(run, original), until_ns=until_ns)) == operations(original) != []


@pytest.mark.long
def test_targets_that_the_campaign_sets_stay() -> None:
    faults: list[Any] = [("kill", {"target": "follower"}), ("partition", {"shape": "ring"})]
    for seed in SEEDS:
        for stream in generate_run(case_with(*faults), seed).nemesis.streams:
            assert stream.trigger is None
            options = stream.choices[0].options
            assert options.get("shape") == "ring" or options["target"] == "follower"


@pytest.mark.long
def test_a_campaign_may_give_the_triggers_or_none() -> None:
    assert not triggered_streams(case_with("kill", explore={"triggers": {}}))
    given = triggered_streams(case_with("kill", "pause", explore={"triggers": {"kill": ["send accept", "append"]}}))
    assert {stream.choices[0].fault for stream in given} == {"kill"}
    assert {(stream.trigger.event, stream.trigger.kind) for stream in given if stream.trigger} == {
        ("send", "accept"),
        ("append", ""),
    }
    assert len(given) > 1.6 * len(SEEDS)  # both in most runs


@pytest.mark.long
def test_no_other_partition_overlaps_the_isolation_of_the_leader() -> None:
    found = 0
    for seed in SEEDS:
        streams = generate_run(case_with("partition", "kill", explore={"triggers": {}}), seed).nemesis.streams
        isolations = [stream for stream in streams if is_isolated_leader(stream)]
        for isolation in isolations:
            assert isolations == [stream for stream in streams if stream.choices[0].fault == "partition"]
            assert isolation.every_seconds is not None
            assert isolation.every_seconds * 0.8 >= isolation.choices[0].for_seconds
            found += 1
    assert 0.05 * len(SEEDS) < found < 0.45 * len(SEEDS), "other isolations are in one direction, or of any replica"


def staggered_crashes(*faults: Any) -> list[list[PlannedInjection]]:
    """Return the kills at fixed times, for each run that has any."""
    runs = [generate_run(case_with(*faults), seed) for seed in SEEDS]
    fixed = [[stream for stream in run.nemesis.streams if stream.at_seconds] for run in runs]
    return [plan_injections(streams, MIN_SECONDS, 0) for streams in fixed if streams]


@pytest.mark.long
def test_without_partitions_some_runs_kill_the_leader_and_then_all_and_restart_them_together() -> None:
    crashes = staggered_crashes("kill", "latency")
    assert 0.03 * len(SEEDS) < len(crashes) < 0.2 * len(SEEDS)
    for leader, everyone in crashes:
        assert (leader.options["target"], everyone.options["target"]) == ("leader", "all")
        assert everyone.at_seconds - leader.at_seconds > 0.99
        assert everyone.until_seconds == pytest.approx(leader.until_seconds, abs=0.003)
    assert not staggered_crashes("kill", "partition") and not staggered_crashes(("kill", {"target": "follower"}))


def is_isolated_leader(stream: FaultStream) -> bool:
    choice = stream.choices[0]
    options = {"shape": "isolate", "target": "leader"}
    return choice.fault == "partition" and options.items() <= choice.options.items() and choice.for_seconds >= 3.0


@pytest.mark.long
def test_a_campaign_may_request_an_isolated_leader() -> None:
    case = case_with("partition", explore={"triggers": {"partition": ["isolate-leader"]}})
    longest = [
        max((stream.choices[0].for_seconds for stream in generate_run(case, seed).nemesis.streams), default=0)
        for seed in SEEDS
    ]
    assert sum(seconds >= 3.0 for seconds in longest) > 0.8 * len(SEEDS)


@pytest.mark.parametrize("given", [{"wipe": ["send vote"]}, {"kill": ["isolate-leader"]}, {"kill": ["sends vote"]}])
def test_impossible_triggers_are_rejected(given: dict[str, list[str]]) -> None:
    with pytest.raises(ValidationError):
        ExploreSpec.model_validate({"triggers": given})


def test_any_message_and_record_of_an_unknown_protocol_may_be_a_trigger() -> None:
    assert possible_triggers("some.module:Protocol") == ["send", "deliver", "append"]


@pytest.mark.long
@pytest.mark.parametrize("protocol", [name for name in PROTOCOLS.paths if protocol_traits(name).trigger_messages])
def test_all_listed_messages_and_records_exist(protocol: str) -> None:
    traits = protocol_traits(protocol)
    sent, written = set(), set()
    for seed in range(12):
        for step in simulate(generate_run(promised_cases(protocol)[0], seed), trace=True).trace or []:
            if step["what"] == "send":
                sent.add(step["message"].get("type"))
            elif step["what"] == "append":
                written.add(step["record"].get("type"))
        if set(traits.trigger_messages) <= sent and set(traits.trigger_records) <= written:
            break
    assert set(traits.trigger_messages) <= sent
    assert set(traits.trigger_records) <= written
