"""Generated runs depend only on the case and the seed, and keep the settings that the campaign specifies."""

from __future__ import annotations

from collections import Counter
from pathlib import Path
from typing import Any

import pytest
from inline_snapshot import snapshot

from rashomon.common.fault_catalog import FAULTS, fault_problem, fault_traits
from rashomon.faults.fault import RunContext
from rashomon.faults.schedule import max_concurrent, plan_injections
from rashomon.harness.campaign.load import load_campaign
from rashomon.harness.engine.nemesis import MAX_ACTIVE_FAULTS
from rashomon.harness.spec.run import ExploreSpec, RunSpec, SimulationSpec
from rashomon.harness.workloads import WORKLOADS
from rashomon.node.protocols import PROTOCOLS
from rashomon.simulation.generate.run import generate_run
from rashomon.simulation.generate.targeted_faults import is_aimed
from tests.support.fault_names import (
    CLIENT_FAULTS,
    FILE_FAULTS,
    MEMBERSHIP_FAULTS,
    PACKET_FAULTS,
    RESTART_FAULTS,
    SCRIPT_FAULTS,
)
from tests.support.specs import spec_of
from tests.support.tiers import first_is_fast


def case_with(*faults: Any, **changes: Any) -> RunSpec:
    """A case with these faults, each a name or `(name, options)`."""
    pairs = [fault if isinstance(fault, tuple) else (fault, {}) for fault in faults]
    choices = [
        {"fault": name, "options": FAULTS[name].Options.model_validate(options).model_dump(mode="json")}
        for name, options in pairs
    ]
    nemesis = {"name": "pool", "streams": [{"choices": [choice]} for choice in choices]}
    plain: dict[str, Any] = {"replicas": 5, "duration_seconds": 15.0, "nemesis": nemesis, "cluster": "simulated"}
    return spec_of(**{**plain, **changes})


def choices_of(spec: RunSpec) -> list[Any]:
    return [choice for stream in spec.nemesis.streams for choice in stream.choices]


DEFAULT_FAULTS = [
    fault
    for fault in FAULTS
    if fault
    not in (
        "wipe",
        "lose-response",
        *MEMBERSHIP_FAULTS,
        *PACKET_FAULTS,
        *RESTART_FAULTS,
        *FILE_FAULTS,
        *CLIENT_FAULTS,
        *SCRIPT_FAULTS,
    )
]
SEEDS = range(100)
SWARM_SEEDS = [seed for seed in range(400) if not is_aimed(ExploreSpec(), seed)][: len(SEEDS)]
"""Seeds whose runs do not aim at rare events."""


@pytest.mark.long
def test_a_run_depends_on_case_and_seed_alone() -> None:
    case = case_with(*DEFAULT_FAULTS)
    assert [generate_run(case, seed) for seed in SEEDS] == [generate_run(case, seed) for seed in SEEDS]
    assert len({generate_run(case, seed).as_yaml() for seed in SEEDS}) == len(SEEDS)


def test_a_generated_run_is_an_ordinary_run() -> None:
    case = case_with(*DEFAULT_FAULTS, case="multi-paxos, register, everything, seed 1")
    spec = generate_run(case, 1742)
    assert RunSpec.model_validate(spec.model_dump(mode="json")) == spec
    assert spec.case == snapshot("multi-paxos, register, everything, seed 1742")
    assert (spec.seed, spec.cluster, spec.explore) == (1742, "simulated", None)


@pytest.mark.long
def test_every_generated_fault_is_supported_by_the_cluster() -> None:
    for protocol in ("multi-paxos", "primary-backup"):
        case = case_with(*FAULTS, system={"name": protocol})
        for seed in SEEDS:
            spec = generate_run(case, seed)
            kind = PROTOCOLS[protocol]
            context = RunContext(
                "simulated", spec.replica_names, protocol, kind.leader_role, changes_members=kind.changes_members
            )
            for choice in choices_of(spec):
                assert fault_problem(choice.fault, choice.options, context) is None
            assert (
                max_concurrent(plan_injections(spec.nemesis.streams, spec.duration_seconds, seed)) <= MAX_ACTIVE_FAULTS
            )


@pytest.mark.long
def test_runs_have_subsets_of_the_faults() -> None:
    case = case_with(*DEFAULT_FAULTS)
    sets = [frozenset(choice.fault for choice in choices_of(generate_run(case, seed))) for seed in SWARM_SEEDS]
    assert len(set(sets)) > 60
    for fault in DEFAULT_FAULTS:
        share = sum(fault in faults for faults in sets) / len(sets)
        assert 0.1 < share < 0.6, fault
    assert sorted(map(len, sets))[len(sets) // 2] <= 4, "most runs have few faults: under many a cluster gets nowhere"


@pytest.mark.long
def test_only_faults_of_the_case_are_generated() -> None:
    case = case_with("kill", "pause")
    assert {choice.fault for seed in SEEDS for choice in choices_of(generate_run(case, seed))} == {"kill", "pause"}
    assert not any(choices_of(generate_run(case_with(), seed)) for seed in SEEDS)


@pytest.mark.slow
def test_options_that_the_campaign_sets_stay() -> None:
    case = case_with(("kill", {"target": "minority"}), ("partition", {"shape": "ring"}))
    seen: Counter[str] = Counter()
    for seed in SEEDS:
        for choice in choices_of(generate_run(case, seed)):
            kept = (
                choice.options["target"] == "minority" if choice.fault == "kill" else choice.options["shape"] == "ring"
            )
            assert kept
            seen[choice.options.get("block", "")] += 1
    assert seen["drop"] > 10 < seen["refuse"]


@pytest.mark.slow
def test_options_that_the_campaign_states_stay_also_if_they_are_the_defaults(tmp_path: Path) -> None:
    path = tmp_path / "stated.yaml"
    path.write_text(
        """
        cluster: simulated
        systems: {multi-paxos: {failure_timeout_seconds: 0.75, window: 4}}
        workloads: {register: {cas: 2}}
        faults: {several: [message-loss: {share: 0.2}, kill: {target: one}]}
        clients: {mode: leader, attempts: 3}
        simulation: {lost: 0}
        """,
        "utf-8",
    )
    (case,) = load_campaign(path)
    kept = {"message-loss": ("share", 0.2), "kill": ("target", "one")}
    for seed in SEEDS:
        spec = generate_run(case, seed)
        assert (spec.system.options["failure_timeout_seconds"], spec.system.options["window"]) == (0.75, 4)
        assert (spec.workload.options["cas"], spec.clients.mode, spec.clients.attempts) == (2, "leader", 3)
        assert spec.simulation == case.simulation
        for choice in choices_of(spec):
            option, value = kept[choice.fault]
            assert choice.options[option] == value


@pytest.mark.long
def test_one_more_fault_changes_nothing_else() -> None:
    for seed in SEEDS:
        few, more = (
            generate_run(case_with(*faults, explore={"triggers": {}}), seed)
            for faults in (("kill", "pause"), ("kill", "pause", "reset"))
        )
        assert few.clients == more.clients
        assert few.simulation == more.simulation
        choices = [  # without those of a staggered crash
            [choice for stream in spec.nemesis.streams if not stream.at_seconds for choice in stream.choices]
            for spec in (few, more)
        ]
        options = [[choice.options for choice in generated if choice.fault != "reset"] for generated in choices]
        assert options[0] == options[1] or not options[1] or len(choices[0]) == 1


@pytest.mark.long
def test_a_run_has_two_replicas_up_to_the_number_of_the_case() -> None:
    assert {generate_run(case_with(), seed).replicas for seed in SEEDS} == {2, 3, 4, 5}
    assert {generate_run(case_with(replicas=3), seed).replicas for seed in SEEDS} == {2, 3}
    assert {generate_run(case_with(replicas=1), seed).replicas for seed in SEEDS} == {1}
    assert {generate_run(case_with(explore={"replicas": [2, 7]}), seed).replicas for seed in SEEDS} == {2, 7}


@pytest.mark.slow
def test_a_run_lasts_five_seconds_up_to_the_duration_of_the_case() -> None:
    lengths = [generate_run(case_with(), seed).duration_seconds for seed in SEEDS]
    assert 5 <= min(lengths) < 7 < 13 < max(lengths) <= 15
    assert {generate_run(case_with(duration_seconds=0.04), seed).duration_seconds for seed in range(10)} == {0.04}


@pytest.mark.long
def test_all_timeouts_are_changed_by_the_same_factor() -> None:
    timeouts = set()
    for seed in SEEDS:
        options = generate_run(case_with(), seed).system.options
        PROTOCOLS["multi-paxos"].Options.model_validate(options)
        assert options.get("failure_timeout_seconds", 0.75) / options.get("heartbeat_seconds", 0.15) == pytest.approx(
            5.0
        )
        timeouts.add(options.get("failure_timeout_seconds", 0.75))
    assert len(timeouts) > 3
    unchanged = [generate_run(case_with(explore={"timeouts": False}), seed).system.options for seed in SEEDS]
    assert not any("failure_timeout_seconds" in options for options in unchanged)


@pytest.mark.slow
def test_options_of_the_protocol_are_chosen_from_the_values_in_the_campaign() -> None:
    protocol = {"name": "multi-paxos", "options": {"window": 3, "snapshot_every": 1000}, "bugs": ["sync-skipped"]}
    case = case_with(system=protocol, explore={"options": {"answer_seconds": [1.0, 2.0]}})
    generated = [generate_run(case, seed).system for seed in SEEDS]
    assert {generated_spec.options["answer_seconds"] for generated_spec in generated} == {1.0, 2.0}
    assert {generated_spec.options["window"] for generated_spec in generated} == {3}
    assert {generated_spec.options["snapshot_every"] for generated_spec in generated} == {2, 5, 20, 100, 1000}
    assert all(generated_spec.bugs == ["sync-skipped"] for generated_spec in generated)


@pytest.mark.long
def test_the_network_is_randomized_unless_the_campaign_sets_it() -> None:
    generated = [generate_run(case_with(), seed).simulation for seed in SWARM_SEEDS]
    for field in ("lost", "duplicated", "late", "overtaking", "clock_drift"):
        without_problem = sum(getattr(simulation, field) == 0 for simulation in generated)
        assert 0.3 * len(SEEDS) < without_problem < 0.8 * len(SEEDS), field
    given = case_with(simulation={"delay_ms": 7.0})
    assert all(generate_run(given, seed).simulation == given.simulation for seed in SEEDS)
    without_check = [
        generate_run(case_with(simulation={"liveness_seconds": 0.0}), seed).simulation for seed in SWARM_SEEDS
    ]
    assert without_check == [
        generated_spec.model_copy(update={"liveness_seconds": 0.0}) for generated_spec in generated
    ]
    fixed_network = case_with(explore=ExploreSpec(network=False))
    assert all(generate_run(fixed_network, seed).simulation == fixed_network.simulation for seed in SEEDS)


@pytest.mark.long
def test_a_minority_is_cut_off_only_as_partitions_of_the_campaign_do() -> None:
    def generated(*faults: Any) -> set[str]:
        return {generate_run(case_with(*faults), seed).simulation.minority for seed in SEEDS}

    assert generated("kill") == {"killed"}
    assert generated("partition") == {"killed", "isolated", "deaf", "mute"}
    assert generated(("partition", {"shape": "halves"})) == {"killed", "isolated"}
    assert generated(("partition", {"shape": "one-way", "direction": "incoming"})) == {"killed", "deaf"}


@pytest.mark.long
def test_clients_are_randomized_within_the_limits_of_the_case() -> None:
    for seed in SEEDS:
        clients = generate_run(
            case_with(clients={"concurrency": 6, "rate_per_second": 40, "timeout_seconds": 1.0}), seed
        ).clients
        assert 2 <= clients.concurrency <= 6
        assert 10 <= clients.rate_per_second <= 40
        assert 0.3 <= clients.timeout_seconds <= 1.0
        assert clients.mode == "leader" or clients.concurrency >= generate_run(case_with(), seed).replicas
    pinned = case_with(clients={"concurrency": 1, "mode": "pinned", "attempts": 7})
    assert {
        (generate_run(pinned, seed).clients.mode, generate_run(pinned, seed).clients.attempts) for seed in SEEDS
    } == {("pinned", 7)}
    named = [generate_run(case_with(clients={"concurrency": 3, "mode": "n4"}), seed) for seed in SEEDS]
    assert {(spec.clients.mode, spec.replicas) for spec in named} == {("n4", 4), ("n4", 5)}


@pytest.mark.long
def test_clients_wait_longer_than_an_operation_takes_on_the_network() -> None:
    runs = [generate_run(case_with("partition"), seed) for seed in range(1, 1001)]
    slow = [run for run in runs if run.clients.bursts_at and run.simulation.delay_ms > 20]
    assert slow
    for run in slow:
        assert run.clients.timeout_seconds >= 6 * run.simulation.delay_ms / 1000 - 0.005
    far = case_with("partition").model_copy(update={"simulation": SimulationSpec(delay_ms=2000)})
    assert {generate_run(far, seed).clients.timeout_seconds for seed in SEEDS} == {far.clients.timeout_seconds}


@pytest.mark.slow
def test_no_equal_values_are_generated_for_a_checker_that_skips_their_keys() -> None:
    case = case_with("kill")
    assert any(generate_run(case, seed).workload.options.get("near_values") for seed in SEEDS)
    measured = case.model_copy(update={"checks": case.checks.model_copy(update={"checkers": ["staleness"]})})
    assert not any(generate_run(measured, seed).workload.options.get("near_values") for seed in SEEDS)


@pytest.mark.long
def test_timeouts_of_the_protocol_are_not_shortened_on_a_slow_network() -> None:
    def heartbeats(delay_ms: float) -> set[float]:
        case = case_with("kill").model_copy(update={"simulation": SimulationSpec(delay_ms=delay_ms)})
        return {generate_run(case, seed).system.options.get("heartbeat_seconds", 0.15) for seed in SEEDS}

    assert sorted(heartbeats(110)) == sorted(heartbeats(1))[2:]


@pytest.mark.long
def test_bursts_begin_when_a_leader_is_cut_off() -> None:
    generated = [run for seed in SEEDS if (run := generate_run(case_with("partition"), seed)).clients.bursts_at]
    assert generated
    for run in generated:
        cuts = [
            injection.at_seconds for injection in plan_injections(run.nemesis.streams, run.duration_seconds, run.seed)
        ]
        assert all(0 < min(abs(burst - cut) for cut in cuts) < 0.02 for burst in run.clients.bursts_at)
        assert RunSpec.model_validate_json(run.model_dump_json()) == run
    for fixed_network in (case_with("kill"), case_with("partition", explore=ExploreSpec(bursts=False))):
        assert not any(generate_run(fixed_network, seed).clients.bursts_at for seed in SEEDS)
    pinned = case_with(
        "partition", clients={"mode": "pinned", "attempts": 2, "concurrency": 150, "timeout_seconds": 0.001}
    )
    assert all(RunSpec.model_validate_json(generate_run(pinned, seed).model_dump_json()) for seed in SEEDS)
    assert {(clients.mode, clients.attempts) for seed in SEEDS if (clients := generate_run(pinned, seed).clients)} == {
        ("pinned", 2)
    }


@pytest.mark.slow
@pytest.mark.parametrize("name", [name for name in WORKLOADS if WORKLOADS[name].machine])
def test_options_of_every_workload_are_generated_and_valid(name: str) -> None:
    case = case_with(workload={"name": name})
    generated = [WORKLOADS[name].Options.model_validate(generate_run(case, seed).workload.options) for seed in SEEDS]
    options = {**WORKLOADS[name].traits.option_values, **WORKLOADS[name].traits.more_option_values}
    assert options
    for option, values in options.items():
        assert {getattr(generated_spec, option) for generated_spec in generated} == {
            *values,
            *WORKLOADS[name].traits.option_values.get(option, ()),
        }, option


def test_the_option_space_has_every_fault_and_only_options_that_exist() -> None:
    for fault in FAULTS:
        assert set(fault_traits(fault).option_values) <= set(FAULTS[fault].Options.model_fields), fault
        assert "traits" in vars(FAULTS[fault]), f"{fault} needs traits, which it does not inherit"
    for workload in WORKLOADS:
        options = {**WORKLOADS[workload].traits.option_values, **WORKLOADS[workload].traits.more_option_values}
        assert set(options) <= set(WORKLOADS[workload].Options.model_fields), workload


@pytest.mark.slow
def test_clocks_drift_less_than_a_very_small_bound() -> None:
    case = case_with(
        "kill", system={"name": "leased-primary", "options": {"max_drift": 0.0005}, "stated": ["max_drift"]}
    )
    assert 0 < max(generate_run(case, seed).simulation.clock_drift for seed in range(40)) < 0.0005


@pytest.mark.slow
@pytest.mark.parametrize(("group_options", "bound"), first_is_fast([({}, 0.1), ({"max_drift": 0.01}, 0.01)]))
def test_clocks_drift_less_than_the_bound_of_a_groups_leases(group_options: dict[str, float], bound: float) -> None:
    options = {"groups": "primary-backup", "group_options": group_options}
    case = case_with("kill", system={"name": "partitioned", "options": options})
    assert 0 < max(generate_run(case, seed).simulation.clock_drift for seed in range(40)) < bound


@pytest.mark.parametrize("checker", first_is_fast(["causal", "convergent"]))
def test_values_are_distinct_for_a_checker_that_skips_repeated_values(checker: str) -> None:
    case = case_with("kill", checks={"checkers": [checker]})
    assert not any(generate_run(case, seed).workload.options.get("near_values") for seed in range(40))
