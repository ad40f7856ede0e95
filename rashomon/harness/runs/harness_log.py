"""Writes `harness.log`, the log of the harness during one run."""

from __future__ import annotations

import logging
import threading
from collections.abc import Callable, Iterator
from contextlib import AbstractContextManager, contextmanager, suppress
from contextvars import ContextVar
from pathlib import Path

from rashomon.secrets.redact import redact

_LOGGERS = [logging.getLogger(f"rashomon.{package}") for package in ("api", "faults", "flows", "harness", "search")]
_current_handler: ContextVar[logging.Handler | None] = ContextVar("current_handler", default=None)
_handlers_lock = threading.Lock()


class _RedactingFormatter(logging.Formatter):
    def format(self, record: logging.LogRecord) -> str:
        return redact(super().format(record))


class _SharedSetting:
    """A change to the loggers that lasts while at least one thread needs it. Runs in different threads may overlap."""

    def __init__(self, apply: Callable[[logging.Logger], Callable[[], None]]) -> None:
        """`apply` changes a logger, and returns the function that undoes the change."""
        self._apply = apply
        self._lock = threading.Lock()
        self._users = 0
        self._undo: list[Callable[[], None]] = []

    @contextmanager
    def held(self) -> Iterator[None]:
        with self._lock:
            self._undo = self._undo if self._users else [self._apply(logger) for logger in _LOGGERS]
            self._users += 1
        try:
            yield
        finally:
            with self._lock:
                self._users -= 1
                for undo in () if self._users else self._undo:
                    undo()


def _add_handler(logger: logging.Logger, handler: logging.Handler) -> None:
    with _handlers_lock:
        logger.addHandler(handler)


def _remove_handler(logger: logging.Logger, handler: logging.Handler) -> None:
    """Remove a handler. `Logger.removeHandler` changes the list in place, so a thread that is logging could skip another."""
    with _handlers_lock:
        logger.handlers = [other for other in logger.handlers if other is not handler]


def _log_info(logger: logging.Logger) -> Callable[[], None]:
    level = logger.level
    logger.setLevel(logging.INFO)
    return lambda: logger.setLevel(level)


def _stop_propagation(logger: logging.Logger) -> Callable[[], None]:
    propagates = logger.propagate
    handler = logging.NullHandler()
    logger.propagate = False
    _add_handler(logger, handler)  # a logger without any handler prints its warnings

    def undo() -> None:
        logger.propagate = propagates
        _remove_handler(logger, handler)

    return undo


_INFO_LEVEL = _SharedSetting(_log_info)
_NO_PROPAGATION = _SharedSetting(_stop_propagation)


def only_to_files() -> AbstractContextManager[None]:
    """Within the block, keep the log messages of the harness away from the handlers of the program that calls it."""
    return _NO_PROPAGATION.held()


@contextmanager
def logging_to(path: Path) -> Iterator[None]:
    """Within the block, write the messages of `_LOGGERS` to the given file.

    Runs in different threads may overlap, so the file receives only the messages of the current context. A thread that
    the run starts must execute in a copy of that context (`contextvars.copy_context`) if it logs.
    """
    handler = _QuietHandler(path, encoding="utf-8")
    handler.setFormatter(_RedactingFormatter("%(asctime)s %(levelname)s %(name)s: %(message)s"))
    handler.addFilter(lambda record: _current_handler.get() is handler)
    token = _current_handler.set(handler)
    for logger in _LOGGERS:
        _add_handler(logger, handler)
    try:
        with _INFO_LEVEL.held():
            yield
    finally:
        _current_handler.reset(token)
        for logger in _LOGGERS:
            _remove_handler(logger, handler)
        with suppress(OSError):
            handler.close()


class _QuietHandler(logging.FileHandler):
    def handleError(self, record: logging.LogRecord) -> None:
        """Ignore errors while writing the log. If the disk is full, the run reports that itself."""
