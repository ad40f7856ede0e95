"""Finds out whether the clients, rather than the system, may be the reason why no operation succeeded after healing."""

from __future__ import annotations

from rashomon.checking.history.operation_errors import ENDED, OperationError
from rashomon.harness.engine.clients import Clients
from rashomon.harness.engine.monitor import Leaders
from rashomon.harness.spec.run import RunSpec

_MIN_WAIT_SECONDS = 15.0
_MAX_WAIT_SECONDS = 180.0
_WAIT_FACTOR = 4
"""While a system works off its backlog, the probe and the requests for its role keep adding to it."""
_MIN_WAIT_FACTOR = 2
"""A wait that is shorter than this multiple of the estimated backlog would prove nothing."""


def doubt_about_clients(
    spec: RunSpec, clients: Clients, leaders: Leaders | None, replica_count: int, half_time: int
) -> str | None:
    """Return the reason, or None. The clients must have stopped. `half_time` is the middle of the recovery period."""
    outcomes = clients.outcomes
    error = OperationError.parse(outcomes.most_common_error() or "")
    if error.process_ended:
        return f"{ENDED}: the client class or its library crashed that process"
    if error.was_abandoned:
        # Abandoned calls keep running in the client process, and can starve all other calls.
        return "the clients may be overloaded: lower `clients.concurrency`, or make every client call respect `timeout`"
    if outcomes.recovered_at is not None:
        return "an operation succeeded a little later: raise `recovery_seconds`"
    if outcomes.last_failure_at < half_time:
        return "no client request completed in the second half of the recovery period: raise `recovery_seconds`"
    if leaders is not None and (replica := leaders.possible_hidden_leader()):
        return f"clients use only the leader, which may be {replica}, but its role is unknown: try `mode: pinned`"
    if not spec.clients.reach_all_replicas(replica_count):
        advice = "raise `clients.concurrency`" if spec.clients.replica is None else "choose another `clients.mode`"
        return f"no client sent requests to the other replicas: {advice}"
    if spec.requests_may_be_wrong and spec.scenario is None and outcomes.first_ok_at is None:
        return "no operation had ever succeeded, so check the description in a run with `faults: none`"
    was_slow = error.is_timeout and outcomes.slowest_ok_seconds > spec.clients.timeout_seconds / 2
    may_be_overloaded = was_slow and spec.requests_may_be_wrong and not spec.cluster_kind.has_virtual_time
    return _doubt_about_backlog(spec, clients) if may_be_overloaded else None


def _doubt_about_backlog(spec: RunSpec, clients: Clients) -> str | None:
    """Let a slow system work off the requests that its clients have given up. Return None if it still does not work then."""
    counts = clients.outcomes.counts()
    backlog_seconds = (counts["fail"] + counts["info"]) * clients.outcomes.service_seconds
    wait_seconds = max(spec.recovery_seconds, _MIN_WAIT_SECONDS, min(_WAIT_FACTOR * backlog_seconds, _MAX_WAIT_SECONDS))
    if _MIN_WAIT_FACTOR * backlog_seconds > wait_seconds:
        evidence = f"may need {backlog_seconds:.0f} s more if"
    elif not clients.probe(wait_seconds):
        evidence = "serves a single client again, so"
    else:
        return None
    advice = "lower `clients.concurrency`, or raise `clients.timeout_seconds`"
    return f"it was slow before, and {evidence} the clients overloaded it: {advice}"
