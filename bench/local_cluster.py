"""Measures the throughput and the CPU time per operation of a local Multi-Paxos cluster with five replicas and ten
clients.

To compare versions, pass other checkouts of Rashomon, such as the commit before a change. The checkouts are measured
alternately, all with the Python interpreter that runs this script. Throughput depends on the other load on the machine,
but CPU time hardly does.

    python bench/local_cluster.py [--turns 3] [--seconds 8] [CHECKOUT ...]
"""

from __future__ import annotations

import argparse
import json
import os
import statistics
import subprocess
import sys
import tempfile
import threading
import time
from functools import partial
from pathlib import Path

from rashomon.checking.history.events import HistoryWriter
from rashomon.harness.clusters.kinds import make_cluster
from rashomon.harness.engine.clients import Clients
from rashomon.harness.engine.runtime import ThreadRuntime
from rashomon.harness.spec.run import ClientsSpec
from rashomon.harness.systems.by_name import make_system
from rashomon.harness.workloads.register import Register, RegisterOptions

HERE = Path(__file__).resolve().parents[1]
REPLICAS, CLIENTS = 5, 10
WARM_UP_SECONDS = 1.0


def cpu_seconds(processes: list[int]) -> float:
    """Return the CPU time that these processes and all their descendants have used so far."""
    ticks = 0
    for process in processes:
        fields = Path(f"/proc/{process}/stat").read_text().rpartition(")")[2].split()
        ticks += int(fields[11]) + int(fields[12])
        for task in Path(f"/proc/{process}/task").iterdir():
            processes += map(int, (task / "children").read_text().split())
    return ticks / os.sysconf("SC_CLK_TCK")


def measure(seconds: float) -> tuple[float, float]:
    """Return operations per second, and milliseconds of CPU time per operation."""
    system = make_system("multi-paxos")
    with tempfile.TemporaryDirectory() as directory, make_cluster("local", REPLICAS, system) as cluster:
        cluster.begin_run("bench", seed=1)
        history = HistoryWriter(Path(directory) / "history.jsonl")
        spec = ClientsSpec(concurrency=CLIENTS)
        runtime = ThreadRuntime(threading.Event(), partial(cluster.connect, spec.timeout_seconds))
        workload = Register(RegisterOptions(), CLIENTS, seed=1)
        clients = Clients(workload, spec, cluster.replicas, 1, history.append, runtime)
        history.start_clock()
        clients.start()
        time.sleep(WARM_UP_SECONDS)
        done, cpu, began = clients.outcomes.counts()["ok"], cpu_seconds([os.getpid()]), time.monotonic()
        time.sleep(seconds)
        done, cpu = clients.outcomes.counts()["ok"] - done, cpu_seconds([os.getpid()]) - cpu
        took = time.monotonic() - began
        clients.stop()
        history.close()
    return done / took, 1000 * cpu / done


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--turns", type=int, default=3, help="number of measurements of each checkout")
    parser.add_argument("--seconds", type=float, default=8.0, help="duration of each measurement")
    parser.add_argument("--once", action="store_true", help=argparse.SUPPRESS)
    parser.add_argument("checkouts", type=Path, nargs="*", help="other checkouts of this project to compare with")
    arguments = parser.parse_args()
    if arguments.once:
        print(json.dumps(measure(arguments.seconds)))
        return
    checkouts = [HERE, *(checkout.resolve() for checkout in arguments.checkouts)]
    measured: dict[Path, list[list[float]]] = {checkout: [] for checkout in checkouts}
    command = [sys.executable, __file__, "--once", "--seconds", str(arguments.seconds)]
    for _ in range(arguments.turns):
        for checkout in checkouts:
            done = subprocess.run(
                command, env={**os.environ, "PYTHONPATH": str(checkout)}, stdout=subprocess.PIPE, check=True
            )
            measured[checkout].append(json.loads(done.stdout))
    for checkout, turns in measured.items():
        rates, cpu = zip(*turns, strict=True)
        rounded = ", ".join(f"{rate:.0f}" for rate in rates)
        print(
            f"{statistics.median(rates):5.0f} operations/s ({rounded}), {statistics.median(cpu):.1f} ms CPU per operation"
            f"  {checkout}"
        )


if __name__ == "__main__":
    main()
