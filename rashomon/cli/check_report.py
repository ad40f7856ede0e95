"""The option `--html` of `rashomon check`, which writes the report of a checked history."""

from __future__ import annotations

import os
import shlex
from collections.abc import Sequence
from contextlib import suppress
from pathlib import Path
from tempfile import TemporaryFile

import click
from click.core import ParameterSource
from rich.console import Console
from rich.text import Text

from rashomon.checking.checkers.checker import CheckProgress, Limits
from rashomon.checking.checkers.result import CheckResult
from rashomon.checking.history.formats.directories import is_history_of_run
from rashomon.checking.history.formats.reader import STANDARD_INPUT, HistoryReader, open_history
from rashomon.cli.output.terminal import LiveDisplay
from rashomon.common.errors import BadInput
from rashomon.common.files import exists_or_raise, reject_links, write_atomically
from rashomon.common.text import visible

_END_OF_TITLE = " – Rashomon</title>\n<style>".encode()
_HEAD_BYTES = 65_536
_STANDARD_OUTPUT = Path("/dev/stdout")
_OPTIONS_OF_OUTPUT = ("history", "html", "as_json", "explain", "linearization", "trust")
"""The parameters that the command on the page omits. Whoever receives the page must decide on `--trust` themselves."""


def validate_report_path(out: Path, history: Path) -> None:
    """Raise `BadInput` unless the report can be written to `out` without destroying anything but an earlier report."""
    try:
        problem = _problem(out, history)
        if not problem:
            TemporaryFile(dir=Path(os.path.realpath(out)).parent).close()
    except OSError as error:
        problem = f"can't be written ({error.strerror}): choose another place"
    if problem:
        raise BadInput(f"--html {out}: {problem}")
    if is_history_of_run(history):
        reject_links(history.parent)


def _problem(out: Path, history: Path) -> str:
    if out == Path("-") or _is_same_file(out, _STANDARD_OUTPUT):
        return "the verdict is printed to standard output: name a file for the report, such as report.html"
    exists = exists_or_raise(out)
    if out.is_dir():
        return f"this is a directory: name a file, such as {out / 'check.html'}"
    if not out.parent.is_dir():
        return f"there is no directory {out.parent}: create it first"
    if not exists:
        return ""
    if _is_same_file(out, history):
        return "this is the history itself: name another file, such as report.html"
    if not out.is_file():
        return "this is not a regular file: name a file such as report.html"
    if not os.access(out, os.W_OK):
        return "this file is read-only: name another file"
    with out.open("rb") as file:
        head = file.read(_HEAD_BYTES)
    if head and _END_OF_TITLE not in head:
        return "this file exists and is not a report of Rashomon: name another file, or remove this one first"
    return ""


def _is_same_file(first: Path, second: Path) -> bool:
    with suppress(OSError):
        return first.samefile(second)
    return False


def open_for_report(file: Path, format: str, limits: Limits) -> HistoryReader:
    """Open a history for both the check and the report. A pipe can be opened only once."""

    def report(_: int) -> None:
        if limits.cancelled():
            raise KeyboardInterrupt
        if limits.progress is not None:
            limits.progress(CheckProgress("reading"))

    reader = open_history(file, format, report)
    click.get_current_context().call_on_close(reader.close)
    return reader


def write_check_report(
    out: Path, history: Path | HistoryReader, results: Sequence[CheckResult], seconds: float
) -> None:
    """Write the report, and print its path. `history` is the history file of a run, or the reader of any other history.

    A reader's timeline is cut short if it would take more than `seconds`.
    """
    status = Text(f"writing {visible(str(out))}", no_wrap=True, overflow="ellipsis")
    with LiveDisplay(Console(stderr=True), lambda: status):
        from rashomon.cli.checked_history import checked_file, checked_run  # slow to import
        from rashomon.harness.report.page import report_page

        command = _command(click.get_current_context())
        if isinstance(history, Path):
            run = checked_run(history.parent, results, command)
        else:
            name = "standard input" if history.path == STANDARD_INPUT else str(history.path)
            run = checked_file(history, name, results, command, seconds=seconds)
        page, _ = report_page(run)
    try:
        write_atomically(Path(os.path.realpath(out)), page)
    except OSError as error:
        raise BadInput(f"--html {out}: can't be written ({error.strerror}): choose another place") from error
    click.echo(f"report: {visible(str(out))}", err=True)


def _command(context: click.Context) -> str:
    """Return the command line that repeats the check."""
    history = str(context.params["history"])
    words = ["rashomon", "check", f"./{history}" if history.startswith("-") and history != "-" else history]
    for parameter in context.command.params:
        name = parameter.name or ""
        if name not in _OPTIONS_OF_OUTPUT and context.get_parameter_source(name) is ParameterSource.COMMANDLINE:
            for value in context.params[name] if parameter.multiple else [context.params[name]]:
                words += [parameter.opts[0]] if value is True else [parameter.opts[0], str(value)]
    return shlex.join(words)
