"""Provides the event loop, the working directories and the processes of a run, for each kind of clock."""

from __future__ import annotations

import os
from abc import ABC, abstractmethod
from contextlib import ExitStack
from pathlib import Path

from rashomon.harness.clusters.guard import start_guard
from rashomon.harness.clusters.process_ids import allow_open_files
from rashomon.harness.clusters.records import ClusterRecord
from rashomon.harness.spec.run import RunSpec
from rashomon.simulation.node_processes.process import Launch, NodeProcess, Variables, VirtualTimeUnavailable
from rashomon.simulation.node_processes.real_time import RealTimeProcess
from rashomon.simulation.simulator.event_loop import MILLISECOND, EventLoop
from rashomon.simulation.simulator.programs.paced_loop import PacedLoop
from rashomon.simulation.virtual_time.affinity import on_one_cpu
from rashomon.simulation.virtual_time.environment import repeatable_environment
from rashomon.simulation.virtual_time.process import VirtualProcess
from rashomon.simulation.virtual_time.support import unavailable_reason

_FILES_PER_NODE = 4  # three pipes and a log
_FILES_PER_TRACED_NODE = 64  # also copies of the descriptors that the program uses
_OTHER_FILES = 128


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
