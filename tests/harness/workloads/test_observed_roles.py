"""Roles follow from the replicas' responses, and decide where clients send their requests."""

from __future__ import annotations

from collections import Counter

import pytest

from rashomon.checking.history.new_responses import PresumedOutcome
from rashomon.harness.workloads.observed_roles import ObservedRoles
from rashomon.node.protocol import Outcome

OK = Outcome.ok(None)
REFUSAL = Outcome.info("RuntimeError: status 409: read-only")
TIMEOUT = Outcome.info("TimeoutError: timed out")


class Cluster(ObservedRoles):
    """n1 leads, n2 and n3 serve reads, and n4 serves nothing."""

    def __init__(self, writers=("n1",)):
        self.time = 0.0
        super().__init__(["n1", "n2", "n3", "n4"], lambda: self.time)
        self.routes_clients = True
        for replica in ("n1", "n2", "n3", "n4"):
            self.record(replica, True, OK if replica in writers else REFUSAL)
            self.record(replica, False, REFUSAL if replica == "n4" else OK)
        self.faults_began()

    def write(self, replica, outcome):
        self.time += 2
        self.record(replica, True, outcome)

    def roles(self):
        return {replica: status.get("role", "auxiliary") for replica, status in self.statuses().items()}

    def routes(self, home, is_write=True, client=1, is_reader=False, seconds_apart=0.02):
        targets = Counter()
        for number in range(20):
            self.time += seconds_apart
            targets[self.route(home, client, number, is_write, is_reader)] += 1
        return dict(targets)


def test_a_heavy_load_sends_no_more_to_a_replica_that_refuses():
    assert Cluster().routes("n2", seconds_apart=0.001) == {"n1": 19, "n2": 1}


def test_the_newest_writer_leads():
    cluster = Cluster()
    assert cluster.roles() == {"n1": "leader", "n2": "follower", "n3": "follower", "n4": "auxiliary"}
    cluster.write("n2", OK)
    cluster.write("n1", TIMEOUT)
    cluster.write("n1", OK)
    assert cluster.leaders() == ["n1", "n2"]
    assert cluster.roles() == {"n2": "leader", "n3": "follower", "n4": "auxiliary"}
    cluster.write("n1", REFUSAL)
    assert cluster.leaders() == ["n2"]
    cluster.write("n1", OK)
    assert cluster.leaders() == ["n2", "n1"]


def test_a_leader_may_reject_a_conflict_but_not_everything():
    cluster = Cluster()
    cluster.record("n1", True, REFUSAL)
    assert cluster.leaders() == ["n1"]
    cluster.write("n1", REFUSAL)
    assert cluster.leaders() == []


def test_an_unfamiliar_response_is_no_takeover():
    cluster = Cluster()
    cluster.write("n2", PresumedOutcome("ok", None))
    assert cluster.leaders() == ["n1"]


@pytest.mark.parametrize(("writers", "possible"), [(("n1", "n3"), ["n1", "n3"]), ((), ["n1", "n2", "n3", "n4"])])
def test_without_a_single_writer_nobody_leads_and_no_client_moves(writers, possible):
    cluster = Cluster(writers)
    assert (cluster.possible_leaders, cluster.leaders(), cluster.roles()) == (possible, [], {})
    assert cluster.routes("n2") == {"n2": 20}


def test_a_replica_that_got_no_write_may_be_the_leader_too():
    roles = ObservedRoles(["n1", "n2"], lambda: 0.0)
    roles.record("n1", True, OK)
    assert roles.possible_leaders == ["n1", "n2"]


def test_most_requests_go_to_a_replica_that_serves_them():
    cluster = Cluster()
    assert cluster.routes("n2") == {"n1": 18, "n2": 2}
    assert cluster.routes("n2", is_write=False) == {"n2": 20}
    cluster.write("n3", OK)
    assert cluster.routes("n1") == {"n1": 20}
    assert cluster.routes("n2") == {"n1": 8, "n3": 10, "n2": 2}


def test_during_a_fault_each_replica_keeps_a_writer_and_its_reader():
    cluster = Cluster()
    cluster.has_active_fault = lambda: True
    assert [cluster.routes("n2", client=client)["n2"] for client in (1, 5)] == [20, 2]
    assert cluster.routes("n4", is_write=False, is_reader=True) == {"n4": 20}


def test_a_process_that_serves_nothing_after_a_failover_gets_clients_only_while_nobody_serves():
    cluster = Cluster()
    assert "n4" in cluster.routes("n4")
    cluster.write("n1", TIMEOUT)
    cluster.write("n2", OK)
    assert cluster.routes("n4") == {"n2": 20}
    cluster.write("n2", TIMEOUT)
    assert cluster.routes("n4")["n4"] == 2
    cluster.write("n4", OK)
    assert not cluster.auxiliaries


def test_a_new_leader_that_serves_a_read_first_does_not_make_the_other_followers_auxiliary():
    roles = ObservedRoles(["n1", "n2", "n3"], lambda: 0.0)
    for replica in ("n1", "n2", "n3"):
        for is_write in (True, False):
            roles.record(replica, is_write, OK if replica == "n1" else REFUSAL)
    roles.faults_began()
    roles.record("n2", False, OK)
    roles.record("n2", True, OK)
    assert not roles.auxiliaries
