"""The entry point of the `rashomon` command. A subcommand's module is imported only when that subcommand is called.

For maintainers: adding a command

1. Add a module to `cli/`, and list its command in `COMMANDS` in this file. A command that executes runs gets its
   verdict and its exit code from `harness/outcome.py`.
2. Run `scripts/update-snapshots tests/cli/test_help.py`, which stores the help pages, and `make reference`.
"""

from __future__ import annotations

import copy
import logging
import os
import sys
import traceback
from collections.abc import Callable, Mapping
from contextlib import suppress
from functools import partial
from importlib import import_module
from typing import Any, NoReturn

import click

from rashomon.checking.history.gc_pause import garbage_collection_paused
from rashomon.cli.options import signals_interrupt
from rashomon.common.errors import EXIT_BAD_INPUT, EXIT_INTERRUPTED, EXIT_RUN_FAILED, NOTICES, RashomonError
from rashomon.common.text import visible
from rashomon.faults.cluster import ClusterError
from rashomon.node.registry import unknown_name
from rashomon.secrets.redact import redact_input

COMMANDS: Mapping[str, tuple[str, str]] = {
    "demo": ("demo:demo_command", "Show how asynchronous replication loses a write that Paxos keeps."),
    "init": ("init:init_command", "Create the files for testing your own system."),
    "doctor": ("doctor:doctor_command", "Show which kinds of test work on this machine."),
    "run": ("run:run_command", "Run a campaign: start clusters, inject faults, and check the histories."),
    "explore": ("explore:explore_command", "Search for violations in many randomized runs, simulated or real."),
    "shrink": ("shrink:shrink_command", "Reduce a simulated run to a minimal one with the same violation."),
    "replay": ("replay:replay_command", "Repeat a run, on the same or another kind of cluster."),
    "check-client": ("check_client:check_client_command", "Test a system description and its client."),
    "isolation": ("isolation:isolation_command", "Test which anomalies each isolation level of a database prevents."),
    "maelstrom": ("maelstrom.commands:maelstrom_command", "Test a program that speaks Maelstrom's protocol."),
    "selftest": ("selftest:selftest_command", "Test Rashomon itself: enable each seeded bug, and see if it is found."),
    "serve": ("report:serve_command", "Browse, search and compare all results in a web browser."),
    "report": ("report:report_command", "Regenerate the HTML report of a run."),
    "compare": ("compare:compare_command", "Show two runs side by side, and mark where they diverge."),
    "check": ("check:check_command", "Check a history that Rashomon, Jepsen or another tool recorded."),
    "convert": ("check:convert_command", "Convert a history to another format."),
    "up": ("cluster:up_command", "Start a cluster and leave it running."),
    "status": ("cluster:status_command", "Show the addresses, roles and active faults of the running cluster."),
    "fault": ("fault:fault_command", "Inject a fault into the running cluster, and verify its effect."),
    "heal": ("cluster:heal_command", "Heal the faults of the running cluster."),
    "exec": ("cluster:exec_command", "Run a command in the network and directory of a replica."),
    "logs": ("cluster:logs_command", "Print the output of the replicas."),
    "down": ("cluster:down_command", "Stop the running cluster."),
    "list": ("catalog:list_command", "List campaigns, systems, faults, workloads and more, with their options."),
    "cost": ("cost:cost_command", "Measure the messages and latency of a write and a read in each protocol."),
    "availability": ("availability:availability_command", "Estimate each protocol's availability from MTTF and MTTR."),
}
"""For each command, its `module:function` path within this package, and its summary in `rashomon --help`."""

COMMAND_GROUPS: Mapping[str, tuple[str, ...]] = {
    "Get started": ("demo", "init", "doctor"),
    "Run tests": ("run", "explore", "shrink", "replay", "check-client", "isolation", "maelstrom", "selftest"),
    "Read results": ("serve", "report", "compare"),
    "Check histories": ("check", "convert"),
    "Clusters by hand": ("up", "status", "fault", "heal", "exec", "logs", "down"),
    "Learn": ("list", "cost", "availability"),
}
"""The headings of `rashomon --help` and of the command reference, each with the names of the commands below it."""


class _Group(click.Group):
    """The click group of all commands. It imports a command on first use, and turns errors into a message and an exit
    code.
    """

    def list_commands(self, context: click.Context) -> list[str]:
        return list(COMMANDS)

    def get_command(self, context: click.Context, name: str) -> click.Command | None:
        if name not in COMMANDS:
            return None
        module, _, attribute = COMMANDS[name][0].partition(":")
        with garbage_collection_paused():  # nearly all objects that imports create stay alive
            command: click.Command = getattr(import_module(f"rashomon.cli.{module}"), attribute)
        return command

    def format_commands(self, context: click.Context, formatter: click.HelpFormatter) -> None:
        width = max(map(len, COMMANDS))  # aligns the summaries across all groups
        for title, names in COMMAND_GROUPS.items():
            with formatter.section(title):
                formatter.write_dl([(name.ljust(width), COMMANDS[name][1]) for name in names])

    def make_context(self, *arguments: Any, **options: Any) -> click.Context:
        try:
            return super().make_context(*arguments, **options)
        except click.UsageError as error:
            _fail_usage(error)

    def invoke(self, context: click.Context) -> Any:
        try:
            with signals_interrupt():
                return super().invoke(context)
        except KeyboardInterrupt as error:
            _fail(" ".join(["interrupted", *map(str, error.args)]), EXIT_INTERRUPTED)
        except click.UsageError as error:
            _fail_usage(error)
        except RashomonError as error:
            _fail(str(error), error.exit_code)
        except ClusterError as error:
            _fail(str(error), EXIT_RUN_FAILED)
        except BrokenPipeError:  # for example `rashomon list faults | head`
            os.dup2(os.open(os.devnull, os.O_WRONLY), sys.stdout.fileno())
            sys.exit(EXIT_RUN_FAILED)
        except OSError as error:
            path = f" ({error.filename})" if error.filename else ""
            _fail(f"operating system error: {error.strerror}{path}", EXIT_RUN_FAILED)
        except (click.ClickException, click.exceptions.Exit, click.Abort):
            raise
        except Exception as error:
            traceback.print_exc()  # an uncaught exception would exit with 1, which means a violation
            _fail(f"a bug in rashomon ({type(error).__name__}): please report it with the lines above", EXIT_RUN_FAILED)

    def resolve_command(
        self, context: click.Context, args: list[str]
    ) -> tuple[str | None, click.Command | None, list[str]]:
        if args and args[0] not in COMMANDS and not args[0].startswith("-"):
            _fail(f"{unknown_name('command', args[0], COMMANDS)}; `rashomon --help` lists them", EXIT_BAD_INPUT)
        name, command, others = super().resolve_command(context, args)
        if name and command and (callback := command.callback):
            command = copy.copy(command)
            command.callback = partial(_execute, name, callback, list(args))
        return name, command, others


def _execute(name: str, callback: Callable[..., Any], arguments: list[str], /, **parameters: Any) -> Any:
    """Execute a command whose arguments have been parsed, either in this process or in the runner container."""
    from rashomon.cli.hand_over import forwarding_port, hand_over, runner_for

    if runner := runner_for(name, parameters):
        with forwarding_port(runner, parameters) as options:
            hand_over(runner, _run_command_line, [name, *options, *arguments[1:]])
    return callback(**parameters)


def _run_command_line(arguments: list[str]) -> None:
    main(arguments, prog_name="rashomon")


class _NoticePrinter(logging.Handler):
    """Prints each notice to the current standard output, which a live display or `--json` may have replaced."""

    def emit(self, record: logging.LogRecord) -> None:
        with suppress(OSError):  # a closed terminal must not end a run
            print(f"  {visible(redact_input(' '.join(record.getMessage().split())))}", flush=True)


def _fail(sentence: str, code: int) -> NoReturn:
    # The message may quote an untrusted file, whose control characters must not reach the terminal.
    click.echo(f"rashomon: {visible(redact_input(' '.join(sentence.splitlines())))}", err=True)
    sys.exit(code)


def _fail_usage(error: click.UsageError) -> NoReturn:
    """Report a usage error and exit with 3. By default click exits with 2, which Rashomon uses for the verdict `unknown`."""
    command = error.ctx.command_path if error.ctx else "rashomon"
    problem = " ".join(error.format_message().split()).rstrip(".")
    _fail(f"{problem[0].lower()}{problem[1:]}: see `{command} --help`", EXIT_BAD_INPUT)


@click.group(
    cls=_Group,
    invoke_without_command=True,
    no_args_is_help=False,
    context_settings={"help_option_names": ["-h", "--help"], "max_content_width": 100},
)
@click.version_option(package_name="rashomon", prog_name="rashomon")
@click.pass_context
def main(context: click.Context) -> None:
    """Test replicated systems and applications: inject faults or overlap requests, and check whether the clients
    observed consistent behavior.

    Use `rashomon COMMAND --help` for the options of a command.

    Examples:

    \b
    # See how a write gets lost.
    rashomon demo
    # Run a built-in campaign on three local clusters.
    rashomon run quickstart
    # Describe your own store from its Compose file and its README, and search it for bugs.
    rashomon init docker-compose.yml --name store --examples README.md
    rashomon explore store.yaml --minutes 5

    Exit codes: 0 as expected, 1 an unexpected violation (or an expected one was not found), 2 unknown, 3 bad input, 4
    the run failed, 130 interrupted.
    """
    from rashomon.harness.clusters.cleanup import clean_up

    if context.invoked_subcommand is None:
        click.echo(context.get_help())
        return
    NOTICES.addHandler(printer := _NoticePrinter())
    context.call_on_close(lambda: NOTICES.removeHandler(printer))
    for sentence in clean_up():
        click.echo(f"rashomon: {sentence}", err=True)


if __name__ == "__main__":
    main()
