"""Measures how many messages the router of programs moves per CPU-second of the harness, in real runs.

    python bench/router.py [--seconds 20] [--profile]

Each run floods broadcasts between 25 Go nodes. The CPU time is that of the whole harness from the start of the nodes until the
trace is saved, so it includes the clients, the history and the logs. The baseline is a loop that only decodes and encodes the
same messages with the standard library, on the same machine.
"""

from __future__ import annotations

import argparse
import cProfile
import json
import pstats
import sys
import tempfile
import time
from pathlib import Path

sys.path.insert(0, str(Path(__file__).resolve().parents[1]))

from rashomon.checking.history.message_counts import message_counts
from rashomon.harness.campaign.load import parse_campaign
from rashomon.simulation.simulator.run import simulate
from tests.support.programs import program

GOAL_PER_SECOND = 30_000
CASES = {
    "grid, 100 operations/s": ("grid", 100),
    "grid, 400 operations/s": ("grid", 400),
    "total, 50 operations/s": ("total", 50),
    "total, 100 operations/s": ("total", 100),
}
_LINE = '{"src":"n11","dest":"n12","body":{"type":"broadcast","message":1234}}'


def baseline_per_second(count: int = 100_000) -> float:
    began = time.process_time()
    for _ in range(count):
        json.dumps(json.loads(_LINE))
    return count / (time.process_time() - began)


def measure(topology: str, rate: int, seconds: float) -> tuple[int, float]:
    """Return the number of messages in one run, and the CPU seconds of the harness."""
    campaign = {
        "systems": {"maelstrom": {"bin": program("go/flood")[0], "topology": topology, "clock": "real"}},
        "workloads": {"broadcast": {"quiet_seconds": 1}},
        "replicas": 25,
        "duration_seconds": seconds,
        "clients": {"rate_per_second": rate},
        "simulation": {"delay_ms": 100, "jitter_ms": 0},
    }
    (spec,) = parse_campaign(campaign, Path("router.yaml"))
    with tempfile.TemporaryDirectory() as directory:
        began = time.process_time()
        result = simulate(spec, directory=Path(directory))
        cpu_seconds = time.process_time() - began
    counts = message_counts(result.events)
    assert counts is not None
    return counts.total, cpu_seconds


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--seconds", type=float, default=20.0, help="the duration of each run")
    parser.add_argument("--profile", action="store_true", help="profile the first case instead")
    arguments = parser.parse_args()
    if arguments.profile:
        with cProfile.Profile(time.process_time) as profile:
            measure(*next(iter(CASES.values())), arguments.seconds)
        pstats.Stats(profile).sort_stats("tottime").print_stats(30)
        return
    measure("grid", 100, 0.1)  # imports the modules that a run loads on first use
    baseline = baseline_per_second()
    print(f"baseline: {baseline:,.0f} messages decoded and encoded per CPU-second; goal: {GOAL_PER_SECOND:,} routed")
    for name, (topology, rate) in CASES.items():
        messages, cpu_seconds = measure(topology, rate, arguments.seconds)
        per_second = messages / cpu_seconds
        print(
            f"{name:<24} {messages:>9,} messages {cpu_seconds:6.2f} CPU-s {per_second:>8,.0f} per CPU-second "
            f"({baseline / per_second:.1f} times the baseline's cost)"
        )


if __name__ == "__main__":
    main()
