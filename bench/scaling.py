"""Measures each model, format and feature at a usual size and at ten times that, as a whole command.

    python bench/scaling.py                      all cases
    python bench/scaling.py causal format/       only the cases whose name contains one of these texts
    python bench/scaling.py --scale 5 register   larger inputs, next to which the start-up time matters less
    python bench/scaling.py --list

A row has the CPU seconds and the peak MB at both sizes, and their ratios. The CPU time includes child processes, and the
memory is that of the largest process. Every exit code is verified. The limits of the ratios are:

    CPU, memory   13   ten times the input, compared with the usual size
    proof          1   a violation with its proof, compared with twice the time of --verdict-only plus a second
    format         2   a format, compared with the fastest format of the same history
    limit          1   the wall time with --time-limit 1, compared with that for 20 operations plus 1.5 seconds

The cases that are marked `NP` need a search for an NP-complete problem, so no limit applies to their growth. The exit code
is 1 if a verdict is wrong or a limit is exceeded.
"""

from __future__ import annotations

import argparse
import json
import os
import shutil
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable, Iterator
from dataclasses import dataclass, replace
from functools import partial
from pathlib import Path
from typing import Any, NamedTuple

sys.path.insert(0, str(Path(__file__).resolve().parent.parent))

from bench import scaling_inputs as inputs
from bench.scaling_inputs import Service, Shape
from rashomon.checking.history.formats import write_history

ROOT = Path(__file__).resolve().parent.parent
LIMIT_BY_RATIO = {"CPU": 13, "memory": 13, "proof": 1, "format": 2, "limit": 1}
OPERATIONS = 3000
RASHOMON = ["-m", "rashomon"]
LAUNCHER = """
import os, sys
quiet = [(os.POSIX_SPAWN_DUP2, 2, 1)]
_, status, usage = os.wait4(os.posix_spawn(sys.executable, [sys.executable, *sys.argv[1:]], os.environ, file_actions=quiet), 0)
print(os.waitstatus_to_exitcode(status), usage.ru_utime + usage.ru_stime, usage.ru_maxrss / 1024)
"""
"""A process inherits the peak memory of its parent, so a small process starts each command."""

PLAIN = Shape()
CROWD = Shape(clients=20, timeouts=0.05)
MANY_KEYS = Shape(clients=25, operations_per_key=50, timeouts=0.02)
EARLY = Shape(clients=10, keys=4, timeouts=0.02, failure=0.1)
LATE = Shape(timeouts=0.01, failure=0.9, lost=0.02)
OFTEN = Shape(operations_per_key=200, failure=0.01, failure_interval=300)
STALE = Shape(clients=8, keys=4, timeouts=0.05, failure=0.5, is_only_stale=True)
SHAPES = {
    "plain": PLAIN,
    "crowd": CROWD,
    "many-keys": MANY_KEYS,
    "early": EARLY,
    "late": LATE,
    "often": OFTEN,
    "stale": STALE,
    "stale-many-keys": replace(STALE, operations_per_key=20),
}


class Subject(NamedTuple):
    """A service, the options that check it, and the names of its shapes."""

    service: type[Service]
    options: str
    shapes: str
    is_np_complete: bool = False


SUBJECTS = {
    "register": Subject(inputs.CasRegister, "--model register", "crowd many-keys early late often"),
    "register-five-values": Subject(inputs.FewValues, "--model register", "crowd late", True),
    "register-deletes": Subject(inputs.DeletedRegister, "--model register", "many-keys early", True),
    "kv": Subject(inputs.KeyValue, "--model kv", "crowd late"),
    "write-once": Subject(inputs.WriteOnce, "--model write-once", "many-keys late"),
    "counter": Subject(inputs.Counter, "--model counter", "crowd late"),
    "counter-amounts": Subject(inputs.MixedCounter, "--model counter", "plain often", True),
    "set": Subject(inputs.Set, "--model set", "crowd late"),
    "set-removes": Subject(inputs.Membership, "--model set", "crowd often"),
    "queue": Subject(inputs.Queue, "--model queue", "crowd late"),
    "stack": Subject(inputs.Stack, "--model stack", "crowd often"),
    "lock": Subject(inputs.Lock, "--model lock", "crowd late"),
    "log": Subject(inputs.Log, "--model log", "many-keys late"),
    "auction": Subject(inputs.Auction, "--model auction", "many-keys early", True),
    "mailbox": Subject(inputs.Mailbox, "--model mailbox", "crowd late"),
    "transactions": Subject(inputs.ListAppend, "--model transactions", "plain", True),
    "revisions": Subject(inputs.Revisions, "--model revisions", "crowd late"),
    "eventual-set": Subject(inputs.EventualSet, "--model eventual-set", "crowd early"),
    "eventual-counter": Subject(inputs.EventualCounter, "--model eventual-counter", "crowd late"),
    "records": Subject(inputs.Records, "--model records", "many-keys late"),
    "bank": Subject(inputs.Bank, "--model bank", "crowd early"),
    "echo": Subject(inputs.Echo, "--model echo", "crowd often"),
    "unique-ids": Subject(inputs.UniqueIds, "--model unique-ids", "crowd late"),
    "kafka": Subject(inputs.Kafka, "--model kafka", "many-keys late"),
    "causal": Subject(inputs.Register, "--consistency causal", "stale stale-many-keys late"),
    "list-append": Subject(inputs.ListAppend, "--model strict-serializable", "crowd late"),
    "read-then-write": Subject(inputs.ReadThenWrite, "--model serializable", "crowd often"),
    "blind-writes": Subject(inputs.BlindWrites, "--model strict-serializable", "plain early", True),
}
FORMATS_BY_SUBJECT = {
    "register": ("jsonl", "rows", "csv", "edn", "nested-edn", "jepsen-log"),
    "kv": ("jsonl", "porcupine"),
    "list-append": ("jsonl", "csv", "edn", "nested-edn", "jepsen-log"),
}


class Usage(NamedTuple):
    seconds: float
    megabytes: float
    wall_seconds: float


class WrongOutcome(Exception):
    """A command has ended with an unexpected exit code."""


def measure(directory: Path, arguments: list[str], exit_codes: tuple[int, ...] = (0,)) -> Usage:
    """Run Python with these arguments in `directory`."""
    began = time.monotonic()
    command = [sys.executable, "-S", "-c", LAUNCHER, *arguments]
    environment = {**os.environ, "PYTHONPATH": str(ROOT)}
    ran = subprocess.run(command, cwd=directory, env=environment, capture_output=True, text=True, check=True)
    exit_code, seconds, megabytes = ran.stdout.split()
    if int(exit_code) not in exit_codes or "Traceback" in ran.stderr:
        raise WrongOutcome(f"exit code {exit_code}: {ran.stderr[-600:]}")
    return Usage(float(seconds), float(megabytes), time.monotonic() - began)


def rashomon(directory: Path, command: str, exit_codes: tuple[int, ...] = (0,)) -> Usage:
    return measure(directory, [*RASHOMON, *command.split()], exit_codes)


def feature(directory: Path, name: str, argument: object, exit_codes: tuple[int, ...] = (0,)) -> Usage:
    return measure(directory, ["-m", "bench.scaling_features", name, str(argument)], exit_codes)


@dataclass
class Case:
    name: str
    size: int
    run: Callable[[Path, int], Usage]
    """Prepares an input of the given size in the directory, and measures a command on it."""
    verdict_only: Callable[[Path, int], Usage] | None = None
    format_group: str = ""
    has_time_limit: bool = False
    is_np_complete: bool = False


# ---- histories


def history_file(directory: Path, subject: str, shape: str, size: int, format: str = "jsonl") -> str:
    """Write a history unless it exists, and return the name of its file."""
    path = directory / f"{subject}-{shape}-{size}.{format}"
    if path.exists():
        return path.name
    events = inputs.history(SUBJECTS[subject].service, SHAPES[shape], size)
    if format == "rows":
        path.write_text("".join(f"{json.dumps(row)}\n" for row in inputs.rows(events)))
    else:
        write_history(events, path, format.removeprefix("nested-"))
    if format == "nested-edn":
        path.write_text(path.read_text().replace("}\n", ', :debug {:node "n1", :tags #{:a :b}}}\n'))
    return path.name


def check(subject: str, shape: str, options: str, directory: Path, size: int, format: str = "jsonl") -> Usage:
    file = history_file(directory, subject, shape, size, format)
    is_violated = SHAPES[shape].failure is not None and not SHAPES[shape].is_only_stale
    exit_codes = (int(is_violated), 2) if "--time-limit" in options else (int(is_violated),)
    return rashomon(directory, f"check {file} {SUBJECTS[subject].options} {options}", exit_codes)


def convert(format: str, directory: Path, size: int) -> Usage:
    (directory / "converted").unlink(missing_ok=True)
    source = history_file(directory, "register", "plain", size, "edn" if format == "jsonl" else "jsonl")
    return rashomon(directory, f"convert {source} converted --to {format}")


def python_api(subject: str, directory: Path, size: int) -> Usage:
    return feature(directory, "check_list", history_file(directory, subject, "late", size), (1,))


def history_cases() -> Iterator[Case]:
    for name, subject in SUBJECTS.items():
        for shape in subject.shapes.split():
            case = Case(f"check/{name}/{shape}", OPERATIONS, partial(check, name, shape, ""))
            case.is_np_complete = subject.is_np_complete
            if SHAPES[shape].failure is not None and not SHAPES[shape].is_only_stale:
                case.verdict_only = partial(check, name, shape, "--verdict-only")
            yield case
    for name, formats in FORMATS_BY_SUBJECT.items():
        for format in formats:
            run = partial(check, name, "plain", "", format=format)
            yield Case(f"format/{name}/{format}", OPERATIONS, run, format_group=name)
    for name in ("register", "list-append"):
        yield Case(f"html/{name}", OPERATIONS, partial(check, name, "late", "--html report.html"))
        yield Case(f"api/{name}", OPERATIONS, partial(python_api, name))
    for format in ("jsonl", "csv", "edn", "jepsen-log"):
        yield Case(f"convert/{format}", OPERATIONS, partial(convert, format))
    for name, size, run in (
        ("reading", 4 * OPERATIONS, partial(check, "list-append", "plain", "--time-limit 1", format="nested-edn")),
        ("search", OPERATIONS, partial(check, "transactions", "crowd", "--time-limit 1")),
        ("proof", OPERATIONS, partial(check, "auction", "late", "--time-limit 1")),
        ("html", 3 * OPERATIONS, partial(check, "register", "late", "--time-limit 1 --html report.html")),
    ):
        yield Case(f"limit/{name}", size, run, has_time_limit=True)


# ---- runs

RAFT = {"cluster": "simulated", "systems": "raft", "clients": {"rate_per_second": 100}, "faults": "partition"}
LOSSY = {
    "cluster": "simulated",
    "systems": {"primary-backup": {"replication": "async", "replication_interval_seconds": 0.7}},
    "workloads": {"register": {"cas": 0}},
    "clients": {"concurrency": 4, "rate_per_second": 100},
}
ACCEPT = [
    {"lost_before": "takeover", "within_seconds": 5, "reason": "Replication is asynchronous."},
    {"stale_seconds": 5, "reason": "Replication is asynchronous."},
]


def campaign_file(directory: Path, name: str, keys: dict[str, Any]) -> str:
    (directory / f"{name}.yaml").write_text(json.dumps({"name": name, **keys}))
    return f"{name}.yaml"


def simulated_run(directory: Path, seconds: int) -> Usage:
    file = campaign_file(directory, "raft", RAFT)
    return rashomon(directory, f"run {file} --seed 1 --duration {seconds} --results raft-{seconds}")


def saved_run(directory: Path, seconds: int) -> Path:
    if not (directory / f"raft-{seconds}").exists():
        simulated_run(directory, seconds)
    return (directory / f"raft-{seconds}" / "latest").resolve()


def with_saved_run(command: str, directory: Path, seconds: int) -> Usage:
    return rashomon(directory, f"{command} {saved_run(directory, seconds)}")


def lossy_run(accept: list[dict[str, Any]], directory: Path, seconds: int) -> Usage:
    """Run a store that loses writes in a takeover every six seconds."""
    faults = {"kill": {"target": "leader", "at_seconds": list(range(3, seconds, 6)), "for_seconds": 2}}
    file = campaign_file(directory, "lossy", {**LOSSY, "faults": faults, "accept": accept})
    return rashomon(directory, f"run {file} --seed 1 --duration {seconds}", (0,) if accept else (1,))


def explore(directory: Path, runs: int) -> Usage:
    return rashomon(directory, f"explore {campaign_file(directory, 'raft', RAFT)} --seed 1 --jobs 1 --runs {runs}")


def earlier_runs(directory: Path, count: int) -> Path:
    """Return a results directory with `count` copies of a run."""
    results = directory / f"earlier-{count}"
    for number in () if results.exists() else range(count):
        copy = results / "raft" / f"20200101T000000-seed-{number}"
        shutil.copytree(saved_run(directory, 6), copy, copy_function=os.link)
    return results


def run_beside_earlier(directory: Path, count: int) -> Usage:
    """Measure the second run next to the copies, since the first has to read them."""
    command = f"run {campaign_file(directory, 'raft', RAFT)} --duration 6 --results {earlier_runs(directory, count)}"
    rashomon(directory, f"{command} --seed 1")
    return rashomon(directory, f"{command} --seed 2")


def analysis(directory: Path, runs: int) -> Usage:
    feature(directory, "stage_search", runs)
    return feature(directory, "serve", f"search-{runs}/results/store/20270101T000000-explore")


def power_loss(directory: Path, seconds: int) -> Usage:
    """Run a real store with a journal, and cut its power every two seconds."""
    keys = {
        "cluster": "local",
        "systems": str(ROOT / "bench" / "crashstore" / "store.yaml"),
        "replicas": 1,
        "clients": {"rate_per_second": 200},
        "faults": {"kill": {"power": True, "at_seconds": list(range(1, seconds, 2)), "for_seconds": 0.1}},
    }
    return rashomon(directory, f"run {campaign_file(directory, 'power', keys)} --seed 1 --duration {seconds}")


def run_cases() -> Iterator[Case]:
    yield Case("simulated/run", 6, simulated_run)
    for command in ("replay", "report", "check"):
        yield Case(f"simulated/{command}", 6, partial(with_saved_run, command))
    yield Case("simulated/explore", 4, explore)
    yield Case("feature/diagnosis", 6, partial(lossy_run, []))
    yield Case("feature/accept", 6, partial(lossy_run, ACCEPT))
    yield Case("feature/power-loss", 2, power_loss)
    yield Case("feature/analysis", 10, analysis)
    for name, size in (("check_scenes", 500), ("undo_writes", 5000), ("read_lines", 9)):
        yield Case(f"feature/{name.replace('_', '-')}", size, lambda path, size, name=name: feature(path, name, size))
    yield Case("results/run", 50, run_beside_earlier)
    yield Case("results/serve", 50, lambda path, count: feature(path, "serve", earlier_runs(path, count)))


# ---- the report


class Ratio(NamedTuple):
    case: str
    kind: str
    value: float

    @property
    def share_of_limit(self) -> float:
        return self.value / LIMIT_BY_RATIO[self.kind]


def measure_case(case: Case, directory: Path) -> tuple[Usage, list[Ratio]]:
    """Print the row of a case. Return its usage at ten times the size, and the ratios to which a limit applies."""
    small, large = case.run(directory, case.size), case.run(directory, 10 * case.size)
    growth = {"CPU": large.seconds / small.seconds, "memory": large.megabytes / small.megabytes}
    ratios = {} if case.is_np_complete else dict(growth)
    remark = "  NP" if case.is_np_complete else ""
    if case.verdict_only:
        verdict = case.verdict_only(directory, 10 * case.size)
        ratios["proof"] = large.seconds / (2 * verdict.seconds + 1)
        remark += f"  verdict {verdict.seconds:.2f} s, proof {ratios['proof']:.2f}"
    if case.has_time_limit:
        ratios["limit"] = large.wall_seconds / (case.run(directory, 20).wall_seconds + 1.5)
        remark += f"  wall {large.wall_seconds:.2f} s, limit {ratios['limit']:.2f}"
    cells = "".join(f"{usage.seconds:>8.2f}{usage.megabytes:>6.0f}" for usage in (small, large))
    print(f"{case.name:<36}{case.size:>7,}{cells}{growth['CPU']:>7.1f}{growth['memory']:>7.1f}{remark}", flush=True)
    return large, [Ratio(case.name, kind, value) for kind, value in ratios.items()]


def format_ratios(measured: list[tuple[Case, Usage]]) -> Iterator[Ratio]:
    for case, usage in measured:
        if case.format_group:
            fastest = min(rival.seconds for other, rival in measured if other.format_group == case.format_group)
            yield Ratio(case.name, "format", usage.seconds / fastest)


def print_ratios(title: str, ratios: list[Ratio]) -> None:
    if ratios:
        print(f"\n{title}")
    for ratio in ratios:
        print(f"{ratio.case:<36}{ratio.kind:>7}{ratio.value:>7.2f}  of at most {LIMIT_BY_RATIO[ratio.kind]}")


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("names", nargs="*", metavar="TEXT", help="a part of the name of a case")
    parser.add_argument("--scale", type=int, default=1, help="multiply all sizes by this number")
    parser.add_argument("--list", action="store_true", help="print the names of the cases")
    options = parser.parse_args()
    cases = [
        replace(case, size=case.size * options.scale)
        for case in (*history_cases(), *run_cases())
        if any(name in case.name for name in options.names or [""])
    ]
    if not cases:
        parser.error("no case has such a name: see --list")
    if options.list:
        print(*(case.name for case in cases), sep="\n")
        return 0
    os.environ.pop("PYTHONDONTWRITEBYTECODE", None)
    measured: list[tuple[Case, Usage]] = []
    ratios: list[Ratio] = []
    with tempfile.TemporaryDirectory() as name:
        directory = Path(name)
        _, start_up = (check("register", "plain", "", directory, 20) for _ in range(2))  # the first compiles modules
        print(f"start-up: {start_up.seconds:.2f} s, {start_up.megabytes:.0f} MB")
        print(f"{'case':<36}{'size':>7}{'1x: s':>8}{'MB':>6}{'10x: s':>8}{'MB':>6}{'CPU':>7}{'memory':>7}")
        for case in cases:
            try:
                usage, own_ratios = measure_case(case, directory)
            except WrongOutcome as error:
                print(f"{case.name:<36}FAILED with {error}", flush=True)
                continue
            measured.append((case, usage))
            ratios += own_ratios
    formats = list(format_ratios(measured))
    print_ratios("Formats, compared with the fastest:", formats)
    worst = sorted([*ratios, *formats], key=lambda ratio: -ratio.share_of_limit)[:5]
    print_ratios("The five ratios that are worst for their limits:", worst)
    return int(len(measured) < len(cases) or any(ratio.share_of_limit > 1 for ratio in worst))


if __name__ == "__main__":
    sys.exit(main())
