"""Saves the campaign of a `rashomon maelstrom` command, and runs it as `rashomon run` would."""

from __future__ import annotations

import logging
import shlex
import sys
from collections.abc import Iterator, Mapping, Sequence
from contextlib import ExitStack, contextmanager, suppress
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import click
import yaml

from rashomon.cli.campaign import run_campaign
from rashomon.cli.options import interruptible
from rashomon.cli.output.json_document import JsonFields
from rashomon.cli.output.terminal import console, print_plain
from rashomon.common.echo import print_notice
from rashomon.common.errors import EXIT_AS_EXPECTED, EXIT_VIOLATION, BadInput
from rashomon.common.files import write_atomically
from rashomon.common.text import visible
from rashomon.common.yaml_document import DocumentError
from rashomon.harness.campaign.load import parse_campaign
from rashomon.harness.campaign.requirements import check_requirements
from rashomon.harness.report.run_directory import read_results
from rashomon.harness.runs.campaign_junit import record_load_error, starting
from rashomon.harness.runs.directories import campaign_directory, check_results_writable
from rashomon.harness.spec.run import RunSpec
from rashomon.simulation.runs.programs import is_recorded_run

CAMPAIGN_FILE = "campaign.yaml"
_FILE_HEADER = "# The next `rashomon maelstrom` command of this kind replaces this file. Copy it before you edit it.\n"
_LOGGER_PREFIX = "rashomon.programs."


@dataclass(frozen=True)
class Execution:
    """The values of `flags.execution_options`, except `--json` and `--verbose`."""

    shrink_seconds: float
    log_stderr: bool
    log_net_send: bool
    log_net_recv: bool
    results: Path
    dry_run: bool

    def run(self, campaign: Mapping[str, Any], remarks: Sequence[str], fields: JsonFields) -> int:
        """Run the cases of a campaign until one is not valid, shrink a violation, and return the exit code.

        `remarks` are printed first. The fields of `--json` are added to `fields`.
        """
        path = campaign_directory(self.results, campaign["name"]) / CAMPAIGN_FILE
        try:
            cases = _load(campaign, path)
        except BadInput as error:
            if not self.dry_run:
                record_load_error(campaign, self.results, error)
            raise
        text = yaml.safe_dump(dict(campaign), sort_keys=False, default_flow_style=None, width=110)
        for remark in remarks:
            print_notice(remark)
        if self.dry_run:
            fields["planned"] = [case.model_dump(mode="json") for case in cases]
            click.echo(text, nl=False)
            return EXIT_AS_EXPECTED
        with starting(cases, self.results):
            check_requirements(cases)
        check_results_writable(self.results)
        path.parent.mkdir(exist_ok=True)
        fields["campaign_file"] = str(write_atomically(path, _FILE_HEADER + text))
        out = console()
        if (self.log_stderr or self.log_net_send or self.log_net_recv) and sys.stderr.isatty():
            out.is_interactive = False  # redrawing the progress bar below each line would slow the run down
        with interruptible() as interrupt:
            with _printing_live(self.log_stderr, self.log_net_send, self.log_net_recv):
                code = run_campaign(cases, self.results, interrupt, fields=fields, stops_at_unexpected=True, out=out)
            print_plain(out, f"As a campaign: rashomon run {shlex.quote(str(path))}")
            fields["shrunk"] = None
            if code == EXIT_VIOLATION and self.shrink_seconds and not interrupt.is_set():
                from rashomon.cli.maelstrom.shrinking import shrink_violation  # slow to import

                violated = read_results(Path(fields["runs"][-1]["directory"]), [])
                fields["shrunk"] = shrink_violation(out, violated, self.shrink_seconds, self.results, interrupt)
        return code


def _load(campaign: Mapping[str, Any], path: Path) -> list[RunSpec]:
    """Return the cases of the campaign. An error names no line, because the user did not write the file."""
    try:
        return parse_campaign(campaign, path)
    except DocumentError as error:
        raise BadInput(str(error.problem)) from error


class _StandardError(logging.Handler):
    """Writes each line to standard error, after a word for its kind."""

    def __init__(self) -> None:
        super().__init__()
        self._stream = sys.stderr  # during a run, the progress bar redirects `sys.stderr` to standard output

    def emit(self, record: logging.LogRecord) -> None:
        with suppress(OSError):  # a closed pipe must not end the run
            self._stream.write(f"{record.name.removeprefix(_LOGGER_PREFIX):<6} {visible(record.getMessage())}\n")


@contextmanager
def _printing_live(stderr: bool, sent: bool, delivered: bool) -> Iterator[None]:
    """Within the block, print the selected kinds of lines to standard error as they occur."""
    handler = _StandardError()
    handler.addFilter(lambda record: is_recorded_run.get())
    with ExitStack() as stack:
        for name, is_selected in {"stderr": stderr, "send": sent, "recv": delivered}.items():
            if is_selected:
                logger = logging.getLogger(_LOGGER_PREFIX + name)
                stack.callback(logger.setLevel, logger.level)
                stack.callback(logger.removeHandler, handler)
                logger.setLevel(logging.DEBUG)
                logger.addHandler(handler)
        yield
