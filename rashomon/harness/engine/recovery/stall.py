"""Examines a cluster in which no operation has succeeded in time after healing."""

from __future__ import annotations

from rashomon.checking.checkers.run.liveness import STALLED, observation
from rashomon.checking.history.counts import DEQUEUE, ENQUEUE
from rashomon.checking.history.events import FINAL_READS
from rashomon.checking.history.operation_errors import ENDED, OperationError
from rashomon.harness.engine.clients import Clients
from rashomon.harness.engine.monitor import Leaders, LinkPings
from rashomon.harness.engine.run_part import ActiveRun
from rashomon.harness.spec.run import RunSpec
from rashomon.harness.workloads.client_process import OperationKind

MIN_WAIT_SECONDS = 15.0
"""A system that may only be slow gets at least this long before it is called broken."""
_MAX_WAIT_SECONDS = 180.0
_WAIT_FACTOR = 4
"""While a system works off its backlog, the probe and the requests for its role keep adding to it."""
_MIN_WAIT_FACTOR = 2
"""A wait that is shorter than this multiple of the estimated backlog would prove nothing."""


def confirm_stall(run: ActiveRun, healed_at: int, pings: LinkPings) -> bool:
    """Record the stall and return True, unless a full queue explains it. `pings` were sent since the healing.

    Call this after the clients have stopped.
    """
    # The drain of a queue must not count as a late recovery.
    doubt = _doubt_about_stall(run, healed_at + round(run.spec.recovery_seconds * 1e9 / 2), pings)
    if was_queue_full(run):
        return False
    parts = [describe_stall(run), run.clients.outcomes.most_common_error()]
    if doubt is None:
        parts.append(f"the harness's own pings took {pings.slowest_seconds * 1000:.0f} ms at most")
        parts.append(_try_final_reads(run))
        parts.append(run.cluster.hint_for_stall())
    run.history.append(observation(STALLED, "; ".join(filter(None, parts)), run.cluster.replicas, doubt))
    return True


def describe_stall(run: ActiveRun) -> str:
    if run.environment.have_all_exited():
        return "no operation succeeded after everything was healed, because all replicas had exited"
    return f"no operation succeeded within {run.recovery_seconds:g} s after everything was healed"


def stopped_replicas(run: ActiveRun) -> list[str]:
    cluster = run.cluster
    replicas = cluster.supervisor.unfinished if cluster.supervisor else cluster.replicas
    return [replica for replica in replicas if cluster.state(replica) != "up"]


def was_queue_full(run: ActiveRun) -> bool:
    """Drain a queue that refuses elements, and return whether it then takes them again."""
    if not run.workload.keeps_backlog or run.must_end():
        return False
    began = run.history.now()
    run.clients.send_final_reads_once(run.spec.clients.timeout_seconds)
    drain = (event for event in run.history.recorded() if event["time"] >= began and event.get("f") == DEQUEUE)
    if all(event.get("result") is None for event in drain):
        return False
    if run.clients.probe(run.spec.recovery_seconds, [OperationKind(ENQUEUE, False)]):
        return False
    run.history.note("the queue was full: it took elements again after it had been drained")
    return True


def _try_final_reads(run: ActiveRun) -> str | None:
    """Try the final reads on a stalled cluster, and return a summary of the result, or None if no read was tried.

    The reads are recorded in the history, so the checkers verify their results too.
    """
    if run.must_end():
        return None
    run.show_phase("final reads")
    run.history.note(FINAL_READS)
    before = run.clients.outcomes.counts()
    run.clients.send_final_reads_once(run.spec.clients.timeout_seconds)
    after = run.clients.outcomes.counts()
    succeeded, tried = after["ok"] - before["ok"], sum(after.values()) - sum(before.values())
    if succeeded:
        return f"new clients can still read: {succeeded} of {tried} final reads succeeded"
    return f"the acknowledged data cannot be read: 0 of {tried} final reads succeeded" if tried else None


def doubt_about_cluster(run: ActiveRun) -> str | None:
    """Return why the cluster is not back in its state without faults, or None."""
    if run.unhealed:
        return f"not everything was healed: {run.unhealed[0]}"
    if down := stopped_replicas(run):
        return f"{', '.join(down)} {'was' if len(down) == 1 else 'were'} not running"
    return None


def _doubt_about_stall(run: ActiveRun, half_time: int, pings: LinkPings) -> str | None:
    """Return a reason why a stall may not be the fault of the system under test, or None if there is no such reason."""
    replica_count = len(run.cluster.serving_replicas)
    return (
        doubt_about_cluster(run)
        or pings.doubt()
        or doubt_about_clients(run.spec, run.clients, run.environment.leaders, replica_count, half_time)
    )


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
    wait_seconds = max(spec.recovery_seconds, MIN_WAIT_SECONDS, min(_WAIT_FACTOR * backlog_seconds, _MAX_WAIT_SECONDS))
    if _MIN_WAIT_FACTOR * backlog_seconds > wait_seconds:
        evidence = f"may need {backlog_seconds:.0f} s more if"
    elif not clients.probe(wait_seconds):
        evidence = "serves a single client again, so"
    else:
        return None
    advice = "lower `clients.concurrency`, or raise `clients.timeout_seconds`"
    return f"it was slow before, and {evidence} the clients overloaded it: {advice}"
