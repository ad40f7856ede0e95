"""`rashomon demo`: shows how one protocol loses a write and another keeps it, first simulated and then on real processes."""

from __future__ import annotations

import sys
from pathlib import Path

import click

from rashomon.cli.campaign import run_campaign
from rashomon.cli.compare import compare_systems
from rashomon.cli.options import interruptible, results_option, verbose_option
from rashomon.cli.output.terminal import console, print_indented
from rashomon.common.errors import EXIT_AS_EXPECTED, EXIT_INTERRUPTED
from rashomon.harness.campaign.load import Overrides, load_campaign
from rashomon.harness.campaign.locate import find_campaign
from rashomon.harness.runs.campaign_junit import record_without_run

_LESSON = (
    "[bold]The lesson: a write is safe only once a majority of the replicas has stored it.[/]\n"
    "Primary-backup lost writes that a primary had acknowledged on its own: first because it did not wait for its backups, "
    "and then because it was cut off from them. Multi-Paxos waits for a majority, and any two majorities share a replica, "
    "so every new leader finds every acknowledged write."
)


@click.command("demo")
@results_option
@verbose_option
def demo_command(results: Path) -> None:
    """Show how asynchronous replication loses a write, and why Paxos keeps it.

    The demo simulates the same write and the same crash with both protocols. It then runs the campaign `quickstart`,
    which tests them on real processes with hundreds of operations.

    Example:

    \b
    rashomon demo
    """
    out = console()
    out.print("[bold]The same write and the same crash, replicated in two ways[/]\n")
    with interruptible() as interrupt:
        compare_systems(out, find_campaign(Path("lost-write")), None, results, interrupt)
        if interrupt.is_set():
            sys.exit(EXIT_INTERRUPTED)
        out.print("\n[bold]The same protocols on real processes, with hundreds of operations[/]\n")
        cases = load_campaign(find_campaign(Path("quickstart")), Overrides(cluster="local"))
        record_without_run(cases, results)
        code = run_campaign(cases, results, interrupt)
    if code == EXIT_AS_EXPECTED:
        out.print()
        print_indented(out, _LESSON, "")
    sys.exit(code)
