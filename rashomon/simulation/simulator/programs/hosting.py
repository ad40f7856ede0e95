"""Provides the event loop, the working directories and the processes of a run, for each kind of clock.

This module also an event loop that keeps pace with the machine's clock, and serves the pipes of programs while it waits.

The loop's clock stops while the harness is behind. If the machine suspends the harness for ten seconds, the loop does not
rush through ten seconds of timeouts afterward, without giving the programs time to respond. Between two reads of the pipes,
the clock advances by at most `MAX_DELAY_NS` more than the loop meant to sleep. A timeout or a quiet period therefore lasts at
least as long in real time, and always includes many reads of the pipes.
"""

from __future__ import annotations

import heapq
import os
import selectors
import time
from abc import ABC, abstractmethod
from contextlib import ExitStack
from pathlib import Path

from rashomon.common.errors import RunFailed
from rashomon.harness.clusters.guard import start_guard
from rashomon.harness.clusters.process_ids import allow_open_files
from rashomon.harness.clusters.records import ClusterRecord
from rashomon.harness.spec.run import RunSpec
from rashomon.simulation.node_processes.process import Launch, NodeProcess, Variables, VirtualTimeUnavailable
from rashomon.simulation.node_processes.real_time import RealTimeProcess
from rashomon.simulation.simulator.event_loop import MILLISECOND, SECOND, EventLoop
from rashomon.simulation.virtual_time.affinity import on_one_cpu
from rashomon.simulation.virtual_time.environment import repeatable_environment
from rashomon.simulation.virtual_time.process import VirtualProcess
from rashomon.simulation.virtual_time.support import unavailable_reason

_FILES_PER_NODE = 4  # three pipes and a log
_FILES_PER_TRACED_NODE = 64  # also copies of the descriptors that the program uses
_OTHER_FILES = 128

MAX_DELAY_NS = 25 * MILLISECOND
_EARLY_NS = 100_000
"""An event may run this much before its time, because the shortest sleep of a selector is a millisecond."""
_MAX_SLOWDOWN = 10
_TOLERATED_OVERLOAD_NS = 60 * SECOND
_LONGEST_OVERLOAD_STEP_NS = 5 * SECOND
"""A longer delay counts only this much toward an overload, because the harness was probably suspended, as with Ctrl-Z."""


class Hosting(ABC):
    """The part of a run that depends on which clock the programs see."""

    loop: EventLoop
    directory: Path
    """A private directory for the nodes' working directories. It is removed after the run."""
    environment: Variables

    @abstractmethod
    def start(self, node: str, launch: Launch) -> NodeProcess:
        """Start a program. Raises `OSError`."""

    def stop_all(self) -> None:  # noqa: B027
        """End all programs, if that is faster than killing them one by one."""

    @property
    def skipped_ns(self) -> int:
        """The real time for which the clock of the run has stopped because the harness was behind."""
        return 0


class PacedLoop(EventLoop):
    """Runs events in real time. The `data` of each key in `selector` is called when its file is ready."""

    def __init__(self, batch_ns: int = 0) -> None:
        """The pipes are served at most once every `batch_ns`."""
        super().__init__()
        self._batch_ns = batch_ns if batch_ns > _EARLY_NS else 0
        self.selector = selectors.DefaultSelector()
        self.skipped_ns = 0
        """The real time for which the loop's clock has stopped because the harness was behind."""
        self._overload_ns = 0
        self._origin_ns = time.monotonic_ns()
        self._clock_ns = 0
        """The loop's clock at the last reading."""

    def run(self, until_ns: int) -> None:
        """Run events and serve pipes until the clock reaches `until_ns`. Raises `RunFailed` if the machine is far too slow."""
        heap = self._heap
        pop = heapq.heappop
        while True:
            horizon = min(self._clock_ns + _EARLY_NS, until_ns)
            while heap and heap[0][0] <= horizon and not self.stopped:
                due, _, event, arguments = pop(heap)
                if due > self.now:
                    self.now = due
                event(*arguments)
                self.events += 1
            if self.stopped:
                return
            if horizon == until_ns:
                self.now = max(self.now, until_ns)
                return
            self._serve_pipes(min(heap[0][0], until_ns) if heap else until_ns, until_ns)

    def _serve_pipes(self, wake_ns: int, until_ns: int) -> None:
        """Sleep until `wake_ns` or until a pipe is ready, read the clock, and serve the pipes that are ready."""
        began_ns = time.monotonic_ns() - self._origin_ns
        if (batch_left_ns := self._clock_ns + self._batch_ns - began_ns) > 0:
            time.sleep(batch_left_ns / SECOND)
        sleep_ns = wake_ns - _EARLY_NS - began_ns - max(0, batch_left_ns)
        ready = self.selector.select(sleep_ns / SECOND)
        clock_ns = time.monotonic_ns() - self._origin_ns
        late_ns = clock_ns - (wake_ns if sleep_ns > 0 else self._clock_ns) - MAX_DELAY_NS
        if late_ns > 0:
            self._skip(late_ns)
            clock_ns -= late_ns
        self._clock_ns = clock_ns
        self.now = max(self.now, min(clock_ns, until_ns))
        for key, _ in ready:
            if not self.stopped:
                key.data()

    def _skip(self, late_ns: int) -> None:
        self._origin_ns += late_ns
        self.skipped_ns += late_ns
        self._overload_ns += min(late_ns, _LONGEST_OVERLOAD_STEP_NS)
        if self._overload_ns > _TOLERATED_OVERLOAD_NS + _MAX_SLOWDOWN * self.now:
            raise RunFailed(
                f"this machine is too slow for the run: {self.now / SECOND:.1f} s of it took "
                f"{(self.now + self.skipped_ns) / SECOND:.0f} s. Use fewer replicas, a lower rate, or a less busy machine"
            )


class _RealTimeHosting(Hosting):
    """Runs programs as ordinary processes. A guard process stops them if the harness is killed."""

    loop: PacedLoop

    def __init__(self, spec: RunSpec, cleanup: ExitStack) -> None:
        # Serving the pipes in batches is much cheaper, and adds about a hundredth to the latency.
        self.loop = PacedLoop(round(min(1.0, spec.simulation.mean_latency_ms / 100) * MILLISECOND))
        self._processes: dict[str, RealTimeProcess] = {}
        cleanup.callback(self.loop.selector.close)
        self._record = ClusterRecord.begin(spec.cluster, title=str(spec.system))
        cleanup.callback(self._record.remove)
        cleanup.callback(start_guard(self._record).close)
        self.directory = self._record.data
        self.environment = {**os.environ, **self._record.mark}

    def start(self, node: str, launch: Launch) -> NodeProcess:
        process = self._processes[node] = RealTimeProcess(launch, self.loop.now, self.loop.selector)
        self._record.add_process(node, process.pid)
        return process

    def stop_all(self) -> None:
        for process in self._processes.values():
            process.kill_group()
        self._record.stop_children()

    @property
    def skipped_ns(self) -> int:
        return self.loop.skipped_ns


class _VirtualTimeHosting(Hosting):
    """Runs programs under the tracer. The kernel kills them if the harness is killed, so no guard process is needed."""

    def __init__(self, spec: RunSpec, cleanup: ExitStack) -> None:
        if reason := unavailable_reason():
            raise VirtualTimeUnavailable(reason)
        cleanup.enter_context(on_one_cpu())
        self.loop = EventLoop()
        record = ClusterRecord.begin(spec.cluster, title=str(spec.system))
        cleanup.callback(record.remove)
        self.directory = record.data
        self.environment = repeatable_environment(os.environ)

    def start(self, node: str, launch: Launch) -> NodeProcess:
        return VirtualProcess(launch, self.loop.now)


def open_hosting(spec: RunSpec, cleanup: ExitStack) -> Hosting:
    """Return the hosting for a run. `cleanup` releases its resources. Raises `VirtualTimeUnavailable`."""
    if spec.cluster_kind.has_virtual_time:
        allow_open_files(_OTHER_FILES + _FILES_PER_TRACED_NODE * spec.replicas)
        return _VirtualTimeHosting(spec, cleanup)
    allow_open_files(_OTHER_FILES + _FILES_PER_NODE * spec.replicas)
    return _RealTimeHosting(spec, cleanup)
