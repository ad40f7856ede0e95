"""When an entry of a primary-backup group of `partitioned` is committed, if the group's view is changing."""

from __future__ import annotations

import json

import pytest

from rashomon.node.protocol import Message
from tests.node.test_partitioned import X, leader_of, network, transact
from tests.support.fake_network import Answer, FakeNetwork

pytestmark = pytest.mark.slow

MAP_REPLICAS = ("n1", "n2", "n3")


def append_at_n4(net: FakeNetwork, value: int) -> Answer:
    return net.ask("n4", f"writer {value}", 1, "transaction", "", [["append", X, value]])


def while_n5_joins() -> tuple[FakeNetwork, Message]:
    """Return a cluster in which n4 is alone in its view and n6 is down, and n4's delayed request to add n5.

    From then on, n5 receives no entries, and n4's requests for views do not arrive.
    """
    net, requests = network(groups="primary-backup"), list[Message]()
    net.kill("n5", "n6")
    net.run(2)

    def is_delivered(sender: str, target: str, message: Message) -> bool:
        if sender == "n4" and message["type"] == "name":
            requests.append(message)
            return False
        return not (requests and target == "n5" and message["type"] in ("entries", "state"))

    net.message_filter = is_delivered
    net.restart("n5")
    assert net.run_until(lambda: bool(requests), 5)
    assert requests[0]["value"]["members"] == ["n4", "n5"]
    return net, requests[0]


@pytest.mark.parametrize("another_replica_joins", [False, True])
def test_an_entry_is_not_committed_without_a_replica_that_may_have_joined(another_replica_joins: bool) -> None:
    net, request = while_n5_joins()
    writes = [append_at_n4(net, 1)]
    if another_replica_joins:
        net.restart("n6")
    net.run(2)
    writes.append(append_at_n4(net, 2))
    net.run(0.2)
    net.transmit("n4", leader_of(net, "map"), json.dumps(request))
    net.run(0.02)
    net.kill("n4")
    assert net.run_until(lambda: leader_of(net, "group 1") == "n5", 5)
    assert not transact(net, ["r", X, None], replica="n5").result[0][2]
    assert not [write for write in writes if write.outcome and write.outcome.type == "ok"]
    assert not net.invariants.violations


def test_an_entry_is_committed_although_a_member_has_since_joined_a_later_view() -> None:
    net = network(groups="primary-backup")
    transact(net, ["r", X, None], replica="n4")  # n4 learns which group owns the key
    net.partition(["n4"], MAP_REPLICAS)
    net.run(0.9)
    net.cut("n5", "n6")
    net.cut("n4", "n6")
    write = append_at_n4(net, 1)
    net.run(0.05)
    net.cut("n5", "n4")
    assert net.run_until(lambda: net["n5"].groups["group 1"].protocol.led == 2, 5)
    net.heal_link("n4", "n6")
    assert net.run_until(lambda: write.outcome is not None, 1)
    assert write.outcome is not None and write.outcome.type == "ok"
    net.heal()
    assert transact(net, ["r", X, None], replica="n5").result == [["r", X, [1]]]
    assert not net.invariants.violations
