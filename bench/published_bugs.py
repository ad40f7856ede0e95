"""Runs the default search on versions of real systems that have published bugs, and says which of these bugs it finds.

    python bench/published_bugs.py galera-flush galera-reads
    python bench/published_bugs.py etcd-3.5.1=/opt/etcd-3.5.1/etcd nats-2.12.1=/opt/nats-2.12.1/nats-server

Neither Debian nor conda-forge has these versions of etcd and NATS, so give the path of the program. `scripts/install-systems`
installs the other systems. Bugs are matched by their symptom. A search ends when it has shown all of them, or after its ten
minutes. Use an idle machine.

The search was tuned with the bugs 14370 and 14685 of etcd known. It is not known to find etcd's 13766 in 3.5.1, or its
18055, 20271 and 20418 in 3.4.23.
"""

from __future__ import annotations

import argparse
import json
import os
import signal
import subprocess
import sys
import tempfile
from collections.abc import Callable, Mapping
from contextlib import suppress
from pathlib import Path
from typing import Any, NamedTuple

import yaml

Symptom = Callable[[Mapping[str, Any]], bool]
"""Tests a run of `explore-real.json`."""


def shows(*anomalies: str, case: str = "") -> Symptom:
    return lambda run: case in run["case"] and not set(anomalies).isdisjoint(run["anomalies"])


def loses_data_alone(run: Mapping[str, Any]) -> bool:
    return "several replicas" not in run["settings"] and shows("lost write", "resurrected key")(run)


class Release(NamedTuple):
    system: Any
    symptom_by_bug: Mapping[str, Symptom]
    needs_path: bool = False


RELEASES = {
    "etcd-3.5.1": Release(
        "etcd",
        {"14370": loses_data_alone, "14685": shows("failed assertion")},
        True,
    ),
    "nats-2.12.1": Release("nats", {"7564": shows("lost write", "no progress", case="all lose power")}, True),
    "galera-flush": Release({"galera": {"flush": 0}}, {"lost commits": shows("lost write")}),
    "galera-reads": Release({"galera": {"sync_wait": 0}}, {"stale read": shows("stale read")}),
}


def search(release: Release, program: str, seed: int, directory: Path) -> dict[str, float]:
    """Return the seconds after which each bug was found. The search's output goes to `log.txt`."""
    directory.mkdir()
    (directory / "campaign.yaml").write_text(yaml.safe_dump({"systems": release.system}))
    environment = dict(os.environ)
    if program:
        environment["PATH"] = f"{Path(program).absolute().parent}{os.pathsep}{environment['PATH']}"
    command = [sys.executable, "-m", "rashomon", "explore", "campaign.yaml", "--seed", str(seed)]
    seconds_by_bug: dict[str, float] = {}
    with (
        (directory / "log.txt").open("w") as log,
        subprocess.Popen(command, cwd=directory, env=environment, stdout=log, stderr=log) as process,
    ):
        while process.returncode is None and len(seconds_by_bug) < len(release.symptom_by_bug):
            with suppress(subprocess.TimeoutExpired):
                process.wait(2)
            for path in directory.glob("results/*/*-explore/explore-real.json"):
                state = json.loads(path.read_text())
                for bug, symptom in release.symptom_by_bug.items():
                    if any(map(symptom, state["runs"])):
                        seconds_by_bug.setdefault(bug, state["seconds"])
        process.send_signal(signal.SIGINT)
    return seconds_by_bug


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("releases", nargs="+", metavar="RELEASE[=PROGRAM]", help=", ".join(RELEASES))
    parser.add_argument("--seeds", type=int, nargs="+", default=[1, 2, 3])
    options = parser.parse_args()
    program_by_name = {}
    for argument in options.releases:
        name, _, program = argument.partition("=")
        if name not in RELEASES:
            parser.error(f"there is no release {name}: choose from {', '.join(RELEASES)}")
        if RELEASES[name].needs_path and not Path(program).is_file():
            parser.error(f"{name} needs the path of its program, as in {name}=PATH")
        program_by_name[name] = program
    root = Path(tempfile.mkdtemp(prefix="published-bugs-"))
    root.chmod(0o755)  # some servers run as another user
    print(f"runs and logs: {root}", flush=True)
    for name, program in program_by_name.items():
        for seed in options.seeds:
            seconds_by_bug = search(RELEASES[name], program, seed, root / f"{name}-{seed}")
            for bug in RELEASES[name].symptom_by_bug:
                result = f"found after {seconds_by_bug[bug]:.0f} s" if bug in seconds_by_bug else "not found"
                print(f"{name}, {bug}, seed {seed}: {result}", flush=True)


if __name__ == "__main__":
    main()
