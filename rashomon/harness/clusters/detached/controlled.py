"""The cluster that a controller holds (see `controller_client.py`): local processes that it starts, or containers that are
already running.
"""

from __future__ import annotations

import os
from collections.abc import Iterator
from contextlib import contextmanager

from rashomon.harness.clusters.cluster import RealCluster, replica_names
from rashomon.harness.clusters.kinds import make_cluster
from rashomon.harness.clusters.process_ids import identify
from rashomon.harness.clusters.records import CONTROLLER, ClusterRecord, records
from rashomon.harness.systems.interception import BY_HAND
from rashomon.harness.systems.system import System

RUN = "by-hand"
"""The run name of a detached cluster. Every `/op` request to its built-in replicas must contain this name."""


class ControlledCluster:
    """A running cluster whose record names this process as its controller."""

    outlives_controller = False
    """Whether the replicas keep running when the controller exits, which must therefore heal its faults first."""

    def __init__(self, cluster: RealCluster, record: ClusterRecord) -> None:
        self.cluster = cluster
        self.record = record
        self._record_path = record.path

    @contextmanager
    def in_use(self) -> Iterator[None]:
        """Allow faults to be injected and healed within the block."""
        yield

    def is_lost(self) -> bool:
        """Return whether the cluster was removed or replaced without the controller, which should then exit."""
        return not self._record_path.exists()


@contextmanager
def start_controlled(kind: str, replicas: int, system: System) -> Iterator[ControlledCluster]:
    """Start a detached cluster on this machine, and stop it at the end of the block.

    If this process is killed inside the block, the replicas keep running until `rashomon down`.
    """
    controller = identify(os.getpid())
    system.expects_clock_faults = True  # faults by hand are not known in advance
    system.interceptions = dict.fromkeys([*replica_names(replicas), *system.services(replicas).others], BY_HAND)
    with make_cluster(kind, replicas, system, detached=True) as cluster:
        cluster.begin_run(RUN, seed=0)
        cluster.leave_running({CONTROLLER: controller})
        yield ControlledCluster(cluster, next(record for record in records() if record.controller == controller))
