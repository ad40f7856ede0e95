"""Measures how well `explore`, `shrink` and `replay` handle the bugs of programs that speak Maelstrom's protocol.

    python bench/find_bugs.py './raft' './raft votes-twice' './raft no-op always-truncates'

Each argument is the command line of a node; `go build -o raft ./raft` in tests/programs/go builds this one. Without
arguments, two bugs of that node are measured.

The real commands run with one job and otherwise with their default settings, on a campaign that names only the program and the
workload. The CPU times include the nodes. The commands' time limits are in real time, so use an idle core.

The search was developed against that node, so its figures overstate how well new bugs are found. They also vary
severalfold with the seed. The search is not known to find `keeps-match-index`.
"""

from __future__ import annotations

import argparse
import json
import os
import shlex
import subprocess
import sys
import tempfile
from pathlib import Path
from typing import Any

import yaml

sys.path.insert(0, str(Path(__file__).resolve().parents[1]))

from tests.support import programs

DEFAULT_BUGS = ("votes-twice", "votes-for-longer")


def rashomon(directory: Path, *arguments: object) -> tuple[int, dict[str, Any], float]:
    """Run a command, and return its exit code, its JSON result and its CPU time. Its other output goes to `log.txt`."""
    command = [
        sys.executable,
        "-m",
        "rashomon",
        *map(str, arguments),
        "--json",
        "--results",
        str(directory / "results"),
    ]
    before = os.times()
    with (directory / "log.txt").open("a") as log:
        completed = subprocess.run(command, stdout=subprocess.PIPE, stderr=log, check=False)
    after = os.times()
    seconds = after.children_user + after.children_system - before.children_user - before.children_system
    return completed.returncode, json.loads(completed.stdout or "{}"), seconds


def measure(command: str, directory: Path, options: argparse.Namespace) -> str:
    program, *arguments = shlex.split(command)
    program = str(Path(program).absolute()) if "/" in program else program
    arguments = [str(Path(word).absolute()) if Path(word).is_file() else word for word in arguments]
    campaign = {
        "systems": {"maelstrom": {"bin": program, "args": arguments}},
        "workloads": "lin-kv",
        **options.campaign,
    }
    path, latest = directory / "campaign.yaml", directory / "results" / "latest"
    path.write_text(yaml.safe_dump(campaign))
    limits = ("--minutes", options.minutes, "--seed", options.seed, "--jobs", 1)
    code, explored, seconds = rashomon(directory, "explore", path, *limits)
    effort = f"{sum(case['runs'] for case in explored.get('cases', ()))} runs, {seconds:.0f} CPU-s"
    if code != 1:
        return f"nothing found ({effort}, exit code {code})"
    code, shrunk, seconds = rashomon(directory, "shrink", latest, "--time-limit", options.shrink_seconds)
    if code != 0:
        return f"found ({effort}); not shrunk (exit code {code})"
    smallest, size, repeated = latest.resolve(), shrunk["after"], 0
    for _ in range(options.replays):
        previous = latest.resolve()
        rashomon(directory, "replay", smallest)
        is_identical = (latest / "history.jsonl").read_bytes() == (smallest / "history.jsonl").read_bytes()
        verdict = json.loads((latest / "results.json").read_text())["verdict"]
        repeated += latest.resolve() != previous and is_identical and verdict == "violation"
    return (
        f"{shrunk['finding']['anomaly']} ({effort}); shrunk to {size['operations']} operations + {size['faults']} faults, "
        f"{size['messages']} lost or late messages ({seconds:.0f} CPU-s); replays {repeated} of {options.replays}"
    )


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("commands", nargs="*", metavar="COMMAND")
    parser.add_argument("--minutes", type=float, default=5, help="the time limit of each exploration")
    parser.add_argument("--shrink-seconds", type=float, default=60, help="the time limit of shrinking")
    parser.add_argument("--seed", type=int, default=1, help="the first seed of each exploration")
    parser.add_argument("--replays", type=int, default=10)
    parser.add_argument("--campaign", type=yaml.safe_load, default={}, help="more keys, such as '{faults: kill}'")
    options = parser.parse_args()
    commands = options.commands or [shlex.join(programs.program("go/raft", bug)) for bug in DEFAULT_BUGS]
    root = Path(tempfile.mkdtemp(prefix="find-bugs-"))
    print(f"runs and logs: {root}", flush=True)
    for number, command in enumerate(commands, 1):
        (root / str(number)).mkdir()
        print(f"{number}. {command}: {measure(command, root / str(number), options)}", flush=True)


if __name__ == "__main__":
    main()
