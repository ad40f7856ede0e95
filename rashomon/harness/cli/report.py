"""`rashomon report` and `rashomon serve`: regenerate and serve the reports of earlier runs."""

from __future__ import annotations

from pathlib import Path

import click

from rashomon.harness.cli.options import RESULTS, run_argument
from rashomon.harness.errors import BadInput, RunFailed
from rashomon.harness.report import write_report
from rashomon.harness.report.server import serve_results


@click.command("report")
@run_argument
def report_command(run_directory: Path) -> None:
    """Regenerate the HTML report of the run in the directory RUN, for example after upgrading Rashomon.

    Examples:

    \b
    rashomon run lost-write
    rashomon report results/latest
    """
    click.echo(str(write_report(run_directory)))


@click.command("serve")
@click.argument("directory", metavar="[RESULTS]", type=click.Path(path_type=Path), required=False)
@click.option("--results", metavar="DIRECTORY", type=click.Path(path_type=Path),
              help="The directory to serve, as an alternative to the argument RESULTS.")  # fmt: skip
@click.option("--port", type=click.IntRange(1, 65535), metavar="N", default=8090, show_default=True,
              help="The port that the web server listens on.")  # fmt: skip
def serve_command(directory: Path | None, results: Path | None, port: int) -> None:
    """Serve the reports in the directory RESULTS (default: results), so that you can read them in a browser.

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
    if not results.is_dir():
        raise BadInput(f"{results}: is not a directory: run a campaign first, or name the directory with its results")
    try:
        serve_results(results, port, lambda address: click.echo(f"Reports at {address} (Ctrl-C stops the server)"))
    except OSError as error:
        raise RunFailed(f"port {port} can't be used ({error.strerror}): choose another with --port") from error
