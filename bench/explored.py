"""Measures how many explored runs a core does in a second of CPU time: drawn, simulated with all invariants, and checked.

    python bench/explored.py [runs]                     this checkout
    python bench/explored.py [runs] --against FOLDER    compared with another checkout

The runs are those of `rashomon selftest`, of correct protocols and of seeded bugs. With `--against` the two checkouts take
turns, each in a process of its own, and everything that a run leaves must be equal: history, statuses, logs, coverage, violated
invariants, findings, and what could not be decided. The exit code is 1 if anything differs.
"""

from __future__ import annotations

import argparse
import functools
import gc
import hashlib
import json
import os
import statistics
import subprocess
import sys
import time
from pathlib import Path
from typing import Any, NamedTuple

from rashomon.harness.explore.coverage import Coverage, count_configuration, count_events
from rashomon.harness.explore.generate_run import generate_run
from rashomon.harness.explore.selftest.cases import cases, focus_faults
from rashomon.harness.explore.simulate_and_check import check_run
from rashomon.harness.simulator.run import simulate
from rashomon.harness.spec import RunSpec

ROOT = Path(__file__).parent.parent
GROUPS = {"correct protocols": ("correct",), "seeded bugs": ("bug", "harmless", "limit")}


class Measured(NamedTuple):
    seconds: float
    """CPU time."""
    has_finding: bool
    digest: str
    """Of everything that the run has left."""


@functools.cache
def specs(group: str) -> list[RunSpec]:
    return [case.spec for case in cases() if case.sort in GROUPS[group]]


def measure(group: str, seed: int) -> Measured:
    """Do the run of this seed. The cases of the group take turns."""
    case = focus_faults(specs(group)[seed % len(specs(group))], seed)
    gc.enable()
    began = time.process_time()
    spec, coverage = generate_run(case, seed), Coverage()
    count_configuration(coverage, spec)
    simulated = simulate(spec)
    count_events(coverage, simulated)
    findings, undecided = check_run(spec, simulated)
    seconds = time.process_time() - began
    gc.disable()  # what a run leaves is collected during the next one, as in an exploration
    left: list[Any] = [
        simulated.events, simulated.statuses, simulated.logs, simulated.virtual_seconds, simulated.detector_wrong,
        coverage.as_json(), repr(simulated.invariant_violations), repr(findings), undecided,
    ]  # fmt: skip
    return Measured(seconds, bool(findings), hashlib.sha256(json.dumps(left).encode()).hexdigest())


def serve() -> None:
    """Do the run of each line, a seed and a group, and print what was measured."""
    for line in sys.stdin:
        seed, group = line.rstrip("\n").split(" ", 1)
        print(json.dumps(measure(group, int(seed))), flush=True)


class Checkout:
    """A process that executes runs with one checkout's code and its copy of this script, which knows its module paths."""

    def __init__(self, folder: Path) -> None:
        self._process = subprocess.Popen(
            [sys.executable, folder / "bench" / "explored.py", "--serve"],
            stdin=subprocess.PIPE,
            stdout=subprocess.PIPE,
            text=True,
            env={**os.environ, "PYTHONPATH": str(folder.resolve())},
        )
        self.measure(next(iter(GROUPS)), 0)  # not counted: imports

    def measure(self, group: str, seed: int) -> Measured:
        assert self._process.stdin is not None and self._process.stdout is not None
        print(seed, group, file=self._process.stdin, flush=True)
        return Measured(*json.loads(self._process.stdout.readline()))


def options() -> argparse.Namespace:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("runs", type=int, nargs="?", default=48, help="of each group (default: %(default)s)")
    parser.add_argument("--against", type=Path, metavar="FOLDER", help="another checkout to compare with")
    parser.add_argument("--first", type=int, default=1, metavar="SEED", help="first seed (default: %(default)s)")
    parser.add_argument("--serve", action="store_true", help=argparse.SUPPRESS)
    return parser.parse_args()


def main(runs: int, first: int, against: Path | None) -> int:
    checkouts = [Checkout(folder) for folder in (ROOT, against) if folder is not None]
    different = 0
    for group in GROUPS:
        pairs = []
        for seed in range(first, first + runs):
            turns = checkouts if seed % 2 else checkouts[::-1]
            measured = {checkout: checkout.measure(group, seed) for checkout in turns}
            pairs.append([measured[checkout] for checkout in checkouts])
        seconds = [sum(run.seconds for run in column) for column in zip(*pairs, strict=True)]
        findings = sum(pair[0].has_finding for pair in pairs)
        print(f"{group}: {runs / seconds[0]:.1f} runs per CPU second; {findings} of {runs} have findings")
        if against is not None:
            ratio = statistics.median(other.seconds / own.seconds for own, other in pairs)
            unequal = [first + place for place, (own, other) in enumerate(pairs) if own.digest != other.digest]
            different += len(unequal)
            print(
                f"  {against}: {runs / seconds[1]:.1f}; ratio {seconds[1] / seconds[0]:.2f}, median of the runs {ratio:.2f}; "
                + (f"{len(unequal)} runs differ, seeds {unequal[:10]}" if unequal else "all runs are equal")
            )
    return 1 if different else 0


if __name__ == "__main__":
    arguments = options()
    if arguments.serve:
        serve()
    else:
        sys.exit(main(arguments.runs, arguments.first, arguments.against))
