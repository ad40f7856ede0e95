"""Measures the CPU time of unmodified servers in virtual time.

    python bench/servers.py                       virtual seconds per CPU second
    python bench/servers.py etcd                  the runs until a search finds etcd's stale read, for ten starting seeds
    python bench/servers.py redis pysyncobj       find, replay and shrink a known bug, with the commands of a user
    python bench/servers.py rabbitmq              form a cluster of three RabbitMQ nodes, and replay that run

`--systems` chooses the systems whose speed is measured. CPU time includes the servers, the clients and the harness.
"""

from __future__ import annotations

import argparse
import ctypes
import json
import os
import re
import subprocess
import sys
import tempfile
import threading
import time
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import yaml

from rashomon.cli.explore_servers import load_server_cases
from rashomon.common.errors import MissingAbility
from rashomon.harness.campaign.requirements import check_requirements
from rashomon.harness.runs.run import run_quietly
from rashomon.search.real.subject import load_entry
from rashomon.simulation.explore.simulate_and_check import explore_run
from rashomon.simulation.simulator.run import simulate

PR_SET_CHILD_SUBREAPER = 36
REDIS_BUG = {
    "systems": "redis",
    "faults": {"partition": {"shape": "isolate", "target": "primary", "at_seconds": [1], "for_seconds": 4}},
    "duration_seconds": 18,
    "recovery_seconds": 5,
}
PYSYNCOBJ_BUG = {"systems": {"pysyncobj": {"snapshot_entries": 50}}}
RABBITMQ = str(Path(__file__).resolve().parent / "rabbitmq" / "rabbitmq.yaml")


@dataclass
class Cost:
    cpu_seconds: float = 0.0
    seconds: float = 0.0


def cpu_seconds() -> float:
    """Return the CPU time of this process and of all its descendants that have ended."""
    with suppress(ChildProcessError):
        while os.waitpid(-1, os.WNOHANG)[0]:  # the orphans of killed replicas
            pass
    return sum(os.times()[:4])


@contextmanager
def measured() -> Iterator[Cost]:
    cost, cpu, wall = Cost(), cpu_seconds(), time.monotonic()
    yield cost
    cost.cpu_seconds, cost.seconds = cpu_seconds() - cpu, time.monotonic() - wall


def write_campaign(directory: Path, keys: dict[str, Any]) -> Path:
    (directory / "bench.yaml").write_text(yaml.safe_dump({"replicas": 3, **keys}))
    return directory / "bench.yaml"


def speed(system: str) -> str:
    (spec,) = load_entry({"systems": system, "cluster": "simulated", "replicas": 3, "faults": "partition"})
    with measured() as cost:
        virtual_seconds = simulate(spec).virtual_seconds
    return (
        f"{virtual_seconds:.1f} virtual seconds in {cost.cpu_seconds:.1f} CPU-s, with start-up and 30 operations a second: "
        f"{virtual_seconds / cost.cpu_seconds:.1f} per CPU-s"
    )


def command(directory: Path, *arguments: str) -> tuple[dict[str, Any], str]:
    """Run a command of Rashomon, and return its JSON output and its cost in words."""
    with measured() as cost:
        words = [sys.executable, "-m", "rashomon", *arguments, "--json"]
        output = subprocess.run(words, cwd=directory, capture_output=True, text=True, check=False).stdout
    return json.loads(output), f"{cost.cpu_seconds:.0f} CPU-s"


def check_client(directory: Path, system: str) -> None:
    """Check the client in real time, which the first measured command would otherwise do."""
    subprocess.run(
        [sys.executable, "-m", "rashomon", "check-client", system], cwd=directory, capture_output=True, check=True
    )


def replay(run: str, directory: Path) -> None:
    replayed, cost = command(directory, "replay", run)
    print(f"  replay: {'the same' if replayed['same'] else 'DIFFERENT'}, {cost}", flush=True)


def replay_and_shrink(run: str, times: int, directory: Path) -> None:
    replay(run, directory)
    shrunk, cost = command(directory, "shrink", run)
    sizes = f"{shrunk['before']['operations']} -> {shrunk['after']['operations']} operations"
    print(f"  shrink: {sizes} in {shrunk['attempts']} attempts, {cost}", flush=True)
    repeated, cost = command(directory, "replay", shrunk["runs"][0]["directory"], "--times", str(times))
    print(f"  the shrunk run has its violation in {repeated['violations']} of {times} replays, {cost}", flush=True)


def etcd(directory: Path) -> None:
    (case,) = load_server_cases(write_campaign(directory, {"systems": {"etcd": {"serializable": True}}}), None)
    for first in range(1, 11):
        with measured() as cost:
            found = (runs for runs in range(1, 11) if explore_run(case, first + runs - 1).findings)
            runs = next(found, "more than 10")
        print(f"etcd, from seed {first}: {runs} runs, {cost.cpu_seconds:.0f} CPU-s", flush=True)


def redis(directory: Path) -> None:
    campaign = str(write_campaign(directory, REDIS_BUG))
    check_client(directory, "redis")
    found, cost = command(directory, "run", campaign, "--cluster", "simulated")
    print(f"redis: {', '.join(found['runs'][0]['anomalies'])}, found and run twice in {cost}", flush=True)
    replay_and_shrink(found["runs"][0]["directory"], 1, directory)


def pysyncobj(directory: Path) -> None:
    campaign = str(write_campaign(directory, PYSYNCOBJ_BUG))
    check_client(directory, "pysyncobj")
    explored, cost = command(directory, "explore", campaign, "--cluster", "simulated", "--jobs", "1")
    (case,) = explored["cases"]
    print(f"pysyncobj: {case['verdict']} after {case['runs']} runs, {cost}", flush=True)
    if case["findings"]:
        replay_and_shrink(case["findings"][0]["folder"], 10, directory)


def rabbitmq(directory: Path) -> None:
    keys = {"systems": RABBITMQ, "cluster": "simulated", "replicas": 3, "faults": "none", "duration_seconds": 5}
    (spec,) = load_entry(keys)
    with measured() as cost:
        result, run = run_quietly(spec, directory, threading.Event())
    logs = [log.read_text() for log in run.glob("logs/n?.log")]
    peers = [len(set(re.findall(r"rabbit on node (\S+) up", log))) for log in logs]
    print(f"rabbitmq: {getattr(result, 'verdict', result)}, peers {peers}, {cost.cpu_seconds:.0f} CPU-s", flush=True)
    replay(str(run), directory)


def main() -> None:
    examples = {"etcd": etcd, "redis": redis, "pysyncobj": pysyncobj, "rabbitmq": rabbitmq}
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("parts", nargs="*", default=["speed"], help=", ".join(["speed", *examples]))
    parser.add_argument("--systems", default="etcd,redis")
    arguments = parser.parse_args()
    ctypes.CDLL(None).prctl(PR_SET_CHILD_SUBREAPER, 1, 0, 0, 0)
    for part in arguments.parts:
        for system in [part] if part in examples else arguments.systems.split(","):
            with tempfile.TemporaryDirectory() as directory:
                try:
                    check_requirements(load_entry({"systems": RABBITMQ if part == "rabbitmq" else system}))
                    if part in examples:
                        examples[part](Path(directory))
                    else:
                        print(f"{system}: {speed(system)}", flush=True)
                except MissingAbility as error:
                    print(f"{system} is skipped: {error}")


if __name__ == "__main__":
    main()
