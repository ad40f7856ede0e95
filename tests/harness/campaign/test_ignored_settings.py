"""A fault's options mean the same wherever they are given, and a setting without effect is rejected."""

from __future__ import annotations

import json
from collections.abc import Iterator
from contextlib import closing, nullcontext
from itertools import islice
from pathlib import Path
from typing import Any

import pytest
from inline_snapshot import snapshot

from rashomon.checking.history.events import HistoryWriter
from rashomon.checking.history.faults import find_injections
from rashomon.common.errors import BadInput
from rashomon.faults.fault import RunContext
from rashomon.harness.campaign.load import (
    SEARCH_STATE,
    Overrides,
    campaign_entries,
    load_campaign,
    parse_campaign,
    reject_ignored_overrides,
)
from rashomon.harness.campaign.locate import find_campaign
from rashomon.harness.clusters.capabilities import assuming_namespaces
from rashomon.harness.engine.live_cluster import LiveCluster
from rashomon.harness.runs.replay import read_spec
from rashomon.harness.spec.run import RunSpec
from rashomon.harness.systems.external import BUILTIN_SYSTEMS_DIRECTORY
from rashomon.search.real.estimate import predict_trials
from rashomon.search.real.resume import new_state
from rashomon.search.real.search import Search
from rashomon.simulation.simulator.run import simulate
from tests.support.fake_cluster import FakeCluster
from tests.support.search_runs import subjects_of

pytestmark = pytest.mark.slow

SIMULATED = {"systems": "raft", "cluster": "simulated", "replicas": 3, "duration_seconds": 1}
ONCE = {"at_seconds": [0.2], "for_seconds": 0.2}


def load(**keys: Any) -> RunSpec:
    with assuming_namespaces():
        (case,) = parse_campaign(keys, Path("test.yaml"))
    return case


def injected(case: RunSpec) -> list[str]:
    return [injection.description for injection in find_injections(simulate(case).events)]


def rejection(**keys: Any) -> str:
    """Return the error of a campaign, without its file and line."""
    with pytest.raises(BadInput) as error:
        load(**keys)
    return str(error.value).rpartition(".yaml:")[2].partition(" ")[2]


@pytest.fixture
def live(tmp_path: Path) -> Iterator[LiveCluster]:
    fake = FakeCluster(3)
    with closing(HistoryWriter(tmp_path / "history.jsonl")) as history:
        yield LiveCluster(fake, RunContext("local", fake.replicas, "raft", "leader"), history)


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


@pytest.mark.long
@pytest.mark.parametrize(
    ("options", "description"),
    [
        ({"target": "n3"}, "isolate: n3 | n1 n2, drop"),
        ({"target": "n3", "direction": "incoming"}, "one-way: nothing to n3, drop"),
        ({"sides": [["n1", "n3"]]}, "sides: n1 n3 | n2, drop"),
    ],
)
def test_options_mean_the_same_in_a_campaign_a_scenario_and_a_request(
    options: dict[str, Any], description: str, live: LiveCluster
) -> None:
    assert injected(load(**SIMULATED, faults={"partition": options | ONCE})) == [description]
    fault = {"fault": "partition", "options": options, "at_seconds": 0.2, "until_seconds": 0.4}
    assert injected(load(**SIMULATED, scenario={"faults": [fault]})) == [description]
    assert live.inject("partition", **options).description == description


@pytest.mark.parametrize(
    ("name", "options", "ignored"),
    [
        ("partition", {"shape": "halves", "target": "leader"}, "target"),
        ("partition", {"shape": "halves", "direction": "incoming"}, "direction"),
        ("partition", {"from": "n1", "clients": True}, "clients"),
        ("reset", {"to": "n2", "links": "clients"}, "links"),
    ],
)
def test_an_option_without_effect_is_rejected_in_a_campaign_a_scenario_and_a_request(
    name: str, options: dict[str, Any], ignored: str, live: LiveCluster
) -> None:
    sentence = rejection(**SIMULATED, faults={name: options})
    assert sentence.startswith(f"{name}: `{ignored}` has no effect ")
    fault = {"fault": name, "options": options, "at_seconds": 0.2, "until_seconds": 0.4}
    assert rejection(**SIMULATED, scenario={"faults": [fault]}) == sentence
    with pytest.raises(BadInput) as error:
        live.inject(name, **options)
    assert (str(error.value), live.active_faults()) == (sentence, [])


@pytest.mark.parametrize("others", [{}, {"shape": "halves"}, {"from": "n1"}, {"sides": [["n1"]]}])
def test_a_target_that_names_nothing_is_an_error_even_if_it_has_no_effect(others: dict[str, Any]) -> None:
    options = {"target": "leeder", **others}
    scenario = {"faults": [{"fault": "partition", "options": options, "at_seconds": 0, "until_seconds": 1}]}
    for keys in ({"faults": {"partition": options}}, {"scenario": scenario}):
        with pytest.raises(BadInput, match=r"unknown target 'leeder' .* did you mean 'leader'"):
            load(**SIMULATED, **keys)


def test_other_keys_without_effect_are_rejected() -> None:
    late = {"both": [{"kill": {"at_seconds": [30]}}, "partition"]}
    assert [
        rejection(systems="raft", **keys)
        for keys in [
            {"faults": {"kill": {"weight": 2}}},
            {"faults": {"kill": {"at_seconds": [1], "first_seconds": 3}}},
            {"faults": late},
            {"clients": {"bursts_at": [3]}},
            {"clients": {"resend": True, "attempts": 1}},
            {"clients": {"after_first_fault": True}},
            {"clients": {"dedicated_readers": True}, "checks": {"checkers": ["staleness"]}},
            {"checks": {"staleness_limit_ms": 5}},
            {"checks": {"options": {"isolation": {"level": "serializable"}}}},
            {"simulation": {"lost": 0.1, "liveness_seconds": 0}},
        ]
    ] == snapshot(
        [
            "kill: `weight` has no effect outside a `mix` of several faults: remove it",
            "kill: `first_seconds` has no effect next to `at_seconds`: remove it",
            "kill: `at_seconds` has no effect after `duration_seconds`: choose an earlier time, or a longer run",
            "clients: `bursts_at` has no effect without `rate_per_second`: add that, or remove it",
            "clients: `resend` has no effect with `attempts: 1`: allow more attempts, or remove it",
            "clients: `after_first_fault` has no effect without `faults`: add a fault, or remove it",
            "clients: `dedicated_readers` has no effect unless the checkers reject the workload's stale reads: change either, or remove it",
            "checks: `staleness_limit_ms` has no effect without the checker `staleness`: add that to `checkers`, or remove it",
            "checks.options: `isolation` has no effect because that checker does not run: add it to `checkers`, or remove its options",
            "simulation: `lost` has no effect on a local cluster: write `cluster: simulated`, or remove it",
        ]
    )


def test_a_setting_may_affect_only_some_cases_whose_names_show_it(tmp_path: Path, caplog) -> None:
    path = tmp_path / "test.yaml"
    top = "cluster: simulated\nsystems: {maelstrom: {bin: 'true', topology: line, clock: real}}\n"
    for rest in ("workloads: [echo, broadcast]\n", "cases:\n- workloads: echo\n- workloads: broadcast\n"):
        path.write_text(top + rest)
        assert [case.case for case in load_campaign(path)] == [
            "true(clock=real), echo, none, seed 1",
            "true(topology=line, clock=real), broadcast, none, seed 1",
        ]
    assert "test.yaml:2: maelstrom: `topology` has no effect in the workload `echo`" in caplog.text
    path.write_text(top + "cases:\n- workloads: [echo, g-set]\n- {systems: raft, workloads: register}\n")
    with pytest.raises(BadInput, match=r"test.yaml:2: maelstrom: `topology` has no effect"):
        load_campaign(path)


def test_an_effect_in_another_item_does_not_excuse_a_setting(tmp_path: Path) -> None:
    faults = "faults:\n- partition: {target: n5}\n- partition: {shape: halves, target: n5}\n"
    (tmp_path / "test.yaml").write_text(f"systems: raft\nseeds: [1, 2]\n{faults}")
    with pytest.raises(BadInput, match=r"test.yaml:5: partition: `target` has no effect"):
        load_campaign(tmp_path / "test.yaml")


def test_a_campaign_is_right_if_its_setting_has_an_effect_with_or_without_the_flags(tmp_path: Path, caplog) -> None:
    path, simulated = tmp_path / "test.yaml", Overrides(cluster="simulated")
    path.write_text("systems: raft\nsimulation: {lost: 0.1}\n")
    assert load_campaign(path, simulated) and campaign_entries(path, is_simulated=True) and not caplog.messages
    path.write_text("systems: raft\nfaults: {partition: {block: refuse}}\n")
    assert [case.nemesis.name for case in load_campaign(path, simulated)] == ["partition"]
    assert "`block` has no effect" in caplog.text
    path.write_text("systems: raft\nfaults: {partition: {shape: halves, target: leader}}\n")
    with pytest.raises(BadInput, match="`target` has no effect"):
        load_campaign(path, simulated)


@pytest.mark.parametrize("options", [{"block": "refuse"}, {"shape": "random-halves", "target": "one"}])
def test_an_option_for_real_replicas_or_a_list_of_defaults_only_gets_a_warning(options: dict[str, Any], caplog) -> None:
    assert load(**SIMULATED, faults={"partition": options})
    assert "has no effect" in caplog.text


def test_a_flag_that_no_case_uses_is_rejected() -> None:
    scenario, ordinary = load(**SIMULATED, scenario={"faults": []}), load(**SIMULATED)
    for overrides in (Overrides(duration_seconds=9), Overrides(replicas=5)):
        reject_ignored_overrides(overrides, [scenario, ordinary])
        with pytest.raises(BadInput, match="has no effect on a scenario"):
            reject_ignored_overrides(overrides, [scenario])
    reject_ignored_overrides(Overrides(replicas=3), [scenario])


def test_the_stored_finding_of_a_search_may_have_a_setting_without_effect(tmp_path: Path) -> None:
    path = tmp_path / "finding-1.yaml"
    path.write_text("systems: raft\nfaults: {kill: {weight: 2}}\n")
    with pytest.raises(BadInput, match="`weight` has no effect"):
        load_campaign(path)
    (tmp_path / SEARCH_STATE).touch()
    assert load_campaign(path)


@pytest.mark.long
def test_every_planned_run_of_a_search_can_be_saved_as_a_campaign() -> None:
    with assuming_namespaces():
        subjects = subjects_of(BUILTIN_SYSTEMS_DIRECTORY / "etcd.yaml")
        search = Search(subjects, new_state(subjects, 1))
        trials = [trial for trial in islice(predict_trials(search, 90), 90) if trial.purpose != "values"]
        assert any(options.get("rolling") for trial in trials for _, options in trial.choice.named_faults)
        for trial in trials:
            saved = load(**subjects[0].campaign_for_users(trial.choice))
            times = [[stream.at_seconds for stream in case.nemesis.streams] for case in (saved, search.case_of(trial))]
            assert times[0] == times[1]


@pytest.mark.long
def test_a_stored_run_keeps_the_meaning_that_its_options_had(tmp_path: Path) -> None:
    stored = load(**SIMULATED, faults={"partition": ONCE}).model_dump(mode="json")
    choice = stored["nemesis"]["streams"][0]["choices"][0]
    descriptions = []
    for options in (choice["options"], {**choice["options"], "target": "n3"}, {"target": "n3"}):
        choice |= {"options": options, "stated": ["target"]}
        RunSpec.model_validate(stored).save(tmp_path / "run.yaml")
        descriptions += injected(read_spec(tmp_path))
    assert descriptions == [descriptions[0]] * 3 and descriptions[0].startswith("random-halves")


@pytest.mark.long
def test_a_simulated_trigger_hits_the_stated_target() -> None:
    def faults(**trigger: str) -> dict[str, Any]:
        return {"kill": {"target": "n3", "for_seconds": 0.1, "trigger": {"event": "deliver", **trigger}}}

    assert set(injected(load(**SIMULATED, faults=faults()))) == {"n3"}
    assert rejection(**SIMULATED, faults=faults(hits="replica")) == snapshot(
        "kill: `target` has no effect with `hits: replica`: write `hits: target` in the trigger, or remove it"
    )


def test_triggers_and_flows_reject_the_options_that_they_do_not_use(shop: Path) -> None:
    reasons = []
    for workload, fault in [
        ("register", {"kill": {"target": "db", "trigger": {"log": "x", "hits": "replica"}}}),
        ("register", {"partition": {"trigger": {"log": "x", "hits": "replica"}}}),
        ("register", {"reset": {"share": 0.5, "trigger": {"step": "request"}}}),
        ("register", {"reset": {"target": "db", "trigger": {"step": "request"}}}),
        ("register", {"reset": {"from": "client", "trigger": {"step": "request", "from": "api"}}}),
        ("flows", {"kill": {"target": "one"}}),
        ("flows", {"kill": {"every_seconds": 2}}),
        ("flows", {"lose-response": {"from": "api", "share": 0.5}}),
        ("flows", {"lose-response": {"from": "api", "target": "db"}}),
    ]:
        reasons.append(rejection(systems=str(shop), workloads=workload, faults=fault))
    assert reasons == snapshot(
        [
            "kill: `hits` has no effect next to `target`: remove one of the two",
            "partition: `hits` has no effect because the fault uses no `target` with these options: change the options, or remove it",
            "reset: `share` has no effect at a `step`, where only one message is lost: select that message with `from` and `to`",
            "reset: `target` has no effect at a `step`, where only one message is lost: select that message with `from` and `to`",
            "reset: `from` has no effect next to the trigger's own `from`: remove one of the two",
            "kill: `target` has no effect in the workload `flows`, which injects each fault at the messages of a request: name a service or a replica, or remove it",
            "kill: `every_seconds` has no effect in the workload `flows`, which injects each fault at the messages of a request: remove it",
            "lose-response: `share` has no effect in the workload `flows`, which injects each fault at the messages of a request: select the messages with `from` and `to`, or remove it",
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


@pytest.mark.parametrize(
    ("fault", "is_ignored"),
    [
        ({"restart": {"rolling": True}}, True),
        ({"restart": {}}, False),
        ({"reset": {"from": "api", "trigger": {"step": "request"}}}, True),
        ({"lose-response": {"from": "api", "connection": "hang", "trigger": {"step": "response"}}}, False),
    ],
)
def test_a_duration_is_rejected_if_the_fault_has_none(shop: Path, fault: dict, is_ignored: bool) -> None:
    ((name, options),) = fault.items()
    with pytest.raises(BadInput, match="`for_seconds` has no effect") if is_ignored else nullcontext():
        load(systems=str(shop), faults={name: {**options, "for_seconds": 1}})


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
    with pytest.raises(BadInput, match="shop: `survives`: restart: `between_seconds` has no effect without `rolling`"):
        subjects_of(shop)
