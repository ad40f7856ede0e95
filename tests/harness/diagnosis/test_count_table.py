"""A run's table of counts: its successful operations by role, kind and period, and its takeovers."""

from __future__ import annotations

import json
from pathlib import Path

import pytest

from rashomon.checking.checkers.run.client_observations import POSSIBLE_LEADERS
from rashomon.checking.checkers.run.liveness import observation
from rashomon.checking.history.counts import CountedKind, FaultRow
from rashomon.harness.report.parse_results import parse_results
from rashomon.harness.report.render import render
from rashomon.harness.run_result import RunResult
from tests.support.staged_runs import Run, with_data


def failover():
    run = Run()
    run.lead("n1")
    run.send("write", "a", 1)
    run.read("a", 1, "n2")
    run.inject("pause", ["n1"])
    run.send("write", "a", 2, outcome="info")
    run.lead("n2")
    run.send("write", "a", 3, replica="n2")
    run.heal()
    run.read("a", 3, "n1")
    run.inject("partition", ["n3"], effective=False)
    run.heal()
    run.send("cas", "a", [1, 2], False, "n2")
    run.finish({"a": 3})
    return run.evidence().counts


def test_operations_count_under_the_role_that_their_replica_had_then():
    counts = failover()
    assert counts.before == {"leader": {"write": 1}, "follower": {"read": 1}}
    assert counts.faults == [
        FaultRow(
            number=4,
            kind="pause",
            had_effect=True,
            during={"leader": {"write": 1}},
            after={"follower": {"read": 1}},
            takeovers=1,
        ),
        FaultRow(number=15, kind="network", after={"leader": {"cas without effect": 1}}, takeovers=0),
    ]
    assert counts.final == {"leader": {"read": 1}, "follower": {"read": 2}}
    assert counts.total == {"leader": {"write": 2, "read": 1, "cas without effect": 1}, "follower": {"read": 4}}


def test_the_table_names_its_kinds_of_write_and_the_faults_that_had_an_effect():
    counts = failover()
    assert [kind.name for kind in counts.kinds if kind.is_write] == ["write"]
    assert [row.kind for row in counts.faults if row.had_effect] == ["pause"]


def test_the_table_is_stored_with_the_results():
    counts = failover()
    stored = json.loads(json.dumps(RunResult(Path(), counts=counts).as_json()))
    assert parse_results(Path(), stored).counts == counts


def test_the_page_shows_each_period_with_its_zeros():
    page = " ".join(render("report_counts.html", run=RunResult(Path(), counts=failover())).split())
    assert "after #4<br><small>1 other replica had taken over" in page
    assert "after #15<br><small>no other replica had taken over" in page
    assert page.count('<td class="number">0</td>') == 31


def test_without_roles_operations_count_by_replica_and_no_takeover_is_claimed():
    run = with_data()
    run.inject("pause", ["n1"])
    run.send("write", "a", 2, replica="n2")
    counts = run.evidence().counts
    assert counts.total == {"n1": {"read": 1, "write": 1}, "n2": {"write": 1}, "n3": {}}
    assert counts.faults == [FaultRow(number=4, kind="pause", had_effect=True, during={"n2": {"write": 1}})]


@pytest.mark.parametrize(("writers", "takeovers"), [([], 0), (["n1"], 0), (["n2", "n1", "n2"], 1), (["n2", "n3"], 2)])
def test_if_only_one_replica_took_writes_another_takes_over_by_acknowledging_one(writers, takeovers):
    run = with_data()
    run.add(observation(POSSIBLE_LEADERS, "", ["n1"]))
    run.inject("partition", ["n1"])
    for replica in writers:
        run.send("write", "a", 2, replica=replica)
    assert run.evidence().counts.faults[0].takeovers == takeovers


@pytest.mark.parametrize(
    ("targets", "leader", "takeovers"), [(["n1"], "n1", 0), (["n1"], "n2", 1), (["n1", "n2", "n3"], "n2", None)]
)
def test_neither_a_reelection_nor_an_election_after_a_total_outage_is_a_takeover(targets, leader, takeovers):
    run = with_data()
    run.lead("n1")
    run.inject("kill", targets)
    run.lead(None)
    run.heal()
    run.lead(leader)
    assert run.evidence().counts.faults[0].takeovers == takeovers


def test_a_role_that_has_served_nothing_is_named():
    run = with_data()
    run.lead("n1")
    assert run.evidence().counts.total == {"follower": {}, "leader": {"read": 1, "write": 1}}


def test_nobody_can_take_over_from_a_single_replica():
    run = with_data(replicas=1)
    run.lead("n1")
    run.inject("pause", ["n1"])
    assert run.evidence().counts.faults[0].takeovers is None


def test_transactions_count_at_the_level_at_which_they_ran():
    run = Run(workload={"name": "list-append"}, machine="transactions")
    run.send("transaction", "", [["r", "x@rc", None], ["append", "x@rc", 1]])
    run.send("transaction", "", [["append", "x@s", 1]], outcome="fail")
    run.send("transaction", "", [["r", "x@s", None]], replica="n2")
    run.events[-1]["server_role"] = "standby"
    counts = run.evidence().counts
    assert counts.total == {
        "n1": {"writing transaction at read committed": 1},
        "standby": {"read-only transaction at repeatable read": 1},
        "n3": {},
    }
    assert counts.kinds[-1] == CountedKind("writing transaction at serializable", True, "serializable")
    assert [kind.level for kind in counts.kinds] == ["read committed", "repeatable read", "serializable"]


def test_a_dequeue_that_finds_nothing_is_no_write():
    run = Run(workload={"name": "queue"}, machine="queue")
    run.send("enqueue", "q", 1)
    run.send("dequeue", "q", result=1)
    run.send("dequeue", "q")
    assert run.evidence().counts.total["n1"] == {"enqueue": 1, "dequeue": 1, "dequeue without effect": 1}
