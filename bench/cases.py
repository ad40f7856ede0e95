"""Measures the overhead of a run: the time before its first operation and the time after its last operation.

The benchmark runs a short case (Multi-Paxos, five replicas, no faults) on local processes. If Docker and the images are
available, it also runs the case in containers that are already running. The goal for the total overhead is 3 s on local
processes and 6 s in containers.

    python bench/cases.py [repetitions]
"""

from __future__ import annotations

import argparse
import statistics
import tempfile
import threading
from pathlib import Path
from typing import Literal

from rich.console import Console
from rich.table import Table

from rashomon.common.errors import RashomonError
from rashomon.faults.cluster import ClusterError
from rashomon.harness.clusters.detached import commands as detached
from rashomon.harness.runs.directories import make_run_directory
from rashomon.harness.runs.run import NoProgress, run
from rashomon.harness.spec.run import ClientsSpec, Named, RunSpec, SystemSpec

Kind = Literal["local", "docker"]


def case(kind: Kind) -> RunSpec:
    return RunSpec(
        campaign="bench",
        case=kind,
        seed=1,
        cluster=kind,
        system=SystemSpec(name="multi-paxos"),
        machine="kv",
        workload=Named(name="register"),
        clients=ClientsSpec(concurrency=5, rate_per_second=50),
        duration_seconds=3,
    )


def measure(kind: Kind, repetitions: int) -> tuple[float, float]:
    """Return the median seconds from the start of a run to its first operation, and from its last operation to its end."""
    first, last = [], []
    with tempfile.TemporaryDirectory() as results:
        for _ in range(repetitions):
            spec = case(kind)
            seconds = run(spec, make_run_directory(Path(results), spec), NoProgress(), threading.Event()).seconds
            first.append(seconds.first_operation)
            last.append(seconds.after_last_operation)
    return statistics.median(first), statistics.median(last)


def options() -> argparse.Namespace:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument(
        "repetitions",
        type=int,
        nargs="?",
        default=3,
        help="number of runs on each kind of cluster (default: %(default)s)",
    )
    return parser.parse_args()


def main() -> None:
    repetitions = options().repetitions
    table = Table(title=f"medians of {repetitions} runs")
    for column in ("cluster", "start to first operation", "last operation to end", "sum", "ratio to local", "goal"):
        table.add_column(column, justify="left" if column == "cluster" else "right")
    first, last = measure("local", repetitions)
    local = first + last
    table.add_row("local", f"{first:.2f} s", f"{last:.2f} s", f"{local:.2f} s", "1.0", "3 s")
    try:
        detached.up("docker", 5, "multi-paxos")
        try:
            first, last = measure("docker", repetitions)
        finally:
            detached.down("docker")
        total = f"{first + last:.2f} s"
        table.add_row("docker", f"{first:.2f} s", f"{last:.2f} s", total, f"{(first + last) / local:.1f}", "6 s")
    except (ClusterError, RashomonError) as error:
        table.add_row("docker", f"not measured: {error}")
    Console(width=110).print(table)


if __name__ == "__main__":
    main()
