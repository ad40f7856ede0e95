"""Tracks how each replica responds to clients, so that final reads know which replicas to wait for.

A standby is recognized only in a system with a `leader_role` or a single writer, by the errors that replicas without
any successful operation returned before the first fault. In any system, a replica that has refused every read needs no
final read.

A system without a known leader shows that it has standbys when one of them takes over: see `is_idle_after_takeover`.
"""

from __future__ import annotations

import math
import re
import threading
from bisect import bisect
from collections.abc import Callable, Collection, Iterable
from typing import NamedTuple

from rashomon.checking.history.operation_errors import OperationError, is_connect_failure
from rashomon.harness.workloads.observed_roles import ObservedRoles
from rashomon.node.protocol import Outcome

_MAX_ERRORS_PER_REPLICA = 20
_FAULT_MARGIN_NS = 250_000_000
"""A fault may take effect this long before the run notices that it is active."""


def is_unreachable(outcome: Outcome) -> bool:
    """Return whether an attempt got no response from the replica."""
    return outcome.type == "info" or is_connect_failure(outcome.error)


class AcknowledgedChange(NamedTuple):
    acknowledged: int
    called: int
    key: str


class FailedChange(NamedTuple):
    called: int
    outcome: Outcome


class Refusal(NamedTuple):
    name: str
    """The exception's class, or the status."""
    kind: str
    """The whole error, without the parts that differ between replicas."""


class AimedRead(NamedTuple):
    replica: str
    key: str
    on_outcome: Callable[[Outcome], None] | None = None


class ReplicaActivity:
    """Records how each replica has responded to the clients' requests. Thread-safe.

    A healthy replica does not have to serve clients. It may redirect them to the leader, or reject them because it is a
    standby. An error counts as a normal standby error if a replica that had served no operation returned it before the
    first fault. That can include connection errors, for example when a PostgreSQL client requests a writable session.
    """

    def __init__(
        self, has_standbys: bool = False, recognizes_refusals: bool = False, learns_late: bool = False
    ) -> None:
        """Create an empty record. `has_standbys` says whether the system has a leader. Without a leader, only a response
        that the description lists under `refused` can be a standby error.

        Unless `recognizes_refusals` is set, no error with an unknown outcome is a standby error. `learns_late` is for a
        workload that sends some function to a standby only in the end, so that its refusal is new.
        """
        self.roles: ObservedRoles | None = None
        """None unless the run has real replicas of an external system."""
        self._learns_late = learns_late
        self._has_leader_role = has_standbys
        self._recognizes_refusals = recognizes_refusals
        self._lock = threading.Lock()
        self._served: dict[str, int] = {}
        """For each replica that has completed an operation, the invocation time of its last success."""
        self._early_servers: Collection[str] = ()
        """The replicas that had completed an operation when the first fault began."""
        self._last_outcome_by_replica: dict[str, Outcome] = {}
        self._change_by_replica: dict[str, AcknowledgedChange] = {}
        self._failed_change_by_replica: dict[str, FailedChange] = {}
        self._early_writers: Collection[str] = ()
        """The replicas that had acknowledged a change when the first fault began."""
        self._change_by_key: dict[str, AcknowledgedChange] = {}
        self._resting_changes: list[AcknowledgedChange] = []
        self._early_errors: dict[str, dict[str, int]] = {}
        """For each replica, the errors that it returned before the first fault, each with the time of its first
        occurrence.
        """
        self._early_failures: dict[str, dict[str, int]] = {}
        """The same for all failures of operations that were called before the first fault, including timeouts."""
        self._calm_until = math.inf
        """The last time at which certainly no fault had begun."""
        self._standby_errors: frozenset[str] | None = None
        """The errors that healthy standbys return. None until the first fault begins."""
        self._healed_at: int | None = None
        self._contacted_after_healing: set[str] = set()
        self._working_after_healing: set[str] = set()

    def record(self, replica: str, outcome: Outcome, called: int) -> None:
        """Record the outcome of one attempt. `called` is the invocation time of the operation, on the history's clock."""
        with self._lock:
            self._last_outcome_by_replica[replica] = outcome
            if outcome.type == "ok":
                self._served[replica] = called
            elif self._standby_errors is None and self._may_come_from_standby(outcome):
                _add_error(self._early_errors.setdefault(replica, {}), outcome, called)
            elif self._standby_errors and self._learns_late and self._is_refusal_of_standby(replica, outcome):
                self._standby_errors |= {_kind_of_error(outcome)}
            if outcome.type != "ok" and called < self._calm_until:
                _add_error(self._early_failures.setdefault(replica, {}), outcome, called)
            if self._healed_at is not None and called >= self._healed_at:
                self._contacted_after_healing.add(replica)
                if self.is_healthy_response(outcome):
                    self._working_after_healing.add(replica)

    def record_before_run(self, replica: str, outcome: Outcome) -> None:
        """Record how a replica of the formed cluster has refused a request. It may get no other before the first fault."""
        if outcome.type != "ok":
            self.record(replica, outcome, -2 * _FAULT_MARGIN_NS)

    def record_change(self, replica: str, change: AcknowledgedChange, is_resting: bool = False) -> None:
        with self._lock:
            self._change_by_replica[replica] = self._change_by_key[change.key] = change
            if is_resting:
                self._resting_changes.append(change)

    def record_failed_change(self, replica: str, outcome: Outcome, called: int) -> None:
        self._failed_change_by_replica[replica] = FailedChange(called, outcome)

    def first_resting_change(self, since: int) -> AcknowledgedChange | None:
        """Return the first change of a resting key that was called after `since`."""
        with self._lock:
            return next((change for change in self._resting_changes if change.called >= since), None)

    def keys_changed_before(self, times: Iterable[int], count: int) -> list[str]:
        """Return `count` keys for each time: those whose last change was acknowledged most shortly before it."""
        with self._lock:
            changes = sorted(self._change_by_key.values())
        ends = [bisect(changes, (time,)) for time in times]
        return list(dict.fromkeys(change.key for end in ends for change in changes[:end][-count:]))

    def latest_change(self, without: Collection[str] = ()) -> AcknowledgedChange | None:
        """Return the last change that any replica has acknowledged, except for the replicas in `without`."""
        with self._lock:
            changes = [change for replica, change in self._change_by_replica.items() if replica not in without]
        return max(changes, default=None)

    def latest_change_on(self, replica: str) -> AcknowledgedChange | None:
        return self._change_by_replica.get(replica)

    def all_serve_again(self, since: int) -> bool:
        """Return whether each replica that has ever served clients has completed an operation that began after `since`."""
        with self._lock:
            return all(called >= since for called in self._served.values())

    def faults_began(self, time: int) -> None:
        """Record that a fault is active at `time`, on the history's clock. Only the first call has an effect."""
        if self.roles is not None:
            self.roles.faults_began()
        with self._lock:
            if self._standby_errors is None:
                self._calm_until = time - _FAULT_MARGIN_NS
                self._early_servers = set(self._served)
                self._early_writers = set(self._change_by_replica)
                self._standby_errors = frozenset(
                    error
                    for replica, errors in self._early_errors.items()
                    for error, called in errors.items()
                    if replica not in self._served and called < self._calm_until
                )

    def healed(self, time: int) -> None:
        """Record that all faults were healed at `time`, on the history's clock."""
        self.faults_began(time)
        self._healed_at = time

    def has_served(self, replica: str, since: float = -math.inf) -> bool:
        """Return whether the replica has completed an operation successfully that began after `since`."""
        return replica in self._served and self._served[replica] >= since

    def is_healthy_response(self, outcome: Outcome) -> bool:
        """Return whether an outcome is normal for a healthy replica: a success, a redirect to the leader, or a
        standby's usual error.
        """
        return outcome.type == "ok" or outcome.leader is not None or self._is_standby_error(outcome)

    def was_contacted_after_healing(self, replica: str) -> bool:
        return replica in self._contacted_after_healing

    def has_worked_after_healing(self, replica: str) -> bool:
        """Return whether the replica gave a healthy response to an operation that was called after healing."""
        return replica in self._working_after_healing

    def was_standby(self, replica: str) -> bool:
        """Return whether the replica has never served an operation, and refused like a standby before the first fault."""
        errors = self._early_errors.get(replica, {})
        return replica not in self._served and not errors.keys().isdisjoint(self._standby_errors or ())

    def may_have_standbys(self, replicas: Iterable[str]) -> bool:
        """Return whether a healthy replica may refuse everything. It may not if all served before the first fault."""
        has_refusing_role = self._has_standbys or bool(self._standby_errors)
        return has_refusing_role and any(replica not in self._early_servers for replica in replicas)

    def is_idle_after_takeover(self, replica: str, replicas: Iterable[str]) -> bool:
        """Return whether a replica fails as the idle replicas did before the first fault, and one of these has taken over."""
        # n1: ok   n2: no response   (n1 is paused)   n2: ok   n1: no response
        outcome = self._last_outcome_by_replica.get(replica)
        if outcome is None or outcome.type == "ok" or not self._has_changed_servers(replicas):
            return False
        return _kind_of_error(outcome) in self._failures_of_idle_replicas()

    def may_have_unseen_standbys(self, replicas: Iterable[str]) -> bool:
        """Return whether the only server has changed, and the first fault came before an idle replica got a request."""
        has_single_server = len(self._early_servers) <= 1 and self._has_changed_servers(replicas)
        return has_single_server and not self._failures_of_idle_replicas()

    def _has_changed_servers(self, replicas: Iterable[str]) -> bool:
        """Return whether a further replica has served since the first fault, but no more serve now than before."""
        count = max(1, len(self._early_servers))
        return len(self._served) > count == sum(map(self.serves_now, replicas))

    def _failures_of_idle_replicas(self) -> set[str]:
        """Prefer the replicas that have served since, because any other may have been broken from the start."""
        idle = [replica for replica in self._early_failures if replica not in self._early_servers]
        return self._calm_failures(filter(self.has_served, idle)) or self._calm_failures(idle)

    def _calm_failures(self, replicas: Iterable[str]) -> set[str]:
        """Return the kinds of error with which these replicas failed before the first fault."""
        with self._lock:
            errors = (error for replica in replicas for error in self._early_failures[replica].items())
            return {kind for kind, called in errors if called < self._calm_until}

    def have_all_taken_changes(self, replicas: Iterable[str]) -> bool:
        """Return whether each of the replicas acknowledged a change before the first fault."""
        return all(replica in self._early_writers for replica in replicas)

    def serves_only_reads(self, replica: str, since: float) -> bool:
        """Return whether a replica that took changes has since a time served only reads, and fails changes in a new way."""
        failed = self._failed_change_by_replica.get(replica)
        if failed is None or replica not in self._change_by_replica:
            return False
        if not (self._change_by_replica[replica].called < since <= failed.called and self.has_served(replica, since)):
            return False
        is_usual = _kind_of_error(failed.outcome) in self._calm_failures(self._early_failures)
        return not (is_usual or self.is_healthy_response(failed.outcome))

    def serves_now(self, replica: str) -> bool:
        """Return whether the latest attempt on the replica succeeded."""
        outcome = self._last_outcome_by_replica.get(replica)
        return outcome is not None and outcome.type == "ok"

    def last_refusal(self, replica: str) -> Refusal | None:
        """Return how the replica declined the latest attempt, or None if it served that attempt or did not respond."""
        outcome = self._last_outcome_by_replica.get(replica)
        if outcome is None or outcome.type == "ok" or is_connect_failure(outcome.error):
            return None
        error = OperationError.parse(outcome.error or "")
        return Refusal(error.name, _kind_of_error(outcome)) if error.is_refusal else None

    def _is_refusal_of_standby(self, replica: str, outcome: Outcome) -> bool:
        has_always_refused = replica in self._early_errors and replica not in self._served
        return has_always_refused and OperationError.parse(outcome.error or "").is_listed_refusal

    def _is_standby_error(self, outcome: Outcome) -> bool:
        return _kind_of_error(outcome) in (self._standby_errors or ()) and self._may_come_from_standby(outcome)

    @property
    def _has_standbys(self) -> bool:
        return self._has_leader_role or (self.roles is not None and self.roles.has_single_leader)

    def _may_come_from_standby(self, outcome: Outcome) -> bool:
        if outcome.type == "fail":
            return self._has_standbys
        if not self._recognizes_refusals:
            return False
        error = OperationError.parse(outcome.error or "")
        return error.is_refusal if self._has_standbys else error.is_listed_refusal


def _add_error(time_by_kind: dict[str, int], outcome: Outcome, called: int) -> None:
    if len(time_by_kind) < _MAX_ERRORS_PER_REPLICA:
        time_by_kind.setdefault(_kind_of_error(outcome), called)


def _kind_of_error(outcome: Outcome) -> str:
    """Return the outcome's error message with every number replaced by 0, to ignore differences in replicas, addresses,
    terms and hexadecimal IDs.
    """
    return re.sub(r"\b[0-9a-f]{8,}\b|\d+", "0", outcome.error or "")
