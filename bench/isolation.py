"""Measures the transaction isolation checker. If `adya` (crates.io) is installed, it is measured on the same file.

The first table uses generated list-append histories with 50 clients, up to four steps per transaction, 1 to 256 appends
per key, and 1% unknown outcomes. One history is strictly serializable, and the other has a single read skew at its end.
The goal for 1,000,000 transactions is 60 CPU seconds and 3 GB in total, and 15 CPU seconds excluding the time to read
the file. The goal for 100,000 transactions is at most twice the CPU time of `adya`, and no more memory than `adya`.

The second table uses register histories with blind writes, checked within the default limits. The goal is to check
20,000 transactions of a serial database with 10 keys in under 20 CPU seconds and 1,024 MB.

    python bench/isolation.py [transactions] [--only lists|registers]
    cargo install adya --no-default-features    # omitting the database drivers cuts the build from hours to minutes
"""

from __future__ import annotations

import argparse
import heapq
import json
import os
import random
import shutil
import subprocess
import sys
import tempfile
import time
from collections.abc import Iterator
from pathlib import Path
from typing import Any

from rich.console import Console
from rich.table import Table

sys.path.insert(0, str(Path(__file__).resolve().parent.parent))

from rashomon import check
from rashomon.checking.checkers.checker import Limits
from rashomon.checking.checkers.isolation.recorder import read_file
from rashomon.checking.checkers.isolation.report import check_transactions
from rashomon.checking.history.formats import open_history
from tests.support.register_transactions import register_history, with_stale_read, with_write_skew

CLIENTS = 50
OPEN_KEYS = 10


def events(transactions: int, seed: int, has_skew: bool) -> Iterator[dict[str, Any]]:
    """Yield a list-append history in Elle's format. Each transaction takes effect atomically between its call and return."""
    rng = random.Random(seed)
    lists: dict[int, list[int]] = {}
    left = {key: 1 << rng.randrange(9) for key in range(OPEN_KEYS)}
    """The number of appends that each key has yet to receive before a new key replaces it."""
    keys = list(left)
    value, processes, begun = 0, list(range(CLIENTS)), 0
    schedule = [(rng.random(), client, "invoke", []) for client in range(CLIENTS)]
    heapq.heapify(schedule)
    while schedule:
        now, client, kind, steps = heapq.heappop(schedule)
        event = {"type": kind, "process": processes[client], "f": "txn", "value": steps}
        if kind == "invoke":
            if begun == transactions:
                continue
            begun += 1
            for _ in range(rng.randint(1, 4)):
                slot = rng.randrange(OPEN_KEYS)
                key = keys[slot]
                if rng.random() < 0.5:
                    steps.append(["r", key, None])
                    continue
                value += 1
                steps.append(["append", key, value])
                left[key] -= 1
                if not left[key]:
                    keys[slot] = len(left)
                    left[keys[slot]] = 1 << rng.randrange(9)
            yield event
            heapq.heappush(schedule, (now + rng.expovariate(1), client, "apply", steps))
        elif kind == "apply":
            done = []
            for f, key, element in steps:
                held = lists.setdefault(key, [])
                if f == "append":
                    held.append(element)
                done.append([f, key, list(held) if f == "r" else element])
            is_unknown = rng.random() < 0.01
            outcome = ("info", steps) if is_unknown else ("ok", done)
            heapq.heappush(schedule, (now + rng.expovariate(1), client, *outcome))
        else:
            yield event
            if kind == "info":
                processes[client] += CLIENTS
            heapq.heappush(schedule, (now + rng.expovariate(1), client, "invoke", []))
    if has_skew:
        first_key, second_key = len(left), len(left) + 1
        write = [["append", first_key, value + 1], ["append", second_key, value + 2]]
        read_request, read = (
            [["r", first_key, None], ["r", second_key, None]],
            [["r", first_key, [value + 1]], ["r", second_key, []]],
        )
        for kind, process, steps in (
            ("invoke", -1, write),
            ("invoke", -2, read_request),
            ("ok", -2, read),
            ("ok", -1, write),
        ):
            yield {"type": kind, "process": process, "f": "txn", "value": steps}


def measure(command: list[str]) -> tuple[float, int, str]:
    """Run a command and return its CPU seconds, its peak memory in MB, and its output."""
    process = subprocess.Popen(command, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True)
    assert process.stdout is not None
    output = process.stdout.read()
    _, _, usage = os.wait4(process.pid, 0)
    process.returncode = 0
    return usage.ru_utime + usage.ru_stime, usage.ru_maxrss // 1024, output


def time_check(file: Path) -> None:
    """Check a history. Print the CPU seconds, excluding reading the file, and the strongest models that the history
    satisfies.
    """
    history = read_file(open_history(file), lambda count: None)
    began = time.process_time()
    result = check_transactions(history, "isolation", Limits(time_seconds=600, memory_mb=8000))
    print(json.dumps([time.process_time() - began, " and ".join(result.statistics["strongest"])]))


def measure_blind_writes() -> None:
    """Print the time and memory needed to check register histories, including starting Python and reading the file."""
    serial = register_history("serial", 20_000, 10)
    all_models = ("isolation", "strict-serializable", "serializable", "snapshot-isolation")
    cases = [
        ("serial: 20,000 on 10 keys", lambda: serial, all_models),
        ("serial: 5,000 on 1 key", lambda: register_history("serial", 5000, 1), all_models),
        ("serial: 20,000, 50 clients", lambda: register_history("serial", 20_000, 10, clients=50), all_models[:1]),
        ("serial: 100,000 on 10 keys", lambda: register_history("serial", 100_000, 10), all_models[:1]),
        ("20,000, one stale read", lambda: with_stale_read(serial), ("isolation", "read-committed")),
        ("20,000, one write skew", lambda: with_write_skew(serial), ("isolation", "read-committed")),
        ("snapshot isolation: 20,000", lambda: register_history("snapshot", 20_000, 10), all_models[:1]),
        ("two replicas: 17,000", lambda: register_history("replicated", 17_000, 10, rotates_keys=True), all_models[:1]),
    ]
    table = Table(title="blind writes")
    for column in ("history", "--model", "CPU", "memory", "verdict"):
        table.add_column(column, justify="right" if column in ("CPU", "memory") else "left")
    with tempfile.TemporaryDirectory() as directory:
        file = Path(directory) / "history.jsonl"
        for name, generate, models in cases:
            file.write_text("".join(f"{json.dumps(event)}\n" for event in generate()))
            for model in models:
                seconds, _, output = measure([sys.executable, __file__, "--check", str(file), "--model", model])
                table.add_row(name, model, f"{seconds:.1f} s", *json.loads(output))
    Console(width=130).print(table)


def check_with_default_limits(file: Path, model: str) -> None:
    """Check a history. Print the peak memory, the verdict, and the strongest models that the history satisfies."""
    result = check(file, model)
    # The peak that `wait4` reports would include the memory that the parent held when it forked.
    peak = next(line for line in Path("/proc/self/status").read_text().splitlines() if line.startswith("VmHWM"))
    verdict = ", ".join([result.verdict, *result.statistics.get("strongest", [])])
    print(json.dumps([f"{int(peak.split()[1]) // 1024:,} MB", verdict]))


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument(
        "transactions",
        type=int,
        nargs="?",
        default=100_000,
        help="number of list-append transactions (default: %(default)s)",
    )
    parser.add_argument("--only", choices=["lists", "registers"], help="print only one of the two tables")
    parser.add_argument("--time-check", type=Path, help=argparse.SUPPRESS)
    parser.add_argument("--check", type=Path, help=argparse.SUPPRESS)
    parser.add_argument("--model", help=argparse.SUPPRESS)
    options = parser.parse_args()
    if options.time_check is not None:
        time_check(options.time_check)
    elif options.check is not None:
        check_with_default_limits(options.check, options.model)
    else:
        if options.only != "registers":
            measure_lists(options.transactions)
        if options.only != "lists":
            measure_blind_writes()


def measure_lists(count: int) -> None:
    """Print the time and memory needed to check `count` list-append transactions, compared with `adya`."""
    table = Table(title=f"{count:,} transactions")
    for column in ("history", "checker", "CPU", "excluding reading", "memory", "verdict"):
        table.add_column(column, justify="left" if column in ("history", "checker", "verdict") else "right")
    with tempfile.TemporaryDirectory() as directory:
        for name in ("valid", "read skew"):
            file = Path(directory) / "history.jsonl"
            with file.open("w") as out:
                for event in events(count, 1, name != "valid"):
                    out.write(json.dumps(event, separators=(",", ":")) + "\n")
            size = f"{name}, {file.stat().st_size / 2**20:,.0f} MB"
            seconds, memory, output = measure([sys.executable, __file__, "--time-check", str(file)])
            check_seconds, strongest = json.loads(output)
            table.add_row(size, "rashomon", f"{seconds:.1f} s", f"{check_seconds:.1f} s", f"{memory:,} MB", strongest)
            if adya := shutil.which("adya"):
                peer_seconds, memory, output = measure([adya, "check", str(file)])
                fits = "strict-serializable" if output.splitlines()[0].endswith("true") else "not strict-serializable"
                table.add_row("", "adya", f"{peer_seconds:.1f} s", "", f"{memory:,} MB", fits)
                table.add_row("", "ratio", f"{seconds / peer_seconds:.2f}")
    Console(width=110).print(table)


if __name__ == "__main__":
    main()
