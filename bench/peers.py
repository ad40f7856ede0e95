"""Compares Rashomon's linearizability checker with other public checkers, on the same histories.

    python bench/peers.py --porcupine ../porcupine --polylin ../PolyLin --fptlin ../fptlin
    python bench/peers.py --porcupine ../porcupine --models queue,stack --full

Pass the paths of your checkouts of the other checkers; the script downloads nothing. Each checker is built in a
temporary directory. Porcupine needs Go, and the others need g++. Without paths, only Rashomon's checker is measured.

Each history has a single key, and every client always has an operation pending. The history is checked twice: as
generated (linearizable), and with one wrong result near its end. The table shows the CPU seconds of the check. The
times of PolyLin and fptlin also include reading the history. All columns measure only the verdict, except `findings`,
which checks the second history again and also finds the operations that prove the violation. Instead of a time, a cell
can show:

    > 8       no verdict within this many CPU seconds (`--seconds`)
    memory    the checker needed more than 4 GB
    wrong     the checker returned the wrong verdict
    -         the checker does not support this kind of history
"""

from __future__ import annotations

import argparse
import json
import os
import platform
import random
import resource
import shutil
import subprocess
import sys
import tempfile
import time
from collections.abc import Iterator, Sequence
from itertools import count
from operator import attrgetter
from pathlib import Path
from typing import Any, NamedTuple

sys.path.insert(0, str(Path(__file__).resolve().parent.parent))

from msgspec.structs import replace

from bench.checker import in_new_process
from rashomon.checking.checkers.checker import Limits
from rashomon.checking.checkers.linearizable import Linearizable
from rashomon.checking.checkers.linearizable.algorithms import algorithms_of
from rashomon.checking.checkers.linearizable.explain import findings  # noqa: F401  (else the first finding would import it)
from rashomon.checking.checkers.linearizable.explain.explainer import explainer_of
from rashomon.checking.checkers.models import MODELS
from rashomon.checking.history.operations import HistoryOperation, PairedOperations, end_of, precedes
from tests.support.brute import operation

FEW = 5
FIRST_MARKER = 10
"""Values from this number upward are markers: they are written only once, even in histories that have few values."""
MEMORY_MB = 4096
Measurement = tuple[bool | None, float | str]
"""A pair of the verdict (True if linearizable) and the CPU seconds, or of None and the reason why there is no verdict."""


class Row(NamedTuple):
    model: str
    values: int | None
    """The number of different values, or None if each value is written only once."""
    operations: int
    clients: int
    crashed: float
    """The fraction of operations with an unknown outcome."""


ROWS = [
    Row("register", None, 1_000, 5, 0),
    Row("register", None, 1_000, 25, 0),
    Row("register", None, 10_000, 5, 0.01),
    Row("register", None, 100_000, 25, 0.01),
    Row("register", FEW, 1_000, 5, 0.01),
    Row("register", FEW, 1_000, 25, 0),
    Row("register", FEW, 10_000, 5, 0.01),
    Row("register", FEW, 100_000, 5, 0.01),
    Row("kv", None, 10_000, 5, 0),
    Row("kv", None, 100_000, 25, 0.01),
    Row("kv", FEW, 1_000, 5, 0.01),
    Row("kv", FEW, 10_000, 5, 0.01),
    Row("queue", None, 1_000, 5, 0),
    Row("queue", None, 100_000, 25, 0),
    Row("queue", FEW, 1_000, 5, 0),
    Row("queue", FEW, 100_000, 5, 0),
    Row("stack", None, 10_000, 25, 0),
    Row("stack", None, 100_000, 25, 0),
    Row("stack", FEW, 400, 5, 0),
    Row("stack", FEW, 1_000, 5, 0),
    Row("set", None, 100_000, 25, 0),
    Row("set", FEW, 10_000, 25, 0.01),
    Row("lock", None, 1_000, 5, 0),
    Row("lock", None, 10_000, 25, 0),
    Row("lock", None, 100_000, 25, 0),
]
LONG_ROWS = [
    Row("register", None, 1_000_000, 25, 0.01),
    Row("kv", None, 1_000_000, 25, 0.01),
    Row("queue", None, 1_000_000, 25, 0),
    Row("stack", None, 1_000_000, 25, 0),
    Row("set", None, 1_000_000, 25, 0),
]


class Service:
    """A single object that all clients share. It generates the clients' operations and executes them."""

    def __init__(self, row: Row, rng: random.Random) -> None:
        self.row = row
        self.rng = rng
        self.held: Any = {"queue": [], "stack": [], "set": set()}.get(row.model)

    def choose(self, number: int, client: int) -> tuple[str, Any]:
        """Return the function name and the argument for the operation with index `number`."""
        model, roll = self.row.model, self.rng.random()
        new = self._value(number)
        if model == "register":
            return ("read", None) if roll < 0.45 else ("write", new) if roll < 0.75 else ("cas", [self.held, new])
        if model == "kv":
            return ("get", None) if roll < 0.45 else ("append" if roll < 0.85 else "put", f"<{new}>")
        if model == "lock":
            return "release" if self.held == client else "acquire", client
        if model == "set":
            if self.row.values is None:
                new = FIRST_MARKER + number // 8 + self.rng.randrange(3)
            elif new >= FIRST_MARKER:
                return "contains" if roll < 0.5 else "add", FIRST_MARKER
            return "contains" if roll < 0.4 else "add" if roll < 0.7 else "remove", new
        put, take = ("enqueue", "dequeue") if model == "queue" else ("push", "pop")
        return (put, new) if roll < (0.55 if len(self.held) < 20 else 0.45) else (take, None)

    def _value(self, number: int) -> int:
        """Return the value for an operation. Some values near the end are unique, so that a wrong result is provably
        wrong.
        """
        few = self.row.values
        share = max(0.02, min(0.5, 500 / self.row.operations))
        is_marker = number > 0.7 * self.row.operations and self.rng.random() < share
        return number + FIRST_MARKER if few is None or is_marker else self.rng.randrange(few)

    def do(self, f: str, value: Any) -> Any:
        held = self.held
        if f in ("read", "get"):
            return held
        if f in ("write", "put", "append"):
            self.held = value if f != "append" or held is None else held + value
        elif f in ("enqueue", "push"):
            held.append(value)
        elif f in ("dequeue", "pop"):
            return held.pop(0 if f == "dequeue" else -1) if held else None
        elif f in ("add", "remove", "contains"):
            is_inside = value in held
            (held.add if f == "add" else held.discard if f == "remove" else bool)(value)
            return is_inside is (f != "add")
        elif f in ("acquire", "release", "cas"):
            expected, new = {"acquire": (None, value), "release": (value, None), "cas": value}[f]
            self.held = new if held == expected else held
            return held == expected
        return None


def linearizable_history(row: Row) -> list[HistoryOperation]:
    """Return a history in which each operation takes effect atomically between its call and its return.

    Half of the operations with an unknown outcome never take effect.
    """
    rng = random.Random(1)
    service, history = Service(row, rng), list[HistoryOperation]()
    names, clock = count(), count()
    client_of = [next(names) for _ in range(row.clients)]
    pending_by_slot: dict[int, HistoryOperation] = {}
    has_result: set[int] = set()
    while len(history) < row.operations or pending_by_slot:
        slot = rng.randrange(row.clients)
        op = pending_by_slot.get(slot)
        if op is not None and slot not in has_result:
            if rng.random() < row.crashed:
                if rng.random() < 0.5:
                    service.do(op.f, op.value)
                client_of[slot] = next(names)
                del pending_by_slot[slot]
            else:
                op.result = service.do(op.f, op.value)
                has_result.add(slot)
            continue
        if op is not None:
            op.type, op.return_ns = "ok", next(clock)
            op.ended = op.return_ns
            has_result.remove(slot)
            del pending_by_slot[slot]
        if len(history) < row.operations:
            f, value = service.choose(len(history), client_of[slot])
            op = pending_by_slot[slot] = operation(client_of[slot], f, value, None, next(clock))
            op.began = op.index = op.call_ns
            history.append(op)
    return history


def with_wrong_result(model: str, history: list[HistoryOperation]) -> list[HistoryOperation]:
    """Return a copy of the history with one wrong result near its end. For queues and stacks, two results are swapped."""
    late = [op for op in history[len(history) * 7 // 10 :] if op.type == "ok"]
    find = {"set": _lost_element, "lock": _second_holder, "queue": _swapped_results, "stack": _swapped_results}.get(
        model, _stale_read
    )
    wrong = next(find(late))
    return [replace(op, result=wrong[op]) if op in wrong else op for op in history]


def _stale_read(late: list[HistoryOperation]) -> Iterator[dict[HistoryOperation, Any]]:
    """Yield changes to results that make a read return a unique value after that value was certainly overwritten."""
    writes = [op for op in late if op.f in ("write", "put")]
    for read in reversed(late):
        overwritten = [op for op in writes if precedes(op, read)] if read.f in ("read", "get") else []
        if overwritten:
            last = max(overwritten, key=attrgetter("began"))
            yield from ({read: op.value} for op in reversed(writes) if _is_marker(op.value) and precedes(op, last))


def _swapped_results(late: list[HistoryOperation]) -> Iterator[dict[HistoryOperation, Any]]:
    """Yield changes to results that make two values leave the queue or stack in the wrong order."""
    put = {op.value: op for op in late if op.f in ("enqueue", "push") and _is_marker(op.value)}
    taken = [op for op in late if op.f in ("dequeue", "pop") and op.result in put]
    for index, second in reversed(list(enumerate(taken))):
        for first in taken[max(0, index - 60) : index]:
            puts = [put[first.result], put[second.result]]
            if first.f == "pop":
                puts.reverse()
            if precedes(first, second) and precedes(*puts) and precedes(puts[1], first):
                yield {first: second.result, second: first.result}


def _lost_element(late: list[HistoryOperation]) -> Iterator[dict[HistoryOperation, Any]]:
    """Yield changes to results that make `contains` miss an element that was added and that no client had begun to remove."""
    for op in reversed(late):
        if op.f == "contains" and op.result:
            same = [other for other in late if other.value == op.value and other.began < end_of(op)]
            was_added = any(other.f == "add" and precedes(other, op) for other in same)
            if _is_marker(op.value) and was_added and not any(other.f == "remove" for other in same):
                yield {op: False}


def _second_holder(late: list[HistoryOperation]) -> Iterator[dict[HistoryOperation, Any]]:
    """Yield changes to results that give a lock two holders.

    Each change turns a failed `acquire` into a success. Another client acquires the lock later, although the first
    client has not released it.
    """
    for failed_acquire in reversed(late):
        if failed_acquire.f == "acquire" and not failed_acquire.result:
            later = [op for op in late if precedes(failed_acquire, op)]
            next_hold = next((op for op in later if op.f == "acquire" and op.result), None)
            until = -1 if next_hold is None else end_of(next_hold)
            if until > 0 and not any(
                op.f == "release" and op.value == failed_acquire.value and op.began < until for op in later
            ):
                yield {failed_acquire: True}


def _is_marker(value: Any) -> bool:
    return int(str(value).strip("<>")) >= FIRST_MARKER


def run_rashomon(history: Sequence[HistoryOperation], model: str, seconds: int, verdict_only: bool) -> Measurement:
    """Check a history with Rashomon's checker. Return the verdict and the CPU seconds."""

    def work() -> dict[str, Any]:
        resource.setrlimit(resource.RLIMIT_CPU, (seconds, seconds + 5))
        for load in (algorithms_of, explainer_of):  # imports are not part of the measurement
            load(MODELS[model]())
        began = time.process_time()
        checker = Linearizable(verdict_only=verdict_only)
        limits = Limits(time_seconds=3600, memory_mb=MEMORY_MB, jobs=1)
        result = checker.check_record(PairedOperations(list(history)), MODELS[model](), limits)
        return {"verdict": result.verdict, "seconds": time.process_time() - began}

    row = in_new_process(work)
    if "verdict" not in row:
        return None, f"> {seconds}" if row["signaled"] else "failed"
    if row["verdict"] == "unknown":
        return None, "memory"
    return row["verdict"] == "valid", row["seconds"]


def run_peer(command: list[str | Path], seconds: int) -> Measurement:
    """Run another checker and return its verdict and CPU seconds.

    The program must print the verdict first. If it then prints a time, that time is used. Otherwise the CPU time of the
    whole process is used.
    """

    def limit() -> None:
        resource.setrlimit(resource.RLIMIT_CPU, (seconds + 2, seconds + 5))  # reading the history takes time, too
        resource.setrlimit(resource.RLIMIT_AS, (MEMORY_MB * 2**20, MEMORY_MB * 2**20))

    before = resource.getrusage(resource.RUSAGE_CHILDREN)
    ran = subprocess.run(command, capture_output=True, text=True, preexec_fn=limit)
    after = resource.getrusage(resource.RUSAGE_CHILDREN)
    used = after.ru_utime + after.ru_stime - before.ru_utime - before.ru_stime
    if ran.returncode:
        return None, f"> {seconds}" if used > seconds else "memory" if "memory" in ran.stderr else "failed"
    verdict, *own = ran.stdout.split()
    used = float(own[0]) if own else used
    return (None, f"> {seconds}") if used > seconds else (verdict == "1", used)


class Porcupine:
    def __init__(self, checkout: Path, directory: Path) -> None:
        self._program, self._history = directory / "porcupine", directory / "porcupine.txt"
        shutil.copy(Path(__file__).with_name("porcupine.go"), directory / "main.go")
        module = "github.com/anishathalye/porcupine"
        (directory / "go.mod").write_text(
            f"module race\ngo 1.18\nrequire {module} v0.0.0\nreplace {module} => {checkout.resolve()}\n"
        )
        offline = {**os.environ, "GOPROXY": "off", "GOFLAGS": "-mod=mod"}
        subprocess.run(["go", "build", "-o", self._program, "main.go"], cwd=directory, env=offline, check=True)

    def check(self, history: Sequence[HistoryOperation], row: Row, seconds: int) -> Measurement:
        with self._history.open("w") as file:
            for op in history:
                expected, value = op.value if op.f == "cas" else (None, op.value)
                returned = -1 if op.ended is None else op.ended
                file.write(
                    f"{op.process} {op.began} {returned} {op.f} {_text(expected)} {_text(value)} {_text(op.result)}\n"
                )
        return run_peer([self._program, row.model, self._history], seconds)


def _text(value: Any) -> str:
    return value if isinstance(value, str) else json.dumps(value)


class Fptlin:
    """Runs fptlin, which is designed for few clients and does not support operations with an unknown outcome."""

    def __init__(self, checkout: Path, directory: Path) -> None:
        self._program, self._history = directory / "fptlin", directory / "fptlin.txt"
        _compile(checkout, "fptlin.cpp", "-std=c++23", self._program)

    def check(self, history: Sequence[HistoryOperation], row: Row, seconds: int) -> Measurement:
        if row.model not in ("queue", "stack") or row.crashed:
            return None, "-"
        names = {"enqueue": "ENQ", "dequeue": "DEQ", "push": "PUSH", "pop": "POP"}
        with self._history.open("w") as file:
            file.write(f"# {row.model}\n")
            for op in history:
                file.write(f"{op.process} {op.began} {op.ended} {names[op.f]} {_number(op)}\n")
        return run_peer([self._program, self._history], seconds)


class PolyLin:
    """Runs PolyLin, which requires unique values and does not support operations with an unknown outcome."""

    def __init__(self, checkout: Path, directory: Path) -> None:
        self._program, self._history = directory / "polylin", directory / "polylin.txt"
        _compile(checkout, "polylin.cpp", "-std=c++20", self._program)

    def check(self, history: Sequence[HistoryOperation], row: Row, seconds: int) -> Measurement:
        if row.model not in ("queue", "stack") or row.crashed or row.values is not None:
            return None, "-"
        names = {"enqueue": "enq", "dequeue": "deq"}
        with self._history.open("w") as file:
            file.write(f"# {row.model}\n")
            for op in history:
                file.write(f"{names.get(op.f, op.f)} {_number(op)} {op.began} {op.ended}\n")
        return run_peer([self._program, self._history], seconds)


def _number(op: HistoryOperation) -> int:
    """Return the value that the operation inserted or removed, or -1 if there was none."""
    value = op.result if op.value is None else op.value
    return -1 if value is None else value


def _compile(checkout: Path, source: str, standard: str, program: Path) -> None:
    command = ["g++", "-O3", "-w", standard, "-I", checkout / "include", checkout / "src" / source, "-o", program]
    subprocess.run(command, check=True)


PEERS = {"porcupine": Porcupine, "polylin": PolyLin, "fptlin": Fptlin}


def print_row(row: Row, peers: Sequence[Porcupine | PolyLin | Fptlin], seconds: int) -> None:
    valid = linearizable_history(row)
    wrong = with_wrong_result(row.model, valid)
    cells = [
        cell(run_rashomon(valid, row.model, seconds, True), True),
        cell(run_rashomon(wrong, row.model, seconds, True), False),
    ]
    cells.append(cell(run_rashomon(wrong, row.model, seconds, False), False))
    for peer in peers:
        cells += [cell(peer.check(valid, row, seconds), True), cell(peer.check(wrong, row, seconds), False)]
    values = "once" if row.values is None else row.values
    label = f"{row.model:9}{values:>6}{row.operations:>11,}{row.clients:>8}{row.crashed:>8.0%}"
    print(label + "".join(f"{text:>10}" for text in cells), flush=True)


def cell(measurement: Measurement, expected: bool) -> str:
    verdict, seconds = measurement
    if isinstance(seconds, str):
        return seconds
    return f"{seconds:.3f}" if verdict is expected else "wrong"


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    for name in PEERS:
        parser.add_argument(f"--{name}", type=Path, metavar="DIR", help=f"path to a checkout of {name}")
    parser.add_argument(
        "--models", type=lambda text: text.split(","), help="measure only these models, separated by commas"
    )
    parser.add_argument("--full", action="store_true", help="also measure histories of a million operations")
    parser.add_argument(
        "--seconds", type=int, default=8, help="limit in CPU seconds for each check (default: %(default)s)"
    )
    chosen = parser.parse_args()
    print(f"Python {platform.python_version()}, load {os.getloadavg()[0]:.1f}\n")
    with tempfile.TemporaryDirectory() as directory:
        checkouts = {name: getattr(chosen, name) for name in PEERS if getattr(chosen, name) is not None}
        peers = [PEERS[name](checkout, Path(directory)) for name, checkout in checkouts.items()]
        print(" " * 42 + f"{'rashomon':>30}" + "".join(f"{name:>20}" for name in checkouts))
        header = f"{'model':9}{'values':>6}{'operations':>11}{'clients':>8}{'crashed':>8}"
        print(
            header + f"{'valid':>10}{'violation':>10}{'findings':>10}" + f"{'valid':>10}{'violation':>10}" * len(peers)
        )
        for row in [*ROWS, *(LONG_ROWS if chosen.full else [])]:
            if chosen.models is None or row.model in chosen.models:
                print_row(row, peers, chosen.seconds)


if __name__ == "__main__":
    main()
