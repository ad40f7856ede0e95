"""Executes the tasks of a run: in threads for real replicas, or on an event loop in virtual time for simulated
replicas.

The clients, the nemesis and the replica monitor are tasks. A task is a generator that yields requests and is resumed
with their results (see `rashomon.harness.workloads.client_process.Task`):

    Send(replica, client, number, operation)    resumed with the `Outcome`
    Wait(seconds)                               resumed with True if the task should stop; `Tasks.stop` ends the wait early
    Sleep(seconds)                              resumed with False, never early

This design lets real and simulated runs share the code in `rashomon.harness.engine.phases`. `ThreadRuntime` serves real
replicas, and `rashomon.simulation.simulator.runtime` serves simulated replicas.
"""

from __future__ import annotations

import logging
import threading
import time
from abc import ABC, abstractmethod
from collections.abc import Callable, Sequence
from contextvars import copy_context
from typing import Protocol

from rashomon.checking.history.events import Event
from rashomon.harness.systems.client import Connections, RequestId
from rashomon.harness.workloads.client_process import Returned, Send, Task, Wait

_log = logging.getLogger(__name__)

_TICK_SECONDS = 0.1

Tick = Callable[[float], bool]
"""A callback that is called several times a second during a wait. It receives the remaining seconds, and returns
whether to keep waiting.
"""


class Tasks(ABC):
    """A group of tasks that run concurrently and are stopped together."""

    @abstractmethod
    def start(self, name: str, task: Task[None]) -> None: ...

    @abstractmethod
    def stop(self) -> None:
        """Interrupt all current and future `Wait` requests of the tasks, and return immediately. Pending operations
        still complete.
        """

    @abstractmethod
    def running(self) -> list[str]:
        """Return the names of the tasks that have not ended."""

    @abstractmethod
    def join(self, timeout_seconds: float) -> list[str]:
        """Wait until all tasks have ended or the timeout expires. Returns the names of the tasks that are still running."""


class History(Protocol):
    """The interface of a run's history. It is implemented by `rashomon.checking.history.events.HistoryWriter` and by
    in-memory histories.
    """

    error: str | None
    """The error that prevents further events from being recorded, or None."""

    def append(self, event: Event) -> Event: ...

    def note(self, text: str) -> Event: ...

    def now(self) -> int:
        """Return the time in nanoseconds since the run began."""

    def recorded(self) -> Sequence[Event]:
        """Return the events so far."""

    def recent(self) -> Sequence[Event]:
        """Return the last few thousand events, in a time that does not grow with the history."""


class TaskRuntime(ABC):
    """Provides the clock of one run and executes its tasks."""

    error: BaseException | None = None
    """The exception that crashed a task, or None. Such an exception is a bug in the harness."""

    @property
    @abstractmethod
    def interrupted(self) -> bool:
        """Whether the user has interrupted the run."""

    @abstractmethod
    def now(self) -> float:
        """Return the time in seconds on a monotonic clock."""

    @abstractmethod
    def tasks(self) -> Tasks:
        """Return a new group of tasks."""

    @abstractmethod
    def wait(self, seconds: float, until: Callable[[], bool] | None, tick: Tick) -> bool:
        """Wait for `seconds`, or until `until` returns True or `tick` returns False. Returns whether the condition
        `until` holds.
        """


class ThreadRuntime(TaskRuntime):
    """The runtime for real replicas. It uses real time and runs each task in its own thread."""

    def __init__(self, interrupt: threading.Event, connect: Callable[[], Connections]) -> None:
        """Create the runtime. `connect` creates the replica connections for a task that sends operations."""
        self.interrupt = interrupt
        self.connect = connect
        self.context = copy_context()
        """The context of the run, which directs the log messages of its tasks to its `harness.log`."""

    @property
    def interrupted(self) -> bool:
        return self.interrupt.is_set()

    def now(self) -> float:
        return time.monotonic()

    def tasks(self) -> Tasks:
        return _Threads(self)

    def wait(self, seconds: float, until: Callable[[], bool] | None, tick: Tick) -> bool:
        deadline = time.monotonic() + seconds
        while (left := deadline - time.monotonic()) > 0 and not (until is not None and until()) and tick(left):
            self.interrupt.wait(min(left, _TICK_SECONDS))
        return until is not None and until()


class _Threads(Tasks):
    def __init__(self, runtime: ThreadRuntime) -> None:
        self._runtime = runtime
        self._stopped = threading.Event()
        self._lock = threading.Lock()
        """Guards the list of threads, because a task may start other tasks."""
        self._threads: list[threading.Thread] = []
        if runtime.interrupted:
            self.stop()

    def start(self, name: str, task: Task[None]) -> None:
        context = self._runtime.context.copy()
        thread = threading.Thread(target=context.run, args=(self._run, task), name=name, daemon=True)
        with self._lock:
            self._threads = [known for known in self._threads if known.is_alive()] + [thread]
            thread.start()

    def stop(self) -> None:
        self._stopped.set()

    def running(self) -> list[str]:
        return [thread.name for thread in self._alive()]

    def join(self, timeout_seconds: float) -> list[str]:
        deadline = time.monotonic() + timeout_seconds
        while (alive := self._alive()) and (left := deadline - time.monotonic()) > 0:
            if self._runtime.interrupted:
                self.stop()
            alive[0].join(min(left, _TICK_SECONDS))
        return self.running()

    def _alive(self) -> list[threading.Thread]:
        with self._lock:
            return [thread for thread in self._threads if thread.is_alive()]

    def _run(self, task: Task[None]) -> None:
        try:
            drive(task, self._runtime.connect, self._stopped)
        except BaseException as error:
            _log.exception("the thread %s crashed", threading.current_thread().name)
            self._runtime.error = error


def drive(task: Task[Returned], connect: Callable[[], Connections], stopped: threading.Event) -> Returned:
    """Run a task to completion in the current thread, and return its result. Setting `stopped` interrupts its `Wait`
    requests.
    """
    connections: Connections | None = None
    result: object = None
    try:
        while True:
            request = task.send(result)
            if isinstance(request, Send):
                connections = connections or connect()
                result = connections.send(request.replica, request.operation, RequestId(request.client, request.number))
            elif isinstance(request, Wait):
                result = stopped.wait(request.seconds) if request.seconds > 0 else stopped.is_set()
            else:
                time.sleep(request.seconds)
                result = False
    except StopIteration as end:
        value: Returned = end.value
        return value
    finally:
        if connections is not None:
            connections.close()
