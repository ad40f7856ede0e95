"""Any campaign, history, run directory or command line results in either a verdict or a one-sentence error.

The inputs are valid inputs with random damage. A failure reports its seed. `make test-fuzz` tries `RASHOMON_FUZZ`
inputs of each kind, starting from the seed `RASHOMON_FUZZ_SEED`.
"""

from __future__ import annotations

import json
import os
import random
import shutil
import threading
from collections.abc import Callable
from contextlib import suppress
from pathlib import Path
from typing import Any

import click
import pytest
import yaml
from click.testing import CliRunner, Result

from rashomon import check
from rashomon.checking.checkers.models import MODELS
from rashomon.checking.history.formats import events_of, write_history
from rashomon.checking.history.operations import HistoryOperation, PairedOperations
from rashomon.cli.main import COMMANDS, main
from rashomon.common.errors import BadInput
from rashomon.harness.campaign.load import load_campaign
from rashomon.harness.campaign.locate import BUILTIN_CAMPAIGNS
from rashomon.harness.report import write_index
from rashomon.harness.report.junit import case_of_run, update_junit_file
from rashomon.harness.report.run_directory import read_results
from rashomon.harness.runs.replay import read_spec
from rashomon.harness.runs.run import NoProgress, run
from rashomon.home.server import make_app
from rashomon.simulation.simulator.run import simulate, write_trace
from tests.support.brute import linearizable
from tests.support.histories import MAKERS, linearizable_history
from tests.support.mutate import ODD_VALUES, mutate_bytes, mutate_value
from tests.support.references import REFERENCES, random_history
from tests.support.sample_run import SampleRun, sample_spec, some_faults
from tests.support.verdicts import verdict_of_checker

COUNT = int(os.environ.get("RASHOMON_FUZZ", "12"))
FIRST_SEED = int(os.environ.get("RASHOMON_FUZZ_SEED", "0"))
TEXT_FORMATS = ("jsonl", "edn", "jepsen-log", "csv")
COMMANDS_WITH_EFFECT = {"serve", "up", "status", "fault", "heal", "down", "doctor", "demo", "cost", "isolation"}
COMMANDS_WITH_EFFECT |= {"maelstrom"}  # starts programs and a server
"""They use clusters and ports, which others may need, or run for a minute."""

pytestmark = pytest.mark.timeout(max(120, COUNT * 10))


@pytest.fixture(autouse=True)
def _in_an_empty_directory(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("rashomon.harness.clusters.cleanup.clean_up", list)
    monkeypatch.chdir(tmp_path)


def fuzz(kind: str, try_input: Callable[[random.Random], None], count: int = COUNT) -> None:
    """Call the function `count` times, each time with other random numbers. Afterwards fail with all seeds that failed."""
    failures = []
    for seed in range(FIRST_SEED, FIRST_SEED + count):
        try:
            try_input(random.Random(f"{kind} {seed}"))
        except Exception as error:
            failures.append(f"{kind}, seed {seed}: {type(error).__name__}: {str(error).strip()[-1500:]}")
    print(f"{kind}: {count} inputs from seed {FIRST_SEED} on, {len(failures)} failed")
    assert not failures, "\n".join(failures)


def rashomon(*arguments: object) -> Result:
    result = CliRunner().invoke(main, [str(argument) for argument in arguments])
    assert result.exception is None or isinstance(result.exception, SystemExit), repr(result.exception)
    for bad in ("Traceback", "a bug in", "the checker crashed"):
        assert bad not in result.output, f"{arguments}: {result.output}"
    assert result.exit_code in range(5)
    if result.exit_code == 3:
        assert len(result.output.splitlines()) == 1, result.output
    return result


# Histories


def save(history: list[HistoryOperation], format: str, name: str = "history") -> Path:
    path = Path(name)
    if format == "jepsen-log":
        for event in history:
            event.key = ""
    write_history(events_of(PairedOperations(history)), path, format)
    return path


@pytest.mark.slow
def test_short_histories_have_the_verdict_of_brute_force() -> None:
    def try_input(rng: random.Random) -> None:
        name = rng.choice(list(REFERENCES))
        history = random_history(rng, REFERENCES[name], rng.randint(1, 8), crashed=0.2, spoiled=0.7)
        verdict = "valid" if linearizable(history, MODELS[name]()) else "violation"
        assert verdict_of_checker(check(save(history, rng.choice(["jsonl", "csv"])), name)) == verdict, name

    fuzz("short", try_input)


@pytest.mark.long
def test_long_histories_of_a_known_order_are_valid_also_if_they_are_cut() -> None:
    def try_input(rng: random.Random) -> None:
        name = rng.choice(list(MAKERS))
        history = linearizable_history(name, rng, rng.choice([20, 100, 400]), rng.randint(1, 8), crashed=0.05)
        path = save(history, rng.choice(["jsonl", "csv"]))
        model = MAKERS[name].model
        assert check(path, model).verdict == "valid", name
        path.write_bytes(path.read_bytes()[: rng.randrange(path.stat().st_size)])
        with suppress(BadInput):
            assert check(path, model).verdict != "violation", name

    fuzz("long", try_input)


@pytest.mark.slow
def test_damaged_histories() -> None:
    def try_input(rng: random.Random) -> None:
        format = rng.choice(TEXT_FORMATS)
        name = rng.choice(["register", "kv append", "queue", "set", "counter", "log", "lock"])
        path = save(linearizable_history(name, rng, rng.choice([3, 30]), crashed=0.1), format)
        path.write_bytes(mutate_bytes(rng, path.read_bytes(), rng.randint(1, 4)))
        options = rng.choice([[], ["--explain"], ["--json"], ["--linearization"], ["--model", name.partition(" ")[0]]])
        rashomon("check", path, "--time-limit", 5, *options)
        Path("out").unlink(missing_ok=True)
        rashomon("convert", path, "out", "--to", rng.choice([*TEXT_FORMATS, "porcupine"]))

    fuzz("history", try_input)


# Campaigns


@pytest.mark.long
def test_damaged_campaigns() -> None:
    texts = [path.read_bytes() for path in sorted(BUILTIN_CAMPAIGNS.glob("*.yaml"))]

    def try_input(rng: random.Random) -> None:
        text = rng.choice(texts)
        if rng.random() < 0.7:
            text = yaml.safe_dump(
                mutate_value(rng, yaml.safe_load(text), rng.randint(1, 3)), allow_unicode=True
            ).encode()
        else:
            text = mutate_bytes(rng, text, rng.randint(1, 4))
        path = Path("campaign.yaml")
        path.write_bytes(text)
        rashomon("run", path, "--dry-run")
        try:
            cases = load_campaign(path)
        except BadInput:
            return
        case = rng.choice(cases)
        if case.cluster == "simulated" or rng.random() < 0.1:
            clients = case.clients.model_copy(
                update={"concurrency": min(4, case.clients.concurrency), "rate_per_second": 20}
            )
            changes = {"cluster": "simulated", "duration_seconds": min(2.0, case.duration_seconds), "clients": clients}
            simulate(case.model_copy(update=changes))

    fuzz("campaign", try_input)


# Run directories


@pytest.fixture(scope="module")
def run_directory(tmp_path_factory: pytest.TempPathFactory) -> Path:
    """A run with every file that a run can have."""
    directory = SampleRun(seconds=3, clients=3, violation=True, faults=some_faults()[:2]).write(
        tmp_path_factory.mktemp("results") / "sample" / "run"
    )
    spec = sample_spec(seconds=1)
    traced = spec.model_copy(update={"cluster": "simulated"})
    write_trace(directory, (simulate(traced, trace=True, until_ns=300_000_000).trace or [])[:2_000])
    (directory / "story.txt").write_text("n1 is killed\n")
    return directory


def damage_json(rng: random.Random, text: bytes) -> bytes:
    lines = text.splitlines()
    number = rng.randrange(len(lines))
    lines[number] = json.dumps(mutate_value(rng, json.loads(lines[number]), rng.randint(1, 3))).encode()
    return b"\n".join(lines) + b"\n"


def damage_file(rng: random.Random, path: Path) -> None:
    text = path.read_bytes()
    change: dict[str, Callable[[Any], Any]] = {
        ".jsonl": lambda text: damage_json(rng, text),
        ".json": lambda text: json.dumps(mutate_value(rng, json.loads(text), 2)).encode(),
        ".yaml": lambda text: yaml.safe_dump(mutate_value(rng, yaml.safe_load(text), 2)).encode(),
    }
    if path.suffix in change and rng.random() < 0.6:
        path.write_bytes(change[path.suffix](text))
    elif rng.random() < 0.8:
        path.write_bytes(mutate_bytes(rng, text, rng.randint(1, 3)))
    else:
        path.unlink()
        rng.choice(
            [lambda: None, path.mkdir, path.touch, lambda: os.mkfifo(path), lambda: path.symlink_to("/dev/zero")]
        )()


@pytest.mark.long
def test_damaged_run_directories(run_directory: Path) -> None:
    directory = Path("results/sample/run")

    def try_input(rng: random.Random) -> None:
        shutil.rmtree("results", ignore_errors=True)
        shutil.copytree(run_directory, directory)
        for _ in range(rng.randint(1, 2)):
            files = [path for path in directory.rglob("*") if path.is_file() and not path.is_symlink()]
            damage_file(rng, rng.choice(files))
        rashomon("check", directory, "--time-limit", 5)
        rashomon("report", directory)
        write_index(directory.parent)
        update_junit_file(directory.parent, [case_of_run(read_results(directory, []))])
        with (
            make_app(Path("results"))
            .test_client()
            .get(f"/sample/run/{rng.choice([*directory.iterdir()]).name}") as response
        ):
            assert response.status_code in (200, 308, 404)
        rashomon("shrink", directory)  # rejected, because the run used real replicas

    fuzz("folder", try_input)


@pytest.mark.long
def test_damaged_simulated_runs() -> None:
    """Damaged directories of simulated runs are replayed, if `replay` accepts them."""
    spec = load_campaign(BUILTIN_CAMPAIGNS / "explore.yaml")[0]
    clients = spec.clients.model_copy(update={"concurrency": 3, "rate_per_second": 20.0})
    changes = {
        "cluster": "simulated",
        "replicas": 3,
        "duration_seconds": 1.0,
        "minimum_operations": 0,
        "clients": clients,
    }
    run(spec.model_copy(update=changes), Path("run"), NoProgress(), threading.Event())
    whole = yaml.safe_load(Path("run/run.yaml").read_text())

    def try_input(rng: random.Random) -> None:
        Path("run/run.yaml").write_text(yaml.safe_dump(mutate_value(rng, whole), allow_unicode=True))
        with suppress(BadInput):
            damaged = read_spec(Path("run"))
            long = damaged.duration_seconds, damaged.recovery_seconds, damaged.simulation.liveness_seconds
            if damaged.cluster == "simulated" and max(long) <= 60 and damaged.clients.rate_per_second:
                rashomon("replay", "run")

    fuzz("replay", try_input)


# Command lines


def some_arguments(rng: random.Random, command: click.Command) -> list[str]:
    """Arguments and options of the command, with good and odd values."""
    values = [
        "results",
        "campaign.yaml",
        "history",
        "history.jsonl",
        "quickstart",
        "register",
        "1",
        "5",
        "raft",
        "csv",
        "jsonl",
    ]
    odd = [str(value) for value in ODD_VALUES if "\0" not in str(value)]
    arguments = ["--dry-run"] if any(parameter.name == "dry_run" for parameter in command.params) else []
    for parameter in rng.sample(command.params, rng.randint(0, len(command.params))):
        value = rng.choice(values if rng.random() < 0.6 else odd)
        if isinstance(parameter, click.Argument):
            arguments.append(value)
        elif isinstance(parameter, click.Option) and parameter.is_flag:
            arguments.append(parameter.opts[0])
        else:
            arguments += [parameter.opts[0], value]
    if rng.random() < 0.2:
        arguments.insert(
            rng.randrange(len(arguments) + 1), rng.choice(["--", "-x", "--jobs", "--hel", "-", "--time-limit=nan"])
        )
    return arguments


def test_command_lines() -> None:
    save(linearizable_history("register", random.Random(1), 20), "jsonl", "history.jsonl")
    save(linearizable_history("register", random.Random(2), 20), "csv", "history")
    Path("campaign.yaml").write_text("systems: [raft]\n")
    SampleRun(seconds=1, clients=2).write(Path("results"))
    (Path("results") / "run.yaml").write_text("campaign: x\n")  # so that nothing is replayed
    context = click.Context(main)
    names = sorted(COMMANDS.keys() - COMMANDS_WITH_EFFECT)

    def try_input(rng: random.Random) -> None:
        name = rng.choice(names)
        command = main.get_command(context, name)
        assert command is not None
        rashomon(name, *some_arguments(rng, command))

    fuzz("command", try_input)
