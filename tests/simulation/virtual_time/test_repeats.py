"""A cluster on each runtime prints the same bytes at the same times when a run is repeated.

RASHOMON_REPEAT_SEEDS=10 tries ten seeds instead of one.
"""

from __future__ import annotations

import os
from pathlib import Path

import pytest

from rashomon.harness.campaign.load import parse_campaign
from rashomon.simulation.simulator.run import simulate
from tests.support.programs import BROADCAST_NODES, program

pytestmark = pytest.mark.long

SEEDS = range(1, 1 + int(os.environ.get("RASHOMON_REPEAT_SEEDS", "1")))
# Building the nodes in Java and Rust takes about a minute.
NODES = [
    pytest.param(name, marks=pytest.mark.long) if name.startswith(("java/", "rust/")) else name
    for name in BROADCAST_NODES
]


@pytest.mark.parametrize("seed", SEEDS)
@pytest.mark.parametrize("name", NODES)
def test_a_run_repeats_to_the_byte(name: str, seed: int) -> None:
    campaign = {
        "systems": {"maelstrom": {"bin": program(name)[0], "clock": "virtual"}},
        "workloads": ["broadcast"],
        "replicas": 3,
        "duration_seconds": 3,
        "clients": {"rate_per_second": 20, "concurrency": 3},
        "simulation": {"delay_ms": 10, "jitter_ms": 10},
        "faults": {"partition": {"at_seconds": [0.5], "for_seconds": 1.5}},
        "seeds": [seed],
    }
    (spec,) = parse_campaign(campaign, Path("repeat.yaml"))
    first: list[tuple[int, str, str, bytes]] = []
    second: list[tuple[int, str, str, bytes]] = []
    result = simulate(spec, on_output=lambda *write: first.append(write))
    repeated = simulate(spec, on_output=lambda *write: second.append(write))
    assert sum(data.count(b"broadcast_ok") for *_, data in first) > 10
    assert result.coverage["replicas"]["deaths"] == 0
    assert first == second
    assert result.events == repeated.events
