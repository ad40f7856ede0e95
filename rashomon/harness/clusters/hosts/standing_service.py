"""The service that containers provide between runs, such as the key-value store of `docker compose up`.

A run replaces the protocol on the replicas that it uses, perhaps with one that has a seeded bug, and leaves the other
replicas without a majority. The service is therefore noted before the run, and started again on all replicas afterwards.
"""

from __future__ import annotations

import secrets
from collections.abc import Sequence
from dataclasses import dataclass
from functools import partial

from rashomon.faults.cluster import ClusterError
from rashomon.faults.timing import wait_until
from rashomon.harness.clusters.children import READY_SECONDS
from rashomon.harness.systems.builtin_replicas import BuiltinReplicas
from rashomon.harness.systems.system import Place


@dataclass(frozen=True)
class StandingService:
    """The configuration that a replica reported before a run."""

    replica: str
    run: str
    protocol: str
    machine: str

    @classmethod
    def of(cls, place: Place) -> StandingService | None:
        """Ask a replica for its configuration. Returns None if it does not respond, or runs no protocol."""
        status = BuiltinReplicas("multi-paxos").status(place)  # the request is the same for every protocol
        if not status or not status.get("run"):
            return None
        return cls(place.replica, status["run"], status["protocol"], status["machine"])

    def restore(self, places: Sequence[Place]) -> None:
        """Start the service again with empty replicas, unless no run has replaced it. Raises `ClusterError`."""
        system = BuiltinReplicas(self.protocol, machine=self.machine)
        for place in places:
            if not wait_until(partial(system.is_ready, place), READY_SECONDS):
                raise ClusterError(f"{place.replica} does not respond", replica=place.replica)
        if not any(self.of(place) == self for place in places if place.replica == self.replica):
            # With a new name, erased replicas reject the messages of replicas that have not been erased yet.
            system.begin_run(places, f"by-hand-{secrets.token_hex(4)}", 0, READY_SECONDS)
