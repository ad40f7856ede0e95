"""Measures how many randomized runs a core completes per CPU second: generated, simulated with all invariants, and checked.

    python bench/explored.py [runs]                        this checkout
    python bench/explored.py [runs] --against DIRECTORY    compared with another checkout

The runs are those of `rashomon selftest`, with correct protocols and with seeded bugs. With `--against`, the two checkouts take
turns in separate processes, and each run must have the same result in both: the same history, statuses, coverage, violated
invariants, anomalies, and number of undecided checks. Logs and the sentences of findings and of fault evidence are not
compared. The errors of operations are. The exit code is 1 if any run differs.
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

from rashomon.harness.spec.run import RunSpec
from rashomon.simulation.explore.coverage import Coverage, count_configuration, count_events
from rashomon.simulation.explore.simulate_and_check import check_run
from rashomon.simulation.generate.run import generate_run
from rashomon.simulation.selftest.cases import cases, focus_faults
from rashomon.simulation.simulator.run import simulate

ROOT = Path(__file__).parent.parent
GROUPS = {"correct protocols": ("correct",), "seeded bugs": ("bug", "harmless", "limit")}


class Measured(NamedTuple):
    seconds: float
    """CPU time."""
    has_finding: bool
    digest: str
    """A hash of the result of the run."""


@functools.cache
def specs(group: str) -> list[RunSpec]:
    return [case.spec for case in cases() if case.sort in GROUPS[group]]


def measure(group: str, seed: int) -> Measured:
    """Execute the run with this seed. Consecutive seeds cycle through the cases of the group."""
    case = focus_faults(specs(group)[seed % len(specs(group))], seed)
    gc.enable()
    began = time.process_time()
    spec, coverage = generate_run(case, seed), Coverage()
    count_configuration(coverage, spec)
    simulated = simulate(spec)
    count_events(coverage, simulated)
    findings, undecided = check_run(spec, simulated)
    seconds = time.process_time() - began
    gc.disable()  # the garbage of a run is collected during the next one, as in an exploration
    result: list[Any] = [
        [without_prose(event) for event in simulated.events],
        simulated.statuses,
        simulated.virtual_seconds,
        bool(simulated.detector_wrong),
        coverage.as_json(),
        [(violation.invariant, violation.time_ns, violation.replicas) for violation in simulated.invariant_violations],
        [(finding.kind.checker, finding.kind.anomaly, finding.time_ns) for finding in findings],
        len(undecided),
    ]
    return Measured(seconds, bool(findings), hashlib.sha256(json.dumps(result).encode()).hexdigest())


def without_prose(event: dict[str, Any]) -> dict[str, Any]:
    """Remove the sentences from an event of the nemesis or the harness. The events of clients are returned unchanged."""
    if event["process"] not in ("nemesis", "harness"):
        return event
    fields = {name: value for name, value in event.items() if name not in ("description", "error", "value")}
    if "evidence" in fields:
        fields["evidence"] = {name: value for name, value in fields["evidence"].items() if name != "detail"}
    return fields


def serve() -> None:
    """Read a seed and a group from each line of standard input, execute that run, and print the measurement."""
    for line in sys.stdin:
        seed, group = line.rstrip("\n").split(" ", 1)
        print(json.dumps(measure(group, int(seed))), flush=True)


class Checkout:
    """A process that executes runs with this script and the code of a given checkout."""

    def __init__(self, directory: Path) -> None:
        self._process = subprocess.Popen(
            [sys.executable, directory / "bench" / "explored.py", "--serve"],
            stdin=subprocess.PIPE,
            stdout=subprocess.PIPE,
            text=True,
            env={**os.environ, "PYTHONPATH": str(directory.resolve())},
        )
        self.measure(next(iter(GROUPS)), 0)  # a warm-up run, which imports the modules

    def measure(self, group: str, seed: int) -> Measured:
        assert self._process.stdin is not None and self._process.stdout is not None
        print(seed, group, file=self._process.stdin, flush=True)
        return Measured(*json.loads(self._process.stdout.readline()))


def options() -> argparse.Namespace:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("runs", type=int, nargs="?", default=48, help="runs in each group (default: %(default)s)")
    parser.add_argument("--against", type=Path, metavar="DIRECTORY", help="another checkout to compare with")
    parser.add_argument("--first", type=int, default=1, metavar="SEED", help="first seed (default: %(default)s)")
    parser.add_argument("--serve", action="store_true", help=argparse.SUPPRESS)
    return parser.parse_args()


def main(runs: int, first: int, against: Path | None) -> int:
    checkouts = [Checkout(directory) for directory in (ROOT, against) if directory is not None]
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
            unequal = [first + index for index, (own, other) in enumerate(pairs) if own.digest != other.digest]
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
