"""The fault `lose-response` in the simulator."""

from __future__ import annotations

from pathlib import Path

import pytest

from rashomon.faults.cluster import CLEAR, Condition, Link, Mode
from rashomon.harness.campaign.load import parse_campaign
from rashomon.simulation.simulator.lost_responses import LostResponses
from rashomon.simulation.simulator.run import simulate
from tests.support.tiers import first_is_fast


@pytest.mark.slow
@pytest.mark.parametrize(("connection", "error"), first_is_fast([("reset", "connection closed"), ("hang", "no ")]))
def test_additions_take_effect_although_their_responses_are_lost(connection: str, error: str) -> None:
    fault = {"connection": connection, "share": 1, "at_seconds": [0.5], "for_seconds": 1}
    campaign = {
        "systems": "raft",
        "replicas": 3,
        "cluster": "simulated",
        "workloads": "set",
        "duration_seconds": 2,
        "clients": {"concurrency": 3, "rate_per_second": 60, "attempts": 1, "timeout_seconds": 0.2},
        "faults": [{"lose-response": fault}],
    }
    (spec,) = parse_campaign(campaign, Path("lost.yaml"))
    events = simulate(spec).events
    unknown = [event for event in events if event["type"] == "info" and event["f"] == "add"]
    reads = [event for event in events if event["type"] == "ok" and event["f"] == "read"]
    assert all(error in event["error"] for event in unknown)
    assert any(event["value"] in read["result"] for event in unknown for read in reads)


def test_between_replicas_only_the_first_message_back_is_a_response() -> None:
    there, back, losses = Link("n1", "n2"), Link("n2", "n1"), LostResponses(seed=1)
    losses.apply(there, Condition(Mode.RESET_RESPONSE))
    fates = [losses.on_send(link, "requests", "name") for link in (back, there, there, back, back, there)]
    assert fates == [None, None, None, Mode.RESET_RESPONSE, None, None]
    losses.apply(there, CLEAR)
    assert losses.on_send(back, "requests", "name") is None
