"""A `concurrent.futures.Executor` that executes calls in processes on this machine.

    with LocalExecutor(max_workers=4, timeout_seconds=60, preload=function) as executor:
        future = executor.submit(function, argument)

An exploration also accepts any other executor. `rashomon.search.dask_executor` provides one for remote
machines.

A future can raise these exceptions:

    TimeoutError        the call took longer than `timeout_seconds`; its process was killed and replaced
    ProcessExpired      the process died during the call, and was replaced
    BrokenExecutor      a process died before its first call, possibly for lack of memory
    any other           raised by the function itself
"""

from __future__ import annotations

import multiprocessing
import os
import signal
import sys
import threading
import traceback
from abc import abstractmethod
from collections.abc import Callable, Iterable, Iterator
from concurrent.futures import BrokenExecutor, Executor, Future
from contextlib import AbstractContextManager, contextmanager, nullcontext
from dataclasses import dataclass, field
from multiprocessing import resource_tracker
from typing import Any, ParamSpec, TypeVar

from pebble import ProcessExpired, ProcessPool

from rashomon.common.errors import RashomonError, RunFailed
from rashomon.harness.spec.run import RunSpec

POLL_SECONDS = 0.2
"""How long to wait for results between two checks for an interrupt."""

P = ParamSpec("P")
T = TypeVar("T")


class LocalExecutor(Executor):
    """A process pool with a time limit for each call. At the end of its `with` block unfinished calls are abandoned."""

    def __init__(
        self, max_workers: int, timeout_seconds: float, preload: Callable[..., object], modules: str | None = None
    ) -> None:
        """Create the pool. Each process imports the module of `preload` at start-up, so that imports do not count as
        call time.

        `modules` is a directory to add to the import path of the processes.
        """
        context = multiprocessing.get_context("spawn")
        self._pool = ProcessPool(max_workers, initializer=_prepare, initargs=(preload, modules), context=context)
        self._timeout_seconds = timeout_seconds

    def submit(self, fn: Callable[P, T], /, *args: P.args, **kwargs: P.kwargs) -> Future[T]:
        with _sigint_blocked():  # the first call starts the processes
            return self._pool.schedule(fn, args, kwargs, self._timeout_seconds)

    def shutdown(self, wait: bool = True, *, cancel_futures: bool = False) -> None:
        if cancel_futures:
            self._pool.stop()
        else:
            self._pool.close()
        if wait:
            self._pool.join()

    def __exit__(self, *error: object) -> None:
        self.shutdown(cancel_futures=True)


@dataclass(frozen=True)
class Caller:
    """Connects a long call in another process with its caller. Each side has its own copy."""

    report: Callable[[Any], None]
    """Passes a message to the caller while the call lasts."""
    interrupt: threading.Event = field(default_factory=threading.Event)
    cancel_checks: threading.Event = field(default_factory=threading.Event)

    @property
    def stop_events(self) -> dict[str, threading.Event]:
        return {"interrupt": self.interrupt, "cancel checks": self.cancel_checks}

    def stop_requests(self) -> set[str]:
        """Return the names of the events that are set."""
        return {name for name, event in self.stop_events.items() if event.is_set()}


class RemoteCallFailed(Exception):
    """A call raised an exception in another process. The message is the formatted traceback or other description of it."""


class WorkersLost(BrokenExecutor):
    """The remote machines can no longer execute calls. The message is one sentence for the user."""


class RemoteExecutor(Executor):
    """An executor that runs calls on remote machines, which may join and leave while it is in use."""

    timeout_seconds: float
    """The time limit of each call, in seconds. A change applies to calls that are submitted afterward."""

    @property
    @abstractmethod
    def jobs(self) -> int:
        """The number of calls that the remote machines can currently execute in parallel."""

    @property
    @abstractmethod
    def calls_ahead(self) -> int:
        """The number of calls to keep in flight so that no remote machine is idle."""

    def check_programs(self, specs: Iterable[RunSpec]) -> None:
        """Raise `BadInput` if a remote machine lacks a program that these runs execute."""

    def call(self, function: Callable[[Caller], T], caller: Caller) -> T:
        """Like `WorkerProcesses.call`, on any machine and without a time limit. If the machine dies, another one repeats the
        call. Raises `WorkersLost` if none is left.
        """
        raise NotImplementedError

    def call_everywhere(self, function: Callable[[Caller], object], caller: Caller) -> None:
        """Like `call`, once on each of the current machines."""
        raise NotImplementedError


def executor_or_local(
    executor: Executor | None, jobs: int, timeout_seconds: float, preload: Callable[..., object]
) -> AbstractContextManager[Executor]:
    """Return a context manager that yields `executor` and leaves it open. If `executor` is None, a new `LocalExecutor`
    is used instead.

    `timeout_seconds` becomes the time limit for each call of that `LocalExecutor`, or of a `RemoteExecutor`.
    """
    if isinstance(executor, RemoteExecutor):
        executor.timeout_seconds = timeout_seconds
    return LocalExecutor(jobs, timeout_seconds, preload) if executor is None else nullcontext(executor)


def describe_error(error: BaseException) -> str:
    """Describe why a call failed: with a sentence if its process timed out or died, and otherwise with the traceback."""
    if isinstance(error, RemoteCallFailed):
        return str(error)
    if isinstance(error, ProcessExpired):
        code = error.exitcode
        return f"its process died ({f'exit code {code}' if code >= 0 else f'by {signal.Signals(-code).name}'})"
    if is_call_timeout(error):
        return f"it did not end within {error.args[-1]:g} s"
    return "".join(traceback.format_exception(error))


def is_call_timeout(error: BaseException) -> bool:
    """Return whether the executor aborted a call for exceeding its time limit, as opposed to the call raising
    `TimeoutError`.
    """
    return isinstance(error, TimeoutError) and error.__cause__ is None


def as_rashomon_error(error: BaseException) -> RashomonError:
    """Convert the exception of a failed call into a `RashomonError`, which is printed without a traceback."""
    return error if isinstance(error, RashomonError) else RunFailed(describe_error(error).strip().splitlines()[-1])


def _prepare(preload: object, modules: str | None) -> None:
    """Initialize a worker process: add `modules` to the import path, and exit as soon as the parent process dies.

    `preload` is not called. Unpickling it has already imported its module, which is its only purpose.
    """
    if modules is not None:
        sys.path.insert(0, modules)
    parent = multiprocessing.parent_process()
    assert parent is not None

    def wait_for_parent() -> None:
        parent.join()
        os._exit(1)

    threading.Thread(target=wait_for_parent, daemon=True).start()


@contextmanager
def _sigint_blocked() -> Iterator[None]:
    """Block SIGINT during the `with` block. Processes that start meanwhile inherit the signal mask, so Ctrl-C cannot
    kill them while they import modules.
    """
    if not hasattr(signal, "pthread_sigmask"):  # Windows
        yield
        return
    resource_tracker.ensure_running()  # starting the tracker later would unblock the signal
    before = signal.pthread_sigmask(signal.SIG_BLOCK, {signal.SIGINT})
    try:
        yield
    finally:
        signal.pthread_sigmask(signal.SIG_SETMASK, before)
