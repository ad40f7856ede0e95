"""Simulates the cases of a campaign on remote machines, starting upcoming cases before their results are needed."""

from __future__ import annotations

import threading
from collections import deque
from collections.abc import Sequence
from concurrent.futures import Future, wait

from rashomon.harness.engine.phases import ProgressDisplay, show_phase
from rashomon.harness.spec.run import RunSpec
from rashomon.search.executor import POLL_SECONDS, RemoteExecutor, as_rashomon_error
from rashomon.simulation.simulator.run import SimulationResult, simulate

LIMIT_SECONDS = 86_400.0


class SimulateAhead:
    """A replacement for `simulate` that prefetches results. Cases must be requested in campaign order, but may be skipped."""

    def __init__(self, executor: RemoteExecutor, cases: Sequence[RunSpec]) -> None:
        executor.timeout_seconds = LIMIT_SECONDS
        self._executor = executor
        self._unsubmitted = deque(case for case in cases if case.cluster_kind.has_virtual_time)
        executor.check_programs(self._unsubmitted)
        self._running: deque[tuple[RunSpec, Future[SimulationResult]]] = deque()

    def __call__(self, spec: RunSpec, progress: ProgressDisplay, interrupt: threading.Event) -> SimulationResult:
        """Return the result of simulating `spec`. After an interrupt, return the result of a run that stopped immediately."""
        show_phase(progress, "simulating")
        case, future = self._next_case()
        while case is not spec:  # the campaign skipped this case
            case, future = self._next_case()
        while not interrupt.is_set():
            if wait([future], POLL_SECONDS).done:
                if (error := future.exception()) is not None:
                    raise as_rashomon_error(error)
                return future.result()
        return simulate(spec, interrupt=interrupt)

    def _next_case(self) -> tuple[RunSpec, Future[SimulationResult]]:
        """Submit cases until the workers are busy, then remove and return the oldest submitted case with its future."""
        while self._unsubmitted and len(self._running) < 2 * self._executor.jobs:
            case = self._unsubmitted.popleft()
            self._running.append((case, self._executor.submit(simulate, case)))
        return self._running.popleft()
