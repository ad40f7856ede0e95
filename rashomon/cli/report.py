"""`rashomon report` and `rashomon serve`: regenerate and serve the reports of earlier runs."""

from __future__ import annotations

import errno
import html
import json
import os
from pathlib import Path

import click

from rashomon.checking.checkers.run.stored_outcome import describe_lost_operations
from rashomon.checking.history.events import SavedHistory
from rashomon.checking.history.formats.directories import RUN_HISTORY
from rashomon.cli.options import RESULTS, run_argument
from rashomon.common.errors import BadInput, RunFailed
from rashomon.common.files import reject_links
from rashomon.harness.report import write_report
from rashomon.harness.report.run_directory import read_results

_KEYS_OF_ALL_FORMATS = frozenset(
    ("verdict", "reason", "checks", "operations", "faults", "notes", "expect", "workload", "seed", "started", "seconds")
)
"""The keys of `results.json` that every release has written, and that a report needs."""


@click.command("report")
@run_argument
def report_command(run_directory: Path) -> None:
    """Regenerate the HTML report of the run in the directory RUN, for example after upgrading Rashomon.

    If the run's results or history have been damaged, its existing report is kept.

    Examples:

    \b
    rashomon run lost-write
    rashomon report results/latest
    """
    _protect_earlier_report(run_directory)
    click.echo(str(write_report(run_directory)))


def _protect_earlier_report(directory: Path) -> None:
    """Raise `BadInput` if a run's results or history were damaged after its report was written from them."""
    reject_links(directory)
    report = directory / "report.html"
    history = directory / RUN_HISTORY
    if not report.is_file():
        return
    problems: list[str] = []
    read_results(directory, problems)
    if not problems:
        stored = json.loads((directory / "results.json").read_text("utf-8", errors="replace"))
        if missing := _KEYS_OF_ALL_FORMATS.difference(stored):
            problems.append(f"results.json lacks the key `{min(missing)}`")
    page = html.unescape(report.read_text("utf-8", errors="replace"))
    damage = next((problem.partition(":")[0] for problem in problems if problem not in page), "")
    if damage := damage or describe_lost_operations(directory, SavedHistory(history) if history.is_file() else ()):
        raise BadInput(
            f"{directory}: {damage}, so a new report would show less than the existing one, which was kept: to check the "
            "history again, use `rashomon check`, or remove report.html to replace it anyway"
        )


@click.command("serve")
@click.argument("directory", metavar="[RESULTS]", type=click.Path(path_type=Path), required=False)
@click.option("--results", metavar="DIRECTORY", type=click.Path(path_type=Path),
              help="The directory to serve, as an alternative to the argument RESULTS.")  # fmt: skip
@click.option("--port", type=click.IntRange(1, 65535), metavar="N", default=8090, show_default=True,
              help="The port that the web server listens on.")  # fmt: skip
def serve_command(directory: Path | None, results: Path | None, port: int) -> None:
    """Browse the runs and explorations in the directory RESULTS (default: results) in a web browser.

    The home page lists them newest first, and updates while runs are in progress. You can search and filter the list,
    see which findings are new, and compare two runs.

    The server accepts connections only from this machine. Press Ctrl-C to stop it.

    Examples:

    \b
    rashomon run lost-write
    rashomon serve
    rashomon serve results --port 9000
    """
    if directory and results and directory != results:
        raise BadInput(f"two directories were given, {directory} and --results {results}: name only one")
    results = directory or results or RESULTS
    # The default directory does not exist before the first run. The page then explains how to start a run.
    if not results.is_dir() and (results != RESULTS or results.exists()):
        raise BadInput(f"{results}: is not a directory: run a campaign first, or name the directory with its results")
    # These imports are slow, and `rashomon report` does not need them.
    from rashomon.home.app import make_home_app
    from rashomon.home.server import serve_app

    app = make_home_app(results)
    try:
        serve_app(app, port, lambda address: click.echo(f"Reports at {address} (Ctrl-C stops the server)"))
    except OSError as error:
        problem = f"can't be used ({os.strerror(error.errno or 0)})"
        if error.errno == errno.EADDRINUSE:
            problem = "is already in use, perhaps by another `rashomon serve`"
        raise RunFailed(f"port {port} {problem}: choose another with --port") from error
