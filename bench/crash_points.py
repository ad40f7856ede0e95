"""Measures how many of its operations per second etcd keeps while its crash points are watched.

    python bench/crash_points.py [--turns 3] [--seconds 8]

Runs with and without a trigger alternate. The trigger never matches, so every call is examined and none is held.
"""

from __future__ import annotations

import argparse
import tempfile
import threading
from pathlib import Path
from statistics import median
from typing import Any

from rashomon.checking.history.events import SavedHistory
from rashomon.harness.campaign.load import parse_campaign
from rashomon.harness.runs.run import NoProgress, run

WATCHED = [{"kill": {"trigger": {"call": "delete no-such-file"}}}]


def operations_per_second(system: str, faults: Any, seconds: float) -> float:
    campaign = {"systems": system, "replicas": 3, "faults": faults, "duration_seconds": seconds}
    (case,) = parse_campaign(campaign, Path("bench"))
    with tempfile.TemporaryDirectory() as directory:
        result = run(case, Path(directory, "run"), NoProgress(), threading.Event())
        history = SavedHistory(result.directory / "history.jsonl")
        return sum(event["type"] == "ok" and event["time"] < seconds * 1e9 for event in history) / seconds


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--turns", type=int, default=3)
    parser.add_argument("--seconds", type=float, default=8)
    options = parser.parse_args()
    ratios = []
    for _ in range(options.turns):
        plain = operations_per_second("etcd", "none", options.seconds)
        watched = operations_per_second("etcd", WATCHED, options.seconds)
        ratios.append(watched / plain)
        print(f"{plain:,.0f} operations per second, and {watched:,.0f} while points are watched", flush=True)
    print(f"median ratio {median(ratios):.2f}")


if __name__ == "__main__":
    main()
