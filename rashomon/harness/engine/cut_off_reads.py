"""Aims reads at the replicas that a fault has cut off from a change, because only such a read can be stale.

The clients of such a replica are usually blocked on a write, use other keys, or have moved to the new leader.
"""

from __future__ import annotations

import threading
from collections.abc import Collection, Mapping, Sequence

from rashomon.checking.history.faults import RecordedInjection
from rashomon.common.fault_catalog import recorded_fault_traits
from rashomon.harness.spec.run import RunSpec
from rashomon.harness.workloads.replica_activity import AimedRead, ReplicaActivity
from rashomon.harness.workloads.stale_reads import looks_for_stale_reads


def aims_reads(spec: RunSpec) -> bool:
    """Return whether a run aims reads. Such a read may wait for its timeout, which would distort limits under `require`."""
    clients = spec.clients
    has_free_clients = spec.scenario is None and clients.replica is None and not clients.dedicated_readers
    can_be_cut = spec.replicas > 1 and bool(spec.nemesis.streams)
    return has_free_clients and can_be_cut and not (spec.require or spec.is_randomized) and looks_for_stale_reads(spec)


def separates_replicas(fault: str) -> bool:
    """Return whether a fault keeps running replicas from hearing each other."""
    traits = recorded_fault_traits(fault)
    return traits.outage_phrase is not None and traits.target_state != "down"


def other_sides(injection: RecordedInjection, replicas: Collection[str], only_role: str | None) -> dict[str, set[str]]:
    """Return for each replica the replicas that a fault has cut off from it.

    If clients use only the replica with `only_role`, no other replica counts as cut off.
    """

    def is_cut_off(replica: str, writer: str) -> bool:
        if only_role is not None and injection.roles.get(replica) != only_role:
            return False
        if injection.links:
            return f"{writer}->{replica}" in injection.links or f"{replica}->{writer}" in injection.links
        return replica in injection.targets and writer not in injection.targets

    return {writer: {replica for replica in replicas if is_cut_off(replica, writer)} for writer in replicas}


class CutOffReads:
    """Chooses one read for each fault and each replica that the fault has cut off. Thread-safe."""

    def __init__(
        self, in_effect: Mapping[int, RecordedInjection], activity: ReplicaActivity, only_role: str | None
    ) -> None:
        """`in_effect` is `Injector.in_effect`."""
        self._in_effect = in_effect
        self._activity = activity
        self._only_role = only_role
        self._lock = threading.Lock()
        self._unread_by_fault: dict[int, dict[str, set[str]]] = {}
        """The result of `other_sides` for each fault, without the replicas that have got their read."""

    def next_read(self, replicas: Sequence[str], own_replica: str) -> AimedRead | None:
        """Return a read of a key that one of `replicas` has missed, or None. The caller has to send it at once."""
        with self._lock:
            for number, injection in dict(self._in_effect).items():
                if number not in self._unread_by_fault:
                    is_cut = separates_replicas(injection.fault)
                    self._unread_by_fault[number] = other_sides(injection, replicas, self._only_role) if is_cut else {}
                for writer, cut_off in self._unread_by_fault[number].items():
                    change = self._activity.latest_change_on(writer) if cut_off else None
                    if change is not None and change.called >= injection.began:
                        replica = min(cut_off)
                        for unread in self._unread_by_fault[number].values():
                            unread.discard(replica)
                        return AimedRead(replica, change.key)
        return None
