"""Records whether the system works again after healing. A new client tries each kind of operation (`probe_client.py`)."""

from __future__ import annotations

from rashomon.checking.checkers.run.conditions import CAUGHT_UP, DATA_SEEN_AGAIN, WORKS_AGAIN, condition_event
from rashomon.checking.history.counts import ENQUEUE
from rashomon.harness.engine.recovery.stall import describe_stall, was_queue_full
from rashomon.harness.engine.run_part import ActiveRun, RunPart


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
    if not run.must_end():
        run.history.append(condition_event(WORKS_AGAIN, problem))


def _record_no_recovery(run: ActiveRun) -> None:
    problem = describe_stall(run)
    if not run.environment.have_all_exited() and run.recovery_seconds == run.spec.recovery_seconds:
        problem += ": raise `recovery_seconds` if the system needs more time"
    has_final_reads = bool(run.workload.final_operations(run.clients.used_keys(), run.clients.present_replicas))
    run.history.append(condition_event(WORKS_AGAIN, problem))
    for condition in (DATA_SEEN_AGAIN, CAUGHT_UP):
        run.history.append(condition_event(condition, problem if has_final_reads else None))
