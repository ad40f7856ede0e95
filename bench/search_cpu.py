"""Measures the CPU time of `rashomon explore` by program, and Rashomon's share of it.

    python bench/search_cpu.py etcd
    python bench/search_cpu.py redis --minutes 3 --jobs 2
    python bench/search_cpu.py bench/viewstore/store.yaml --checkout ../other

Other options are passed to the search, which starts in an empty directory. The replicas must be local processes.

The total comes from `perf stat`, because `time` misses the processes that end with their PID namespace. The rows come from
reading each process's CPU clock 50 times a second. The rest of the total was used after a process's last reading, or by a
process that was never seen. It counts as Rashomon's. The two clocks differ by about 1%.
"""

from __future__ import annotations

import argparse
import os
import re
import shutil
import subprocess
import sys
import tempfile
import time
from collections import Counter
from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path

SAMPLE_SECONDS = 0.02
STORE = "the store"
MAIN = "main process"
INSIDE = "inside.py"
CLIENTS = "clients"
FORWARDER = "packet forwarder"
PATTERN_BY_PROGRAM = {
    MAIN: r"-m rashomon (explore|run)",
    "worker processes": r"search\.worker_processes",
    "strace": r"^strace ",
    INSIDE: r'\binside\b.* \{"network"',
    CLIENTS: r"executables/clients\.py",
    FORWARDER: r"\b(wire|shared_localhost)\b.* \{",
    "call server": r"harness\.call_server",
    "guard": r"clusters\.guard",
}


@dataclass
class Process:
    parent: Process | None
    command: str = ""
    is_replica: bool = False
    """Whether the output goes to a replica's log."""
    seconds: float = 0.0

    @property
    def program(self) -> str:
        for program, pattern in PATTERN_BY_PROGRAM.items():
            if re.search(pattern, self.command, re.DOTALL):
                return program
        if self.is_replica:
            return STORE
        inherited = self.parent.program if self.parent else MAIN
        return {MAIN: "other programs", INSIDE: "scripts"}.get(inherited, inherited)


class ProcessTree:
    """Follows the descendants of a process."""

    def __init__(self, root: int) -> None:
        self.descendants: list[Process] = []
        self._running = {root: Process(None)}
        self._seen = {root}

    def sample(self) -> None:
        pids = {int(entry.name) for entry in os.scandir("/proc") if entry.name.isdigit()}
        for pid in sorted(pids - self._seen):
            with suppress(OSError):
                self._add_if_descendant(pid)
        self._seen = pids
        self._running = {pid: process for pid, process in self._running.items() if pid in pids}
        for pid, process in self._running.items():
            with suppress(OSError):
                _update(process, pid)

    def _add_if_descendant(self, pid: int) -> None:
        parent_pid = int(Path(f"/proc/{pid}/stat").read_bytes().rpartition(b")")[2].split()[1])
        if parent := self._running.get(parent_pid):
            self._running[pid] = Process(parent, parent.command, parent.is_replica)
            self.descendants.append(self._running[pid])


def _update(process: Process, pid: int) -> None:
    seconds = time.clock_gettime(~pid << 3 | 2)  # the ID that clock_getcpuclockid(3) returns
    if seconds == process.seconds:
        return
    process.seconds = seconds
    command = os.fsdecode(Path(f"/proc/{pid}/cmdline").read_bytes()).replace("\0", " ")
    if command and command != process.command:
        process.command = command
        process.is_replica |= Path(f"/proc/{pid}/fd/1").readlink().match("n[0-9]*.log")


def measure(arguments: list[str], checkout: Path, directory: Path) -> tuple[list[Process], float]:
    """Run a search, and return its processes and its total CPU seconds. Its output goes to `log.txt`."""
    (directory / "tmp").mkdir()  # Rashomon remembers a checked client there
    environment = {**os.environ, "PYTHONPATH": str(checkout), "TMPDIR": str(directory / "tmp"), "LC_NUMERIC": "C"}
    command = ["perf", "stat", "-x,", "-e", "task-clock", "-o", "total.csv"]
    command += [sys.executable, "-m", "rashomon", "explore", *arguments]
    with (directory / "log.txt").open("w") as log:
        search = subprocess.Popen(command, cwd=directory, env=environment, stdout=log, stderr=log)
    tree = ProcessTree(search.pid)
    while search.poll() is None:
        tree.sample()
        time.sleep(SAMPLE_SECONDS)
    if not any(process.program == STORE for process in tree.descendants):
        sys.exit(f"no replica has run:\n{(directory / 'log.txt').read_text('utf-8')}")
    count, unit = re.findall(r"([\d.]+),(\w*),task-clock", (directory / "total.csv").read_text("utf-8"))[0]
    return tree.descendants, float(count) / (1e3 if unit == "msec" else 1e9)


def print_table(processes: list[Process], total: float) -> None:
    counts = Counter(process.program for process in processes)
    seconds_by_program = dict.fromkeys(counts, 0.0)
    for process in processes:
        seconds_by_program[process.program] += process.seconds
    sampled = sum(seconds_by_program.values())
    total = max(total, sampled)
    seconds_by_program["between readings"] = total - sampled
    print(f"{'program':<20}{'processes':>10}{'CPU seconds':>13}{'share':>8}")
    for program, seconds in sorted(seconds_by_program.items(), key=lambda row: -row[1]):
        print(f"{program:<20}{counts[program] or '':>10}{seconds:>13.1f}{seconds / total:>8.1%}")
    print(f"Rashomon's share: {1 - seconds_by_program[STORE] / total:.1%} of {total:.1f} CPU seconds")


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("system", help="a built-in system, a description or a campaign")
    parser.add_argument("--seed", default="1")
    parser.add_argument("--checkout", type=Path, default=Path(__file__).parents[1], help="the version to measure")
    options, search_options = parser.parse_known_args()
    if not shutil.which("perf"):
        sys.exit("this benchmark needs `perf`: install it, for example from the Debian package linux-perf")
    system = str(Path(options.system).resolve()) if Path(options.system).is_file() else options.system
    directory = Path(tempfile.mkdtemp(prefix="search-cpu-"))
    directory.chmod(0o755)  # some servers run as another user
    print(f"runs and log: {directory}", flush=True)
    began = time.monotonic()
    print_table(*measure([system, "--seed", options.seed, *search_options], options.checkout.resolve(), directory))
    runs = len(list(directory.rglob("results.json")))
    print(f"{runs} stored runs in {time.monotonic() - began:.0f} s")


if __name__ == "__main__":
    main()
