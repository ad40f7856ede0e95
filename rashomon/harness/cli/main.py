"""The entry point of the `rashomon` command. A subcommand's module is imported only when that subcommand is called."""

from __future__ import annotations

import os
import sys
import traceback
from collections.abc import Mapping
from importlib import import_module
from typing import Any, NoReturn

import click

from rashomon.faults.cluster import ClusterError
from rashomon.harness.cli.options import signals_interrupt
from rashomon.harness.errors import EXIT_BAD_INPUT, EXIT_INTERRUPTED, EXIT_RUN_FAILED, RashomonError
from rashomon.harness.history.values import visible
from rashomon.node.registry import renamed, unknown_name

COMMANDS: Mapping[str, tuple[str, str]] = {
    "demo": ("demo:demo_command", "See a write get lost, and why Paxos keeps it."),
    "run": ("run:run_command", "Run a campaign: start clusters, inject faults, check what clients saw."),
    "explore": ("explore:explore_command", "Search for violations: in thousands of simulated runs, or in real ones."),
    "shrink": ("shrink:shrink_command", "Find the smallest run that still shows a violation."),
    "replay": ("replay:replay_command", "Repeat a run, on any kind of cluster."),
    "selftest": ("selftest:selftest_command", "Switch on every seeded bug, and see which are found."),
    "check": ("check:check_command", "Check a history: of a run, or of another tool."),
    "check-client": ("check_client:check_client_command", "Find mistakes in the client of a system of your own."),
    "isolation": ("isolation:isolation_command", "Show what each isolation level of a database prevents."),
    "availability": ("availability:availability_command", "Estimate the nines of each protocol, from MTTF and MTTR."),
    "convert": ("check:convert_command", "Write a history in another format."),
    "list": ("catalogue:list_command", "List systems, faults, workloads, campaigns and more, with their options."),
    "compare": ("compare:compare_command", "Show two runs side by side, and where they part."),
    "cost": ("cost:cost_command", "Measure a write and a read of each protocol, near and across an ocean."),
    "report": ("report:report_command", "Write the report of a run again."),
    "serve": ("report:serve_command", "Show the reports in a browser."),
    "init": ("init:init_command", "Describe a system of your own: write its files."),
    "up": ("cluster:up_command", "Start a cluster and leave it running."),
    "status": ("cluster:status_command", "Show the cluster that was left running."),
    "exec": ("cluster:exec_command", "Run a command beside one of its replicas."),
    "logs": ("cluster:logs_command", "Print what one of its replicas has written."),
    "down": ("cluster:down_command", "Stop the cluster that was left running."),
    "doctor": ("doctor:doctor_command", "Show what this machine can do, and the remedy for what it can't."),
}
"""Each command with its function in this package, and its line in `rashomon --help`."""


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
        command: click.Command = getattr(import_module(f"rashomon.harness.cli.{module}"), attribute)
        return command

    def format_commands(self, context: click.Context, formatter: click.HelpFormatter) -> None:
        with formatter.section("Commands"):
            formatter.write_dl([(name, summary) for name, (_, summary) in COMMANDS.items()])

    def make_context(self, *arguments: Any, **more: Any) -> click.Context:
        try:
            return super().make_context(*arguments, **more)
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
            place = f" ({error.filename})" if error.filename else ""
            _fail(f"the system refused: {error.strerror}{place}", EXIT_RUN_FAILED)
        except (click.ClickException, click.exceptions.Exit, click.Abort):
            raise
        except Exception as error:
            traceback.print_exc()  # an uncaught exception would exit with 1, which means a violation
            _fail(f"a bug in rashomon ({type(error).__name__}): please report it with the lines above", EXIT_RUN_FAILED)

    def resolve_command(
        self, context: click.Context, args: list[str]
    ) -> tuple[str | None, click.Command | None, list[str]]:
        if args and args[0] not in COMMANDS and not args[0].startswith("-"):
            unknown = f"{unknown_name('command', args[0], COMMANDS)}; `rashomon --help` lists them"
            _fail(str(renamed(args[0], COMMANDS) or unknown), EXIT_BAD_INPUT)
        return super().resolve_command(context, args)


def _fail(sentence: str, code: int) -> NoReturn:
    # The message may quote an untrusted file, whose control characters must not reach the terminal.
    click.echo(f"rashomon: {visible(' '.join(sentence.splitlines()))}", err=True)
    sys.exit(code)


def _fail_usage(error: click.UsageError) -> NoReturn:
    """Report a usage error and exit with 3. By default click exits with 2, which Rashomon uses for the verdict `unknown`."""
    if isinstance(error, click.NoSuchOption) and error.ctx:
        options = [option for parameter in error.ctx.command.params for option in parameter.opts]
        if old_option := renamed(error.option_name, options):
            _fail(str(old_option), EXIT_BAD_INPUT)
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
    """Break a cluster of replicas, and find out whether any consistent order explains what its clients saw.

    \b
    rashomon run quickstart                  a shipped campaign: three clusters, some twenty seconds each
    rashomon run my-campaign.yaml            your own
    rashomon explore explore --minutes 5     thousands of simulated runs, each with other faults
    rashomon shrink results/latest           the smallest run with the same violation, step by step
    rashomon check history.edn               the history of another tool

    Exit codes: 0 as expected, 1 a violation (or none where one was expected), 2 unknown, 3 bad input, 4 the run failed,
    130 interrupted.
    """
    from rashomon.harness.clusters.cleanup import clean_up

    if context.invoked_subcommand is None:
        click.echo(context.get_help())
        return
    for sentence in clean_up():
        click.echo(f"rashomon: {sentence}", err=True)


if __name__ == "__main__":
    main()
