"""Plans that follow the elections of a program: their generation, execution and shrinking."""

from __future__ import annotations

from pathlib import Path
from typing import Any

import pytest

from rashomon.harness.runs.replay import read_spec
from rashomon.harness.spec.failover import FailoverPlan, FaultStep, HoldStep, OperationStep, RepairStep, WaitStep
from rashomon.harness.spec.run import RunSpec
from rashomon.simulation.explore.simulate_and_check import check_run, findings_of
from rashomon.simulation.generate.programs import learn_from_trial
from rashomon.simulation.generate.run import generate_run
from rashomon.simulation.shrink.shrink import shrink
from rashomon.simulation.shrink.to_scenario import as_scenario
from rashomon.simulation.simulator.programs.planned_run import ElectionObserver
from rashomon.simulation.simulator.run import simulate
from tests.simulation.explore.test_programs import NO_TIME_LIMIT, case_of
from tests.simulation.simulator.programs.support import needs_tracer
from tests.support.programs import program

pytestmark = needs_tracer

KEYS = {"workloads": "lin-kv", "replicas": 3, "duration_seconds": 3}
KNOWN_LEADER = {"leader_events": ["send append"]}
LEADER, RESPONSES, PAUSE = (
    WaitStep(until="leader", seconds=5),
    WaitStep(until="responses", seconds=1),
    WaitStep(until="time", seconds=0.2),
)
DEPOSE = [RepairStep(do="heal"), FaultStep(node="leader", fault="partition", options={"shape": "isolate"})]


def request(f: str, key: int) -> OperationStep:
    return OperationStep(node="leader", f=f, key=str(key), value=1 if f == "write" else None)


OVERTAKEN = [request("write", 2), WaitStep(until="time", seconds=0.002), HoldStep(node="leader"), request("write", 1)]
ROUNDS_BY_BUG = {
    "commits-old-terms": [
        [LEADER, *DEPOSE, request("write", 1)],
        [LEADER, *DEPOSE, request("write", 2)],
        [LEADER, PAUSE, *DEPOSE],
    ],
    "always-truncates": [[LEADER, PAUSE, *OVERTAKEN, RESPONSES, RepairStep(do="release"), *DEPOSE]],
}


def raft_run(directory: Path, arguments: list[str], rounds: list[Any]) -> RunSpec:
    keys = {"clients": {"concurrency": 30, "timeout_seconds": 5}, "simulation": {"delay_ms": 5, "jitter_ms": 0}}
    case = case_of(directory, program("go/raft", *arguments), faults="none", **KEYS, **keys)
    reads = [LEADER, *(request("read", key) for key in range(12)), RESPONSES]
    plan = FailoverPlan(leader_messages=["append"], rounds=[*rounds, reads])
    return case.model_copy(update={"failover_plan": plan, "duration_seconds": 30, "seed": 1})


def planned_runs(directory: Path, **keys: Any) -> list[RunSpec]:
    case = case_of(directory, ["cat"], **{**KEYS, "explore": KNOWN_LEADER, **keys})
    return [run for seed in range(20) if (run := generate_run(case, seed)).failover_plan]


def test_a_deposed_leader_is_not_new_until_it_has_been_a_candidate() -> None:
    observer = ElectionObserver("abc", ["append"])
    messages = ["append a b", "ask b a", "ask b c", "append b c", "append a b", "ask a b", "ask a c", "append a c"]
    roles = [observer.observe(kind, sender, peer, 0) for kind, sender, peer in map(str.split, messages)]
    assert roles == ["leader", None, "candidate", "leader", None, None, "candidate", "leader"]
    assert (observer.leader, observer.previous) == ("a", "b")


@pytest.mark.slow
@pytest.mark.parametrize(
    ("keys", "expected"),
    [
        ({"faults": "partition"}, {"partition", "hold"}),
        ({"faults": "partition", "workloads": "txn-list-append"}, {"partition", "hold"}),
        ({"faults": "partition", "explore": {**KNOWN_LEADER, "network": False}}, {"partition"}),
        ({"faults": "kill"}, {"kill"}),
        ({"faults": {"fixed": [{"kill": {"target": "n1"}}]}}, set()),
        ({"faults": "none"}, set()),
        ({"workloads": "broadcast"}, set()),
    ],
)
def test_a_plan_uses_only_what_the_campaign_allows(tmp_path: Path, keys: dict[str, Any], expected: set[str]) -> None:
    steps = [step for run in planned_runs(tmp_path, **keys) if run.failover_plan for step in run.failover_plan.steps]
    assert {getattr(step, "fault", step.do) for step in steps if step.do in ("inject", "hold")} == expected


@pytest.mark.long
def test_the_replay_of_a_plan_tries_a_missing_operation_after_healing(tmp_path: Path) -> None:
    spec = raft_run(tmp_path, [], [[LEADER, request("write", 1), RESPONSES, *DEPOSE]])
    events = simulate(spec.model_copy(update={"must_succeed_after": [("write", False, 2)]})).events
    assert sum((event["f"], event["type"]) == ("write", "ok") for event in events) > 1
    assert not any("cannot show" in str(event.get("value")) for event in events)


def test_a_plan_is_stored_with_its_run(tmp_path: Path) -> None:
    run = planned_runs(tmp_path)[0]
    run.save(tmp_path / "run.yaml")
    assert read_spec(tmp_path).failover_plan == run.failover_plan


@pytest.mark.long
@pytest.mark.parametrize("bug", ROUNDS_BY_BUG)
def test_a_plan_and_its_scenario_fail_only_with_the_bug(tmp_path: Path, bug: str) -> None:
    assert findings_of(raft_run(tmp_path, [], ROUNDS_BY_BUG[bug])) == ()
    spec = raft_run(tmp_path, [bug], ROUNDS_BY_BUG[bug])
    simulated = simulate(spec, trace=True)
    (finding,), _ = check_run(spec, simulated)
    assert [repeated.sentence for repeated in findings_of(as_scenario(spec, simulated))] == [finding.sentence]


@pytest.mark.long
def test_shrinking_removes_elections_from_a_plan(tmp_path: Path) -> None:
    needless = [LEADER, request("write", 7), RESPONSES, *DEPOSE]
    spec = raft_run(tmp_path, ["early-commit"], [needless, [LEADER, *DEPOSE, request("write", 1)]])
    shrunk = shrink(spec, limit_seconds=NO_TIME_LIMIT, max_attempts=10)
    assert (shrunk.before.faults, shrunk.after.faults, shrunk.after.operations) == (2, 1, 2)


@pytest.mark.long
def test_a_correct_node_passes_generated_plans(tmp_path: Path) -> None:
    case = learn_from_trial(case_of(tmp_path, program("go/raft"), **KEYS))
    runs = [run for seed in range(5) if (run := generate_run(case, seed)).failover_plan]
    assert runs and all(check_run(run, simulate(run)) == ((), ()) for run in runs)
