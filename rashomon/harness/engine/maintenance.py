"""Performs a system's maintenance tasks in the background, while clients work and faults come and go.

The seed determines the times, the tasks and their replicas. The history records the end of each attempt::

    {"process": "harness", "f": "maintenance", "task": "compact", "began": 12, "succeeded": true, "value": "..."}

An attempt that the end of the run has interrupted lacks `succeeded`. A failure is no finding, because a fault may rightly
prevent any task. The checker `faults` decides whether a task that never succeeded makes the run `unknown`.
"""

from __future__ import annotations

import threading
from collections import Counter, defaultdict
from collections.abc import Iterator
from contextlib import contextmanager

from rashomon.checking.history.events import HARNESS
from rashomon.common.errors import BadInput, announce
from rashomon.faults.cluster import ClusterError
from rashomon.faults.randomness import rng_for
from rashomon.faults.scripts import scripts_of
from rashomon.faults.services import services_of
from rashomon.harness.engine.run_part import ActiveRun, RunPart
from rashomon.harness.spec.run import RunSpec
from rashomon.harness.systems.assertion import place_of
from rashomon.harness.systems.external import ExternalSystem
from rashomon.harness.systems.maintenance import maintenance_tasks, perform_task, problem_of_maintenance
from rashomon.harness.systems.system import System
from rashomon.harness.workloads.client_process import Task, Wait

_PAUSE_SECONDS = (0.2, 1.8)
_STOP_SECONDS = 0.5
_FAILURES_BEFORE_WARNING = 8


class _FailureWarnings:
    """Warns once of a task that fails in all runs of this process. A search does not print the notes of its runs, and in one
    short run, a task may never meet a healthy leader.
    """

    def __init__(self) -> None:
        self._failures: Counter[tuple[str, str]] = Counter()
        self._settled: set[tuple[str, str]] = set()

    def record_success(self, system: str, task: str) -> None:
        self._settled.add((system, task))

    def record_failures(self, system: str, task: str, count: int, warning: str) -> None:
        key = system, task
        self._failures[key] += count
        if key not in self._settled and self._failures[key] >= _FAILURES_BEFORE_WARNING:
            self._settled.add(key)
            announce(warning)


_warnings = _FailureWarnings()


class Maintenance(RunPart):
    """Performs tasks until the faults are healed. Each attempt has its own thread, so that a hanging task delays no other."""

    def __init__(self, spec: RunSpec, system: System) -> None:
        """Prepare the tasks. Raises `BadInput` if they cannot run, as in a replay on another kind of cluster."""
        super().__init__(spec, system)
        if problem := problem_of_maintenance(spec, system):
            raise BadInput(problem)
        self._tasks = maintenance_tasks(system, spec.maintenance)
        self._stopped = threading.Event()
        self._lock = threading.Lock()
        self._pending: dict[tuple[str, str], int] = {}
        """The start time of each attempt that has not been recorded, by its task and place."""
        self._errors_by_task: dict[str, list[str]] = defaultdict(list)
        """The error of each attempt, which is empty after a success."""

    @contextmanager
    def during_work(self, run: ActiveRun) -> Iterator[None]:
        self._cluster = run.cluster
        self._history = run.history
        self._system: ExternalSystem = run.cluster.system  # type: ignore[attr-defined]
        self._threads = run.runtime.tasks()
        self._threads.start("maintenance", self._schedule())
        try:
            yield
        finally:
            self._stop()

    def _stop(self) -> None:
        """Kill the running commands, abandon the pending requests, and note the tasks that never succeeded."""
        self._threads.stop()
        self._threads.join(_STOP_SECONDS)
        with self._lock:
            self._stopped.set()
            for name, place in list(self._pending):
                self._record(name, place, "it was still running when the faults ended")
        self._threads.join(_STOP_SECONDS)
        self._report_failures()

    def _schedule(self) -> Task[None]:
        rng = rng_for(self.spec.seed, "maintenance")
        weights = [task.weight for task in self._tasks.values()]
        replicas = [replica for replica in self._cluster.replicas if self._system.serves_clients(replica)]
        while not (yield Wait(rng.uniform(*_PAUSE_SECONDS))):
            (name,) = rng.choices(list(self._tasks), weights)
            task = self._tasks[name]
            place = rng.choice(replicas)
            if task.service:
                place = place_of(task, self._cluster.replicas, services_of(self._cluster)) or place
            self._threads.start(f"{name} on {place}", self._attempt(name, place))

    def _attempt(self, name: str, place: str) -> Task[None]:
        if (yield Wait(0)) or self._is_down(place):
            return
        with self._lock:
            if self._stopped.is_set() or (name, place) in self._pending:
                return
            self._pending[name, place] = self._history.now()
        scripts = scripts_of(self._cluster)
        assert scripts is not None
        error = perform_task(self._tasks[name], place, self._system, scripts, self._stopped)
        with self._lock:
            if not self._stopped.is_set():
                self._record(name, place, error, succeeded=not error)

    def _is_down(self, place: str) -> bool:
        try:
            return self._cluster.state(place) == "down"
        except ClusterError:  # an upgrade is replacing the container
            return True

    def _record(self, name: str, place: str, error: str, **outcome: bool) -> None:
        began = self._pending.pop((name, place))
        self._errors_by_task[name].append(error)
        text = f"{name} on {place} failed: {error}" if error else f"{name} on {place} succeeded"
        event = {"type": "info", "process": HARNESS, "f": "maintenance", "task": name, "began": began, "value": text}
        self._history.append(event | outcome)

    def _report_failures(self) -> None:
        for name, errors in self._errors_by_task.items():
            if all(errors):
                note = f'the maintenance task "{name}" never succeeded: {errors[0]}'
                self._history.note(note)
                _warnings.record_failures(self.spec.system.name, name, len(errors), note)
            else:
                _warnings.record_success(self.spec.system.name, name)
