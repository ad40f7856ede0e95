"""The simulated host provides parts and members as the protocol contract specifies."""

from __future__ import annotations

from tests.support.changing_members import ChangingMembers
from tests.support.fake_network import Answer, FakeNetwork


def test_a_spare_replica_joins_and_a_wiped_replica_is_new() -> None:
    net = FakeNetwork(ChangingMembers, replicas=5, seed=1, parts={"server": 3, "spare": 2})
    assert net["n1"].io.parts == {"n1": "server", "n2": "server", "n3": "server", "n4": "spare", "n5": "spare"}
    assert net["n5"].members == ["n1", "n2", "n3"]
    assert net.call("n1", "c1", 1, "write", "x", 5).type == "ok"

    def change(replica: str, f: str, key: str) -> Answer:
        response = net.change(replica, "join" if f == "join" else "leave", key)
        assert net.run_until(lambda: response.outcome is not None, 5.0)
        return response

    rejection = change("n2", "join", "n4").outcome
    assert rejection is not None and (rejection.type, rejection.leader) == ("fail", "n1")
    accepted = change("n1", "join", "n4").outcome
    assert accepted is not None and accepted.type == "ok"
    net.run(0.5)
    assert net["n4"].members == ["n1", "n2", "n3", "n4"]

    net.wipe("n2")
    net.restart("n2")
    assert net["n2"].io.first_members == () and net["n2"].status()["members"] == []
    assert net["n3"].io.first_members == ("n1", "n2", "n3")
    assert net.invariants.void_reason is None, "the protocol tolerates the loss of a single replica's disk"
