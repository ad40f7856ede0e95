"""A fault's options mean the same wherever they are given, and a setting without effect gets a warning."""

from __future__ import annotations

import json
from contextlib import closing
from pathlib import Path
from typing import Any

import pytest
from inline_snapshot import snapshot

from rashomon.faults.fault import RunContext
from rashomon.harness.campaign.load import Overrides, load_campaign, parse_campaign
from rashomon.harness.campaign.locate import find_campaign
from rashomon.harness.clusters.capabilities import assuming_namespaces
from rashomon.harness.engine.live_cluster import LiveCluster
from rashomon.harness.errors import BadInput
from rashomon.harness.history.events import HistoryWriter
from rashomon.harness.history.faults import find_injections
from rashomon.harness.runs.replay import read_spec
from rashomon.harness.spec.run import RunSpec
from rashomon.simulation.simulator.run import simulate
from tests.support.fake_cluster import FakeCluster
from tests.support.search_runs import subjects_of

SIMULATED = {"systems": "raft", "cluster": "simulated", "replicas": 3, "duration_seconds": 1}
ONCE = {"at_seconds": [0.2], "for_seconds": 0.2}


def load(**keys: Any) -> RunSpec:
    with assuming_namespaces():
        (case,) = parse_campaign(keys, Path("test.yaml"))
    return case


def injected(case: RunSpec) -> list[str]:
    return [injection.description for injection in find_injections(simulate(case).events)]


def reasons(caplog: pytest.LogCaptureFixture) -> list[str]:
    """Return the logged warnings without their file and line, and forget them."""
    messages = [message.rpartition(".yaml:")[2].partition(" ")[2] for message in caplog.messages]
    caplog.clear()
    return messages


@pytest.fixture
def shop(tmp_path: Path) -> Path:
    flow = {"actions": {"pay": {"request": "POST /pay"}}, "observe": {"sum": {"request": "GET /sum"}}}
    operations = {"read": {"request": "GET /{key}", "result": ""}, "write": {"request": "PUT /{key}/{value}"}}
    http = {"port": 80, "operations": operations, "flows": {"pay": flow}}
    survives = [{"restart": {"between_seconds": 2}}]
    services = {"api": {"image": "api", "scale": 2}, "db": {"image": "db"}}
    (tmp_path / "services.yml").write_text(json.dumps({"services": services}))
    description = {"compose": "services.yml", "replicas": ["api"], "http": http, "survives": survives}
    (tmp_path / "shop.yaml").write_text(json.dumps(description))
    return tmp_path / "shop.yaml"


@pytest.mark.slow
@pytest.mark.parametrize(
    ("name", "options", "description", "ignored"),
    [
        ("partition", {"target": "n3"}, "isolate: n3 | n1 n2, drop", []),
        ("partition", {"target": "n3", "direction": "incoming"}, "one-way: nothing to n3, drop", []),
        ("partition", {"sides": [["n1", "n3"]]}, "sides: n1 n3 | n2, drop", []),
        ("partition", {"shape": "halves", "direction": "incoming"}, "halves: n1 | n2 n3, drop", ["direction"]),
        ("partition", {"from": "n1", "target": "n3", "clients": True}, "links: from n1, drop", ["clients", "target"]),
        ("reset", {"to": "n2", "links": "clients"}, "on 3 links to n2", ["links"]),
    ],
)
def test_options_mean_the_same_in_a_campaign_a_scenario_and_a_request(
    name: str, options: dict[str, Any], description: str, ignored: list[str], tmp_path: Path, caplog
) -> None:
    assert injected(load(**SIMULATED, faults={name: options | ONCE})) == [description]
    warnings = reasons(caplog)
    assert [warning.split("`")[1] for warning in warnings] == ignored

    fault = {"fault": name, "options": options, "at_seconds": 0.2, "until_seconds": 0.4}
    assert injected(load(**SIMULATED, scenario={"faults": [fault]})) == [description]
    assert reasons(caplog) == warnings

    fake = FakeCluster(3)
    with closing(HistoryWriter(tmp_path / "history.jsonl")) as history:
        live = LiveCluster(fake, RunContext("local", fake.replicas, "raft", "leader"), history).inject(name, **options)
    assert (live.description, list(live.warnings)) == (description, warnings)
    assert caplog.messages == [f"warning: {warning}" for warning in warnings]


@pytest.mark.parametrize("others", [{}, {"shape": "halves"}, {"from": "n1"}, {"sides": [["n1"]]}])
def test_a_target_that_names_nothing_is_an_error_even_if_it_has_no_effect(others: dict[str, Any]) -> None:
    options = {"target": "leeder", **others}
    scenario = {"faults": [{"fault": "partition", "options": options, "at_seconds": 0, "until_seconds": 1}]}
    for keys in ({"faults": {"partition": options}}, {"scenario": scenario}):
        with pytest.raises(BadInput, match=r"unknown target 'leeder' .* did you mean 'leader'"):
            load(**SIMULATED, **keys)


def test_a_name_leaves_out_what_is_not_done_and_each_warning_has_its_line(tmp_path: Path, caplog) -> None:
    (tmp_path / "test.yaml").write_text(
        "cluster: simulated\nseeds: [1, 2]\ncases:\n"
        "- systems: raft\n"
        "  faults:\n"
        "  - partition: {target: n5}\n"
        "  - partition: {shape: halves, target: n5}\n"
        "  - mine: [kill: {weight: 2, at_seconds: [1], first_seconds: 3}]\n"
        "- systems: {maelstrom: {bin: 'true', topology: line, clock: real}}\n"
        "  workloads: [echo, broadcast]\n"
    )
    cases = load_campaign(tmp_path / "test.yaml")
    assert [case.case for case in cases if case.seed == 1] == snapshot(
        [
            "raft, register, partition(target=n5), seed 1",
            "raft, register, partition(shape=halves), seed 1",
            "raft, register, mine, seed 1",
            "true(clock=real), echo, none, seed 1",
            "true(topology=line, clock=real), broadcast, none, seed 1",
        ]
    )
    assert cases[2].nemesis.name == "partition(shape=halves)"
    assert [message.replace(f"{tmp_path}/", "") for message in caplog.messages] == snapshot(
        [
            "warning: test.yaml:7: partition: `target` has no effect with the shape `halves`: remove one of the two, or name the sides with `sides`",
            "warning: test.yaml:8: kill: `weight` has no effect outside a `mix` of several faults: remove it",
            "warning: test.yaml:8: kill: `first_seconds` has no effect next to `at_seconds`: remove it",
            "warning: test.yaml:9: maelstrom: `topology` has no effect in the workload `echo`, which suggests no neighbors: remove it",
        ]
    )


@pytest.mark.slow
def test_a_stored_run_keeps_the_meaning_that_its_options_had(tmp_path: Path) -> None:
    stored = load(**SIMULATED, faults={"partition": ONCE}).model_dump(mode="json")
    choice = stored["nemesis"]["streams"][0]["choices"][0]
    descriptions = []
    for options in (choice["options"], {**choice["options"], "target": "n3"}, {"target": "n3"}):
        choice |= {"options": options, "stated": ["target"]}
        RunSpec.model_validate(stored).save(tmp_path / "run.yaml")
        descriptions += injected(read_spec(tmp_path))
    assert descriptions == [descriptions[0]] * 3 and descriptions[0].startswith("random-halves")


@pytest.mark.slow
def test_a_simulated_trigger_hits_the_stated_target(caplog) -> None:
    def kills(**trigger: str) -> set[str]:
        fault = {"target": "n3", "for_seconds": 0.1, "trigger": {"event": "deliver", **trigger}}
        return set(injected(load(**SIMULATED, faults={"kill": fault})))

    assert (kills(), reasons(caplog)) == ({"n3"}, [])
    assert kills(hits="replica") != {"n3"}
    assert reasons(caplog) == snapshot(
        ["kill: `target` has no effect with `hits: replica`: write `hits: target` in the trigger, or remove it"]
    )


def test_triggers_and_flows_report_the_options_that_they_do_not_use(shop: Path, caplog) -> None:
    for workload, fault in [
        ("register", {"kill": {"target": "db", "trigger": {"log": "x", "hits": "replica"}}}),
        ("register", {"partition": {"trigger": {"log": "x", "hits": "replica"}}}),
        ("register", {"reset": {"target": "db", "share": 0.5, "trigger": {"step": "request"}}}),
        ("register", {"reset": {"from": "client", "trigger": {"step": "request", "from": "api"}}}),
        ("flows", {"kill": {"target": "one", "every_seconds": 2}}),
        ("flows", {"lose-response": {"from": "api", "target": "db", "share": 0.5}}),
    ]:
        load(systems=str(shop), workloads=workload, faults=fault)
    assert reasons(caplog) == snapshot(
        [
            "kill: `hits` has no effect next to `target`: remove one of the two",
            "partition: `hits` has no effect because the fault uses no `target` with these options: change the options, or remove it",
            "reset: `share` has no effect at a `step`, where only one message is lost: select that message with `from` and `to`",
            "reset: `target` has no effect at a `step`, where only one message is lost: select that message with `from` and `to`",
            "reset: `from` has no effect next to the trigger's own `from`: remove one of the two",
            "kill: `target` has no effect in the workload `flows`, which injects each fault at the steps of a request: name a service or a replica, or remove it",
            "kill: `every_seconds` has no effect in the workload `flows`, which injects each fault at the steps of a request: remove it",
            "lose-response: `share` has no effect in the workload `flows`, which injects each fault at the steps of a request: select the steps with `from` and `to`, or remove it",
            "lose-response: `target` has no effect next to `from`: remove one of the two",
        ]
    )
    for workload, fault in [
        ("register", {"kill": {"trigger": {"log": "x", "hits": "replica"}}}),
        ("register", {"lose-response": {"from": "api", "connection": "hang", "trigger": {"step": "response"}}}),
        ("flows", {"kill": {"target": "db", "power": False}}),
        ("flows", {"reset": {"target": "api", "to": "db"}}),
    ]:
        load(systems=str(shop), workloads=workload, faults=fault)
    assert not reasons(caplog)


@pytest.mark.parametrize(
    ("fault", "is_ignored"),
    [
        ({"restart": {"rolling": True}}, True),
        ({"restart": {}}, False),
        ({"reset": {"from": "api", "trigger": {"step": "request"}}}, True),
        ({"lose-response": {"from": "api", "connection": "hang", "trigger": {"step": "response"}}}, False),
    ],
)
def test_a_duration_is_reported_if_the_fault_has_none(shop: Path, caplog, fault: dict, is_ignored: bool) -> None:
    ((name, options),) = fault.items()
    load(systems=str(shop), faults={name: {**options, "for_seconds": 1}})
    assert ["`for_seconds` has no effect" in reason for reason in reasons(caplog)] == ([True] if is_ignored else [])


def test_a_builtin_campaign_gets_no_warning_on_another_cluster(caplog) -> None:
    assert load_campaign(find_campaign(Path("raft")), Overrides(cluster="simulated"))
    assert not caplog.messages


def test_a_name_shows_sides_as_they_are_written() -> None:
    assert (
        load(**SIMULATED, faults={"partition": {"sides": [["leader", "n2"]]}}).nemesis.name
        == "partition(sides=[[leader, n2]])"
    )


def test_a_search_does_not_name_a_run_after_options_that_the_campaign_overrides(shop: Path, caplog) -> None:
    campaign = shop.with_name("test.yaml")
    isolation = {"shape": "isolate", "target": "n1"}
    for options, is_allowed in [({"block": "refuse"}, True), ({"from": "api"}, False), ({"sides": [["db"]]}, False)]:
        campaign.write_text(json.dumps({"systems": shop.name, "faults": {"partition": options}}))
        (subject,) = subjects_of(campaign)
        assert (subject.allowed("partition", isolation) is not None) == is_allowed
    assert not caplog.messages
    subjects_of(shop)
    assert caplog.messages == snapshot(
        [
            "warning: shop: `survives`: restart: `between_seconds` has no effect without `rolling`: add `rolling: true`, or remove it"
        ]
    )
