"""A store that is declared to be in memory may lose data when all its copies are gone, and only then."""

from __future__ import annotations

import pytest
import yaml

from rashomon.checking.checkers.run.conditions import Circumstances, decide
from rashomon.checking.checkers.run.invariants import SIMULATION_CHECKERS
from rashomon.checking.history.faults import find_injections
from rashomon.common.errors import BadInput
from rashomon.harness.campaign.checks import check_options, make_checkers
from rashomon.harness.campaign.load import load_campaign
from rashomon.harness.diagnosis.acceptance.known_findings import KnownFindings
from rashomon.harness.workloads import HARNESS_WORKLOADS, WORKLOADS
from rashomon.simulation.simulator.run import simulate
from tests.harness.diagnosis.test_acceptance import END, Checked, final, kill, read, write
from tests.harness.engine.test_default_coverage import cases_of
from tests.support.broken_stores import Correct, DropsWrites, ForgetsOnRestart

IN_MEMORY = {"in_memory": True, "reason": "No disk."}
ALL = ("n1", "n2", "n3")


def fault(number, name, at, until, targets, **fields):
    events = [{**event, "fault": name, "number": number} for event in kill(at, targets, until=until)]
    return [{**event, **fields} if event["type"] == "ok" else event for event in events]


def isolation_of_n1(at, until):
    return fault(9, "partition", at, until, ["n1"], links=["n1->n2", "n2->n1", "n1->n3", "n3->n1"])


def check_loss(*faults, at=1, accept=(IN_MEMORY,)):
    return Checked(write(at, 1), *faults, final(None, on="n1"), accept=accept, takeover_at=99)


@pytest.mark.parametrize(
    "faults",
    [
        pytest.param([kill(9, ALL)], id="all are killed"),
        pytest.param([kill(9, ALL, power=True)], id="all lose power"),
        pytest.param([fault(1, "restart", 9, 10, ALL)], id="all restart"),
        pytest.param([fault(1, "kill", 3, 9, ["n1"]), fault(2, "kill", 8, 12, ["n2", "n3"])], id="overlapping kills"),
        pytest.param([fault(1, "kill", 3, 4, ["n1"]), fault(2, "kill", 4.2, 5, ["n2", "n3"])], id="no time to copy"),
        pytest.param(
            [fault(1, "kill", 3, 4, ["n1"]), isolation_of_n1(3.5, 9), fault(2, "kill", 8, 12, ["n2", "n3"])],
            id="the restarted replica is cut off",
        ),
        pytest.param([isolation_of_n1(0.5, 9), kill(8)], id="the only copy is killed"),
        pytest.param(
            [fault(9, "partition", 0.5, 9, ["n1"], links=["n2->n1", "n3->n1"]), kill(8)],
            id="the others cannot ask for a copy",
        ),
    ],
)
def test_a_write_may_be_lost_with_its_last_copy(faults):
    checked = check_loss(*faults)
    assert checked.verdict == "valid"
    assert checked.accepted == ["accepted: 1 write, lost when all copies were gone. Reason: No disk."]


@pytest.mark.parametrize(
    "faults",
    [
        pytest.param([], id="no fault"),
        pytest.param([fault(1, "kill", 9, 10, ALL, evidence={"effective": False})], id="the kill has no effect"),
        pytest.param([kill(9)], id="the writer is killed"),
        pytest.param([kill(9, ("n1", "n2"))], id="a majority is killed"),
        pytest.param([fault(1, "pause", 9, 10, ALL)], id="all are paused"),
        pytest.param([fault(1, "restart", 9, 10, ALL, description="all, rolling")], id="a rolling restart"),
        pytest.param([fault(1, "kill", 3, 4, ["n1"]), fault(2, "kill", 8, 9, ["n2", "n3"])], id="kills in turn"),
        pytest.param([isolation_of_n1(2, 9), kill(8)], id="the write is older than the partition"),
        pytest.param([isolation_of_n1(0.5, 3), kill(8)], id="the partition has healed"),
        pytest.param([kill(0.1, ALL, until=0.5)], id="the write is newer than the outage"),
        pytest.param([kill(3, ALL, until=4), read(6, 1)], id="the write has survived the outage"),
        pytest.param([read(2, None), kill(9, ALL)], id="the write was missing before the outage"),
    ],
)
def test_a_write_that_still_had_a_copy_may_not_be_lost(faults):
    assert check_loss(*faults).verdict == "violation"


@pytest.mark.parametrize(
    ("holders", "verdict"), [(["n1"], "valid"), (["n2"], "violation"), (["n1", "n2"], "violation")]
)
def test_an_entry_can_name_the_replicas_with_the_data(holders, verdict):
    assert check_loss(kill(9), accept=[{**IN_MEMORY, "in_memory": holders}]).verdict == verdict


@pytest.mark.slow
def test_routers_and_coordinators_have_no_copies(tmp_path):
    start = [{"run": "server", "ports": [port]} for port in (8001, 8002, 8003, 8004)]
    operations = {
        "read": {"request": "GET /{key}", "result": ""},
        "write": {"request": "PUT /{key}", "body": "{value}"},
    }
    description = {"start": start, "http": {"port": [8001, 8002, 8003, 8004], "operations": operations}}
    description |= {"routers": ["n1"], "without_clients": ["n4"], "accept": [IN_MEMORY]}
    (tmp_path / "store.yaml").write_text(yaml.safe_dump(description))
    (tmp_path / "plan.yaml").write_text("systems: store.yaml")
    (case,) = load_campaign(tmp_path / "plan.yaml")
    assert [entry.in_memory for entry in case.accept] == [["n2", "n3"]]


def test_one_shard_cannot_excuse_the_losses_of_another(tmp_path):
    accept = [{**IN_MEMORY, "in_memory": [replica]} for replica in ALL]
    (tmp_path / "plan.yaml").write_text(yaml.safe_dump({"systems": "raft", "replicas": 3, "accept": accept}))
    with pytest.raises(BadInput, match="keep one entry"):
        load_campaign(tmp_path / "plan.yaml")


def test_a_loss_of_everything_is_offered_an_entry_without_a_time():
    second_key = [*write(8.5, 2, key="y"), *read(END + 3, None, key="y", on="n1")]
    line = check_loss(kill(9, ALL), second_key, accept=()).entries
    assert line == "accept: [{in_memory: true, reason: known bug}]"
    assert check_loss(kill(9, ALL), second_key, **yaml.safe_load(line)).verdict == "valid"


def test_the_oldest_lost_write_counts_even_if_it_was_overwritten_later():
    overwritten = [*write(1, 2, key="y"), *read(13, None, key="y", on="n1"), *write(14, 3, key="y", on="n1")]
    assert (
        check_loss(kill(9, ALL), overwritten, at=8, accept=()).entries
        == "accept: [{in_memory: true, reason: known bug}]"
    )


@pytest.mark.parametrize("stop", [kill(9, ALL, power=True), kill(9)], ids=["power loss", "one replica"])
def test_no_time_is_offered_if_even_the_oldest_write_was_lost(stop):
    checked = check_loss(stop, accept=())
    assert (checked.verdict, checked.entries) == ("violation", "")


def run_killed(directory, store, workload="register", seconds=5):
    """Return the verdict, what was accepted, and the history. The simulator's checkers require a disk, so they are left out."""
    kills = {"kill": {"at_seconds": [2, 4], "for_seconds": 0.2}}
    keys = {
        "replicas": 1,
        "workloads": workload,
        "duration_seconds": seconds,
        "recovery_seconds": 3,
        "clients": {"rate_per_second": 100},
    }
    (spec,) = cases_of(directory, store, faults=kills, accept=[IN_MEMORY], **keys)
    history = simulate(spec).events
    acceptance = KnownFindings(spec, history, list)
    checks = acceptance.check(make_checkers(spec, without=SIMULATION_CHECKERS), check_options(spec))
    return decide(checks, Circumstances()), acceptance.accepted(), history


@pytest.mark.slow
def test_the_declaration_does_not_postpone_the_faults(tmp_path):
    result, accepted, history = run_killed(tmp_path, ForgetsOnRestart)
    assert result.verdict == "valid" and accepted
    assert [fault.begun_at / 1e9 for fault in find_injections(history)] == [2, 4]  # in virtual time


class ForgetsAndDropsWrites(ForgetsOnRestart, DropsWrites):
    pass


@pytest.mark.long
@pytest.mark.parametrize(
    ("store", "verdict"), [(ForgetsOnRestart, "valid"), (Correct, "valid"), (ForgetsAndDropsWrites, "violation")]
)
@pytest.mark.parametrize("workload", [name for name in HARNESS_WORKLOADS if WORKLOADS[name].machine])
def test_every_workload_accepts_the_loss_at_an_outage_and_no_other(tmp_path, workload, store, verdict):
    result, accepted, _ = run_killed(tmp_path, store, workload, seconds=20 if verdict == "violation" else 6)
    assert result.verdict == verdict, result.reason
    assert not (accepted and store is Correct)
