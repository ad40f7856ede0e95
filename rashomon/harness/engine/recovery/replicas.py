"""Waits for every replica to recover after all faults are healed, for a case that requires `all_replicas_recover`.

A replica has recovered when it serves an operation, redirects a client to the leader, or rejects an operation as a healthy
standby does. If clients use only the leader or a fixed other replica, or the workload has no final reads, it is enough
that the replica reports its status. Such a response does not show that a standby still replicates, so the replicas that
have received disk errors since their last start are recorded too.
"""

from __future__ import annotations

from collections.abc import Sequence
from contextlib import suppress

from rashomon.checking.checkers.run.liveness import observation
from rashomon.checking.checkers.run.requirements.recovery import REPLICAS_AWAITED
from rashomon.faults.cluster import ClusterError
from rashomon.faults.real_disks import real_disks_of
from rashomon.harness.engine.monitor import role_of
from rashomon.harness.engine.run_part import ActiveRun
from rashomon.harness.engine.runtime import History, Tick
from rashomon.harness.workloads.workload import FinalOperation

_ROUND_SECONDS = 0.5


class ReplicaRecovery:
    """Probes the replicas for up to `recovery_seconds`, after the clients have stopped."""

    def __init__(self, run: ActiveRun) -> None:
        self._spec = run.spec
        self._cluster = cluster = run.cluster
        self._clients = clients = run.clients
        self._uses_only_leader = uses_only_leader = run.environment.leaders is not None
        serving = cluster.serving_replicas
        self._awaited = [name for name in serving if not cluster.changes_members or name in cluster.known_members]
        self._awaited += getattr(cluster, "backends", ())
        finals = (
            [] if uses_only_leader else run.workload.final_operations(clients.used_keys(), clients.present_replicas)
        )
        self._probe = finals[0].operation if finals else None

    def run(self, history: History, tick: Tick) -> None:
        """Record which replicas did not recover. Nothing is recorded if `tick` ends the run early."""
        runtime = self._clients.runtime
        seconds = self._spec.recovery_seconds
        since = history.now()
        deadline = runtime.now() + seconds
        missing = self._missing(self._awaited)
        while missing and (left := deadline - runtime.now()) > 0:
            if not tick(left):
                return
            for replica in missing:
                if self._probe is not None and replica in self._clients.present_replicas:
                    self._clients.wait_for_replicas([FinalOperation(self._probe, replica)], [replica], _ROUND_SECONDS)
            if missing := self._missing(missing):
                runtime.wait(_ROUND_SECONDS, None, tick)
        text = f"{' and '.join(missing)} did not respond normally within {seconds:g} s"
        event = observation(
            REPLICAS_AWAITED, text if missing else "all replicas recovered", missing, self._doubt(missing)
        )
        if not self._spec.cluster_kind.is_deterministic:  # a stored simulated run must replay line by line
            event["awaited"] = self._awaited
        if (disks := real_disks_of(self._cluster)) is not None:
            event["disk_errors"] = list(filter(disks.has_errors_since_start, self._awaited))
        history.append({**event, "since": since})

    def _missing(self, replicas: Sequence[str]) -> list[str]:
        return [replica for replica in replicas if not self._has_recovered(replica)]

    def _has_recovered(self, replica: str) -> bool:
        activity = self._clients.activity
        if activity.has_worked_after_healing(replica):
            return True
        if self._uses_only_leader:
            return role_of(self._cluster, replica) is not None
        is_probed = self._probe is not None and replica in self._clients.present_replicas
        if not is_probed and not activity.was_contacted_after_healing(replica):
            with suppress(ClusterError):
                return self._cluster.state(replica) == "up" and self._cluster.status(replica) is not None
        return False

    def _doubt(self, missing: Sequence[str]) -> str | None:
        """Return why the missing replicas may be healthy standbys, or None."""
        if self._spec.clients.reach_all_replicas(len(self._cluster.replicas)):
            return None
        if missing and all(role_of(self._cluster, replica) is not None for replica in missing):
            return "clients did not use all replicas, so it is unknown how a healthy one responds: use `mode: pinned`"
        return None
