"""Tracks how each replica responds to clients, so that final reads know which replicas to wait for."""

from __future__ import annotations

import re
import threading

from rashomon.harness.history.operation_errors import is_connect_failure
from rashomon.node.protocol import Outcome

_MAX_ERRORS_PER_REPLICA = 20
_FAULT_MARGIN_NS = 250_000_000
"""A fault may take effect this long before the run notices that it is active."""


def is_unreachable(outcome: Outcome) -> bool:
    """Return whether an attempt got no response from the replica."""
    return outcome.type == "info" or is_connect_failure(outcome.error)


class ReplicaActivity:
    """What the attempts of all clients have shown about each replica. Thread-safe.

    A healthy replica need not serve clients: it may name the leader, or reject them because it is a standby. The errors of a
    standby are recognized because replicas that served nobody returned them before the first fault. They may be errors of
    connecting, as when a PostgreSQL client asks for a writable session.
    """

    def __init__(self, has_standbys: bool = False) -> None:
        """`has_standbys` says whether the system has a leader. If not, no error is the response of a healthy replica."""
        self._has_standbys = has_standbys
        self._lock = threading.Lock()
        self._served: set[str] = set()
        self._early_errors: dict[str, dict[str, int]] = {}
        """For each replica, how it rejected operations before the first fault, and when it first did so."""
        self._standby_errors: frozenset[str] | None = None
        """None until the first fault."""
        self._healed_at: int | None = None
        self._asked_after_healing: set[str] = set()
        self._working_after_healing: set[str] = set()

    def record(self, replica: str, outcome: Outcome, called: int) -> None:
        """Record one attempt of an operation that was called at this time of the history."""
        with self._lock:
            if outcome.type == "ok":
                self._served.add(replica)
            elif self._has_standbys and self._standby_errors is None and outcome.type == "fail":
                errors = self._early_errors.setdefault(replica, {})
                if len(errors) < _MAX_ERRORS_PER_REPLICA:
                    errors.setdefault(_kind_of_error(outcome), called)
            if self._healed_at is not None and called >= self._healed_at:
                self._asked_after_healing.add(replica)
                if self.is_healthy_response(outcome):
                    self._working_after_healing.add(replica)

    def faults_began(self, time: int) -> None:
        """Note that a fault is active at this time of the history. Only the first call counts."""
        with self._lock:
            if self._standby_errors is None:
                self._standby_errors = frozenset(
                    error
                    for replica, errors in self._early_errors.items()
                    for error, called in errors.items()
                    if replica not in self._served and called < time - _FAULT_MARGIN_NS
                )

    def healed(self, time: int) -> None:
        """Note that all faults are healed at this time of the history."""
        self.faults_began(time)
        self._healed_at = time

    def has_served(self, replica: str) -> bool:
        """Return whether the replica has completed an operation successfully at any time of the run."""
        return replica in self._served

    def is_healthy_response(self, outcome: Outcome) -> bool:
        """Return whether a replica that is in order may respond like this for good."""
        return outcome.type == "ok" or outcome.leader is not None or self._is_standby_error(outcome)

    def was_asked_after_healing(self, replica: str) -> bool:
        return replica in self._asked_after_healing

    def has_worked_after_healing(self, replica: str) -> bool:
        """Return whether the replica gave a healthy response to an operation that was called after healing."""
        return replica in self._working_after_healing

    def _is_standby_error(self, outcome: Outcome) -> bool:
        return outcome.type == "fail" and _kind_of_error(outcome) in (self._standby_errors or ())


def _kind_of_error(outcome: Outcome) -> str:
    """Return the error without the numbers in it, such as those of replicas, addresses and terms."""
    return re.sub(r"\d+", "0", outcome.error or "")
