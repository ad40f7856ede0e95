"""The key `consistency`, the options that a search adds for deletes, and checkers that cannot read a workload."""

import re
from typing import get_args

import pytest
import yaml
from inline_snapshot import snapshot

from rashomon.checking.checkers.diagnosis import Behavior
from rashomon.checking.history.response_forms import as_flow_yaml
from rashomon.common.errors import BadInput
from rashomon.faults.traits import LossEvent
from rashomon.harness.campaign.checks import checker_names
from rashomon.harness.campaign.consistency import suggest_eventual_consistency
from rashomon.harness.campaign.defaults import options_for_search
from rashomon.harness.campaign.load import parse_campaign
from rashomon.harness.diagnosis.acceptance.entries import are_accepted, narrowest_entries
from rashomon.harness.systems.by_name import make_system
from rashomon.harness.systems.measured import Measured
from rashomon.search.analysis.consistency import describe_allowances
from rashomon.search.real.choice import Allowances
from rashomon.simulation.generate.run import generate_run

pytestmark = pytest.mark.slow

OPERATIONS = {
    "read": {"request": "GET /{key}", "result": ""},
    "write": {"request": "PUT /{key}", "body": "{value}"},
    "cas": {"request": "POST /{key}", "body": ["{old}", "{new}"], "result": ""},
    "delete": {"request": "DELETE /{key}", "results": {404: None}},
    "add": {"request": "POST /{key}", "body": "{value}", "result": ""},
    "enqueue": {"request": "POST /{key}", "body": "{value}"},
    "dequeue": {"request": "DELETE /{key}", "result": ""},
}


@pytest.fixture
def load(tmp_path):
    def load_case(functions="read write cas delete", description=None, changed=None, **keys):
        operations = {name: OPERATIONS[name] for name in functions.split()} | (changed or {})
        store = {"run": "exec true", "http": {"port": 8000, "operations": operations}, **(description or {})}
        name = f"store{len(list(tmp_path.iterdir())) or ''}.yaml"
        (tmp_path / name).write_text(yaml.safe_dump(store))
        return parse_campaign({"systems": name, **keys}, tmp_path / "campaign.yaml")[0]

    return load_case


EVENTUAL = {"consistency": "eventual"}


def test_the_promise_selects_the_checker_and_the_operations(load):
    case = load(description=EVENTUAL)
    assert checker_names(case) == ("staleness", "availability", "faults", "liveness", "client")
    assert (case.workload.options["cas"], case.workload.options["single_write"]) == (0, 1)
    assert case.workload.options["single_overwrite"] == 1
    assert "linearizable" in checker_names(load(description=EVENTUAL, checks={"checkers": ["linearizable"]}))


@pytest.mark.parametrize("model", ["causal", "sequential"])
def test_causality_is_checked_for_clients_that_keep_their_replica(load, model):
    case = load(description={"consistency": model})
    assert checker_names(case)[:2] == ("staleness", "causal")
    assert not case.routes_clients and options_for_search(case) == {"delete": 1}
    assert "causal" not in checker_names(load(description={"consistency": model}, clients={"mode": "leader"}))
    assert "causal" not in checker_names(load(description={"consistency": model}, consistency="eventual"))


def test_a_linearizable_store_gets_no_single_overwrites(load):
    assert "single_overwrite" not in load().workload.options


def test_other_workloads_are_replaced_or_rejected(load):
    assert load("read add", EVENTUAL).workload.name == "g-counter"
    with pytest.raises(BadInput, match="requires linearizability: use the workload 'g-set'"):
        load("read add", EVENTUAL, workloads="set")
    with pytest.raises(BadInput, match="the workload 'queue' requires linearizability"):
        load("enqueue dequeue", EVENTUAL)
    with pytest.raises(BadInput, match="promises that the replicas converge"):
        load(description={**EVENTUAL, "converges": False})


def test_the_line_is_suggested_only_if_it_would_help(load):
    assert suggest_eventual_consistency(load(), ["stale read"]) == snapshot(
        "If store may return stale reads, add the line `consistency: eventual` to its description. They are then only measured, and lost data is still a violation. If the system has an option for consistent reads, you can also test it with that option."
    )
    assert suggest_eventual_consistency(load(), ["lost write"]) is None
    assert suggest_eventual_consistency(load(replicas=1), ["stale read"]) is None
    assert suggest_eventual_consistency(load(description={"consistency": "linearizable"}), ["stale read"]) is None


def test_a_search_deletes_if_the_client_and_the_checkers_can(load):
    for case in (load(), load(description=EVENTUAL), load(systems="raft")):
        assert options_for_search(case) == {"delete": 1}
    for case in (
        load("read write"),
        load(changed={"delete": {"request": "DELETE /all"}}),
        load(workloads={"register": {"delete": 0}}),
        load(workloads="causal"),
        load(checks={"checkers": ["linearizable", "causal"]}),
        load(checks={"checkers": ["availability"]}),
        load(expect={"violation": "lost write"}),
    ):
        assert options_for_search(case) == {}


def test_some_simulated_runs_delete(load):
    case = load(systems="raft", cluster="simulated")
    assert {generate_run(case, seed).workload.options.get("delete") for seed in range(20)} == {None, 1}


def test_stated_deletes_need_a_request_for_one_key(load):
    for arguments in ({"functions": "read write"}, {"changed": {"delete": {"request": "DELETE /all"}}}):
        with pytest.raises(BadInput, match="delete"):
            load(**arguments, workloads={"register": {"delete": 1}})


@pytest.mark.parametrize(
    "checker", ["eventual-set", "eventual-counter", "set", "counter", "isolation", "bank", "kafka", "records", "flows"]
)
def test_a_checker_that_cannot_read_the_workload_is_rejected(load, checker):
    with pytest.raises(BadInput, match="cannot read the workload 'register': use 'linearizable', or 'staleness' for"):
        load(checks={"checkers": [checker, "faults"]})


def test_other_workloads_name_their_own_checkers(load):
    with pytest.raises(BadInput, match="cannot read the workload 'g-set': use 'eventual-set'"):
        load("read add", workloads="g-set", checks={"checkers": ["linearizable"]})
    with pytest.raises(BadInput, match="the checker 'staleness' cannot read the workload 'queue'"):
        load("enqueue dequeue", checks={"checkers": ["staleness"]})


def test_a_case_that_can_get_a_verdict_is_accepted(load, caplog):
    load("read add", workloads="counter", checks={"checkers": ["eventual-counter"]})
    assert not caplog.text
    with pytest.raises(BadInput, match="`eventual-set` has no effect because it cannot read the workload"):
        load(checks={"checkers": ["linearizable", "eventual-set"]})


@pytest.mark.parametrize("description", [{}, {"converges": False}, {"cache_seconds": 5}], ids=str)
@pytest.mark.parametrize(
    ("functions", "keys"), [("read write", {}), ("read add", {}), ("read add", {"workloads": "set"})], ids=str
)
def test_the_suggested_line_loads(load, description, functions, keys):
    advice = suggest_eventual_consistency(load(functions, description, **keys), ["stale read"])
    assert (advice is None) == ("converges" in description)
    if advice:
        (line,) = re.findall(r"`(.*?)`", advice)
        workloads = {"workloads": re.findall(r"the workload '(.*?)'", advice) or "register"}
        assert "linearizable" not in checker_names(
            load(functions, description | yaml.safe_load(line), **keys | workloads)
        )


@pytest.mark.parametrize(
    "behavior",
    [
        *(Behavior(kind="lost_before", name=event, seconds=0.0) for event in get_args(LossEvent)),
        Behavior(kind="lost_before", name="power loss", seconds=80.0, parts=["unacknowledged"]),
        Behavior(kind="lost_after", name="takeover", seconds=2.5),
        Behavior(kind="stale_seconds", seconds=1e-6),
        Behavior(kind="failed_start", name="no"),
        Behavior(kind="failed_start", name="Bad in log: read", parts=["00017"]),
        Behavior(kind="isolation", name="repeatable read", parts=["update", "ignored insert"]),
    ],
    ids=lambda behavior: " ".join(behavior.subject),
)
def test_each_kind_of_printed_entry_loads_and_accepts_its_finding(load, behavior):
    line = yaml.safe_load(narrowest_entries([behavior]))
    assert are_accepted(load(description=line).accept, [behavior])
    assert are_accepted(load(**line).accept, [behavior])


def test_the_lines_of_allowances_load(load):
    allowances = Allowances("eventual", {"serializable": "snapshot-isolation"}, synced_setup=True)
    consistency, levels, setup = map(yaml.safe_load, re.findall(r"`(.*?)`", " ".join(describe_allowances(allowances))))
    assert load(description=consistency).checks == load(**consistency).checks
    assert load(systems="postgresql", **levels).levels == allowances.levels
    assert load(**setup).synced_setup


@pytest.mark.parametrize("failover", [{}, {"failover_seconds": 0.4}, {"no_failover_within_seconds": 30}], ids=str)
def test_the_line_with_the_measured_times_loads(load, failover):
    measured = Measured(start_seconds=1.5, restart_seconds=0.5, **failover)
    case = load(description=yaml.safe_load(f"measured: {as_flow_yaml(measured.as_keys)}"))
    assert make_system(case.system.name).measured == measured
