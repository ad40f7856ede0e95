"""Examines a cluster in which no operation has succeeded in time after healing."""

from __future__ import annotations

from rashomon.checking.checkers.run.liveness import STALLED, observation
from rashomon.checking.history.counts import DEQUEUE, ENQUEUE
from rashomon.checking.history.events import FINAL_READS
from rashomon.harness.engine.monitor import LinkPings
from rashomon.harness.engine.recovery.stall_doubts import doubt_about_clients
from rashomon.harness.engine.run_part import ActiveRun
from rashomon.harness.workloads.client_process import OperationKind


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


def _doubt_about_stall(run: ActiveRun, half_time: int, pings: LinkPings) -> str | None:
    """Return a reason why a stall may not be the fault of the system under test, or None if there is no such reason."""
    if run.unhealed:
        return f"not everything was healed: {run.unhealed[0]}"
    if down := stopped_replicas(run):
        return f"{', '.join(down)} {'was' if len(down) == 1 else 'were'} not running"
    replica_count = len(run.cluster.serving_replicas)
    return pings.doubt() or doubt_about_clients(
        run.spec, run.clients, run.environment.leaders, replica_count, half_time
    )
