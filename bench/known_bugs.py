"""Measures the seconds until `rashomon explore` prints its first violation, for the failures of the campaign `known-bugs`.

    python bench/known_bugs.py                          the seven main cases, with three seeds each
    python bench/known_bugs.py --others --seeds 1       the remaining cases that need no optional fault
    python bench/known_bugs.py --seeded --seeds 1       the 15 bugs of bench/viewstore
    python bench/known_bugs.py --held-out --seeds 1     the 15 bugs of bench/synodstore
    python bench/known_bugs.py --crashes --seeds 1      the 10 bugs of bench/crashstore
    python bench/known_bugs.py --single --seeds 1       the 8 bugs of bench/logstore, which has a single replica
    python bench/known_bugs.py etcd redis --checkout ../other

The search gets only the system and its options. The time is wall time from the start of the command in an empty directory.
It includes the check of the client. With `--crashes`, the search continues until it has isolated the crash point, which is
printed too. Use an idle machine.
`scripts/install-systems` installs the systems.

The figures overstate how well the search finds new bugs. It was developed with the seven main cases, `viewstore` and
`crashstore`, and with one bug of `logstore`. A language model wrote `synodstore` without seeing the search, but the search
has since been changed for some of its bugs. Most bugs are races, so a time can differ severalfold between searches.

The search is not known to find `longest-log-wins` and `integers-as-floats` in `viewstore`, `longest-log-wins` in
`synodstore`, or `short-header` in `logstore`.
"""

from __future__ import annotations

import argparse
import os
import re
import signal
import subprocess
import sys
import tempfile
import threading
import time
from collections.abc import Sequence
from pathlib import Path
from statistics import median
from typing import Any, NamedTuple

import yaml

MAIN_CASES: dict[str, Any] = {
    "etcd": {"etcd": {"serializable": True}},
    "consul": {"consul": {"reads": "stale"}},
    "tarantool": {"tarantool": {"local_reads": True}},
    "nats": {"nats": {"direct_reads": True}},
    "pysyncobj": {"pysyncobj": {"local_reads": True}},
    "redis": "redis",
    "pysyncobj-snapshots": {"pysyncobj": {"snapshot_entries": 50}},
}
OTHER_CASES: dict[str, Any] = {
    "galera-reads": {"galera": {"sync_wait": 0}},
    "galera-flush": {"galera": {"flush": 0}},
    "mongodb-writes": {"mongodb": {"write_concern": "1"}},
    "mongodb-reads": {"mongodb": {"read_concern": "local"}},
    "nats-cas": "nats",
    "postgresql": "postgresql",
    "patroni-3.0.2": {"postgresql": {"synchronous": True, "patroni": "3.0.2"}},
    "pysyncobj-0.3.14": {"pysyncobj": {"version": "0.3.14"}},
    "pysyncobj-large-state": {"pysyncobj": {"snapshot_entries": 50, "state_kb": 500}},
    "tarantool-synchronous": {"tarantool": {"synchronous": True}},
    "zookeeper": "zookeeper",
    "zookeeper-sync": {"zookeeper": {"sync": True}},
}
STORE = Path(__file__).with_name("viewstore").resolve()
SEEDED_CASES: dict[str, Any] = {
    options["bug"]: {str(STORE / "store.yaml"): options}
    for case in yaml.safe_load((STORE / "proofs.yaml").read_text("utf-8"))["cases"]
    for options in case["systems"].values()
}
HELD_OUT_STORE = STORE.with_name("synodstore")
HELD_OUT_CASES: dict[str, Any] = {
    f"synod-{proof.stem}": {str(HELD_OUT_STORE / "synodstore.yaml"): {"bug": proof.stem}}
    for proof in sorted(HELD_OUT_STORE.glob("campaigns/*.yaml"))
    if proof.stem != "correct"
}


def cases_in_readme(store: Path) -> dict[str, Any]:
    bugs = re.findall(r"^\| `(\S+)`", (store / "README.md").read_text("utf-8"), re.MULTILINE)
    return {bug: {str(store / "store.yaml"): {"bug": bug}} for bug in bugs}


CRASH_CASES = cases_in_readme(STORE.with_name("crashstore"))
SINGLE_CASES = cases_in_readme(STORE.with_name("logstore"))
VIOLATION = re.compile(r"\s+violation\b")
END_OF_ISOLATION = re.compile(r"run \d+  finding \d+ again, with seed")
NAMED_POINT = re.compile(r"  \S+ was killed (during|between|before) ")


class Measurement(NamedTuple):
    seconds: float
    line: str | None
    """The line that reported the violation, or None if the search found none."""
    points: Sequence[str] = ()
    """The lines that named its crash points."""


def measure(system: Any, seed: int, directory: Path, options: argparse.Namespace) -> Measurement:
    """Run a search, and interrupt it at its first violation or at the time limit. Its output goes to `log.txt`."""
    (directory / "tmp").mkdir(parents=True)  # Rashomon remembers a checked client there
    campaign = {"systems": system, "replicas": 1} if system in SINGLE_CASES.values() else {"systems": system}
    (directory / "campaign.yaml").write_text(yaml.safe_dump(campaign))
    command = [sys.executable, "-m", "rashomon", "explore", "campaign.yaml", "--seed", str(seed)]
    environment = {
        **os.environ,
        "PYTHONPATH": str(options.checkout.resolve()),
        "COLUMNS": "200",
        "TMPDIR": str(directory / "tmp"),
    }
    found = None
    points = []
    is_stopped = False
    began = time.monotonic()
    search = subprocess.Popen(
        command, cwd=directory, env=environment, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True
    )
    limit = threading.Timer(options.seconds, search.send_signal, [signal.SIGINT])
    limit.start()
    with search, (directory / "log.txt").open("w", buffering=1) as log:
        for line in search.stdout or ():
            seconds = time.monotonic() - began
            log.write(f"{seconds:6.1f} {line}")
            if found is None and seconds < options.seconds and VIOLATION.match(line):
                found = Measurement(seconds, line.strip())
            if NAMED_POINT.match(line):
                points.append(line.strip())
            if found and not is_stopped and (system not in CRASH_CASES.values() or END_OF_ISOLATION.match(line)):
                is_stopped = True
                limit.cancel()
                search.send_signal(signal.SIGINT)
    limit.cancel()
    if found is None:
        return Measurement(min(time.monotonic() - began, options.seconds), None)
    return found._replace(points=points)


def main() -> None:
    cases = MAIN_CASES | OTHER_CASES | SEEDED_CASES | HELD_OUT_CASES | CRASH_CASES | SINGLE_CASES
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("cases", nargs="*", metavar="CASE", help=", ".join(cases))
    parser.add_argument("--others", dest="group", action="store_const", const=OTHER_CASES, default=MAIN_CASES)
    parser.add_argument("--seeded", dest="group", action="store_const", const=SEEDED_CASES)
    parser.add_argument("--held-out", dest="group", action="store_const", const=HELD_OUT_CASES)
    parser.add_argument("--crashes", dest="group", action="store_const", const=CRASH_CASES)
    parser.add_argument("--single", dest="group", action="store_const", const=SINGLE_CASES)
    parser.add_argument("--seeds", type=int, nargs="+", default=[1, 2, 3])
    parser.add_argument("--seconds", type=float, default=600, help="the time limit of each search")
    parser.add_argument("--checkout", type=Path, default=Path(__file__).parents[1], help="the version to measure")
    options = parser.parse_args()
    root = Path(tempfile.mkdtemp(prefix="known-bugs-"))
    root.chmod(0o755)  # some servers run as another user
    print(f"runs and logs: {root}", flush=True)
    times = []
    for name in options.cases or options.group:
        for seed in options.seeds:
            seconds, line, points = measure(cases[name], seed, root / f"{name}-{seed}", options)
            times.append(seconds if line else float("inf"))
            print(f"{name}, seed {seed}: {seconds:.1f} s, {line or 'nothing found'}", *points, sep="\n  ", flush=True)
    print(f"median {median(times):.1f} s, maximum {max(times):.1f} s")


if __name__ == "__main__":
    main()
