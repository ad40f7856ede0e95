"""Hands the cluster on which `init` has learned a description to the trial of that description, which saves a start."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import contextmanager
from contextvars import ContextVar
from typing import TYPE_CHECKING, NamedTuple, cast

if TYPE_CHECKING:
    from rashomon.harness.clusters.cluster import RealCluster
    from rashomon.harness.systems.external import ExternalSystem


class KeptCluster(NamedTuple):
    cluster: RealCluster
    start_seconds: float
    copies_before_faults: int | None = None
    """The number of replicas that served reads at first. None if the cluster has had no fault."""

    def adopt(self, system: ExternalSystem) -> None:
        """Replace the system of the draft."""
        system.take_over(cast("ExternalSystem", self.cluster.system))
        self.cluster.system = system
        if not system.client_kind.setup_requests:  # they have been sent already
            system.client_kind.prepare_cluster(self.cluster.serving_replicas, system.client, self.cluster.ready_seconds)


_kept: ContextVar[list[KeptCluster] | None] = ContextVar("kept", default=None)


@contextmanager
def keeping_cluster() -> Iterator[None]:
    """Let `keep` take effect within the block. The cluster stops at its end."""
    clusters: list[KeptCluster] = []
    token = _kept.set(clusters)
    try:
        yield
    finally:
        _kept.reset(token)
        for kept in clusters:
            kept.cluster.release()


def keep(kept: KeptCluster) -> None:
    if (clusters := _kept.get()) is not None:
        kept.cluster.is_kept = True
        clusters.append(kept)


def kept_cluster() -> KeptCluster | None:
    return next((kept for kept in _kept.get() or () if kept.cluster.is_kept), None)
