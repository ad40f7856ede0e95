"""Measures how much faster than real time challenge 3c runs in virtual time, for a broadcast node on each runtime.

    python bench/virtual_time.py [--runs 3] [--profile] [PROGRAM ...]

The speed is the virtual duration of a run divided by the CPU seconds of the harness and all nodes together, from the start of
the nodes until they are stopped. The median of the runs is shown, each with another seed.
"""

from __future__ import annotations

import argparse
import cProfile
import os
import pstats
import statistics
import sys
from pathlib import Path

sys.path.insert(0, str(Path(__file__).resolve().parents[1]))

from rashomon.harness.campaign.load import parse_campaign
from rashomon.harness.spec.run import RunSpec
from rashomon.simulation.simulator.run import simulate
from rashomon.simulation.virtual_time.support import unavailable_reason
from tests.support.programs import BROADCAST_NODES, program

GOALS_BY_LANGUAGE = {"go": 10, "rust": 10}
OTHER_GOAL = 5
_PARTITIONS = [
    {"partition": {"shape": "isolate", "target": "one"}},
    *({"partition": {"shape": shape}} for shape in ("minority-third", "random-halves", "ring")),
]


def challenge_3c(name: str, seed: int) -> RunSpec:
    """Return the run that `rashomon maelstrom challenge 3c --dry-run` shows, in virtual time."""
    campaign = {
        "systems": {"maelstrom": {"bin": program(name)[0], "clock": "virtual"}},
        "workloads": ["broadcast"],
        "replicas": 5,
        "duration_seconds": 20,
        "clients": {"rate_per_second": 10, "concurrency": 5},
        "simulation": {"delay_ms": 0, "jitter_ms": 0},
        "faults": {"partition": [{"mix": _PARTITIONS, "first_seconds": 5, "for_seconds": 10, "every_seconds": 20}]},
        "seeds": [seed],
    }
    (spec,) = parse_campaign(campaign, Path("challenge-3c.yaml"))
    return spec


def measure(name: str, seed: int) -> tuple[float, float, float]:
    """Return the virtual seconds of one run, and the CPU seconds of the harness and of the nodes."""
    spec = challenge_3c(name, seed)
    before = os.times()
    result = simulate(spec)
    user, system, children_user, children_system, _ = (
        end - start for start, end in zip(before, os.times(), strict=True)
    )
    return result.virtual_seconds, user + system, children_user + children_system


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("programs", nargs="*", default=BROADCAST_NODES, help="names in tests/programs/")
    parser.add_argument("--runs", type=int, default=3)
    parser.add_argument("--profile", action="store_true", help="profile the harness with the first program instead")
    arguments = parser.parse_args()
    if reason := unavailable_reason():
        sys.exit(f"virtual time can't be used, because {reason}")
    if arguments.profile:
        with cProfile.Profile() as profile:
            measure(arguments.programs[0], 1)
        pstats.Stats(profile).sort_stats("tottime").print_stats(30)
        return 0
    missed = False
    for name in arguments.programs:
        runs = [measure(name, seed) for seed in range(1, arguments.runs + 1)]
        speed = statistics.median(seconds / (harness + nodes) for seconds, harness, nodes in runs)
        seconds, harness, nodes = (statistics.median(column) for column in zip(*runs, strict=True))
        goal = GOALS_BY_LANGUAGE.get(name.split("/")[0], OTHER_GOAL)
        missed |= speed < goal
        print(
            f"{name:<25} {seconds:4.1f} s in {harness:4.2f} (harness) + {nodes:4.2f} (nodes) CPU-s: "
            f"{speed:5.1f} times real time (goal: {goal})",
            flush=True,
        )
    return int(missed)


if __name__ == "__main__":
    sys.exit(main())
