"""Infers the roles of an external system's replicas from their responses, and routes clients by them. Does no I/O.

If only one replica acknowledges writes before the first fault, the system has a single leader. From then on, the leader is
the replica that has most recently begun to acknowledge writes. Otherwise the leader is unknown, and no client moves.
"""

from __future__ import annotations

import threading
from collections.abc import Callable, Sequence
from typing import Any

from rashomon.checking.history.new_responses import PresumedOutcome
from rashomon.checking.history.operation_errors import OperationError, is_connect_failure
from rashomon.faults.targets import AUXILIARY, FOLLOWER, LEADER
from rashomon.node.protocol import Outcome

_Service = tuple[str, bool]

_TRUST_SECONDS = 1.0
"""How long a replica still counts as serving after a success, although requests fail. A leader rejects conflicts too."""
_PROBE_EVERY = 10
_PROBE_SECONDS = 0.1


class ObservedRoles:
    """Thread-safe. A *service* is a replica together with whether the requests are writes."""

    def __init__(self, replicas: Sequence[str], now: Callable[[], float]) -> None:
        self.routes_clients = False
        self.has_active_fault: Callable[[], bool] = lambda: False
        self.auxiliaries: set[str] = set()
        """The replicas that have served no client even after a failover."""
        self._replicas = replicas
        self._now = now
        self._lock = threading.RLock()
        self._has_had_fault = False
        self._early_writers: set[str] = set()
        self._early_failures: set[str] = set()
        self._succession: list[str] = []
        """The replicas in the order in which they began to acknowledge writes."""
        self._success_by_service: dict[_Service, float] = {}
        self._is_refusal_by_service: dict[_Service, bool] = {}
        """The services whose last request has failed."""
        self._has_reading_follower = False
        self._anchor_by_replica: dict[str, int] = {}
        self._next_probe_by_service: dict[_Service, float] = {}

    def record(self, replica: str, is_write: bool, outcome: Outcome) -> None:
        if isinstance(outcome, PresumedOutcome):  # it may be a refusal
            return
        service = replica, is_write
        with self._lock:
            if is_write and not self._has_had_fault:
                (self._early_writers if outcome.type == "ok" else self._early_failures).add(replica)
            if outcome.type != "ok":
                self._is_refusal_by_service[service] = _is_refusal(outcome)
                return
            if is_write and (
                replica not in self._succession or (self._refuses(*service) and not self.serves(*service))
            ):
                self._take_over(replica)
            # After a fault, such a replica may be a new leader that has not been sent a write yet.
            is_follower = replica not in self._succession and self._refuses(replica, True) and not self._has_had_fault
            if is_follower and not is_write:
                self._has_reading_follower = True
            self._success_by_service[service] = self._now()
            self._is_refusal_by_service.pop(service, None)
            self.auxiliaries.discard(replica)

    def _take_over(self, replica: str) -> None:
        if self._has_had_fault and self._succession[-1:] not in ([], [replica]):
            self.auxiliaries.update(other for other in self._replicas if self._seems_auxiliary(other))
        self._succession = [*(other for other in self._succession if other != replica), replica]

    def faults_began(self) -> None:
        self._has_had_fault = True

    def serves(self, replica: str, is_write: bool) -> bool:
        service = replica, is_write
        if (succeeded_at := self._success_by_service.get(service)) is None:
            return False
        return service not in self._is_refusal_by_service or self._now() - succeeded_at < _TRUST_SECONDS

    def _refuses(self, replica: str, is_write: bool) -> bool:
        return self._is_refusal_by_service.get((replica, is_write), False)

    def _seems_auxiliary(self, replica: str) -> bool:
        """Return whether a replica has refused everything, unlike the followers."""
        has_served = any((replica, is_write) in self._success_by_service for is_write in (False, True))
        differs = self._has_reading_follower and self._refuses(replica, False) and not has_served
        return differs or replica in self.auxiliaries

    @property
    def possible_leaders(self) -> list[str]:
        """The replicas that acknowledged writes before the first fault or got none. All, if none acknowledged any."""
        with self._lock:
            ruled_out = (self._early_failures | self.auxiliaries) - self._early_writers if self._early_writers else ()
        return [replica for replica in self._replicas if replica not in ruled_out]

    @property
    def has_single_leader(self) -> bool:
        return len(self.possible_leaders) == 1

    def leaders(self) -> list[str]:
        """Return the replicas that take writes in a system with a single leader, the newest last."""
        return [replica for replica in self._succession if self.serves(replica, True)] if self.has_single_leader else []

    def last_leader(self) -> list[str]:
        """Return the replica that has last taken over the writes, even if it refuses them now. Empty if unknown."""
        return self._succession[-1:] if self.has_single_leader else []

    def statuses(self) -> dict[str, dict[str, Any]]:
        """Return what is known about each replica, in the form of a status. An outdated leader has no role."""
        leaders = self.leaders()
        statuses: dict[str, dict[str, Any]] = {leader: {"role": LEADER} for leader in leaders[-1:]}
        for replica in self._replicas if self.has_single_leader else ():
            if self._seems_auxiliary(replica):
                statuses[replica] = {AUXILIARY: True}
            elif leaders and replica not in leaders:
                statuses[replica] = {"role": FOLLOWER}
        return statuses

    def route(self, home: str, client: int, number: int, is_write: bool, is_reader: bool = False) -> str:
        """Return the replica for a client's operation `number`. It is `home`, unless that refuses and another serves.

        Every tenth operation goes home anyway, but at most ten per second, which is enough to show a change. During a fault,
        so do all operations of a dedicated reader and of one writer, because the others may all be waiting for the old leader.
        """
        if not (self.routes_clients and self.has_single_leader):
            return home
        if is_write:
            self._anchor_by_replica.setdefault(home, client)
        serving = [replica for replica in self._replicas if self.serves(replica, is_write)]
        is_due = self._now() >= self._next_probe_by_service.get((home, is_write), 0.0)
        if is_probe := is_due and (client + number) % _PROBE_EVERY == 0:
            self._next_probe_by_service[home, is_write] = self._now() + _PROBE_SECONDS
        is_anchored = (is_reader or self._anchor_by_replica.get(home) == client) and self.has_active_fault()
        if home in self.auxiliaries and (serving or not is_probe):
            serving = serving or [replica for replica in self._replicas if replica not in self.auxiliaries]
        elif is_probe or is_anchored or home in serving or not self._refuses(home, is_write):
            return home
        return serving[(client + number) % len(serving)] if serving else home


def _is_refusal(outcome: Outcome) -> bool:
    error = OperationError.parse(outcome.error or "")
    is_rejected = outcome.type == "fail" and not (is_connect_failure(outcome.error) or error.is_network_error)
    return is_rejected or error.is_refusal
