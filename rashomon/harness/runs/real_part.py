"""Defines `RealRunPart`, a part of a run that needs real replicas. `engine/run_part.py` explains the parts."""

from __future__ import annotations

import threading
from collections.abc import Callable
from dataclasses import dataclass, field

from rashomon.checking.history.events import HistoryWriter
from rashomon.harness.clusters.cluster import RealCluster
from rashomon.harness.engine.phase_inputs import KnownDamage
from rashomon.harness.engine.run_part import ActiveRun, RunPart
from rashomon.harness.engine.runtime import TaskRuntime
from rashomon.harness.runs.results import RunRecord
from rashomon.harness.runs.violation_watch import ViolationWatch
from rashomon.harness.workloads.workload import Workload


@dataclass
class StartedRun:
    """The state that a run on real replicas shares with its parts, once the replicas are up."""

    record: RunRecord
    cluster: RealCluster
    workload: Workload
    history: HistoryWriter
    runtime: TaskRuntime
    interrupt: threading.Event
    known_damage: KnownDamage | None
    observed_leaders: Callable[[], list[str]] = list
    """Returns the replicas that take writes, for a system that does not report its leader."""
    seconds_outside_setup: float = 0.0
    """The time in `after_start` that the results do not count as setup."""
    stopped_ns: int = 0
    """The time on the monotonic clock just before the logs were saved."""
    death: threading.Event = field(default_factory=threading.Event)
    """Set when a replica has exited by itself."""
    watch: ViolationWatch = field(init=False)
    """Available from `before_work` on."""

    def has_new_violation(self) -> bool:
        # A violation that the search already knows could keep the run from reaching a worse one.
        may_be_known = self.known_damage is not None and self.known_damage.has_violation
        return self.watch.found.is_set() and not may_be_known


class RealRunPart(RunPart):
    started: StartedRun
    """Available in all methods except `before_start`."""

    def before_start(self) -> None:
        """Configure `system`, whose replicas have not started."""

    def after_start(self) -> None:
        """Use the running cluster before the history begins."""

    def after_phases(self, run: ActiveRun) -> None:
        """Use the idle cluster, unless the phases have raised an exception. The status polls have ended too."""

    def after_stop(self) -> None:
        """Examine the saved logs. This is called even if the run has failed, and an earlier method was skipped."""
