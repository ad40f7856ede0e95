"""Records whether the system works again after healing. A new client tries each kind of operation (`probe_client.py`).

That client moves on from a replica that fails, so a replica that has lately served only reads gets a probe of its own.
"""

from __future__ import annotations

from rashomon.checking.checkers.run.conditions import CAUGHT_UP, DATA_SEEN_AGAIN, WORKS_AGAIN, condition_event
from rashomon.checking.checkers.run.liveness import destroys_data
from rashomon.checking.history.counts import ENQUEUE
from rashomon.checking.history.faults import find_injections
from rashomon.faults.real_disks import real_disks_of
from rashomon.harness.engine.recovery.stall import describe_stall, was_queue_full
from rashomon.harness.engine.run_part import ActiveRun, RunPart
from rashomon.harness.systems.by_name import system_of


class ProbeAfterHealing(RunPart):
    def after_recovery(self, run: ActiveRun) -> None:
        if run.must_end():
            return
        if run.is_usable:
            _probe(run)
        else:
            _record_no_recovery(run)


def _probe(run: ActiveRun) -> None:
    if run.spec.scenario is not None or not run.spec.minimum_operations:
        return
    seconds = run.spec.recovery_seconds
    problem = None
    errors = run.clients.probe(seconds)
    if any(kind.f == ENQUEUE for kind in errors) and was_queue_full(run):
        errors = run.clients.probe(seconds)
    if errors:
        kind, error = min(errors.items(), key=lambda item: (len(item[0].f), item))
        excuse = "after a disk error: restart the replicas after such a fault, or raise `recovery_seconds`"
        if run.spec.ballast_mib:
            excuse += ". If the store is full, lower `ballast_mib`, or `explore.ballast_mib` in a search"
        problem = (
            f"no {kind.f} succeeded again within {seconds:g} s after everything was healed ({error}), which can be "
            f"correct {excuse}"
        )
    else:
        problem = _probe_read_only_replicas(run)
    if not run.must_end():
        run.history.append(condition_event(WORKS_AGAIN, problem))


def _probe_read_only_replicas(run: ActiveRun) -> str | None:
    """Return the problem if a replica takes no changes after the faults, although all replicas took changes before them."""
    activity = run.clients.activity
    if not activity.have_all_taken_changes(run.clients.present_replicas):  # otherwise a replica may become a follower
        return None
    if run.environment.leaders is not None:  # a probe would go to the leader
        return None
    healed_ns = max((fault.ended or fault.began for fault in find_injections(run.history.recorded())), default=0)
    seconds = run.spec.recovery_seconds
    for replica in run.clients.present_replicas:
        if not activity.serves_only_reads(replica, healed_ns) or _may_stay_read_only(run, replica):
            continue
        errors = run.clients.probe(seconds, replica=replica)
        if errors and activity.serves_only_reads(replica, healed_ns):
            kind, error = min(errors.items(), key=lambda item: (len(item[0].f), item))
            return (
                f"{replica} served only reads for {seconds:g} s after everything was healed ({kind.f}: {error}), although "
                "every replica took changes before: fix it, raise `recovery_seconds`, or declare the system with "
                "`may_stay_away: true`"
            )
    return None


def _may_stay_read_only(run: ActiveRun, replica: str) -> bool:
    disks = real_disks_of(run.cluster)
    return (
        system_of(run.spec).traits.replicas_may_stay_away
        or (disks is not None and disks.has_errors_since_start(replica))
        or any(map(destroys_data, run.history.recorded()))
    )


def _record_no_recovery(run: ActiveRun) -> None:
    problem = describe_stall(run)
    if not run.environment.have_all_exited() and run.recovery_seconds == run.spec.recovery_seconds:
        problem += ": raise `recovery_seconds` if the system needs more time"
    has_final_reads = bool(run.workload.final_operations(run.clients.used_keys(), run.clients.present_replicas))
    run.history.append(condition_event(WORKS_AGAIN, problem))
    for condition in (DATA_SEEN_AGAIN, CAUGHT_UP):
        run.history.append(condition_event(condition, problem if has_final_reads else None))
