"""Exploring, shrinking, replaying and comparing programs in virtual time."""

from __future__ import annotations

import json
from pathlib import Path
from typing import Any

import pytest
import yaml
from click.testing import CliRunner, Result

from rashomon.cli.explore_simulated import load_simulated_cases
from rashomon.cli.maelstrom.flags import campaign_faults
from rashomon.cli.main import main
from rashomon.harness.spec.run import RunSpec
from rashomon.simulation.explore.simulate_and_check import check_run
from rashomon.simulation.generate.programs import learn_from_trial
from rashomon.simulation.generate.run import generate_run
from rashomon.simulation.shrink.shrink import ShrinkResult, shrink
from rashomon.simulation.shrink.to_scenario import as_scenario
from rashomon.simulation.simulator.programs.clock_choice import NeedsRealTime
from rashomon.simulation.simulator.run import simulate
from tests.simulation.simulator.programs.support import PYTHON, needs_tracer, write_program
from tests.support.programs import program

pytestmark = [needs_tracer, pytest.mark.slow]

NO_TIME_LIMIT = 3600
PARTITION = {"cut": [{"partition": {"shape": "isolate", "target": "n1", "at_seconds": [0.2], "for_seconds": 0.4}}]}


def id_node(directory: Path, bug: str = "none") -> list[str]:
    source = Path(__file__).with_name("id_node.py").read_text()
    return [str(write_program(directory / "node.py", f"#!{PYTHON} -IS\n{source}")), bug]


def write_campaign(directory: Path, command: list[str], **keys: Any) -> Path:
    campaign = {
        "systems": {"maelstrom": {"bin": command[0], "args": command[1:]}},
        "workloads": "unique-ids",
        "replicas": 2,
        "duration_seconds": 1,
        "clients": {"rate_per_second": 20},
        "minimum_operations": 1,
    }
    path = directory / "campaign.yaml"
    path.write_text(yaml.safe_dump(campaign | keys))
    return path


def case_of(directory: Path, command: list[str], **keys: Any) -> RunSpec:
    return load_simulated_cases(write_campaign(directory, command, **keys))[0]


def invoke(directory: Path, *arguments: object) -> Result:
    return CliRunner().invoke(main, [*map(str, arguments), "--results", str(directory / "results")])


def with_scenario(spec: RunSpec, **changes: Any) -> RunSpec:
    assert spec.scenario is not None
    return spec.model_copy(update={"scenario": spec.scenario.model_copy(update=changes)})


def shrink_soundly(spec: RunSpec, max_attempts: int = 40) -> ShrinkResult:
    """Shrink a run, and check that the program passes the shrunk run without its bug."""
    shrunk = shrink(spec, limit_seconds=NO_TIME_LIMIT, max_attempts=max_attempts)
    system = spec.system.model_copy(update={"options": {**spec.system.options, "args": []}})
    fixed = shrunk.spec.model_copy(update={"system": system})
    assert check_run(fixed, simulate(fixed))[0] == ()
    return shrunk


@pytest.mark.parametrize(
    ("keys", "expected"),
    [
        ({}, {"partition", "pause", "message-loss", "reorder"}),
        ({"faults": "none"}, set()),
        ({"faults": {"more": ["kill", "duplicate", "clock"]}}, {"kill", "duplicate", "clock"}),
        ({"faults": "partition"}, {"partition", "message-loss", "reorder"}),
        ({"faults": "partition", "explore": {"network": False}}, {"partition"}),
    ],
)
def test_kills_duplicates_and_clock_faults_are_opt_in(tmp_path: Path, keys: dict[str, Any], expected: set[str]) -> None:
    case = case_of(tmp_path, id_node(tmp_path), **keys)
    runs = [generate_run(case, seed) for seed in range(40)]
    assert {choice.fault for run in runs for stream in run.nemesis.streams for choice in stream.choices} == expected
    assert not any(run.simulation.duplicated or run.simulation.old_copies or run.clients.attempts > 1 for run in runs)


@pytest.mark.long
def test_the_faults_of_the_command_line_are_triggered_by_the_programs_messages(tmp_path: Path) -> None:
    faults = campaign_faults(["partition", "kill"], 2, 10, 1)
    case = learn_from_trial(case_of(tmp_path, id_node(tmp_path), faults=faults))
    streams = [stream for seed in range(300) for stream in generate_run(case, seed).nemesis.streams]
    triggered = {(stream.choices[0].fault, stream.trigger.kind) for stream in streams if stream.trigger}
    assert triggered == {(fault, kind) for fault in ("partition", "kill", "message-loss") for kind in ("issued", "")}


@pytest.mark.long
def test_a_program_that_cannot_be_traced_needs_real_time(tmp_path: Path) -> None:
    with pytest.raises(NeedsRealTime):
        learn_from_trial(case_of(tmp_path, id_node(tmp_path, "untraceable")))


@pytest.mark.long
def test_a_finding_is_explored_shrunk_replayed_and_compared_with_the_fix(tmp_path: Path) -> None:
    campaign = write_campaign(tmp_path, id_node(tmp_path, "forgets"), faults="kill", duration_seconds=3)
    assert invoke(tmp_path, "explore", campaign, "--runs", 20, "--jobs", 1).exit_code == 1
    latest = tmp_path / "results" / "latest"
    after = json.loads(invoke(tmp_path, "shrink", latest, "--json", "--time-limit", NO_TIME_LIMIT).stdout)["after"]
    assert (after["operations"], after["faults"], after["replicas"]) == (2, 1, 1)
    shrunk = latest.resolve()
    assert "history.jsonl is byte-identical" in invoke(tmp_path, "replay", shrunk).output
    node = tmp_path / "node.py"
    node.write_text(node.read_text().replace('bug == "forgets"', "False"))
    invoke(tmp_path, "replay", shrunk, "--trust")
    assert json.loads((latest / "results.json").read_text())["verdict"] == "valid"
    compared = invoke(tmp_path, "compare", shrunk, latest)
    assert compared.exit_code == 0 and "is killed" in compared.output


@pytest.mark.long
def test_a_finding_that_does_not_repeat_is_kept_but_not_shrunk(tmp_path: Path) -> None:
    campaign = write_campaign(tmp_path, id_node(tmp_path, "outside"), faults="none", replicas=1)
    explored = invoke(tmp_path, "explore", campaign, "--runs", 1, "--jobs", 1)
    assert explored.exit_code == 1 and "not replayable" in explored.output and "rashomon replay" not in explored.output
    rejected = invoke(tmp_path, "shrink", tmp_path / "results" / "latest")
    assert rejected.exit_code == 3 and "does not repeat exactly" in rejected.output


@pytest.mark.long
def test_a_crash_keeps_its_error(tmp_path: Path) -> None:
    shrunk = shrink_soundly(case_of(tmp_path, id_node(tmp_path, "crashes"), faults="none"))
    assert (shrunk.after.operations, shrunk.after.replicas) == (3, 2)
    assert "OverflowError" in shrunk.finding.sentence


@pytest.mark.long
def test_a_stall_keeps_its_recovery_phase(tmp_path: Path) -> None:
    case = case_of(
        tmp_path, id_node(tmp_path, "stalls"), faults=PARTITION, recovery_seconds=2, simulation={"delay_ms": 200}
    )
    shrunk = shrink_soundly(case, max_attempts=12)
    assert shrunk.finding.kind.is_stall and shrunk.after.operations < shrunk.before.operations


@pytest.mark.long
@pytest.mark.parametrize(
    ("bug", "fault"),
    [("duplicates", {"duplicate": {"share": 0.5}}), ("clock", {"clock": {"target": "all"}})],
)
def test_an_opt_in_fault_reveals_its_bug(tmp_path: Path, bug: str, fault: dict[str, Any]) -> None:
    timed = {name: {**options, "at_seconds": [0.3], "for_seconds": 0.4} for name, options in fault.items()}
    shrunk = shrink_soundly(case_of(tmp_path, id_node(tmp_path, bug), faults={"opt-in": [timed]}), max_attempts=8)
    assert shrunk.finding.kind.checker == "unique-ids"
    assert shrunk.after.faults + shrunk.after.messages > 0


@pytest.mark.long
def test_an_eventual_workload_keeps_its_quiet_period(tmp_path: Path) -> None:
    keys = {"workloads": {"broadcast": {"quiet_seconds": 2}}, "replicas": 3, "faults": PARTITION}
    shrunk = shrink_soundly(case_of(tmp_path, program("c/broadcast", "no-retries"), **keys))
    assert (shrunk.after.operations, shrunk.after.faults, shrunk.after.replicas) == (1, 1, 2)
    read_times = [event["time"] / 1e9 for event in shrunk.simulated.events if event["f"] == "read"]
    assert min(read_times) >= shrunk.spec.duration_seconds + 2


@pytest.mark.parametrize(("delivery", "arguments"), [("lost", ()), ("late 9000", ("no-retries",))])
def test_message_faults_end_before_the_quiet_period(tmp_path: Path, delivery: str, arguments: tuple[str, ...]) -> None:
    keys = {"workloads": {"broadcast": {"quiet_seconds": 2}}, "faults": "none"}
    case = case_of(tmp_path, program("c/broadcast", *arguments), **keys)
    original = simulate(case, trace=True)
    names = [f"n0->n1 {kind} {number}" for kind in original.coverage["sent"] for number in range(1, 1000)]
    spec = with_scenario(as_scenario(case, original), messages=dict.fromkeys(names, delivery))
    simulated = simulate(spec)
    assert simulated.coverage[delivery.split(maxsplit=1)[0]]
    assert check_run(spec, simulated) == ((), ())


@pytest.mark.long
def test_a_smaller_run_polls_only_offsets_that_its_client_has_reached(tmp_path: Path) -> None:
    def polled_offsets(spec: RunSpec) -> list[int]:
        polls = [event for event in simulate(spec).events if (event["type"], event["f"]) == ("invoke", "poll")]
        return [offset for poll in polls for offset in poll["value"].values()]

    keys = {"workloads": {"kafka": {"keys": 1, "writes_per_key": 999}}, "faults": "none", "replicas": 1}
    case = case_of(tmp_path, program("go/kafka"), **keys)
    spec, offsets = as_scenario(case, simulate(case, trace=True)), polled_offsets(case)
    assert polled_offsets(spec) == offsets and max(offsets) > 0
    assert spec.scenario is not None
    without_sends = [operation for operation in spec.scenario.operations if operation.f != "send"]
    assert set(polled_offsets(with_scenario(spec, operations=without_sends))) == {0}


@pytest.mark.long
def test_faults_hit_the_leader_when_it_acknowledges_an_update(tmp_path: Path) -> None:
    keys = {"workloads": "lin-kv", "replicas": 3, "faults": "partition", "duration_seconds": 4}
    case = learn_from_trial(case_of(tmp_path, program("go/lin-kv"), **keys))
    assert case.explore is not None and case.explore.acknowledgments == ["cas_ok", "write_ok"]
    case = case.model_copy(update={"explore": case.explore.model_copy(update={"leader_events": ["deliver read"]})})
    runs = (generate_run(case, seed) for seed in range(100))
    run = next(
        run for run in runs if any(stream.trigger and stream.trigger.leader_event for stream in run.nemesis.streams)
    )
    simulated = simulate(run, trace=True)
    cuts = [injection for injection in simulated.injections if injection.fault == "partition"]
    assert cuts
    for cut in cuts:
        earlier = [step for step in simulated.trace or () if "message" in step and step["time"] < cut.at_seconds * 1e9]
        reads = [step for step in earlier if step["what"] == "deliver" and " read " in step["key"]]
        sent = [step for step in earlier if step["what"] == "send"]
        responses = [step for step in sent if step["message"]["type"] in ("cas_ok", "write_ok")]
        assert cut.at_seconds == pytest.approx(responses[-1]["time"] / 1e9, abs=1e-5)
        assert cut.options["target"] == reads[-1]["replica"] == responses[-1]["replica"]


def test_equal_nodes_have_no_leader(tmp_path: Path) -> None:
    case = learn_from_trial(case_of(tmp_path, id_node(tmp_path), replicas=3, duration_seconds=4))
    assert case.explore is not None and (case.explore.message_types, case.explore.leader_events) == (["issued"], [])
