"""The subcommands of `rashomon maelstrom`: `test`, `challenge` and `serve`."""

from __future__ import annotations

import random
import sys
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field, replace
from pathlib import Path
from typing import Any

import click
from rich.console import Console
from rich.markup import escape

from rashomon.cli.maelstrom.flags import (
    MAX_RUNS,
    TIME_LIMIT,
    DashCheckingCommand,
    clock_option,
    execution_options,
    ignored_options,
    parse_settings,
    pop_ignored,
    pop_settings,
    quiet_seconds_option,
    settings_options,
)
from rashomon.cli.options import results_option
from rashomon.cli.output.json_document import json_output
from rashomon.cli.output.terminal import console, print_indented
from rashomon.cli.report import serve_command
from rashomon.common.errors import EXIT_AS_EXPECTED, EXIT_UNKNOWN, EXIT_VIOLATION, BadInput
from rashomon.common.text import counted
from rashomon.node.registry import unknown_name

_MAX_RANDOM_SEED = 99_999
_BIN_HELP = "The program that each node runs: an executable file in any language."
_OUTCOME_BY_CODE = {
    EXIT_AS_EXPECTED: "[bold green]passed[/]",
    EXIT_VIOLATION: "[bold red]failed[/]",
    EXIT_UNKNOWN: "[bold yellow]is undecided[/]",
}

DEFAULT_RUNS = 3
"""The number of seeds that each command line of a challenge runs with."""


class _Subcommands(click.Group):
    command_class = DashCheckingCommand

    def list_commands(self, context: click.Context) -> list[str]:
        return list(self.commands)

    def resolve_command(
        self, context: click.Context, args: list[str]
    ) -> tuple[str | None, click.Command | None, list[str]]:
        if args and args[0] not in self.commands and not args[0].startswith("-"):
            raise BadInput(str(unknown_name("subcommand", args[0], self.commands)))
        return super().resolve_command(context, args)


@click.group("maelstrom", cls=_Subcommands, invoke_without_command=True, no_args_is_help=False)
@click.pass_context
def maelstrom_command(context: click.Context) -> None:
    """Test a program in any language that speaks Maelstrom's protocol: JSON messages on standard input and output.

    Put `rashomon` in front of a Maelstrom command line. This is an independent implementation of the protocol, and
    needs no Java.

    Examples:

    \b
    rashomon maelstrom test -w echo --bin ./echo.py --node-count 1 --time-limit 10
    rashomon maelstrom challenge 3d --bin ~/go/bin/maelstrom-broadcast
    rashomon maelstrom serve
    """
    if context.invoked_subcommand is None:
        click.echo(context.get_help())


@maelstrom_command.command("test", short_help="Run a workload against a program, with Maelstrom's options.")
@click.option("--bin", "program", metavar="PROGRAM", required=True, help=_BIN_HELP)
@settings_options
@click.option("--seed", type=click.IntRange(min=0), metavar="N",
              help="The seed of the first run, which determines its requests and faults. Later runs use N+1, N+2, and "
              "so on. Default: chosen at random.")  # fmt: skip
@click.option("--runs", "--test-count", "runs", type=click.IntRange(1, MAX_RUNS), metavar="N", default=1,
              show_default=True, help="Run the test up to N times, and stop at the first run that is not valid.")  # fmt: skip
@execution_options
@ignored_options
@click.argument("arguments", metavar="[ARGUMENT]...", nargs=-1)
def test_command(
    program: str, arguments: tuple[str, ...], seed: int | None, runs: int, print_json: bool, **options: Any
) -> None:
    """Start PROGRAM once for each node, send it the requests of a workload, and check its responses.

    Each ARGUMENT is passed to the program. Put `--` before arguments that begin with a hyphen.

    The program runs in virtual time where that works and is faster. A violation is then run twice to check that it
    repeats, and is shrunk to a few requests and faults.

    The options are translated into a campaign, which is saved as campaign.yaml among the results. `rashomon run` and
    `rashomon explore` accept that file.

    Press Ctrl-C once to end the run early: the nodes are stopped, and the recorded history is checked.

    Examples:

    \b
    rashomon maelstrom test -w echo --bin ./echo.py --node-count 1 --time-limit 10
    rashomon maelstrom test -w broadcast --bin ./node --time-limit 20 --nemesis partition --runs 5
    rashomon maelstrom test -w lin-kv --bin ./raft.rb --concurrency 2n --nemesis kill,pause
    rashomon maelstrom test -w g-counter --bin ./node --seed 7 --log-stderr -- --verbose

    Exit codes: 0 valid, 1 a violation, 2 unknown, 3 bad input, 4 a run failed, 130 interrupted.
    """
    from rashomon.cli.maelstrom.execution import Execution  # slow to import
    from rashomon.cli.maelstrom.translation import find_program, make_campaign, reject_ignored_flags, remarks_on

    with json_output("maelstrom test", print_json) as fields:
        settings = pop_settings(options)
        node_program = find_program(program, arguments)
        reject_ignored_flags(settings)
        remarks = [*pop_ignored(options), *remarks_on(settings, node_program)]
        first_seed = random.randint(1, _MAX_RANDOM_SEED) if seed is None else seed
        seeds = range(first_seed, first_seed + runs)
        campaign = make_campaign(f"maelstrom-{settings.workload}", node_program, [settings], seeds)
        sys.exit(Execution(**options).run(campaign, remarks, fields))


@maelstrom_command.command("challenge", short_help="Run a Gossip Glomers challenge, or list the challenges.")
@click.option("--bin", "program", metavar="PROGRAM", help=_BIN_HELP)
@click.option("--seed", type=click.IntRange(min=0), metavar="N", default=1, show_default=True,
              help="The seed of the first run. Later runs use N+1, N+2, and so on.")  # fmt: skip
@click.option("--runs", "--test-count", "runs", type=click.IntRange(1, MAX_RUNS), metavar="N", default=DEFAULT_RUNS,
              show_default=True, help="The number of seeds for each test of the challenge.")  # fmt: skip
@click.option("--time-limit", type=TIME_LIMIT, metavar="SECONDS",
              help="How long clients send requests. Default: as in the challenge.")  # fmt: skip
@quiet_seconds_option
@clock_option
@execution_options
@click.argument("name", required=False)
@click.argument("arguments", metavar="[ARGUMENT]...", nargs=-1)
def challenge_command(
    name: str | None,
    program: str | None,
    arguments: tuple[str, ...],
    seed: int,
    runs: int,
    time_limit: float | None,
    quiet_seconds: float | None,
    clock: str,
    print_json: bool,
    **options: Any,
) -> None:
    """Run the Gossip Glomers challenge NAME with several seeds, and check its efficiency goals too.

    The command stops at the first run that is not valid. A missed goal is a violation. Each ARGUMENT is passed to the
    program. Without NAME, the command lists the challenges with their options and goals.

    Examples:

    \b
    rashomon maelstrom challenge
    rashomon maelstrom challenge 3d --bin ~/go/bin/maelstrom-broadcast
    rashomon maelstrom challenge 6b --bin ./txn.py --runs 1

    Exit codes: 0 passed, 1 a violation or a missed goal, 2 unknown, 3 bad input, 4 a run failed, 130 interrupted.
    """
    with json_output("maelstrom challenge", print_json) as fields:
        if name is None:
            if program is not None:
                raise BadInput(f"name the challenge to run, before or after --bin: one of {', '.join(CHALLENGES)}")
            fields["challenges"] = [{"name": name, **vars(challenge)} for name, challenge in CHALLENGES.items()]
            _print_challenges(console())
            return
        from rashomon.cli.maelstrom.execution import Execution  # slow to import
        from rashomon.cli.maelstrom.translation import find_program, make_campaign

        name = challenge_name(name)
        if program is None:
            raise BadInput(f"challenge {name} needs your program: add `--bin PROGRAM`")
        challenge = CHALLENGES[name]
        tests = [parse_settings(line) for line in challenge.command_lines]
        tests = [
            replace(test, time_limit=time_limit or test.time_limit, quiet_seconds=quiet_seconds, clock=clock)
            for test in tests
        ]
        seeds = range(seed, seed + runs)
        campaign = make_campaign(f"challenge-{name}", find_program(program, arguments), tests, seeds, challenge.goals)
        execution = Execution(**options)
        code = execution.run(campaign, [], fields)
        fields["challenge"] = name
        if not execution.dry_run:
            _print_outcome(console(), name, code, fields["runs"], time_limit is not None or quiet_seconds is not None)
        sys.exit(code)


def _print_challenges(out: Console) -> None:
    for name, challenge in CHALLENGES.items():
        out.print(f"[bold]{name:<3}[/] {challenge.title}")
        for line in challenge.command_lines:
            print_indented(out, f"      [dim]{line}[/]", "        ")
        if challenge.goals:
            goals = ", ".join(f"{key}: {limit:g}" for key, limit in challenge.goals.items())
            print_indented(out, f"      at most {goals}", "        ")
    out.print("\nTo run a challenge: rashomon maelstrom challenge 3d --bin PROGRAM")


def _print_outcome(out: Console, name: str, code: int, runs: Sequence[dict[str, Any]], has_other_times: bool) -> None:
    """Print whether the challenge is passed. Print nothing if the runs were interrupted or could not be executed."""
    if code not in _OUTCOME_BY_CODE:
        return
    challenge = CHALLENGES[name]
    if code == EXIT_AS_EXPECTED:
        goals = " within the goals" if challenge.goals else ""
        other_length = ", but not with the challenge's own times" if has_other_times else ""
        reason = f"{counted(len(runs), 'valid run')}{goals}{other_length}"
    else:
        reason = f"{', '.join(runs[-1]['anomalies']) or 'no verdict'} with seed {runs[-1]['seed']}"
    out.print(f"\nChallenge {name} ({challenge.title}) {_OUTCOME_BY_CODE[code]}: {escape(reason)}.")


@maelstrom_command.command("serve", short_help="Browse the results in a web browser.")
@click.option("-p", "--port", type=click.IntRange(1, 65535), metavar="N", default=8080, show_default=True,
              help="The port that the web server listens on.")  # fmt: skip
@click.option("-b", "--host", hidden=True, help="Has no effect: the server accepts connections only from this machine.")
@results_option
@click.pass_context
def maelstrom_serve_command(context: click.Context, port: int, host: str | None, results: Path) -> None:
    """Browse the results in a web browser. This is `rashomon serve` on Maelstrom's port.

    Examples:

    \b
    rashomon maelstrom serve
    rashomon maelstrom serve --port 9000
    """
    if host not in (None, "localhost", "127.0.0.1"):
        click.echo("rashomon: ignoring --host: the server accepts connections only from this machine", err=True)
    context.invoke(serve_command, directory=None, results=results, port=port)


@dataclass(frozen=True)
class Challenge:
    title: str
    command_lines: tuple[str, ...]
    """The options of `rashomon maelstrom test`, without `--bin`, for each test that a solution must pass."""
    goals: Mapping[str, float] = field(default_factory=dict)
    """The efficiency goals, as limits under the campaign's key `require`."""


def _goals(msgs_per_op: float, median_ms: float, max_ms: float) -> dict[str, float]:
    return {"msgs_per_op": msgs_per_op, "stable_latency_median_ms": median_ms, "stable_latency_max_ms": max_ms}


_PARTITION = "--nemesis partition"
_TOTAL = "--availability total"
_BROADCAST = "-w broadcast --node-count {} --time-limit 20 --rate 10"
_LARGE_BROADCAST = "-w broadcast --node-count 25 --time-limit 20 --rate 100 --latency 100"
_KAFKA = "-w kafka --node-count {} --concurrency 2n --time-limit 20 --rate 1000"
_TRANSACTIONS = (
    "-w txn-rw-register --node-count {} --concurrency 2n --time-limit 20 --rate 1000 --consistency-models {}"
)
_UNCOMMITTED = _TRANSACTIONS.format(2, "read-uncommitted")

CHALLENGES: Mapping[str, Challenge] = {
    "1": Challenge("echo", ("-w echo --node-count 1 --time-limit 10",)),
    "2": Challenge("unique IDs", (f"-w unique-ids --node-count 3 --time-limit 30 --rate 1000 {_TOTAL} {_PARTITION}",)),
    "3a": Challenge("broadcast on a single node", (_BROADCAST.format(1),)),
    "3b": Challenge("broadcast on five nodes", (_BROADCAST.format(5),)),
    "3c": Challenge("broadcast with partitions", (f"{_BROADCAST.format(5)} {_PARTITION}",)),
    "3d": Challenge("broadcast with low latency", (_LARGE_BROADCAST,), _goals(30, 400, 600)),
    "3e": Challenge("broadcast with few messages", (_LARGE_BROADCAST,), _goals(20, 1000, 2000)),
    "4": Challenge("grow-only counter", (f"-w g-counter --node-count 3 --time-limit 20 --rate 100 {_PARTITION}",)),
    "5a": Challenge("Kafka-style log on a single node", (_KAFKA.format(1),)),
    "5b": Challenge("Kafka-style log on two nodes", (_KAFKA.format(2),)),
    "5c": Challenge("Kafka-style log, more efficient than your 5b", (_KAFKA.format(2),)),
    "6a": Challenge("transactions on a single node", (f"{_TRANSACTIONS.format(1, 'read-uncommitted')} {_TOTAL}",)),
    "6b": Challenge(
        "totally available, read uncommitted transactions", (_UNCOMMITTED, f"{_UNCOMMITTED} {_TOTAL} {_PARTITION}")
    ),
    "6c": Challenge(
        "totally available, read committed transactions",
        (f"{_TRANSACTIONS.format(2, 'read-committed')} {_TOTAL} {_PARTITION}",),
    ),
}


def challenge_name(given: str) -> str:
    """Return the key of `CHALLENGES` that the user means, such as `3d` for `3D`. Raises `BadInput` if there is none."""
    name = given.strip().lower()
    if name in CHALLENGES:
        return name
    if parts := [known for known in CHALLENGES if known[:-1] == name != ""]:
        raise BadInput(f"challenge {name} has several parts: name one of {', '.join(parts)}")
    raise BadInput(f"unknown challenge {given!r}: name one of {', '.join(CHALLENGES)}")
