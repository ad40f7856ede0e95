"""The runtime of a simulated run: an event loop resumes the tasks, in virtual time and always in the same order."""

from __future__ import annotations

import threading
from collections.abc import Callable
from typing import Any

from rashomon.harness.engine.runtime import TaskRuntime, Tasks, Tick
from rashomon.harness.workloads.client_process import Send, Task, Wait
from rashomon.node.machine import Operation
from rashomon.simulation.simulator.event_loop import MILLISECOND, SECOND, EventLoop
from rashomon.simulation.simulator.replica import OnOutcome

_TICK_MS = 100


SendOperation = Callable[[str, str, int, Operation, OnOutcome], None]
"""The type of a function that sends an operation to a replica, without retries, and passes the outcome to a callback."""


class EventLoopStopped(Exception):
    """The event loop was stopped: nothing more happens in this run."""


class SimulatedRuntime(TaskRuntime):
    """Runs tasks on virtual time. Waiting raises `EventLoopStopped` once the loop is stopped or the user interrupts the
    run.
    """

    interrupted = False  # an interrupted simulation ends at once: there is nothing to heal

    def __init__(self, loop: EventLoop, send: SendOperation, interrupt: threading.Event | None = None) -> None:
        self.loop = loop
        self.send = send
        self._interrupt = interrupt

    def now(self) -> float:
        return self.loop.now / SECOND

    def tasks(self) -> Tasks:
        return _LoopTasks(self)

    def wait(self, seconds: float, until: Callable[[], bool] | None, tick: Tick) -> bool:
        return self.run_loop(seconds, until, _TICK_MS if until is None else 10, tick)

    def run_loop(
        self, seconds: float, until: Callable[[], bool] | None, every_ms: int, tick: Tick | None = None
    ) -> bool:
        """Run the event loop for up to `seconds`, checking `until` every `every_ms` milliseconds. Returns whether it
        became true.
        """
        loop = self.loop
        next_tick = loop.now
        end = loop.now + round(seconds * SECOND)
        while until is None or not until():
            if loop.now >= end:
                return False
            if tick is not None and loop.now >= next_tick:
                next_tick += _TICK_MS * MILLISECOND
                continues = tick((end - loop.now) / SECOND)
                if self._interrupt is not None and self._interrupt.is_set():
                    raise EventLoopStopped
                if not continues:
                    return False
            loop.run(min(end, loop.now + every_ms * MILLISECOND))
            if loop.stopped:
                raise EventLoopStopped
        return True


class _LoopTasks(Tasks):
    def __init__(self, runtime: SimulatedRuntime) -> None:
        self.runtime = runtime
        self.stopped = False
        self._tasks: list[_LoopTask] = []

    def start(self, name: str, task: Task[None]) -> None:
        resumable = _LoopTask(name, task, self)
        self._tasks = [known for known in self._tasks if not known.ended] + [resumable]
        resumable.resume(None)

    def stop(self) -> None:
        self.stopped = True
        for task in self._tasks:
            task.stop()

    def running(self) -> list[str]:
        return [task.name for task in self._tasks if not task.ended]

    def join(self, timeout_seconds: float) -> list[str]:
        self.runtime.run_loop(timeout_seconds, lambda: not self.running(), every_ms=1)
        return self.running()


class _LoopTask:
    """A generator task that the event loop resumes when its request or wait completes."""

    def __init__(self, name: str, task: Task[None], group: _LoopTasks) -> None:
        self.name = name
        self.ended = False
        self._task = task
        self._group = group
        self._runtime = group.runtime
        self._wait_number = 0
        """Identifies the current wait. The timer event of a wait that ended early still fires, and must be ignored."""
        self._may_end_early = False

    def resume(self, result: Any) -> None:
        try:
            request = self._task.send(result)
        except StopIteration:
            self.ended = True
            return
        if isinstance(request, Send):
            self._runtime.send(*request, self.resume)
            return
        self._may_end_early = isinstance(request, Wait)
        seconds = 0.0 if self._may_end_early and self._group.stopped else request.seconds
        self._runtime.loop.call_later(round(seconds * SECOND), self._end_wait, self._wait_number)

    def stop(self) -> None:
        if self._may_end_early:
            self._end_wait(self._wait_number)

    def _end_wait(self, number: int) -> None:
        if number == self._wait_number:
            self._wait_number += 1
            stopped = self._may_end_early and self._group.stopped
            self._may_end_early = False
            self.resume(stopped)
