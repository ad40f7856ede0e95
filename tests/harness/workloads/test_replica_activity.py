"""The final reads do not wait for a former leader that now responds like the other followers."""

from __future__ import annotations

import pytest

from rashomon.harness.workloads.replica_activity import ReplicaActivity
from rashomon.node.protocol import Outcome

UNLISTED = "RuntimeError: status 409 for GET /kv/{key}: the leader is n%d"
LISTED = "RuntimeError: status 200 for GET /kv/{key}: declined: the leader is n%d"


@pytest.mark.parametrize(
    ("error", "has_standbys", "recognizes_refusals", "is_healthy"),
    [
        (UNLISTED, True, True, True),
        (LISTED, False, True, True),
        (UNLISTED, False, True, False),
        (UNLISTED, True, False, False),
        ("TimeoutError: timed out after %d s", True, True, False),
    ],
)
def test_the_refusal_of_a_follower_is_a_healthy_response(error, has_standbys, recognizes_refusals, is_healthy):
    activity = ReplicaActivity(has_standbys, recognizes_refusals)
    activity.record("n1", Outcome.ok(None), 0)
    activity.record("n2", Outcome.info(error % 1), 0)
    activity.healed(10**9)
    assert activity.is_healthy_response(Outcome.info(error % 2)) == is_healthy
    assert not activity.is_healthy_response(Outcome.info("RuntimeError: status 503 for GET /kv/{key}: starting"))


@pytest.mark.parametrize(("replica", "is_healthy"), [("n2", True), ("n1", False)])
def test_a_standby_may_refuse_a_function_that_it_first_gets_after_healing(replica, is_healthy):
    activity = ReplicaActivity(recognizes_refusals=True, learns_late=True)
    activity.record("n1", Outcome.ok(None), 0)
    activity.record("n2", Outcome.info("RuntimeError: exit 1: declined: cannot publish"), 0)
    activity.healed(10**10)
    activity.record(replica, Outcome.info("RuntimeError: exit 1: declined: cannot fetch"), 10**11)
    assert activity.has_worked_after_healing(replica) == is_healthy


def test_a_refusal_in_the_formed_cluster_is_healthy_even_if_no_client_met_it_before_the_first_fault():
    refusal = Outcome.info("RuntimeError: status 409: not the primary")
    activity = ReplicaActivity(has_standbys=True, recognizes_refusals=True)
    activity.record_before_run("n2", refusal)
    activity.record_before_run("n3", Outcome.ok(1))
    activity.healed(0)
    activity.record("n1", refusal, 1)
    assert activity.has_worked_after_healing("n1")
    assert not activity.has_served("n3")
