"""The option `--json`: standard output is a single JSON document, and everything else goes to standard error."""

from __future__ import annotations

import json
import os
import sys
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager, redirect_stdout, suppress
from typing import Any

import click

from rashomon.common.errors import EXIT_AS_EXPECTED, EXIT_INTERRUPTED, EXIT_RUN_FAILED, BadInput, RashomonError
from rashomon.common.text import visible

JsonFields = dict[str, Any]
"""The fields of a command's JSON document. The command adds them as soon as it knows them."""

json_option = click.option(
    "--json", "print_json", is_flag=True, help="Print the result as JSON, and the progress on standard error."
)


def json_text(value: Any, ensure_ascii: bool = False) -> str:
    """Return JSON that is safe to print and that every parser accepts. `NaN` and `Infinity` become strings."""
    try:
        text = json.dumps(value, indent=2, ensure_ascii=ensure_ascii, allow_nan=False)
    except ValueError:
        text = json.dumps(json.loads(json.dumps(value), parse_constant=str), indent=2, ensure_ascii=ensure_ascii)
    return visible(text)  # `visible` produces escapes that are valid in JSON


@contextmanager
def json_output(command: str, is_enabled: bool) -> Iterator[JsonFields]:
    """Yield the fields of a command's document. If `is_enabled`, print the document however the block ends.

    The exception is bad input that is rejected before there is any result: as in other commands, standard output then
    stays empty.
    """
    fields: JsonFields = {}
    if not is_enabled:
        yield fields
        return
    try:
        with _stdout_to_stderr():
            yield fields
    except BaseException as error:
        if fields or not isinstance(error, BadInput):
            _print_document(command, fields, *describe_ending(error))
        raise
    _print_document(command, fields, EXIT_AS_EXPECTED, None)


def describe_ending(error: BaseException) -> tuple[int, str | None]:
    """Return the exit code of a command that ends with this exception, and the error message if there is one."""
    if isinstance(error, SystemExit):
        return error.code if isinstance(error.code, int) else EXIT_RUN_FAILED, None
    if isinstance(error, KeyboardInterrupt):
        return EXIT_INTERRUPTED, None
    if isinstance(error, RashomonError):
        return error.exit_code, str(error)
    return EXIT_RUN_FAILED, f"{type(error).__name__}: {error}"


def _print_document(command: str, fields: JsonFields, code: int, error: str | None) -> None:
    defaults = {"format": 1, "command": command, "exit_code": code, "verdict": "unknown", "as_expected": False}
    document = {**defaults, "interrupted": False, "error": None, "summary": None, **fields}
    document["interrupted"] = document["interrupted"] or code == EXIT_INTERRUPTED
    document["error"] = error or document["error"]
    is_unicode = (sys.stdout.encoding or "").lower().replace("-", "") == "utf8"
    click.echo(json_text(document, ensure_ascii=not is_unicode))


@contextmanager
def _stdout_to_stderr() -> Iterator[None]:
    """Send standard output to standard error. This includes child processes, in which users' protocols may print."""
    stdout = sys.stdout
    stdout.flush()
    with ExitStack() as stack:
        with suppress(OSError, ValueError):  # a stream that is not a file is not inherited
            descriptor = stdout.fileno()
            original = os.dup(descriptor)
            stack.callback(os.close, original)
            stack.callback(os.dup2, original, descriptor)
            os.dup2(sys.stderr.fileno(), descriptor)
            stack.callback(stdout.flush)
        with redirect_stdout(sys.stderr):
            yield
