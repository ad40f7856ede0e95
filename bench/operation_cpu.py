"""Measures the CPU time that Rashomon's processes spend on an operation, from the workload to the report.

    python bench/operation_cpu.py                      Redis with a client class, and a store over HTTP
    python bench/operation_cpu.py --against ../other   compared with another checkout; the two take turns

Each run has one replica from `bench/faststore/`, ten clients, no faults and no rate limit. The CPU time is counted from the
first event of the history until the command exits. That of the clients includes the client class and its system calls.
"""

from __future__ import annotations

import argparse
import json
import os
import statistics
import subprocess
import sys
import tempfile
import time
from collections import Counter
from pathlib import Path

sys.path.insert(0, str(Path(__file__).parents[1]))

from bench.search_cpu import CLIENTS, FORWARDER, MAIN, STORE, ProcessTree

ROOT = Path(__file__).resolve().parents[1]
STORES = ("redis", "http")
SAMPLE_SECONDS = 0.05
TOTAL = "all processes"
COLUMNS = (MAIN, CLIENTS, FORWARDER, TOTAL)


def seconds_by_program(tree: ProcessTree) -> Counter[str]:
    tree.sample()
    seconds = Counter[str]()
    for process in tree.descendants:
        if process.program != STORE:
            seconds.update({process.program: process.seconds, TOTAL: process.seconds})
    return seconds


def measure(store: str, seconds: float, checkout: Path, directory: Path) -> dict[str, float]:
    """Execute a run, and return the microseconds per operation of each column."""
    command = [sys.executable, "-m", "rashomon", "run", str(ROOT / "bench" / "faststore" / f"{store}.yaml")]
    command += ["--replicas", "1", "--duration", str(seconds)]
    environment = {**os.environ, "PYTHONPATH": str(checkout)}
    tree = ProcessTree(os.getpid())
    with (directory / "log.txt").open("w") as log:
        run = subprocess.Popen(command, cwd=directory, env=environment, stdout=log, stderr=log)
    before = used = Counter[str]()
    while run.poll() is None:
        used = seconds_by_program(tree)
        if not any(path.stat().st_size for path in directory.glob(f"results/{store}/*/history.jsonl")):
            before = used
        time.sleep(SAMPLE_SECONDS)
    if run.returncode:
        sys.exit(f"the run failed:\n{(directory / 'log.txt').read_text('utf-8')}")
    (results,) = directory.glob(f"results/{store}/*/results.json")
    operations = json.loads(results.read_bytes())["operations"]["ok"]
    return {column: 1e6 * (used[column] - before[column]) / operations for column in COLUMNS}


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--store", choices=STORES, help="measure only this store")
    parser.add_argument("--seconds", type=float, default=15.0, help="duration of each run (default: %(default)s)")
    parser.add_argument("--turns", type=int, default=3, help="number of runs of each kind (default: %(default)s)")
    parser.add_argument("--against", type=Path, metavar="DIRECTORY", help="another checkout to compare with")
    options = parser.parse_args()
    checkouts = [ROOT, options.against.resolve()] if options.against else [ROOT]
    print("Median CPU time per operation, in microseconds:")
    print(f"{'store':<6}", *(f"{column:>17}" for column in COLUMNS), " checkout")
    for store in [options.store] if options.store else STORES:
        turns_by_checkout: dict[Path, list[dict[str, float]]] = {checkout: [] for checkout in checkouts}
        for checkout in checkouts * options.turns:
            with tempfile.TemporaryDirectory() as directory:
                turns_by_checkout[checkout].append(measure(store, options.seconds, checkout, Path(directory)))
        for checkout, turns in turns_by_checkout.items():
            medians = (statistics.median(turn[column] for turn in turns) for column in COLUMNS)
            print(f"{store:<6}", *(f"{median:>17.0f}" for median in medians), f" {checkout}", flush=True)
        if options.against:
            ratios = (own[TOTAL] / other[TOTAL] for own, other in zip(*turns_by_checkout.values(), strict=True))
            print(f"{store:<6} ratio in each turn:", ", ".join(f"{ratio:.2f}" for ratio in ratios))


if __name__ == "__main__":
    main()
