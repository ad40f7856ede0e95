"""Prints the nodes' logs and messages during a run, for `--log-stderr`, `--log-net-send` and `--log-net-recv`."""

from __future__ import annotations

import logging
import sys
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager, suppress

from rashomon.harness.history.values import visible
from rashomon.harness.runs.programs import is_recorded_run

_LOGGER_PREFIX = "rashomon.programs."


class _StandardError(logging.Handler):
    """Writes each line to standard error, after a word for its kind."""

    def __init__(self) -> None:
        super().__init__()
        self._stream = sys.stderr  # during a run, the progress bar redirects `sys.stderr` to standard output

    def emit(self, record: logging.LogRecord) -> None:
        with suppress(OSError):  # a closed pipe must not end the run
            self._stream.write(f"{record.name.removeprefix(_LOGGER_PREFIX):<6} {visible(record.getMessage())}\n")


@contextmanager
def printing_live(stderr: bool, sent: bool, delivered: bool) -> Iterator[None]:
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
