"""The lessons on transactions and caches show real message traces and correct message counts."""

from __future__ import annotations

import re
from collections import Counter

import pytest

from rashomon.harness.campaign.load import builtin_campaigns, load_campaign
from rashomon.harness.report.narration import details
from rashomon.harness.simulator.run import simulate
from rashomon.node.protocols import PROTOCOLS
from tests.node.test_partitioned import X, Y, leader_of, network, transact
from tests.support import ROOT

PAGE = "".join((ROOT / "docs" / "course" / name).read_text("utf-8") for name in ("transactions.md", "caches.md"))
TRACES = re.findall(r"^```text\n(\w+): (.*?)\n(.*?)^```", PAGE, re.DOTALL | re.MULTILINE)


@pytest.mark.slow
@pytest.mark.parametrize(("campaign", "name", "trace_excerpt"), TRACES, ids=[name for _, name, _ in TRACES])
def test_the_simulator_produces_the_trace(
    campaign: str, name: str, trace_excerpt: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(details, "MAX_LINES", 10_000)
    (case,) = [
        spec for spec in load_campaign(builtin_campaigns()[campaign]) if spec.scenario and spec.scenario.name == name
    ]
    result = simulate(case, trace=True)
    lines = details.narrate_details(result.trace or [], result.events, PROTOCOLS[campaign])
    played = [re.sub(r" \[\d+ times\]$", "", str(line).strip()) for line in lines]
    assert [line for line in trace_excerpt.splitlines() if line not in played] == []


@pytest.mark.parametrize(
    ("row", "size", "coordinator"),
    [("no replication", 1, "replicated"), ("outside the groups", 3, "single"), ("coordinator", 3, "replicated")],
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
