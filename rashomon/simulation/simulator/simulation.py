"""The course of a simulated run, which is the same for protocols and for programs: setup, phases, and result."""

from __future__ import annotations

import threading
from abc import ABC, abstractmethod
from collections import Counter
from collections.abc import Callable, Sequence
from contextlib import ExitStack
from dataclasses import dataclass
from itertools import pairwise
from pathlib import Path

from rashomon.checking.history.events import Event
from rashomon.checking.history.trace import CompactTrace, Step
from rashomon.common.errors import RunFailed
from rashomon.faults.schedule import PlannedInjection
from rashomon.harness.clusters.recording import RecordedTraffic
from rashomon.harness.diagnosis.acceptance.run import reviser_of_final_reads
from rashomon.harness.engine.monitor import Leaders, Sample, monitor_replicas
from rashomon.harness.engine.nemesis import Nemesis
from rashomon.harness.engine.phase_inputs import PhaseControls, PhaseEnvironment
from rashomon.harness.engine.phases import Phases, ProgressDisplay
from rashomon.harness.invariants.observations import InvariantViolation
from rashomon.harness.runs.parts import parts_of
from rashomon.harness.spec.run import RunSpec
from rashomon.harness.systems.by_name import system_of
from rashomon.harness.workloads import make_workload
from rashomon.harness.workloads.client_process import Task
from rashomon.simulation.simulator.base_cluster import BaseCluster
from rashomon.simulation.simulator.event_loop import SECOND, EventLoop, TooManyEvents
from rashomon.simulation.simulator.network import CountsByCategory
from rashomon.simulation.simulator.recording import InMemoryHistory, WrittenHistory, write_lines
from rashomon.simulation.simulator.runtime import EventLoopStopped, SendOperation, SimulatedRuntime
from rashomon.simulation.simulator.triggers import Triggers
from rashomon.simulation.simulator.world import BaseWorld

OutputObserver = Callable[[int, str, str, bytes], None]
"""Receives each write of a program: the event loop's time, the node, `stdout` or `stderr`, and the bytes."""

Logs = dict[str, list[str]]
"""The lines of each replica's log."""


@dataclass(frozen=True)
class Stalled:
    """A liveness violation: no operation succeeded although a majority was up and connected, or a lone client got no
    response.
    """

    sentence: str
    """The description of the stall, such as `no progress for 60 s with n1, n2, n3 connected`."""
    time_ns: int
    """The time at which the run began to wait for progress."""
    replicas: tuple[str, ...]


@dataclass
class SimulationResult:
    """The results of a simulated run. Times are in nanoseconds of virtual time since the run began."""

    events: list[Event]
    """The events of the run's history."""
    statuses: list[Sample]
    """The sampled statuses of the replicas, as stored in `statuses.jsonl`."""
    invariant_violations: list[InvariantViolation]
    detector_wrong: str | None
    """A description of the first time that the failure detector suspected a live replica, or None if it never did."""
    stalled: Stalled | None
    trace: list[Step] | None
    """The steps of the run (at most the last 500,000), or None if tracing was not requested."""
    logs: Logs
    """The lines that each replica has logged."""
    coverage: CountsByCategory
    """Counters of the run's activity.

    `sent`, `lost`, `late` and `duplicated` count messages by type. `replicas` counts starts (`lives`), exits that were
    not kills (`deaths`), and handled messages and timers (`handled`). `elections` counts leader changes.
    """
    injections: list[PlannedInjection]
    virtual_seconds: float
    """The run's total duration in virtual time, including the setup."""
    seconds: dict[str, float | None]
    """The duration of `setup`, `work` and `recovery`, as in results.json."""
    dropped_faults: Sequence[Step] = ()
    """The faults in the part of a long run that `trace` no longer contains. See `Trace.dropped_faults`."""
    crash_signature: str = ""
    """The words that identify the error with which a program crashed, or an empty string."""
    added_delay_ns: int = 0
    """The longest total time by which virtual time delayed a program that was ready for requests."""
    used_paths: Sequence[str] = ()
    """The absolute paths outside the simulated machines that servers have looked up, such as programs and libraries."""
    recording: RecordedTraffic | None = None
    """The traffic of servers, if the run has a trace."""

    @property
    def first_success_ns(self) -> int:
        """The time at which the first operation succeeded, or 0 if none did."""
        successes = (event for event in self.events if event["type"] == "ok" and isinstance(event["process"], int))
        return next((int(event["time"]) for event in successes), 0)


@dataclass(frozen=True, kw_only=True)
class RunControls:
    """What a run records, and when it ends early. `rashomon.simulation.simulator.run.simulate` describes the fields."""

    trace: bool
    stop_at_violation: bool
    statuses: bool
    sample_seconds: float
    until_ns: int | None
    progress: ProgressDisplay | None
    interrupt: threading.Event | None
    on_output: OutputObserver | None = None


class Simulation(ABC):
    """One run on a simulated cluster. A subclass starts the replicas, and adds the checks that suit them."""

    def __init__(
        self,
        spec: RunSpec,
        controls: RunControls,
        cluster: BaseCluster,
        history: InMemoryHistory,
        send: SendOperation,
        phases_class: type[Phases] = Phases,
        leaders: Leaders | None = None,
    ) -> None:
        self.spec = spec
        self.controls = controls
        self.world = cluster.world
        self.cluster = cluster
        self.history = history
        self.runtime = SimulatedRuntime(self.world.loop, send, controls.interrupt)
        self.samples: list[Sample] = []
        self.setup_seconds: float | None = None
        monitoring = monitor_replicas(
            cluster, history, self.samples.extend if controls.statuses else None, controls.sample_seconds, leaders
        )
        self.workload = make_workload(spec)
        revise = reviser_of_final_reads(spec, history.recorded, lambda: self.samples)
        self._parts = parts_of(spec, system_of(spec))
        self.phases = phases_class(
            spec,
            self.workload,
            PhaseEnvironment(cluster, history, self.runtime, monitoring, leaders),
            PhaseControls(after_healing=self.after_healing, revise=revise),
            controls.progress,
        )
        self.triggers = Triggers(
            spec.nemesis.streams if spec.scenario is None else (), spec.duration_seconds, spec.seed
        )

    def _open_world(
        self, loop: EventLoop, spec: RunSpec, controls: RunControls, directory: Path | None, cleanup: ExitStack
    ) -> tuple[BaseWorld, InMemoryHistory, Path | None]:
        """Return the world of programs or servers, its history, and the directory for their logs.

        With a `directory`, `cleanup` completes the run's files in it, even if `__init__` has not been reached.
        """
        trace = CompactTrace() if controls.trace or directory is not None else None
        overrides = spec.scenario.messages if spec.scenario else None
        world = BaseWorld(loop, spec.part_by_replica, spec.seed, spec.simulation, overrides, trace)
        self.samples = []
        if directory is None or trace is None:
            return world, InMemoryHistory(world), None
        history = WrittenHistory(world, directory / "history.jsonl")
        logs = directory / "logs"
        cleanup.callback(history.close)
        cleanup.callback(trace.save, directory / "trace.jsonl")
        cleanup.callback(lambda: write_lines(directory / "statuses.jsonl", self.samples))
        logs.mkdir(exist_ok=True)
        return world, history, logs

    @abstractmethod
    def start_replicas(self) -> None:
        """Start all replicas, and run the event loop until they are ready for clients."""

    def watching_tasks(self) -> Sequence[Callable[[Nemesis], Task[None]]]:
        """Return the tasks that inject faults when they see a log line or a file change."""
        return ()

    def after_healing(self) -> None:  # noqa: B027
        """Called when the faults are healed, while the clients are still working."""

    @abstractmethod
    def after_phases(self) -> None:
        """Make the last checks of a run that was not stopped early."""

    @abstractmethod
    def logs(self) -> Logs:
        """Return the log lines of each replica, with their times."""

    @abstractmethod
    def replica_counts(self) -> Counter[str]:
        """Return the counter `replicas` of `SimulationResult.coverage`."""

    def crash_signature(self) -> str:
        """Return `SimulationResult.crash_signature`."""
        return ""

    def run(self) -> None:
        world = self.world
        loop = self.world.loop
        try:
            self.start_replicas()
            self.setup_seconds = self.runtime.now()
            world.begin()
            if self.controls.until_ns is not None:
                loop.call_later(self.controls.until_ns, loop.stop)
            if self.triggers:
                world.on_replica_event = self._on_replica_event
            if self.spec.simulation.rare_late and not self.spec.cluster_kind.runs_servers:
                world.network.delay_rare_messages(self.spec.duration_seconds)
            self.phases.run(self._parts, self.watching_tasks())
            self.after_phases()
        except EventLoopStopped:
            pass
        except TooManyEvents as error:
            raise RunFailed(str(error)) from error
        if world.protocol_bug is not None:
            raise world.protocol_bug

    def result(self) -> SimulationResult:
        world = self.world
        trace = world.trace if self.controls.trace else None
        return SimulationResult(
            events=self.history.events,
            statuses=self.samples,
            invariant_violations=[],
            detector_wrong=None,
            stalled=None,
            trace=None if trace is None else trace.all_steps(),
            logs=self.logs(),
            coverage=self._coverage(),
            injections=self.phases.nemesis.plan,
            virtual_seconds=world.loop.now / SECOND,
            seconds={"setup": self.setup_seconds, **self.phases.seconds},
            dropped_faults=() if trace is None else trace.dropped_faults(),
            crash_signature=self.crash_signature(),
        )

    def _on_replica_event(self, event: str, kind: str, replica: str, peer: str, content: bytes) -> None:
        """Inject the faults that this event triggers."""
        if not self.triggers.has_any_for(event, kind):
            return
        nemesis = self.phases.nemesis
        for planned in self.triggers.injections_for(
            event, kind, replica, peer, self.world.time_ns, len(nemesis.plan) + 1, content
        ):
            nemesis.inject_now(planned)

    def _coverage(self) -> CountsByCategory:
        leaders = [
            sample["replica"] for sample in self.samples if sample["role"] == self.cluster.leader_role is not None
        ]
        elections = sum(leader != before for before, leader in pairwise(leaders))
        return {**self.world.network.counts(), "replicas": self.replica_counts(), "elections": Counter(seen=elections)}
