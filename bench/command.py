"""Measures the `rashomon check` command from start to exit, on a history of two operations and on a long history.

    python bench/command.py                             measure this checkout
    python bench/command.py --against ../old-checkout   alternate between this checkout and another
    python bench/command.py --history history.jsonl --against ../old-checkout
    python bench/command.py --long-list --against ../old-checkout
    python bench/command.py --start-up --against ../old-checkout

The long history has 25 clients that use a single register. Each value is written once, and 1% of the operations have an
unknown outcome. With --long-list, the benchmark checks transactions on a single long list instead, which must need far less
memory than the size of its file. bench/scaling.py measures the other models and formats.

With --start-up, the benchmark measures commands that have little work to do: `check` of small files, and `fault`,
`status` and `heal` on a local cluster of three replicas. The goal for each is 0.4 CPU seconds.

Each row shows the median CPU seconds, the peak memory, and the ratio of this checkout's CPU time to that of the other
checkout. Both checkouts run with the current Python interpreter and its packages.
"""

from __future__ import annotations

import argparse
import os
import statistics
import subprocess
import sys
import tempfile
from collections.abc import Iterator
from pathlib import Path
from typing import Any

sys.path.insert(0, str(Path(__file__).resolve().parent.parent))

from bench.isolation import events as list_append_events
from rashomon.checking.history.formats import events_of, write_history
from rashomon.checking.history.operations import PairedOperations
from tests.support.long_histories import RegisterMachine, long_history

ROOT = Path(__file__).resolve().parent.parent
LONG_LIST_TRANSACTIONS = 3000
PROGRAM = """
import sys
from rashomon.__main__ import main  # unlike the module that defines it, this name is the same in every checkout
try:
    main(sys.argv[1:])
finally:
    peak = next(line for line in open("/proc/self/status") if line.startswith("VmHWM:"))
    print(int(peak.split()[1]) // 1024, file=sys.stderr)
"""


def measure(checkout: Path, arguments: list[str], directory: Path) -> tuple[float, int]:
    """Run a command in `directory`. Return its CPU seconds, and its peak memory in MB."""
    before, environment = os.times(), {**os.environ, "PYTHONPATH": str(checkout)}
    command = [sys.executable, "-P", "-c", PROGRAM, *arguments]
    ran = subprocess.run(command, cwd=directory, env=environment, capture_output=True, text=True)
    after = os.times()
    if ran.returncode:
        raise SystemExit(f"{checkout}: {ran.stdout or ran.stderr}")
    used = after.children_user + after.children_system - before.children_user - before.children_system
    return used, int(ran.stderr.split()[-1])


def print_rows(commands: dict[str, list[str]], directory: Path, checkouts: list[Path], rounds: int) -> None:
    """Print a row for each named command. In every round, each checkout runs the commands in the given order."""
    _, *measured = [
        [{name: measure(checkout, command, directory) for name, command in commands.items()} for checkout in checkouts]
        for _ in range(1 + rounds)
    ]
    for name in commands:
        medians = [statistics.median(results[name][0] for results in column) for column in zip(*measured, strict=True)]
        cells = [
            f"{seconds:>8.2f} s {first[name][1]:>5} MB" for seconds, first in zip(medians, measured[0], strict=True)
        ]
        ratio = f"  {medians[0] / medians[1]:.2f} times the CPU time" if len(medians) > 1 else ""
        print(f"{name:<30}{''.join(cells)}{ratio}", flush=True)


def print_row(name: str, history: Path, checkouts: list[Path], rounds: int) -> None:
    print_rows({name: ["check", "--time-limit", "3600", str(history)]}, ROOT, checkouts, rounds)


def print_start_up_rows(directory: Path, checkouts: list[Path], rounds: int) -> None:
    write_history(list_append_events(20, 1, False), directory / "short.jsonl", "jsonl")
    commands = ("check short.csv", "check short.jsonl", "fault partition --target n1", "status", "heal")
    measure(ROOT, ["up", "raft", "--cluster", "local", "--replicas", "3"], directory)
    try:
        print_rows({command: command.split() for command in commands}, directory, checkouts, rounds)
    finally:
        measure(ROOT, ["down", "--cluster", "local"], directory)


def long_list_events(transactions: int) -> Iterator[dict[str, Any]]:
    """Yield a history in which every transaction appends ten values to the same list, and reads it."""
    elements: list[int] = []
    for _ in range(transactions):
        appends = [["append", 0, len(elements) + number] for number in range(10)]
        elements += [value for _, _, value in appends]
        yield {"type": "invoke", "process": 0, "f": "txn", "value": [*appends, ["r", 0, None]]}
        yield {"type": "ok", "process": 0, "f": "txn", "value": [*appends, ["r", 0, elements]]}


def print_long_list_row(file: Path, checkouts: list[Path], rounds: int) -> None:
    events = enumerate(long_list_events(LONG_LIST_TRANSACTIONS))
    write_history(({"index": index, "time": 1000 * index, **event} for index, event in events), file, "jsonl")
    print_row(f"one long list, {file.stat().st_size / 2**20:.0f} MB", file, checkouts, rounds)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--against", type=Path, metavar="DIR", help="another checkout of this project to compare with")
    parser.add_argument(
        "--history", type=Path, metavar="FILE", help="a valid history to use instead of a generated history"
    )
    parser.add_argument("--operations", type=int, default=100_000, help="number of operations to generate")
    parser.add_argument("--long-list", action="store_true", help="measure transactions on one long list")
    parser.add_argument("--start-up", action="store_true", help="measure commands that have little work to do")
    parser.add_argument("--rounds", type=int, default=3, help="number of measurements per row (default: %(default)s)")
    chosen = parser.parse_args()
    checkouts = [ROOT, *([chosen.against.resolve()] if chosen.against else [])]
    with tempfile.TemporaryDirectory() as directory:
        # A checkout without cached bytecode would be charged for compiling it. So all checkouts use a new cache, which
        # an uncounted first run fills.
        os.environ.pop("PYTHONDONTWRITEBYTECODE", None)
        os.environ["PYTHONPYCACHEPREFIX"] = str(Path(directory, "bytecode"))
        if chosen.long_list:
            print_long_list_row(Path(directory, "list.jsonl"), checkouts, chosen.rounds)
            return
        short, long = Path(directory, "short.csv"), chosen.history and chosen.history.resolve()
        short.write_text("f,value,result,call,return\nwrite,5,,0,1\nread,,5,2,3\n")
        if chosen.start_up:
            print_start_up_rows(Path(directory), checkouts, chosen.rounds)
            return
        if long is None:
            long = Path(directory, "long.jsonl")
            operations = long_history(RegisterMachine(), chosen.operations, 25, 0.01)
            write_history(events_of(PairedOperations(operations)), long, "jsonl")
        print_row("two operations", short, checkouts, chosen.rounds)
        print_row("a long history", long, checkouts, chosen.rounds)


if __name__ == "__main__":
    main()
