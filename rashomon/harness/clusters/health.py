"""Waits for started replicas to form a working cluster, and explains why if they do not."""

from __future__ import annotations

from functools import partial
from typing import Any

from rashomon.checking.history.operation_errors import OperationError
from rashomon.faults import timing
from rashomon.faults.cluster import ClusterError
from rashomon.faults.timing import POLL_SECONDS
from rashomon.harness.clusters.replicas import ReplicaSet
from rashomon.harness.clusters.waiting import WaitNotices

_MIN_CLIENT_ERROR_SECONDS = 5.0
_MANY_REPLICAS = 5


def require_first_start(replicas: ReplicaSet) -> None:
    """Raise `ClusterError` if a replica of a new cluster has exited."""
    if replicas.are_new:
        replicas.require_no_death()


def assemble(replicas: ReplicaSet, deadline: float) -> None:
    """Repeat the system's `assemble_command`, if it has one, until it succeeds. Raises `ClusterError` if a replica
    exits or the deadline passes.
    """
    place = replicas.places[replicas.names[0]]
    command = replicas.system.assemble_command
    variables = replicas.system.environment(place)
    notices = WaitNotices()
    while command and (
        reason := replicas.host.execute(place, command, variables, max(0.0, deadline - timing.monotonic()))
    ):
        replicas.require_no_death()
        if timing.monotonic() > deadline:
            raise ClusterError(f"`assemble` did not succeed within {replicas.ready_seconds:g} s: {reason}")
        notices.report(lambda: f"`assemble` fails: {reason}")
        timing.sleep(0.2)


def wait_until_healthy(replicas: ReplicaSet, deadline: float) -> None:
    """Wait until every replica is prepared and ready and, if the system has a leader, a replica reports the leader role.
    Raises `ClusterError` if a replica exits or the deadline passes.

    If the client keeps failing to parse the responses, the error is raised before the deadline. A starting system may
    return unusual responses, so parse errors are tolerated for `_MIN_CLIENT_ERROR_SECONDS` or one sixth of the startup
    timeout, whichever is longer.
    """
    unreadable_since: float | None = None
    notices = WaitNotices()
    tolerance_seconds = max(_MIN_CLIENT_ERROR_SECONDS, replicas.ready_seconds / 6)
    while True:
        preparing = list(filter(replicas.host.is_preparing, replicas.names))
        errors = {
            replica: replicas.system.last_error
            for replica in replicas.names
            if replica not in preparing and not replicas.system.is_ready(replicas.places[replica])
        }
        missing = list(errors)
        unreadable = [replica for replica, error in errors.items() if _is_permanent(OperationError.parse(error))]
        roles = (
            [(replicas.status(replica) or {}).get("role") for replica in replicas.names] if replicas.leader_role else []
        )
        if not (preparing or missing) and (replicas.leader_role is None or replicas.leader_role in roles):
            return
        replicas.require_no_death()
        if not unreadable:
            unreadable_since = None
        elif timing.monotonic() - (unreadable_since := unreadable_since or timing.monotonic()) > tolerance_seconds:
            raise ClusterError(
                f"the client cannot parse the responses of {', '.join(unreadable)}: {errors[unreadable[0]]}"
            )
        if timing.monotonic() > deadline:
            if preparing and not missing:
                raise replicas.slow_preparation(preparing[0])
            problem = _describe_problem(replicas, errors, roles, preparing)
            if (count := len(replicas.names)) > _MANY_REPLICAS:
                problem += f"; this machine may be too slow for {count} replicas: use fewer, or raise their timeouts"
            if replicas.system.traits.runs_scripts:
                problem += "; if it only needs more time, raise `ready_seconds`"
            raise ClusterError(f"the cluster was not healthy within {replicas.ready_seconds:.0f} s: {problem}")
        notices.report(partial(_describe_problem, replicas, errors, roles, preparing))
        timing.sleep(POLL_SECONDS)


def _describe_problem(replicas: ReplicaSet, errors: dict[str, str], roles: list[Any], preparing: list[str]) -> str:
    """Return why the cluster is not healthy. `errors` has the last error of each replica that is not ready."""
    for replica, error in errors.items():
        symptom = "gave no usable response" if OperationError.parse(error).has_response else "did not respond"
        return f"{', '.join(errors)} {symptom}{replicas.why_silent(replica)}"
    if preparing:
        return f"`prepare` of {preparing[0]} has not ended"
    return f"no replica became {replicas.leader_role}, only {', '.join(sorted(set(map(str, roles))))}"


def _is_permanent(error: OperationError) -> bool:
    """Return whether waiting cannot fix the error: it is a bug in the client, or the `role` request got an HTTP status
    from 300 to 499. A status of 500 or more may come from a replica that is still starting.
    """
    return error.is_mistake or 300 <= (error.role_status or 0) < 500
