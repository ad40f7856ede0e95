"""Runs the final reads, which show which data the cluster has kept. All steps together take at most about
`recovery_seconds`.

  1. New clients send the workload's final operations to the replicas in turn.
  2. Operations whose replica did not respond are retried on that replica until it responds. This step skips replicas that
     have left the cluster, are down, or never served an operation.
  3. While an acknowledged write is missing, its key is read again on every replica. A lagging replica may still catch up,
     and a starting server may not have loaded its data yet.

`rashomon.checking.checkers.run.final_reads` describes the events that step 3 records. Runs with `verifies_recovery` use the
subclass in `evidence.py`.
"""

from __future__ import annotations

from collections.abc import Collection, Hashable, Sequence

from rashomon.checking.checkers.run.final_reads import FOUND_AGAIN, LAST_ROUND, REPEATING, STOPPED_WAITING
from rashomon.checking.checkers.run.liveness import UNREAD, observation
from rashomon.checking.checkers.run.lost_operations import MIN_FINAL_READS
from rashomon.checking.history.events import HARNESS, NEMESIS, BadHistory, Event
from rashomon.checking.history.values import canonical
from rashomon.harness.engine.run_part import ActiveRun
from rashomon.harness.workloads.final_readers import FinalReadRound
from rashomon.harness.workloads.workload import FinalOperation, keys_of, operation_of
from rashomon.node.machine import Operation

_FIRST_PAUSE_SECONDS = 0.25
_MAX_PAUSE_SECONDS = 4.0
_BRIEF_WAIT_SECONDS = 3.0
_DRAIN_FACTOR = 3
RETRY_PAUSE_SECONDS = 1.0


class PatientFinalReads:
    """Runs the final reads of one run, after its clients have stopped."""

    def __init__(self, run: ActiveRun) -> None:
        self._spec = spec = run.spec
        self._workload = workload = run.workload
        self._cluster = run.cluster
        self._history = run.history
        self._clients = run.clients
        self._runtime = run.runtime
        self._tick = run.tick
        self._show_phase = run.show_phase
        self._deadline = self._runtime.now() + spec.recovery_seconds
        self._drain_seconds = _DRAIN_FACTOR * spec.duration_seconds if workload.keeps_backlog else 0.0
        """The time that is left for emptying long queues. It does not count toward `recovery_seconds`."""
        self._waited_seconds = spec.recovery_seconds
        """How long missing writes were awaited, if they never appeared."""

    def run(self) -> int:
        """Send the final reads, and return how many of them never succeeded."""
        keys = self._clients.used_keys()
        operations = self._planned_operations(keys)
        read = {key for final in operations for key in keys_of(final.operation)}
        if self._workload.has_transactions() and (problem := self._describe_keys_left_out(keys, read)):
            self._history.note(problem)
        failed = self._read(operations)
        if operations and failed == len(operations):
            return self._retry_until_any_succeeds(operations)
        if operations:
            self._repeat_while_writes_are_missing([final.operation for final in operations])
        return failed

    def _planned_operations(self, keys: Sequence[str]) -> list[FinalOperation]:
        replicas = self._clients.present_replicas
        operations = self._workload.final_operations(keys, replicas)
        return [*operations, *self._workload.further_final_operations(keys, replicas, self._history.recorded)]

    def _read(self, operations: Sequence[FinalOperation], seconds: float | None = None) -> int:
        """Perform steps 1 and 2, and return the number of operations that did not succeed."""
        reads = self._send(operations, self._seconds_left if seconds is None else seconds)
        failed_ids = {id(final) for final in reads.unsuccessful_operations}
        awaited = {replica for replica in {final.replica for final in reads.diverted} if self._may_respond(replica)}
        if awaited and self._may_continue():
            pending = [final for final in reads.diverted if final.replica in awaited]
            for final in self._clients.wait_for_replicas(pending, reads.responsive, self._seconds_left):
                failed_ids.discard(id(final))
                self._add_success(final)
        return len(failed_ids)

    def _send(self, operations: Sequence[FinalOperation], seconds: float, only_once: bool = False) -> FinalReadRound:
        began = self._runtime.now()
        reads = self._clients.send_final_operations(operations, seconds + self._drain_seconds, only_once)
        if reads.has_drained:
            used_seconds = min(self._drain_seconds, self._runtime.now() - began)
            self._drain_seconds -= used_seconds
            self._deadline += used_seconds
        return reads

    def _add_success(self, final: FinalOperation) -> None:
        """Take note of an operation that succeeded in step 2."""

    def _send_changes(self) -> list[Event]:
        """Send the changes that precede a round of step 3, and return their events."""
        return []

    def _after_last_round(self, events: Sequence[Event], since: int) -> None:
        """Examine the last round of step 3, which begins at the position `since`."""

    def _is_damage_known(self) -> bool:
        """Return whether an earlier run has waited in vain for data like that which is missing now, or the time is up."""
        return False

    def _retry_until_any_succeeds(self, operations: Sequence[FinalOperation]) -> int:
        """Repeat all final operations until at least one succeeds or time runs out.

        Returns the number of operations that failed in the last round.
        """
        while self._pause(RETRY_PAUSE_SECONDS) and self._seconds_left:
            failed = self._clients.send_final_operations(operations, self._seconds_left).failed_count
            if failed < len(operations):
                self._repeat_while_writes_are_missing([final.operation for final in operations])
                return failed
        if self._tick(0.0):
            error = self._clients.outcomes.most_common_error()
            self._record(
                UNREAD,
                f"no final read succeeded within {self._spec.recovery_seconds:g} s, so it is unknown whether the cluster has "
                f"kept its data{f' (after healing, {error})' if error else ''}: "
                "fix the client, or raise `clients.timeout_seconds` or `recovery_seconds`",
            )
        return len(operations)

    def _pause(self, seconds: float) -> bool:
        """Wait for `seconds`, but not beyond the deadline. Returns False if the run has to end early."""
        self._runtime.wait(min(seconds, self._seconds_left), None, lambda _: self._may_continue())
        return self._may_continue()

    def _may_continue(self) -> bool:
        """Show the remaining time, and return whether the run goes on."""
        return self._tick(self._seconds_left)

    @property
    def _seconds_left(self) -> float:
        return max(0.0, self._deadline - self._runtime.now())

    def _describe_keys_left_out(self, keys: Sequence[str], read: Collection[str]) -> str | None:
        """Return a message if the final reads skip some of the keys, since lost writes there would go unnoticed."""
        left_out = sum(key not in read for key in keys)
        has_final_reads = left_out < len(keys) or self._workload.has_transactions()
        if not (left_out and has_final_reads and self._workload.requires_durability):
            return None
        advice = "raise the workload's option `final_keys`"
        return (
            f"the final reads leave out {left_out:,} of {len(keys):,} keys, which may hide lost writes: {advice}"
            f"{'' if self._seconds_left > self._spec.recovery_seconds / 2 else ' and `recovery_seconds`'}"
        )

    def _may_respond(self, replica: str) -> bool:
        is_member = replica in self._clients.present_replicas
        return is_member and self._clients.activity.has_served(replica) and self._cluster.state(replica) == "up"

    def _repeat_while_writes_are_missing(self, operations: Sequence[Operation]) -> None:
        events = self._history.recorded()
        keys = self._keys_with_missing_writes(events, 0)
        if not keys:
            return
        events = self._events_of_keys(events, keys)
        self._record(REPEATING, "acknowledged writes are missing, so the final reads are repeated")
        self._show_phase("repeating final reads")
        pause_seconds = _FIRST_PAUSE_SECONDS
        previous_state = self._settled_state()
        waiting_since = self._runtime.now()
        while keys:
            events += self._send_changes()
            if not self._pause(pause_seconds):
                return
            state = self._settled_state()
            has_settled = state is not None and state == previous_state
            waited_seconds = self._runtime.now() - waiting_since
            why = None
            if has_settled:
                why = "all replicas report the same state"
            elif not self._seconds_left:
                why = "`recovery_seconds` has expired"
            elif waited_seconds >= _BRIEF_WAIT_SECONDS and self._is_damage_known():
                why = "the search does not wait longer for such writes"
                self._waited_seconds = round(waited_seconds)
                self._record(STOPPED_WAITING, f"the wait ends after {self._waited_seconds} s")
            is_last = why is not None
            if is_last:
                self._record(LAST_ROUND, f"acknowledged writes are still missing, and {why}")
            seconds = self._spec.recovery_seconds if is_last else self._seconds_left
            began = len(events)
            for _ in range(MIN_FINAL_READS if is_last and self._workload.keeps_backlog else 1):
                events += self._send(self._on_every_replica(operations, keys), seconds).events
            if is_last:
                self._after_last_round(events, began)
                return
            # A transaction may also read other keys, but the writes to these keys were filtered out of `events`.
            keys = {key for key in self._keys_with_missing_writes(events, began) if key in keys}
            pause_seconds, previous_state = min(2 * pause_seconds, _MAX_PAUSE_SECONDS), state
        self._record(FOUND_AGAIN, "no acknowledged write is missing any more")

    def _events_of_keys(self, events: Sequence[Event], keys: Collection[str]) -> list[Event]:
        return [event for event in events if event["process"] == HARNESS or _has_any_key(event, keys)]

    def _keys_with_missing_writes(self, events: Sequence[Event], since: int) -> Collection[str]:
        try:
            return self._workload.keys_with_missing_writes(events, since)
        except (BadHistory, TypeError, ValueError):
            return ()  # for example, a result has the wrong type; the checkers will report that

    def _on_every_replica(self, operations: Sequence[Operation], keys: Collection[str]) -> list[FinalOperation]:
        reads = {
            canonical(operation): operation
            for operation in operations
            if any(key in keys for key in keys_of(operation))
        }
        replicas = [replica for replica in self._clients.present_replicas if self._cluster.state(replica) == "up"]
        return [FinalOperation(operation, replica) for operation in reads.values() for replica in replicas]

    def _settled_state(self) -> Hashable | None:
        """Return the replicas' state digest if they all report the same digest and have committed their whole logs, or
        else None.

        If this digest stays the same, a missing write can no longer appear, so the run can stop waiting for it.

        The result is always None for transactions at an isolation level below strict serializability. Stale reads are
        allowed there, so ending the wait early could change the verdict, which must not depend on the replicas' own
        reports.
        """
        is_strict = self._spec.checks.options.get("isolation", {}).get("level") == "strict-serializable"
        if self._workload.has_transactions() and not is_strict:
            return None
        states = set()
        for replica in self._cluster.known_members:
            status = (self._cluster.state(replica) == "up" and self._cluster.status(replica)) or {}
            if not status.get("digest") or status.get("log_index") != status.get("commit_index"):
                return None
            states.add(str(status["digest"]))
        return states.pop() if len(states) == 1 else None

    def _record(self, f: str, text: str) -> None:
        self._history.append(observation(f, text))


def _has_any_key(event: Event, keys: Collection[str]) -> bool:
    return event["process"] != NEMESIS and any(key in keys for key in keys_of(operation_of(event)))
