"""Lets the preliminary tests of a search share one cluster, which is replaced after any doubt.

They are the client's check, the first try of each further workload, the tests of values, the first measurement, and the run
that `loaded_files.py` watches. The last two come last, because they have faults.
"""

from __future__ import annotations

from collections.abc import Sequence
from contextlib import ExitStack
from pathlib import Path
from tempfile import TemporaryDirectory

from rashomon.harness.clusters.cluster import RealCluster
from rashomon.harness.clusters.hosts.processes import Processes
from rashomon.harness.clusters.tracing.used_files import FileUseTracer, UsedFiles, why_no_tracing
from rashomon.harness.errors import RashomonError
from rashomon.harness.run_result import RunResult
from rashomon.harness.runs.client_check import CheckViolation
from rashomon.harness.runs.kept_data import keeps_data
from rashomon.harness.runs.real import CreateCluster, create_cluster
from rashomon.harness.spec.run import RunSpec
from rashomon.harness.systems.system import System
from rashomon.harness.workloads import WORKLOADS

SLOW_START_SECONDS = 5.0


class PreliminaryCluster:
    """Keeps the cluster of one short run for the next. Use `close` to stop it."""

    def __init__(self) -> None:
        self._cluster: RealCluster | None = None
        self._first_case: RunSpec | None = None
        self._tracer: FileUseTracer | None = None
        self._traces = ExitStack()
        self._key_prefixes: set[str] = set()
        self.violations: Sequence[CheckViolation] = ()
        """What the check of the clients has found, which the search has to report."""
        self.start_seconds = 0.0

    @property
    def is_traced(self) -> bool:
        return self._tracer is not None

    @property
    def was_slow_to_start(self) -> bool:
        """Whether it is running, and another start would take longer than a test. Otherwise tests need not delay the faults."""
        return self._cluster is not None and self.start_seconds >= SLOW_START_SECONDS

    def can_serve(self, case: RunSpec, needs_fresh_keys: bool = False) -> bool:
        first = self._first_case
        if self._cluster is None or first is None or not self._cluster.is_kept:
            return False
        has_used_keys = _key_prefix(case) in self._key_prefixes
        return _cluster_of(first) == _cluster_of(case) and not (needs_fresh_keys and has_used_keys)

    def creator_for(self, case: RunSpec) -> CreateCluster:
        """Return the argument `create` for a run. The running cluster is replaced unless it can serve the case."""
        if not self.can_serve(case):
            self.close()
            self._first_case = case
        self._key_prefixes.add(_key_prefix(case))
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
        self._key_prefixes.clear()
        self.start_seconds = 0.0
        if cluster is not None:
            cluster.release()


def _cluster_of(case: RunSpec) -> tuple[object, ...]:
    return case.system.name, case.system.options, case.cluster, case.replicas, case.parts


def _key_prefix(case: RunSpec) -> str:
    """Return how the keys of a workload begin. Workloads that do not say so may have keys in common."""
    return str(getattr(WORKLOADS[case.workload.name], "key_prefix", ""))
