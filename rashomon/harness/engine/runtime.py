"""Runs the tasks of a run: in threads with real replicas, on an event loop in virtual time with simulated ones.

Clients, the nemesis and the monitoring of replicas are tasks: generators that yield requests, and are resumed with the result
(`rashomon.harness.workloads.client_process.Task`):

    Send(replica, client, number, operation)    resumed with its `Outcome`
    Wait(seconds)                               resumed with whether to stop; `Tasks.stop` ends the wait early
    Sleep(seconds)                              resumed with False, never early

So the phases of a run (`rashomon.harness.engine.phases`) are written once. `ThreadRuntime` is for real replicas; that of
simulated ones is in `rashomon.harness.simulator.runtime`.
"""

from __future__ import annotations

import logging
import threading
import time
from abc import ABC, abstractmethod
from collections.abc import Callable, Sequence
from typing import Protocol

from rashomon.harness.history.events import Event
from rashomon.harness.systems.client import Connections, RequestId
from rashomon.harness.workloads.client_process import Returned, Send, Task, Wait

_log = logging.getLogger(__name__)

_TICK_SECONDS = 0.1

Tick = Callable[[float], bool]
"""Called several times a second during a wait, with the seconds that are left. Returns whether to go on waiting."""


class Tasks(ABC):
    """A group of tasks that run side by side and are stopped together."""

    @abstractmethod
    def start(self, name: str, task: Task[None]) -> None: ...

    @abstractmethod
    def stop(self) -> None:
        """End every `Wait`, also those to come. Returns at once: an operation that was sent still gets its outcome."""

    @abstractmethod
    def running(self) -> list[str]:
        """Return the names of the tasks that have not ended."""

    @abstractmethod
    def join(self, timeout_seconds: float) -> list[str]:
        """Let time pass until all have ended; returns the names of those that are still running."""


class History(Protocol):
    """The history of a run: a `rashomon.harness.history.events.HistoryWriter`, or in memory."""

    error: str | None
    """Why no more events can be recorded."""

    def append(self, event: Event) -> Event: ...

    def note(self, text: str) -> Event: ...

    def now(self) -> int:
        """Nanoseconds since the run began."""

    def recorded(self) -> Sequence[Event]:
        """Return the events so far."""


class TaskRuntime(ABC):
    """The clock of one run, and its tasks."""

    error: BaseException | None = None
    """The exception that ended a task: a bug of the harness."""

    @property
    @abstractmethod
    def interrupted(self) -> bool:
        """Whether the user has ended the run."""

    @abstractmethod
    def now(self) -> float:
        """Seconds, on a clock that never goes back."""

    @abstractmethod
    def tasks(self) -> Tasks:
        """Return a new group of tasks."""

    @abstractmethod
    def wait(self, seconds: float, until: Callable[[], bool] | None, tick: Tick) -> bool:
        """Let time pass until the condition holds, if there is one. Returns whether it holds."""


class ThreadRuntime(TaskRuntime):
    """True time, and a thread for each task."""

    def __init__(self, interrupt: threading.Event, connect: Callable[[], Connections]) -> None:
        """`connect` makes the connections of a task that sends operations."""
        self.interrupt = interrupt
        self.connect = connect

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
        """Guards the list of threads: a task may start others."""
        self._threads: list[threading.Thread] = []
        if runtime.interrupted:
            self.stop()

    def start(self, name: str, task: Task[None]) -> None:
        thread = threading.Thread(target=self._run, args=(task,), name=name, daemon=True)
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
    """Run a task to its end in this thread, and return its result. Setting `stopped` ends its waits."""
    connections: Connections | None = None
    answer: object = None
    try:
        while True:
            request = task.send(answer)
            if isinstance(request, Send):
                connections = connections or connect()
                answer = connections.send(request.replica, request.operation, RequestId(request.client, request.number))
            elif isinstance(request, Wait):
                answer = stopped.wait(request.seconds) if request.seconds > 0 else stopped.is_set()
            else:
                time.sleep(request.seconds)
                answer = False
    except StopIteration as end:
        value: Returned = end.value
        return value
    finally:
        if connections is not None:
            connections.close()
