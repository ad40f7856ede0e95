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
def report_command(run_folder: Path) -> None:
    """Write the report of RUN, the folder of a run, again, for example after an update of Rashomon.

    \b
    rashomon report results/latest
    """
    click.echo(str(write_report(run_folder)))


@click.command("serve")
@click.argument("results", type=click.Path(path_type=Path), default=RESULTS)
@click.option("--port", type=click.IntRange(1, 65535), metavar="N", default=8090, show_default=True,
              help="The port of the web server.")  # fmt: skip
def serve_command(results: Path, port: int) -> None:
    """Show the reports in RESULTS in a browser, on this machine only.

    \b
    rashomon serve
    rashomon serve results/ --port 9000
    """
    if not results.is_dir():
        raise BadInput(f"{results}: is not a folder: run a campaign first, or name the folder of its results")
    try:
        serve_results(results, port, lambda address: click.echo(f"Reports at {address} (Ctrl-C stops the server)"))
    except OSError as error:
        raise RunFailed(f"port {port} can't be used ({error.strerror}): choose another with --port") from error
