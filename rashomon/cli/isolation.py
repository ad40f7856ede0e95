"""`rashomon isolation`: tests which anomalies each isolation level of a database prevents."""

from __future__ import annotations

import json
import random
import sys
from collections.abc import Mapping, Sequence
from dataclasses import asdict
from pathlib import Path
from types import MappingProxyType
from typing import cast

import click
from rich.console import Console
from rich.markup import escape
from rich.text import Text

from rashomon.checking.checkers.isolation.models import MODEL_OF
from rashomon.checking.checkers.isolation.settings import level_of_setting
from rashomon.checking.history.scenes import SceneReport
from rashomon.checking.history.sql_levels import SQL_LEVELS
from rashomon.cli.options import interruptible
from rashomon.cli.output.scenes import print_reports, save_findings
from rashomon.cli.output.terminal import LiveDisplay, console, plain_table, print_indented, print_line, print_plain
from rashomon.common.errors import BadInput, RunFailed
from rashomon.faults.cluster import ClusterError, NetworkError
from rashomon.harness.campaign.expectation import Expectation
from rashomon.harness.campaign.locate import locate_system
from rashomon.harness.outcome import CommandOutcome, ExecutedRun, Tally, conclude
from rashomon.harness.runs.directories import campaign_directory
from rashomon.harness.scenes.levels import checked_models
from rashomon.harness.sources import short_name, source_of
from rashomon.harness.systems.by_name import make_system
from rashomon.harness.systems.database import DatabaseSystem
from rashomon.harness.systems.external import ExternalSystem
from rashomon.harness.systems.external_loader import reject_ignored_keys
from rashomon.harness.systems.software import require_software
from rashomon.harness.systems.sql.description import spell_level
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
_EXAMPLE_REQUIREMENT = "repeatable-read=snapshot-isolation"


def _parse_requirements(_context: click.Context, _parameter: click.Parameter, texts: Sequence[str]) -> dict[str, str]:
    required_by_level = {}
    for text in texts:
        level, _, model = text.partition("=")
        if spell_level(level) not in SQL_LEVELS or model not in MODEL_OF:
            raise click.BadParameter(
                f"write an SQL level and a level from `rashomon list models`, as in {_EXAMPLE_REQUIREMENT}, not {text!r}"
            )
        required_by_level[spell_level(level)] = model
    return required_by_level


@click.command("isolation")
@click.option("--seconds", type=click.IntRange(0, 10**6), default=20, show_default=True, metavar="N",
              help="How long to run generated interleavings. 0 runs only the ten fixed ones.")  # fmt: skip
@click.option("--seed", type=int, help="The seed of the generated interleavings. By default, it is random.")
@click.option("--require", "requirements", multiple=True, metavar="LEVEL=MODEL", callback=_parse_requirements,
              help=f"Replace what an SQL level must satisfy, as in {_EXAMPLE_REQUIREMENT}.")  # fmt: skip
@click.option("--explain", is_flag=True, help="Also print the steps of each fixed interleaving.")
@click.option("--json", "as_json", is_flag=True, help="Print the result as JSON.")
@click.option("--results", type=click.Path(file_okay=False, path_type=Path), metavar="DIRECTORY",
              help="Write summary.md, junit.xml and any findings into DIRECTORY/isolation. By default, only findings are "
              "saved, in results/isolation.")  # fmt: skip
@click.argument("system")
def isolation_command(
    system: str,
    seconds: int,
    seed: int | None,
    requirements: Mapping[str, str],
    explain: bool,
    as_json: bool,
    results: Path | None,
) -> None:
    """Test which anomalies each isolation level of a database prevents.

    SYSTEM is the URL of a running database (postgresql://, mysql:// or sqlite:///), a system description (a YAML file),
    or the name of a built-in database, which the command then starts. At each isolation level, the command runs ten
    fixed interleavings: two or three short transactions, one step at a time.

    On PostgreSQL, MySQL and compatible databases, it then runs generated interleavings at the levels that promise
    serializability or snapshot isolation. Each violation is shrunk, repeated 20 times, and saved as an SQL script.

    With a URL, the command creates a table with a random name, drops it at the end, and touches nothing else. The
    password can also come from PGPASSWORD, ~/.pgpass, MYSQL_PWD or ~/.my.cnf.

    Examples (the server and its Python driver must be installed):

    \b
    rashomon isolation postgresql://app@localhost:5432/shop
    rashomon isolation mysql://app@localhost/shop --seconds 300
    rashomon isolation sqlite:///test.db
    rashomon isolation postgresql-plain --explain

    Exit codes: 0 every test was conclusive, 1 an interleaving violates what its level promises, 2 some test was
    inconclusive or a level was rejected, 3 bad input or a rejected login, 4 the database could not be started or reached.
    """
    from rashomon.harness.clusters.kinds import make_cluster  # unavailable on Windows
    from rashomon.harness.scenes.search import find_venue, promised_levels, search_levels, writing_replicas

    name = locate_system(system, Path())
    database = _find_system(name)
    title = short_name(name)
    directory = results and campaign_directory(results, "isolation")
    if directory:  # a command that fails to start must not leave an old success behind
        _publish(directory, title, [], [], _conclude([]))
    require_software((title, software) for software in database.required_software())
    seed = random.randrange(10**6) if seed is None else seed
    out = console()
    levels: list[LevelResult] = []
    reports: list[SceneReport] = []
    activity = f"{'connecting to' if database.traits.is_attached else 'starting'} {title}"
    with LiveDisplay(out, lambda: Text(activity)) as display:
        try:
            with make_cluster("local", database.replicas or 1, database) as cluster, interruptible() as interrupt:
                cluster.begin_run("isolation", seed=0)
                interleavings = Interleavings(database, cluster.address(writing_replicas(cluster)[0]))
                if lacking := requirements.keys() - map(spell_level, interleavings.levels):
                    raise BadInput(f"--require: {title} is not tested at {min(lacking)}: remove that requirement")
                for level in interleavings.levels:
                    activity = f"fixed interleavings at {level or 'the only level'}"
                    display.update()
                    levels.append(interleavings.check_level(level))
                    if interrupt.is_set():
                        break
                if seconds and not interrupt.is_set() and (venue := find_venue(cluster)):
                    activity = f"generated interleavings, for {seconds} s"
                    display.update()
                    promises = (
                        promised_levels(venue) if isinstance(database, DatabaseSystem) else database.description.levels
                    )
                    required = _required_by_level(levels, {**promises, **requirements})
                    reports += search_levels(venue, required, seconds, seed, interrupt.is_set)
                elif checked_models(requirements) and not interrupt.is_set():
                    raise BadInput(
                        "--require with snapshot isolation or a stronger model applies only to generated interleavings, "
                        "which need --seconds above 0 and a database with the protocol of PostgreSQL or MySQL: remove it"
                    )
        except (ClusterError, NetworkError) as error:
            raise RunFailed(str(error)) from error
    if not any(level.found for level in levels):
        raise BadInput(f"`transaction` of {database.client_kind.client_name} never succeeds: {levels[0].problem}")
    outcome = _conclude(levels, reports, requirements, interrupt.is_set())
    if not as_json:
        _print(out, levels, interleavings.unsupported_steps)
        for run in (run for level in levels for run in _violations(level, requirements)):
            print_line(out, run.reason, "red", indent="")
        if explain:
            _print_interleavings(out)
        print_reports(out, reports, seed)
    saved = save_findings(results or Path("results"), title, reports)
    if as_json:
        generated = {report.level: {**asdict(report), "seed": seed} for report in reports}
        fields = [
            {
                **level._asdict(),
                "literature": level.literature,
                "generated": generated.get(level.name),
                "violations": [run.label for run in _violations(level, requirements)],
            }
            for level in levels
        ]
        click.echo(json.dumps(fields, indent=2))
    elif saved:
        print_plain(out, "\nSaved:", *(f"  {path}" for path in saved))
    if directory:
        _publish(directory, title, levels, reports, outcome)
    sys.exit(outcome.exit_code)


def _required_by_level(levels: Sequence[LevelResult], promises: Mapping[str, str]) -> dict[str, str]:
    spelled = {spell_level(level): model for level, model in promises.items()}
    return {level.name: level_of_setting(level.name, spelled).level for level in levels if level.found}


def _conclude(
    levels: Sequence[LevelResult],
    reports: Sequence[SceneReport] = (),
    requirements: Mapping[str, str] = MappingProxyType({}),
    interrupted: bool = False,
) -> CommandOutcome:
    tallies = [*(_tally(level, requirements) for level in levels), *map(_tally_of_scenes, reports)]
    return conclude(tallies or [Tally("all levels")], interrupted)


def _publish(
    directory: Path, name: str, levels: Sequence[LevelResult], reports: Sequence[SceneReport], outcome: CommandOutcome
) -> None:
    from rashomon.cli.output.ci import publish, publish_junit  # slow, and needed only with --results
    from rashomon.harness.report.job_summary import JobSummary, SummaryRow, SummarySection

    summary = JobSummary(f"rashomon isolation {name}", ("Level", "In the literature", "Inconclusive"))
    for level, tally in zip(levels, outcome.tallies, strict=False):
        cells = tally.name, level.literature if level.found else "", tally.doubt or ""
        summary.rows.append(SummaryRow(cells, tally.as_expected))
    for report, tally in zip(reports, outcome.tallies[len(levels) :], strict=False):
        summary.notes.append(report.sentence)
        for proof in report.proofs:
            lines = [*proof.as_columns(), "", *proof.reasons, proof.recurrence]
            summary.sections.append(SummarySection(proof.headline, lines, case=tally.name))
    if levels:
        publish(summary, outcome, directory, {}, success="conclusive")
    publish_junit(summary, outcome, directory, name, "isolation")


def _tally_of_scenes(report: SceneReport) -> Tally:
    runs = [ExecutedRun("an interleaving", "violation", proof.headline, [proof.anomaly]) for proof in report.proofs]
    rest = ExecutedRun("the interleavings", "unknown" if report.doubt else "valid", report.sentence)
    return Tally.of(f"generated interleavings at {report.level}", Expectation(), runs or [rest])


def _violations(level: LevelResult, requirements: Mapping[str, str]) -> list[ExecutedRun]:
    """Return the fixed scenes that contradict what `--require` demands of a level."""
    model = requirements.get(spell_level(level.name), "")
    sentence = (
        f"At {level.name}, which must satisfy {model}, a fixed interleaving shows the anomaly `{{}}`: see --explain."
    )
    return [
        ExecutedRun(anomaly.symbol, "violation", sentence.format(anomaly.title), [anomaly.title])
        for anomaly in level.violations_of(model)
    ]


def _tally(level: LevelResult, requirements: Mapping[str, str]) -> Tally:
    """Count the fixed scenes of a level. Without a requirement, they only describe the level, and cannot violate it."""
    runs = [
        ExecutedRun(symbol, "unknown" if handling in ("unknown", "not tried") else "valid", _MEANINGS[handling])
        for symbol, handling in level.found.items()
    ]
    rejection = ExecutedRun("the first transaction", "unknown", level.problem or "")
    return Tally.of(
        level.name or "the only level", Expectation(), _violations(level, requirements) or runs or [rejection]
    )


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
    if isinstance(system, DatabaseSystem):
        system.has_links = False
    if system.methods is not None and "transaction" not in system.methods:
        raise BadInput(
            f"{system.client_kind.client_name} has no method `transaction(self, steps)`: add one that executes steps such as "
            '["r", "x", null] and ["w", "x", 5] in order, commits, and returns the steps with the values that were read'
        )
    return system


def _print(out: Console, levels: Sequence[LevelResult], not_possible: Mapping[str, str]) -> None:
    tested = [level for level in levels if level.found]
    table = plain_table("")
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
