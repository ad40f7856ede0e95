"""The lesson on transactions has correct message counts."""

from __future__ import annotations

from collections import Counter

import pytest

from rashomon.node.protocols import PROTOCOLS
from tests.node.test_partitioned import X, Y, leader_of, network, transact
from tests.support import ROOT
from tests.support.tiers import first_is_fast

pytestmark = pytest.mark.slow

PAGE = (ROOT / "docs" / "course" / "transactions.md").read_text("utf-8")


@pytest.mark.parametrize(
    ("row", "size", "coordinator"),
    first_is_fast(
        [("no replication", 1, "replicated"), ("outside the groups", 3, "single"), ("coordinator", 3, "replicated")]
    ),
)
def test_messages_of_a_transaction(row: str, size: int, coordinator: str) -> None:
    net = network(
        parts=dict.fromkeys(("map", "group 1", "group 2"), size), groups="multi-paxos", coordinator=coordinator
    )
    counts = []
    for steps in ([["w", X, 1]], [["w", X, 1], ["w", Y, 1]]):
        replica = leader_of(net, "coordinator" if coordinator == "single" and len(steps) > 1 else "group 1")
        for _ in range(2):  # the first one finds the leaders
            before = Counter(net.sent)
            assert transact(net, *steps, replica=replica).type == "ok"
            net.run(1.0)
        sent = net.sent - before
        counts.append(sum(sent[type] for type in sent if type not in PROTOCOLS["partitioned"].background_messages))
    assert f"{row} | {counts[0]} | {counts[1]} |" in PAGE
