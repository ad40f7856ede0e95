"""Calls a function in other threads: for several replicas or links at the same time, or at intervals."""

from __future__ import annotations

import threading
from collections.abc import Callable, Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from contextvars import ContextVar
from typing import TypeVar

MAX_THREADS = 16

Item = TypeVar("Item")
Result = TypeVar("Result")

_sequential: ContextVar[bool] = ContextVar("sequential", default=False)


@contextmanager
def sequentially() -> Iterator[None]:
    """Make `in_parallel` process its items in order and without threads, within this block and this thread.

    A simulated cluster needs this, because the order of its events must be reproducible.
    """
    token = _sequential.set(True)
    try:
        yield
    finally:
        _sequential.reset(token)


def in_parallel(function: Callable[[Item], Result], items: Sequence[Item]) -> list[Result]:
    """Call `function` on all items concurrently, and return the results in the order of the items.

    Every item is processed even if some calls fail. The exception of the first failing item is then raised.
    """
    if len(items) < 2:
        return [function(item) for item in items]
    if _sequential.get():
        return _run_sequentially(function, items)
    with ThreadPoolExecutor(min(len(items), MAX_THREADS), thread_name_prefix="in-parallel") as pool:
        futures = [pool.submit(function, item) for item in items]
    return [future.result() for future in futures]


def results_by_item(function: Callable[[Item], Result], items: Sequence[Item]) -> dict[Item, Result]:
    """Like `in_parallel`, but map each item to its result."""
    return dict(zip(items, in_parallel(function, items), strict=True))


def _run_sequentially(function: Callable[[Item], Result], items: Sequence[Item]) -> list[Result]:
    results: list[Result] = []
    first_error: Exception | None = None
    for item in items:
        try:
            results.append(function(item))
        except Exception as error:
            first_error = first_error or error
    if first_error is not None:
        raise first_error
    return results


@contextmanager
def periodically(function: Callable[[], object], interval_seconds: float, thread_name: str) -> Iterator[None]:
    """Call `function` at intervals in a background thread, for the duration of the block."""
    has_ended = threading.Event()

    def repeat() -> None:
        while not has_ended.wait(interval_seconds):
            function()

    thread = threading.Thread(target=repeat, name=thread_name, daemon=True)
    thread.start()
    try:
        yield
    finally:
        has_ended.set()
        thread.join()
