"""Compares the figures of `rashomon maelstrom test` with those that Maelstrom's guide publishes for the same test.

    python bench/calibration.py                       the topologies grid, line and tree4
    python bench/calibration.py --clock virtual       independent of the machine's load
    python bench/calibration.py --topologies total    580,000 messages in 20 seconds: needs a fast, idle machine

25 nodes forward each broadcast message once to their neighbors, without retries (tests/programs/go/flood, which needs Go).
Clients send 100 requests per second for 20 seconds, and each message between nodes takes 100 ms. The published figures are
from doc/03-broadcast/02-performance.md in Maelstrom's repository.

In real time, a busy machine adds to the latencies. Each row therefore shows the load average. The exit code
is 1 if a figure deviates by more than 10%.
"""

from __future__ import annotations

import argparse
import json
import os
import subprocess
import sys
import tempfile
from pathlib import Path

sys.path.insert(0, str(Path(__file__).resolve().parent.parent))

from tests.support.programs import program

TOLERANCE = 0.1
PUBLISHED = {
    "grid": {"msgs-per-op": 27.8, "median ms": 452, "max ms": 791},
    "line": {"msgs-per-op": 12.0},
    "tree4": {"msgs-per-op": 12.0, "median ms": 386, "max ms": 505},
    "total": {"msgs-per-op": 290.6, "median ms": 77, "max ms": 97},
}
TEST = "maelstrom test -w broadcast --node-count 25 --time-limit 20 --rate 100 --latency 100"


def rashomon(*arguments: str | Path) -> str:
    command = [sys.executable, "-m", "rashomon", *arguments]
    finished = subprocess.run(command, capture_output=True, text=True, check=False)
    if finished.returncode:
        sys.exit(finished.stderr)
    return finished.stdout


def measure(topology: str, seed: int, clock: str) -> dict[str, float]:
    options = ["--bin", *program("go/flood"), "--topology", topology, "--seed", str(seed), "--clock", clock]
    with tempfile.TemporaryDirectory() as directory:
        (run,) = json.loads(rashomon(*TEST.split(), *options, "--results", directory, "--json"))["runs"]
    if run["system"]["options"]["clock"] != clock:
        sys.exit("\n".join(run["notes"]))
    figures = run["figures"]
    latencies = figures["stable-latencies"]
    return {"msgs-per-op": figures["msgs-per-op"]["servers"], "median ms": latencies["0.5"], "max ms": latencies["1"]}


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--topologies", nargs="+", choices=PUBLISHED, default=["grid", "line", "tree4"])
    parser.add_argument("--seeds", nargs="+", type=int, default=[1])
    parser.add_argument("--clock", choices=["real", "virtual"], default="real")
    arguments = parser.parse_args()
    deviations = []
    for topology in arguments.topologies:
        for seed in arguments.seeds:
            cells = []
            for name, value in measure(topology, seed, arguments.clock).items():
                cells.append(f"{name} {value:.1f}")
                if published := PUBLISHED[topology].get(name):
                    deviations.append(value / published - 1)
                    cells[-1] += f" ({published:g}, {deviations[-1]:+.1%})"
            print(f"{topology:<6} seed {seed}  {'  '.join(cells)}  load {os.getloadavg()[0]:.1f}", flush=True)
    sys.exit(any(abs(deviation) > TOLERANCE for deviation in deviations))


if __name__ == "__main__":
    main()
