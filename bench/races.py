"""Measures how long the search for three races takes once the cluster is running.

The races are a lost update, a check before an insert, and a stale refill of a cache, in the application of
`tests/programs/flows/`. Needs PostgreSQL and Redis. `--description` measures all flows of another application instead.
`--peer` is a shell command that searches the same application with another tool, on servers that you have started. The two
take turns, so that other load on the machine affects both alike.

    python bench/races.py [--rounds 3] [--description FILE] [--peer COMMAND]
"""

from __future__ import annotations

import argparse
import statistics
import subprocess
import tempfile
import threading
import time
from pathlib import Path

import yaml

from rashomon.harness.campaign.load import load_campaign
from rashomon.harness.run_result import RunResult
from rashomon.harness.runs.run import run_quietly

PROGRAMS = Path(__file__).resolve().parents[1] / "tests" / "programs" / "flows"
FLOWS = ("top-ups", "grants", "caches")


def describe_three_races(directory: Path) -> Path:
    description = yaml.safe_load((PROGRAMS / "postgresql.yaml").read_text())
    description["http"]["flows"] = {name: description["http"]["flows"][name] for name in FLOWS}
    (directory / "application.py").write_text((PROGRAMS / "application.py").read_text())
    (path := directory / "three-races.yaml").write_text(yaml.safe_dump(description))
    return path


def search(description: Path, directory: Path) -> RunResult:
    (campaign := directory / "campaign.yaml").write_text(
        yaml.safe_dump({"systems": str(description), "workloads": "flows", "faults": "none"})
    )
    (spec,) = load_campaign(campaign)
    result, _ = run_quietly(spec, directory / "results", threading.Event())
    if isinstance(result, Exception):
        raise SystemExit(f"the search failed: {result}")
    return result


def seconds_of(command: str) -> float:
    began = time.perf_counter()
    subprocess.run(command, shell=True, check=True, stdout=subprocess.DEVNULL)
    return time.perf_counter() - began


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--rounds", type=int, default=3)
    parser.add_argument("--description", type=Path, help="a system description with flows")
    parser.add_argument("--peer", help="a shell command whose time is compared")
    arguments = parser.parse_args()
    ratios = []
    with tempfile.TemporaryDirectory() as name:
        description = arguments.description or describe_three_races(Path(name))
        for _ in range(arguments.rounds):
            result = search(description.resolve(), Path(name))
            seconds, schedules = result.seconds.work, result.statistics("flows")["schedules"]
            line = f"{len(result.findings)} races in {schedules} schedules and {seconds:.1f} s"
            if arguments.peer:
                ratios.append(seconds / (peer_seconds := seconds_of(arguments.peer)))
                line += f", peer {peer_seconds:.1f} s"
            print(line, flush=True)
    if ratios:
        print(f"median time relative to the peer: {statistics.median(ratios):.2f}")


if __name__ == "__main__":
    main()
