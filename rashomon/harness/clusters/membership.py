"""Membership changes of a real cluster: which replicas are members, and how they join and leave."""

from __future__ import annotations

import threading
from collections.abc import Callable
from contextlib import suppress
from typing import Literal

from rashomon.faults import timing
from rashomon.faults.cluster import ClusterError, MemberChange
from rashomon.faults.targets import AUXILIARY
from rashomon.harness.clusters.replicas import ReplicaSet
from rashomon.harness.systems.abilities import Reconfigurable, StartsWithMembers
from rashomon.harness.systems.member_changes import CHANGE_REQUEST_TIMEOUT_SECONDS, request_until_confirmed
from rashomon.harness.systems.routers import is_backend
from rashomon.node.protocol import SERVER, SPARE


class ClusterMembership:
    """Tracks the members of a real cluster, and performs one membership change at a time.

    `reported_members` is a function that queries the replicas for the current member list.
    """

    def __init__(self, replicas: ReplicaSet, reported_members: Callable[[], tuple[str, ...] | None]) -> None:
        self._replicas = replicas
        self._reported_members = reported_members
        self._known_members: tuple[str, ...] = ()
        self._changing_members = threading.Lock()

    def reset(self) -> None:
        """Forget the changes of an earlier run."""
        self._known_members = ()

    def part(self, replica: str) -> str:
        system = self._replicas.system
        is_server = system.serves_clients(replica) or is_backend(system, replica)
        return system.parts.get(replica) or (SERVER if is_server else AUXILIARY)

    @property
    def known_members(self) -> tuple[str, ...]:
        """The members as of the last call to `members` or the last completed join, without querying the replicas.
        Initially, all replicas except the spares. After a promotion, only those that follow the new primary.
        """
        members = self._known_members or (replica for replica in self._replicas.names if self.part(replica) != SPARE)
        return tuple(replica for replica in members if replica not in self._replicas.outsiders)

    def members(self) -> tuple[str, ...]:
        if self._replicas.system.changes_members:
            self._known_members = self._reported_members() or self.known_members
        return self.known_members

    def change_members(self, f: Literal["join", "leave"], replica: str, timeout_seconds: float) -> MemberChange:
        """Add or remove a member. Changes are serialized, because a joining replica may have to be started with the
        full member list.
        """
        deadline = timing.monotonic() + timeout_seconds
        if not self._changing_members.acquire(timeout=timeout_seconds):
            return MemberChange(f, replica, "failed", "another replica is joining or leaving")
        try:
            return self._change_members(f, replica, deadline)
        finally:
            self._changing_members.release()

    def _change_members(self, f: Literal["join", "leave"], replica: str, deadline: float) -> MemberChange:
        system = self._replicas.system
        if not isinstance(system, Reconfigurable):
            raise ClusterError(f"{system.title_for_people} does not support membership changes")
        change = MemberChange(f, replica)
        members = self.members()
        others = [other for other in self._replicas.names if other not in members]
        requests = request_until_confirmed(change, [*members, *others])
        request = next(requests)
        with self._replicas.ignoring_exit(replica):
            with suppress(StopIteration):
                while (seconds := deadline - timing.monotonic() - request.delay_seconds) > 0:
                    timing.sleep(request.delay_seconds)
                    place, other = self._replicas.places[request.replica], self._replicas.places[replica]
                    outcome = system.change_members(place, f, other, min(seconds, CHANGE_REQUEST_TIMEOUT_SECONDS))
                    request = requests.send(outcome)
            if change.outcome is None:
                change.outcome = "failed"
            elif isinstance(system, StartsWithMembers) and system.starts_anew(
                replica, self._members_after_join(replica, request.replica) if f == "join" else ()
            ):
                self._replicas.restart_after_membership_change(replica)
        return change

    def _members_after_join(self, newcomer: str, confirmed_by: str) -> tuple[str, ...]:
        """Return the member list with which to start a replica that has just joined.

        The list comes from the replica that confirmed the change. Any other replica may be lagging, or may be a
        partitioned former leader.
        """
        members = (self._replicas.status(confirmed_by) or {}).get("members") or self.members()
        self._known_members = tuple(
            replica for replica in self._replicas.names if replica in members or replica == newcomer
        )
        return self._known_members
