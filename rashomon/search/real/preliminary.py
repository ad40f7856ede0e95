"""Lets the preliminary tests of a search share one cluster, which is replaced after any doubt.

They are the client's check, the first measurement, and the run that `loaded_files.py` watches.
"""

from __future__ import annotations

from collections.abc import Sequence
from contextlib import ExitStack
from pathlib import Path
from tempfile import TemporaryDirectory

from rashomon.common.errors import RashomonError
from rashomon.harness.clusters.cluster import RealCluster
from rashomon.harness.clusters.hosts.processes import Processes
from rashomon.harness.clusters.used_files import FileUseTracer, UsedFiles, why_no_tracing
from rashomon.harness.run_result import RunResult
from rashomon.harness.runs.client_check import CheckViolation
from rashomon.harness.runs.kept_data import keeps_data
from rashomon.harness.runs.real import CreateCluster, create_cluster
from rashomon.harness.spec.run import RunSpec
from rashomon.harness.systems.system import System


class PreliminaryCluster:
    """Keeps the cluster of one short run for the next. Use `close` to stop it."""

    def __init__(self) -> None:
        self._cluster: RealCluster | None = None
        self._first_case: RunSpec | None = None
        self._tracer: FileUseTracer | None = None
        self._traces = ExitStack()
        self.violations: Sequence[CheckViolation] = ()
        """What the check of the clients has found, which the search has to report."""
        self.start_seconds = 0.0

    @property
    def is_traced(self) -> bool:
        return self._tracer is not None

    def creator_for(self, case: RunSpec) -> CreateCluster:
        """Return the argument `create` for a run. The running cluster is replaced unless it can serve the case."""
        first = self._first_case
        if not (self._cluster and self._cluster.is_kept and first and _cluster_of(first) == _cluster_of(case)):
            self.close()
            self._first_case = case
        return self._create

    def _create(self, kind: str, replicas: int, system: System) -> RealCluster:
        if self._cluster is None:
            self._cluster = create_cluster(kind, replicas, system)
            if isinstance(host := self._cluster.host, Processes):
                self._cluster.is_kept = not keeps_data()  # saving the data kills the replicas
                if not why_no_tracing():
                    directory = self._traces.enter_context(TemporaryDirectory(prefix="rashomon-files-"))
                    self._tracer = FileUseTracer(Path(directory))
                    host.wrap_command = self._tracer.wrap
        return self._cluster

    def note_check(self, outcome: RunResult | RashomonError) -> None:
        if isinstance(outcome, RashomonError) or outcome.verdict == "violation":
            self.close()
        else:
            self.start_seconds = outcome.seconds.first_operation or 0.0

    def stop_and_list_files(self) -> UsedFiles | None:
        """Stop the cluster, and return the files that it has used, or None if it was not traced."""
        with self._traces:
            tracer = self._tracer
            self._stop()
            return tracer.used_files() if tracer else None

    def close(self) -> None:
        with self._traces:
            self._stop()

    def _stop(self) -> None:
        cluster = self._cluster
        self._cluster = None
        self._tracer = None
        self.start_seconds = 0.0
        if cluster is not None:
            cluster.release()


def _cluster_of(case: RunSpec) -> tuple[object, ...]:
    return case.system.name, case.system.options, case.cluster, case.replicas, case.parts
