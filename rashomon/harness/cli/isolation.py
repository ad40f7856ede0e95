"""`rashomon isolation`: tests which anomalies each isolation level of a database prevents."""

from __future__ import annotations

import json
import sys
from collections.abc import Mapping, Sequence
from pathlib import Path

import click
from rich.console import Console
from rich.markup import escape
from rich.text import Text

from rashomon.faults.cluster import ClusterError, NetworkError
from rashomon.harness.campaign.load import locate_system
from rashomon.harness.cli.terminal import LiveDisplay, console, plain_table, print_indented
from rashomon.harness.errors import EXIT_AS_EXPECTED, EXIT_UNKNOWN, BadInput, RunFailed
from rashomon.harness.runs.real import create_cluster
from rashomon.harness.sources import is_described
from rashomon.harness.studies.interleavings import ANOMALIES, Interleavings, LevelResult
from rashomon.harness.systems.described import DescribedSystem, described_system
from rashomon.node.registry import UnknownName

_MEANINGS = {
    "possible": "it happened",
    "reads only": "prevented for transactions that only read; it happened after a write",
    "waits": "prevented: a transaction waits for another one",
    "refuses": "prevented: a transaction is rolled back",
    "hides": "prevented: a transaction doesn't see what the other one writes",
    "unknown": "COMMIT failed with an error that `not_done` of the client doesn't list",
    "not tried": "the client lacks a step that this needs",
}
_STYLES = {"possible": "red", "reads only": "red", "unknown": "yellow", "not tried": "yellow"}


@click.command("isolation")
@click.option("--explain", is_flag=True, help="Also show the interleavings, step by step.")
@click.option("--json", "as_json", is_flag=True, help="Print the result as JSON.")
@click.argument("system")
def isolation_command(system: str, explain: bool, as_json: bool) -> None:
    """Show what each isolation level of SYSTEM prevents: of a YAML file, or of a shipped database.

    \b
    rashomon isolation postgresql-plain
    rashomon isolation my.yaml

    Starts the database, and executes ten small interleavings of two or three transactions at each level, step by step.

    Exit codes: 0 everything was decided, 2 something was not, 3 bad input, 4 the database could not be started.
    """
    database = _find_system(system)
    out = console()
    levels: list[LevelResult] = []
    with LiveDisplay(out, lambda: Text(f"level {len(levels)}" if levels else f"starting {system}")) as display:
        try:
            with create_cluster("local", database.replicas or 1, database) as cluster:
                cluster.begin_run("isolation", seed=0)
                leaders = [
                    replica for replica in cluster.replicas if (cluster.status(replica) or {}).get("leader") == replica
                ]
                interleavings = Interleavings(database, cluster.address([*leaders, *cluster.replicas][0]))
                for level in interleavings.levels:
                    levels.append(interleavings.judge(level))
                    display.update()
        except (ClusterError, NetworkError) as error:
            raise RunFailed(str(error)) from error
    if not any(level.found for level in levels):
        raise BadInput(f"`transaction` of {database.client_name} never succeeds: {levels[0].problem}")
    if as_json:
        click.echo(json.dumps([{**level._asdict(), "literature": level.literature} for level in levels], indent=2))
    else:
        _print(out, levels, interleavings.not_possible)
        if explain:
            _print_interleavings(out)
    is_decided = not any(outcome in ("unknown", "not tried") for level in levels for outcome in level.found.values())
    sys.exit(EXIT_AS_EXPECTED if is_decided else EXIT_UNKNOWN)


def _find_system(name: str) -> DescribedSystem:
    path = locate_system(name, Path())
    if not is_described(path):
        raise BadInput(
            f"{name} is no database: name a YAML file such as my.yaml, or a shipped system: postgresql-plain"
        )
    try:
        system = described_system(path)()
    except UnknownName as error:
        raise BadInput(str(error)) from error
    if system.methods is not None and "transaction" not in system.methods:
        raise BadInput(
            f"{system.client_name} has no method `transaction(self, steps)`: it executes the steps one by one, such as "
            '["r", "x", null] and ["w", "x", 5], commits, and returns them with what was read'
        )
    return system


def _print(out: Console, levels: Sequence[LevelResult], not_possible: Mapping[str, str]) -> None:
    tested = [level for level in levels if level.found]
    table = plain_table()
    table.add_column("")
    for level in tested:
        table.add_column(escape(level.name or "the only level"), max_width=12)
    for anomaly in ANOMALIES:
        outcomes = [level.found[anomaly.symbol] for level in tested]
        table.add_row(
            f"{anomaly.title} ({anomaly.symbol})",
            *(Text(outcome, _STYLES.get(outcome, "green")) for outcome in outcomes),
        )
    table.add_row()
    table.add_row("in the literature", *(level.literature for level in tested))
    out.print(table)
    out.print()
    for outcome, meaning in _MEANINGS.items():
        if any(outcome in level.found.values() for level in tested):
            out.print(f"{outcome:<12}{meaning}", markup=False)
    for level in levels:
        if level.problem:
            print_indented(out, f"The database refuses the level {escape(level.name)}: {escape(level.problem)}", "  ")
    for f, reason in not_possible.items():
        print_indented(out, f"The client can't execute `{f}`: {escape(reason)}", "  ")


def _print_interleavings(out: Console) -> None:
    out.print(
        "\n`2 w x 12`: the second transaction writes 12 to x. At first x is 10, y is 20, a is [10], and b is [20]."
    )
    for anomaly in ANOMALIES:
        for variant in anomaly.variants:
            print_indented(out, f"{anomaly.title}: {escape(variant.turns)}", "    ")
