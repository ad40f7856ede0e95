"""A pool of worker processes that check keys in parallel. A worker can be killed if a step of a user's model never
returns.

Each worker is a new Python interpreter that runs `main`. The pool does not fork, so it is safe in programs that use
threads. It does not import the program's main module again, so scripts need no `if __name__ == "__main__"` guard. The
workers exit when the pool is closed, or when the parent process ends for any reason.

The pool sends a pickled `JobCall`. The worker replies with any number of `progress` tuples, followed by one of the
others:

    ("progress", explored, open_now, crashed_now)
    ("value", returned value, SearchProgress)
    ("stopped", Stopped, SearchProgress)            a limit was reached
    ("bad model", message)                          the user's model broke its contract
    ("not transferable", reason)                    the worker cannot unpickle the arguments
    ("crashed", traceback)
"""

from __future__ import annotations

import os
import pickle
import socket
import subprocess
import sys
import threading
import time
import traceback
from collections import deque
from collections.abc import Callable, Iterator, Sequence
from contextlib import suppress
from dataclasses import dataclass, field
from multiprocessing.connection import Connection, wait
from pathlib import Path
from queue import SimpleQueue
from typing import Any

from rashomon.checking.checkers.checker import Limits
from rashomon.checking.checkers.limits import Budget, Stopped, out_of_memory, out_of_time
from rashomon.checking.checkers.linearizable.search import SearchProgress
from rashomon.checking.checkers.models.user_model import ModelError
from rashomon.common.errors import BadInput

_GRACE_SECONDS = 0.3  # a process that is still running this long after its deadline is killed
_POLL_SECONDS = 0.05
_EXTRA_MEMORY_FACTOR = 1.25
_EXTRA_MEMORY_MB = 128
"""Extra memory, in MB, that a worker may allocate beyond `_EXTRA_MEMORY_FACTOR` times its limit before allocations
fail.

The margin is needed because memory use can grow between two checks of the budget.
"""


class NotTransferable(Exception):
    """Raised when a job's arguments cannot be pickled, or cannot be unpickled in the worker process."""


@dataclass(eq=False)
class Job:
    """A call of `function(budget, progress, *arguments)` to run in a worker process. The function must be importable."""

    function: Callable[..., Any]
    arguments: tuple[Any, ...]
    progress: SearchProgress = field(default_factory=SearchProgress)
    value: Any = None
    stopped: Stopped | None = None
    """The limit that stopped the job before it returned a value, if any."""


class ProcessPool:
    """A pool of at most `size` worker processes, which are started on demand."""

    def __init__(self, size: int) -> None:
        self._size = size
        self._workers: list[_Worker] = []

    def close(self) -> None:
        for worker in self._workers:
            worker.end()
        self._workers = []

    def run(
        self, jobs: Sequence[Job], limits: Limits, deadline: float, check_budget: Callable[[], None]
    ) -> Iterator[Job]:
        """Run the jobs, and yield each one when it ends, with either `value` or `stopped` set.

        The jobs share the memory limit and the time until `deadline` (monotonic clock). `check_budget` is called
        several times per second, and can raise an exception to end the iteration.

        Raises `ModelError` if a user's model breaks its contract, `NotTransferable` if a job cannot be sent to a
        worker, and `RuntimeError` with the traceback if a job crashes.
        """
        waiting = deque(jobs)
        size = min(self._size, len(waiting))
        memory_mb = max(16, limits.memory_mb // max(1, size))
        busy: dict[Connection[Any, Any], _Worker] = {}
        while waiting or busy:
            while waiting and len(busy) < size:
                worker = self._idle_worker(busy)
                left = max(0.0, deadline - time.monotonic())
                share = min(left, left * size / len(waiting))
                worker.send(waiting.popleft(), limits, memory_mb, time.monotonic() + share)
                busy[worker.connection] = worker
            for ready in wait(list(busy), _POLL_SECONDS):
                assert isinstance(ready, Connection)
                job = busy[ready].receive(limits)
                if job is not None:
                    del busy[ready]
                    yield job
            for worker in list(busy.values()):
                if time.monotonic() > worker.deadline + _GRACE_SECONDS:
                    worker.end()
                    worker.job.stopped = out_of_time(limits)
                    del busy[worker.connection]
                    yield worker.job
            check_budget()

    def restart_with_one_process(self) -> None:
        """Kill all workers and use a single worker from now on, so that it gets the whole memory limit."""
        self.close()
        self._size = 1

    def _idle_worker(self, busy: dict[Connection[Any, Any], _Worker]) -> _Worker:
        self._workers = [worker for worker in self._workers if worker.alive]
        idle = next((worker for worker in self._workers if worker.connection not in busy), None)
        if idle is None:
            idle = _Worker()
            self._workers.append(idle)
        return idle


class _Worker:
    """One worker process of the pool, and its current job."""

    def __init__(self) -> None:
        ours, theirs = socket.socketpair()
        code = (
            f"import sys; sys.path[:] = {sys.path!r}; "
            f"from rashomon.checking.checkers.linearizable.processes import main; main({theirs.fileno()})"
        )
        with theirs:
            self._process = subprocess.Popen(
                [sys.executable, "-c", code],
                stdin=subprocess.DEVNULL,
                pass_fds=(theirs.fileno(),),
                start_new_session=True,  # Ctrl-C reaches only the process that started this one
            )
        self.connection: Connection[Any, Any] = Connection(ours.detach())
        self.alive = True
        self.job = Job(len, ())
        self.deadline = 0.0

    def send(self, job: Job, limits: Limits, memory_mb: int, deadline: float) -> None:
        self.job = job
        self.deadline = deadline
        try:
            arguments = pickle.dumps(job.arguments)
        except Exception as error:  # pickling a user's object may raise anything
            raise NotTransferable(f"{type(error).__name__}: {error}") from error
        with suppress(BrokenPipeError, ConnectionResetError):  # the worker died; `receive` will report that
            self.connection.send(JobCall(job.function, arguments, (limits.time_seconds, memory_mb), deadline))

    def receive(self, limits: Limits) -> Job | None:
        """Read one message from the worker. Returns the job if it has ended, and None otherwise."""
        job = self.job
        try:
            kind, *content = self.connection.recv()
        except (EOFError, OSError):
            with suppress(subprocess.TimeoutExpired):
                self._process.wait(_GRACE_SECONDS)
            self.end()
            job.stopped = _stopped_by_exit(self._process.returncode)
            return job
        if kind == "progress":
            job.progress.explored, job.progress.open_now, job.progress.crashed_now = content
            return None
        if kind == "error":
            raise content[0]
        if kind == "value":
            job.value = content[0]
        else:
            job.stopped = content[0]
        job.progress = content[1]
        return job

    def end(self) -> None:
        """Kill the process. Idempotent."""
        if self.alive:
            self.alive = False
            self._process.kill()
            self._process.wait()
            self.connection.close()


def _stopped_by_exit(code: int) -> Stopped:
    if code == -9:
        return Stopped(
            "killed",
            "the operating system killed the worker process, most likely because memory ran out",
            "make more memory available, or run the check with fewer worker processes",
        )
    return Stopped("crash", f"the worker process exited with code {code}", "please report this as a bug")


# The code below runs in the worker process.


@dataclass
class JobCall:
    """The message that tells a worker to run a `Job`, by calling `function(budget, progress, *arguments)`."""

    function: Callable[..., Any]
    arguments: bytes  # a pickled tuple
    limits: tuple[float, int]  # the time limit in seconds (for messages), and the memory limit in MB
    deadline: float  # on the monotonic clock, which all processes share


def main(handle: int) -> None:
    """Execute the job calls that arrive on the file descriptor `handle`, until the pool closes the connection."""
    connection: Connection[Any, Any] = Connection(handle)
    os.dup2(2, 1)  # redirect stdout to stderr, so that a model's prints stay out of the command's output
    sys.stdout = sys.stderr  # stdout has a buffer, which would be lost when this process is killed
    inbox: SimpleQueue[Any] = SimpleQueue()
    threading.Thread(target=_listen, args=(connection, inbox), daemon=True).start()
    with suppress(OSError):  # the pool has closed the connection
        while True:
            connection.send(_execute(inbox.get(), connection))


def _listen(connection: Connection[Any, Any], inbox: SimpleQueue[Any]) -> None:
    """Receive job calls, and exit the process when the pool disconnects.

    This runs in a separate thread, so that the worker exits even if a step of the model never returns.
    """
    while True:
        try:
            inbox.put(connection.recv())
        except (EOFError, OSError):
            os._exit(1)


def _execute(call: JobCall, connection: Connection[Any, Any]) -> tuple[Any, ...]:
    progress = SearchProgress()
    limits = Limits(*call.limits)
    try:
        arguments = pickle.loads(call.arguments)
    except Exception as error:
        return "error", NotTransferable(f"{type(error).__name__}: {error}")

    def report() -> None:
        connection.send(("progress", progress.explored, progress.open_now, progress.crashed_now))

    try:
        _limit_memory(limits.memory_mb)
        budget = Budget(limits, report)
        budget.limit_until(call.deadline)
        return "value", call.function(budget, progress, *arguments), progress
    except Stopped as stopped:
        return "stopped", stopped, progress
    except MemoryError:
        return "stopped", out_of_memory(limits), progress
    except BadInput as error:
        return "error", ModelError(str(error))
    except Exception:
        return "error", RuntimeError(f"a worker process of the checker crashed:\n{traceback.format_exc()}")


def _limit_memory(memory_mb: int) -> None:
    """Set an operating system limit on memory, so that a single model step cannot allocate far more than `memory_mb`.

    On systems without `/proc`, memory is limited only by the periodic budget checks.
    """
    with suppress(OSError, ValueError, StopIteration):
        lines = Path("/proc/self/status").read_text().splitlines()
        held_kb = int(next(line for line in lines if line.startswith("VmData:")).split()[1])
        import resource  # not on Windows, which has no /proc either

        _, hard_limit = resource.getrlimit(resource.RLIMIT_DATA)
        wanted = held_kb * 1024 + int((memory_mb * _EXTRA_MEMORY_FACTOR + _EXTRA_MEMORY_MB) * 2**20)
        if hard_limit == resource.RLIM_INFINITY or wanted < hard_limit:
            resource.setrlimit(resource.RLIMIT_DATA, (wanted, hard_limit))
