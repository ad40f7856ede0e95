"""Reads the recently written keys from replicas, so that a promotion can choose the replica with the newest data."""

from __future__ import annotations

from collections.abc import Sequence
from contextlib import closing
from itertools import starmap
from typing import Any

from rashomon.checking.history.events import Event
from rashomon.checking.history.functions import DELETE
from rashomon.checking.history.tracers import tracers_in
from rashomon.harness.clusters.cluster import RealCluster
from rashomon.harness.engine.runtime import History
from rashomon.harness.mappings import without_empty
from rashomon.harness.systems.client import RequestId
from rashomon.harness.workloads.workload import Workload, operation_of, read_of, written_keys

_KEYS = 16
_TIMEOUT_SECONDS = 2.0


class RecentWrites:
    """Implements `rashomon.harness.clusters.promotions.ReadWrites`."""

    def __init__(self, cluster: RealCluster, workload: Workload, history: History) -> None:
        self._cluster = cluster
        self._workload = workload
        self._history = history
        acknowledged = (change for change in reversed(self._changes()) if change["type"] == "ok")
        keys = dict.fromkeys(key for change in acknowledged for key in written_keys(operation_of(change)))
        reads = {key: read_of(workload, key) for key in list(keys)[:_KEYS]}
        self._read_by_key = without_empty(reads)

    def __call__(self, replicas: Sequence[str]) -> list[list[int]] | None:
        results: list[dict[str, Any]] = []
        with closing(self._cluster.connect_directly(_TIMEOUT_SECONDS)) as connections:
            for replica in replicas:
                results.append({})
                for number, (key, read) in enumerate(self._read_by_key.items()):
                    outcome = connections.send(replica, read, RequestId("operator", number))
                    if outcome.type != "ok":
                        return None
                    results[-1][key] = outcome.result
        # Concurrent changes take effect in about the order of their acknowledgments, so the last event of each counts.
        changes = self._changes()
        index_by_tracer = {tracer: event["index"] for event in changes for tracer in tracers_in(event["value"])}
        index_by_deleted_key = {event["key"]: event["index"] for event in changes if event["f"] == DELETE}

        def position(key: str, result: Any) -> int:
            if result is None:
                return int(index_by_deleted_key.get(key, 0))
            return max((index_by_tracer.get(tracer, 0) for tracer in tracers_in(result)), default=0)

        positions = [list(starmap(position, result_by_key.items())) for result_by_key in results]
        return positions if index_by_tracer and self._read_by_key else None

    def _changes(self) -> list[Event]:
        """Return the recent invocations and acknowledgments of changes."""
        events = (event for event in self._history.recent() if isinstance(event["process"], int))
        changes = (event for event in events if not self._workload.is_read(operation_of(event)))
        return [event for event in changes if event["type"] in ("invoke", "ok")]
