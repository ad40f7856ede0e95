"""`rashomon isolation`: tests which anomalies each isolation level of a database prevents."""

from __future__ import annotations

import json
import sys
from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import cast

import click
from rich.console import Console
from rich.markup import escape
from rich.text import Text

from rashomon.cli.output.terminal import LiveDisplay, console, plain_table, print_indented
from rashomon.faults.cluster import ClusterError, NetworkError
from rashomon.harness.campaign.expectation import Expectation
from rashomon.harness.campaign.locate import locate_system
from rashomon.harness.errors import BadInput, RunFailed
from rashomon.harness.outcome import CommandOutcome, ExecutedRun, Tally, conclude
from rashomon.harness.runs.directories import campaign_directory
from rashomon.harness.sources import short_name, source_of
from rashomon.harness.systems.by_name import make_system
from rashomon.harness.systems.external import ExternalSystem
from rashomon.harness.systems.external_loader import reject_ignored_keys
from rashomon.harness.systems.software import require_software
from rashomon.node.registry import UnknownName
from rashomon.studies.interleavings import ANOMALIES, Interleavings, LevelResult

_MEANINGS = {
    "possible": "the anomaly occurred",
    "reads only": "prevented for read-only transactions, but the anomaly occurred after a write",
    "waits": "prevented: one transaction waits for the other",
    "refuses": "prevented: a transaction is rolled back",
    "hides": "prevented: one transaction does not see the other's writes",
    "unknown": "COMMIT failed with an error that is not listed in the client's `not_done`",
    "not tried": "the client does not support a step that this test needs",
}
_STYLES = {"possible": "red", "reads only": "red", "unknown": "yellow", "not tried": "yellow"}


@click.command("isolation")
@click.option("--explain", is_flag=True, help="Also print the steps of each interleaving.")
@click.option("--json", "as_json", is_flag=True, help="Print the result as JSON.")
@click.option("--results", type=click.Path(file_okay=False, path_type=Path), metavar="DIRECTORY",
              help="Also write summary.md and junit.xml into DIRECTORY/isolation.")  # fmt: skip
@click.argument("system")
def isolation_command(system: str, explain: bool, as_json: bool, results: Path | None = None) -> None:
    """Test which anomalies each isolation level of a database prevents.

    SYSTEM is the URL of a running database (postgresql://, mysql:// or sqlite:///), a system description (a YAML file),
    or the name of a built-in database, which the command then starts. At each isolation level, the command executes ten
    short interleavings of two or three transactions, one step at a time.

    With a URL, the command creates a table with a random name, drops it at the end, and touches nothing else. The
    password can also come from PGPASSWORD, ~/.pgpass, MYSQL_PWD or ~/.my.cnf.

    Examples (the server and its Python driver must be installed):

    \b
    rashomon isolation postgresql://app@localhost:5432/shop
    rashomon isolation sqlite:///test.db
    rashomon isolation postgresql-plain --explain

    Exit codes: 0 every test was conclusive, 2 some test was inconclusive or a level was rejected, 3 bad input or a
    rejected login, 4 the database could not be started or reached.
    """
    from rashomon.harness.clusters.kinds import make_cluster  # unavailable on Windows

    name = locate_system(system, Path())
    database = _find_system(name)
    directory = results and campaign_directory(results, "isolation")
    if directory:  # a command that fails to start must not leave an old success behind
        _publish(directory, short_name(name), [])
    require_software((short_name(name), software) for software in database.required_software())
    out = console()
    levels: list[LevelResult] = []
    starting = f"{'connecting to' if database.is_attached else 'starting'} {short_name(name)}"
    with LiveDisplay(out, lambda: Text(f"level {len(levels)}" if levels else starting)) as display:
        try:
            with make_cluster("local", database.replicas or 1, database) as cluster:
                cluster.begin_run("isolation", seed=0)
                leaders = [
                    replica for replica in cluster.replicas if (cluster.status(replica) or {}).get("leader") == replica
                ]
                interleavings = Interleavings(database, cluster.address([*leaders, *cluster.replicas][0]))
                for level in interleavings.levels:
                    levels.append(interleavings.check_level(level))
                    display.update()
        except (ClusterError, NetworkError) as error:
            raise RunFailed(str(error)) from error
    if not any(level.found for level in levels):
        raise BadInput(f"`transaction` of {database.client_kind.client_name} never succeeds: {levels[0].problem}")
    if as_json:
        click.echo(json.dumps([{**level._asdict(), "literature": level.literature} for level in levels], indent=2))
    else:
        _print(out, levels, interleavings.unsupported_steps)
        if explain:
            _print_interleavings(out)
    if directory:
        _publish(directory, short_name(name), levels)
    sys.exit(_conclude(levels).exit_code)


def _conclude(levels: Sequence[LevelResult]) -> CommandOutcome:
    return conclude([*map(_tally, levels)] or [Tally("all levels")])


def _publish(directory: Path, name: str, levels: Sequence[LevelResult]) -> None:
    from rashomon.cli.output.ci import publish, publish_junit  # slow, and needed only with --results
    from rashomon.harness.report.job_summary import JobSummary, SummaryRow

    outcome = _conclude(levels)
    summary = JobSummary(f"rashomon isolation {name}", ("Level", "In the literature", "Inconclusive"))
    for level, tally in zip(levels, outcome.tallies, strict=False):
        cells = tally.name, level.literature if level.found else "", tally.doubt or ""
        summary.rows.append(SummaryRow(cells, tally.as_expected))
    if levels:
        publish(summary, outcome, directory, {}, success="conclusive")
    publish_junit(summary, outcome, directory, name, "isolation")


def _tally(level: LevelResult) -> Tally:
    """Count the tests of a level. A conclusive test is valid, because no level is required to prevent an anomaly."""
    runs = [
        ExecutedRun(symbol, "unknown" if handling in ("unknown", "not tried") else "valid", _MEANINGS[handling])
        for symbol, handling in level.found.items()
    ]
    rejection = ExecutedRun("the first transaction", "unknown", level.problem or "")
    return Tally.of(level.name or "the only level", Expectation(), runs or [rejection])


def _find_system(name: str) -> ExternalSystem:
    if source_of(name).is_python_class:
        raise BadInput(
            f"{name} is not a database: give a URL such as postgresql://USER@HOST/DATABASE, a system description such as "
            "my.yaml, or a built-in database (postgresql-plain or mariadb)"
        )
    try:
        system = cast(ExternalSystem, make_system(name))
    except UnknownName as error:
        raise BadInput(str(error)) from error
    reject_ignored_keys(name)
    if system.methods is not None and "transaction" not in system.methods:
        raise BadInput(
            f"{system.client_kind.client_name} has no method `transaction(self, steps)`: add one that executes steps such as "
            '["r", "x", null] and ["w", "x", 5] in order, commits, and returns the steps with the values that were read'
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
            print_indented(out, f"The database rejects the level {escape(level.name)}: {escape(level.problem)}", "  ")
    for f, reason in not_possible.items():
        print_indented(out, f"The client can't execute `{f}`: {escape(reason)}", "  ")


def _print_interleavings(out: Console) -> None:
    out.print(
        "\n`2 w x 12` means that transaction 2 writes 12 to x. Initially, x is 10, y is 20, a is [10], and b is [20]."
    )
    for anomaly in ANOMALIES:
        for variant in anomaly.variants:
            print_indented(out, f"{anomaly.title}: {escape(variant.turns)}", "    ")
