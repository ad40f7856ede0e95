"""Collects the evidence that a system has recovered, and records it for `rashomon.checking.checkers.run.conditions`.

`VerifiedFinalReads` adds these steps to the final reads of `final_reads.py`:

  - Keys with an acknowledged change that the workload's final operations leave out are read too, and so are the
    replicas that they leave out. This may take up to half of `recovery_seconds`, or three times the run's duration while
    all these keys can be read. If keys are still left out, the data was not seen again.
  - A key that could not be read is tried again until `recovery_seconds` end.
  - So is a key that one replica refuses, although that replica serves other reads.
  - The reads of a key are also repeated while only some replicas lack an acknowledged write.
"""

from __future__ import annotations

import math
import time
from collections.abc import Collection, Hashable, Iterator, Sequence
from contextlib import suppress
from functools import cached_property
from typing import Any

from rashomon.checking.checkers.guarantees import LOSSES
from rashomon.checking.checkers.linearizable import Linearizable
from rashomon.checking.checkers.models import MODELS
from rashomon.checking.checkers.run.conditions import CAUGHT_UP, DATA_SEEN_AGAIN, REPLICA_BEHIND, condition_event
from rashomon.checking.checkers.run.final_reads import final_reads_begin
from rashomon.checking.checkers.run.liveness import destroys_data
from rashomon.checking.checkers.run.missing_updates import find_missing_updates, without_conflicts
from rashomon.checking.checkers.run.recovery_findings import (
    describe_keys,
    earliest_findings,
    missing_update_findings,
    unreadable_key_finding,
)
from rashomon.checking.checkers.run.replica_gap import ReplicaGap
from rashomon.checking.history.events import BadHistory, Event
from rashomon.checking.history.faults import find_injections
from rashomon.checking.history.operation_errors import OperationError
from rashomon.checking.history.operations import TRANSACTION, HistoryOperation, pair_events
from rashomon.checking.history.values import canonical
from rashomon.common.fault_catalog import recorded_fault_traits
from rashomon.common.text import shorten
from rashomon.harness.engine.addressing import addressed_replica
from rashomon.harness.engine.monitor import leaders_among
from rashomon.harness.engine.recovery.final_reads import RETRY_PAUSE_SECONDS, PatientFinalReads
from rashomon.harness.engine.run_part import ActiveRun
from rashomon.harness.systems.by_name import system_of
from rashomon.harness.systems.system import WEAK_MODELS, System
from rashomon.harness.workloads.final_readers import FinalReadRound
from rashomon.harness.workloads.workload import FinalOperation, keys_of, operation_of, written_keys
from rashomon.node.machine import Operation

_MAX_EXTRA_ROUNDS = 100
_MAX_DURATIONS = 3
_LAST_ATTEMPTS = 10
_LONGER_WAIT = "raise `recovery_seconds` if the system needs more time"


class VerifiedFinalReads(PatientFinalReads):
    """Final reads that also record whether the data was seen again, and whether the replicas caught up."""

    def __init__(self, run: ActiveRun) -> None:
        super().__init__(run)
        self._unhealed = run.unhealed
        self._known = run.controls.known_damage
        self._revise = run.controls.revise
        self._changed = self._clients.changed_keys()
        self._operations: list[FinalOperation] = []
        self._diverted: list[FinalOperation] = []
        """The operations to which their own replica gave no healthy response."""
        self._refused: list[tuple[FinalOperation, str]] = []
        """The reads that a serving replica keeps rejecting, each with its error."""
        self._seen_on: set[tuple[str, str]] = set()
        self._tried: set[str] = set()
        self._seen: set[str] = set()
        self._exhausted: set[str] = set()
        """The keys that have shown all their data. A queue needs many final operations for that."""
        self._last_success: Operation | None = None
        self._serving: set[str] = set()
        """The replicas that have served a final read, and have not become a standby or a follower since."""
        self._awaited: Collection[str] | None = None
        """The keys that are being read again, once that has begun. Only their writes are among the examined events."""
        self._missing: list[ReplicaGap] = []
        self._has_lagged = False
        self._round_number = 0
        self._round_began = 0
        """The history index at which the latest round of reads began."""

    def run(self) -> int:
        keys = self._clients.used_keys()
        self._operations = self._with_variants(self._planned_operations(keys))
        failed = self._read(self._operations)
        self._read_more(keys)
        if self._unread():
            failed = self._retry_unread(failed)
        data_seen = self._check_unread_keys()
        if self._seen:
            self._retry_refused()
            self._await_missing_writes()
        if self._tick(0.0):
            if problem := self._describe_keys_left_out([key for key in keys if key in self._changed], self._tried):
                if data_seen["is_met"] and self._operations:  # without operations, the final reads are turned off
                    data_seen = condition_event(DATA_SEEN_AGAIN, problem)
                else:
                    self._history.note(problem)
            self._history.append(data_seen)
            self._history.append(self._check_missing_updates())
        return failed

    # ---- which keys were read

    def _send(self, operations: Sequence[FinalOperation], seconds: float, only_once: bool = False) -> FinalReadRound:
        reads = super()._send(operations, seconds, only_once)
        events = reads.events
        self._round_began = events[0]["index"] if events else self._round_began
        self._serving -= reads.responsive
        self._diverted += [] if only_once else reads.diverted
        for event in events:
            operation = operation_of(event)
            self._tried.update(keys_of(operation))
            if event["type"] == "ok":
                self._add_success(FinalOperation(operation, addressed_replica(event)))
                if not self._workload.has_more(operation, event.get("result")):
                    self._exhausted.update(keys_of(operation))
        return reads

    def _add_success(self, final: FinalOperation) -> None:
        keys = keys_of(final.operation)
        self._tried.update(keys)
        self._seen.update(keys)
        self._seen_on.update((key, final.replica) for key in keys)
        self._serving.add(final.replica)
        self._last_success = final.operation

    def _read_more(self, keys: Sequence[str]) -> None:
        replicas = self._clients.present_replicas
        planned = {key for final in self._operations for key in keys_of(final.operation)}
        older = [key for key in reversed(keys) if key in self._changed and key not in planned]
        batch_size = len(planned.intersection(keys)) if not self._workload.has_transactions() else 0
        if self._known is not None and batch_size:
            older = _spread_over_batches(older, batch_size)
        until = self._runtime.now() + _MAX_DURATIONS * self._spec.duration_seconds
        for first in range(0, min(len(older), _MAX_EXTRA_ROUNDS * batch_size), batch_size or 1):
            if not self._has_spare_time():
                if self._unread() or self._runtime.now() > until or not self._may_continue():
                    return
                self._deadline = self._runtime.now() + self._spec.recovery_seconds
            batch = self._with_variants(self._workload.final_operations(older[first : first + batch_size], replicas))
            self._operations += batch
            self._read(batch)
        for _ in range(_MAX_EXTRA_ROUNDS):
            unfinished = self._seen - self._exhausted
            more = [final for final in self._operations if final.operation["key"] in unfinished]
            if not (more and self._has_spare_time()):
                break
            self._read(more)
        if self._workload.reads_every_replica and self._has_spare_time():
            self._read(list(self._on_other_replicas()), self._seconds_left / 2)

    def _with_variants(self, finals: Sequence[FinalOperation]) -> list[FinalOperation]:
        variants = self._workload.final_variants
        return [FinalOperation(variant, replica) for operation, replica in finals for variant in variants(operation)]

    def _has_spare_time(self) -> bool:
        return self._seconds_left > self._spec.recovery_seconds / 2 and self._may_continue()

    def _on_other_replicas(self) -> Iterator[FinalOperation]:
        """Yield the reads of changed keys for the replicas that serve reads, but were not asked for these keys."""
        asked: dict[Hashable, tuple[Operation, set[str]]] = {}
        for operation, replica in self._operations:
            if self._workload.is_read(operation) and not self._changed.isdisjoint(keys_of(operation)):
                asked.setdefault(canonical(operation), (operation, set()))[1].add(replica)
        for operation, replicas in asked.values() if len(self._serving) > 1 else ():
            yield from (FinalOperation(operation, replica) for replica in sorted(self._serving - replicas))

    def _unread(self) -> list[FinalOperation]:
        """Return the final operations of the changed keys that were tried without success. Until any operation has
        succeeded, that is all operations.
        """
        keys = (self._changed & self._tried) - self._seen
        return [final for final in self._operations if not (self._seen and keys.isdisjoint(keys_of(final.operation)))]

    def _retry_unread(self, failed: int) -> int:
        while self._unread() and self._pause(RETRY_PAUSE_SECONDS) and self._seconds_left:
            failed = self._send(self._unread(), self._seconds_left).failed_count
        return failed

    def _retry_refused(self) -> None:
        """Ask again for the changed keys that a serving replica refuses. Those that remain stay in `_refused`."""
        refused = self._diverted
        while (refused := list(filter(self._is_refused, refused))) and self._stale_seconds < math.inf:
            if not (self._pause(RETRY_PAUSE_SECONDS) and self._seconds_left):
                # Time may have run out before these reads were even sent, so test one of them on each replica.
                samples = {final.replica: final for final in refused}.values()
                errors = ((final, self._lasting_error(final)) for final in samples)
                self._refused = [(final, error) for final, error in errors if error and self._is_refused(final)]
                return
            refused = self._send(refused, self._seconds_left, only_once=True).diverted

    def _lasting_error(self, final: FinalOperation) -> str | None:
        """Return the error of a read that the replica rejects every time. A read that times out may only be slow."""
        failures = self._last_failures([final], self._spec.clients.timeout_seconds)
        if not failures or OperationError.parse(failures[0].error or "").is_timeout:
            return None
        return failures[0].error or "no message"

    def _is_refused(self, final: FinalOperation) -> bool:
        if final.replica not in self._serving or not self._workload.is_read(final.operation):
            return False
        keys = self._changed.intersection(keys_of(final.operation)) & self._seen
        return any((key, final.replica) not in self._seen_on for key in keys)

    # ---- the data was seen again

    def _check_unread_keys(self) -> Event:
        """Try the unread keys for the last time, until one of them fails on every replica. Return the condition's event."""
        seconds = self._spec.clients.timeout_seconds * (len(self._clients.present_replicas) + 1)
        until = self._runtime.now() + self._spec.recovery_seconds / 2
        failures = list[HistoryOperation]()
        while not failures and (unread := self._unread()) and self._runtime.now() <= until and self._tick(0.0):
            operation = next((read for read, _ in unread if self._changed & {*keys_of(read)}), unread[0].operation)
            finals = [FinalOperation(operation, replica) for replica in self._clients.present_replicas]
            failures = self._last_failures(finals, seconds)
        if not self._unread():
            return condition_event(DATA_SEEN_AGAIN, None)
        control = FinalOperation(self._last_success or self._operations[-1].operation, self._operations[-1].replica)
        working = [read for read in _operations_of(self._send([control], seconds)) if read.type == "ok"]
        keys = sorted((self._changed & self._tried) - self._seen)
        if self._seen and not keys:
            return condition_event(DATA_SEEN_AGAIN, None)
        doubt = self._doubt_about_failures(failures)
        write = self._last_change({*keys} & {*keys_of(operation_of(failures[0].as_json()))}) if failures else None
        if write is not None and working and doubt is None:
            finding = unreadable_key_finding(keys, write, failures, working[0], self._spec.recovery_seconds)
            return condition_event(DATA_SEEN_AGAIN, None, finding)
        what = f"no final read of {describe_keys(keys)}" if self._seen else "no final read"
        error = f" ({failures[0].error})" if failures else ""
        advice = f"the system may not be at fault: {doubt}" if doubt else f"fix the client, or {_LONGER_WAIT}"
        return condition_event(
            DATA_SEEN_AGAIN,
            f"{what} succeeded within {self._spec.recovery_seconds:g} s{error}, so it is unknown whether the cluster has "
            f"kept its data; {advice}",
        )

    def _last_failures(self, finals: Sequence[FinalOperation], seconds: float) -> list[HistoryOperation]:
        """Send the operations until one succeeds. If none does, return the failures of the last attempts."""
        attempts: list[HistoryOperation] = []
        for _ in range(_LAST_ATTEMPTS):
            attempts = _operations_of(self._send(finals, seconds, only_once=True))
            if any(attempt.type == "ok" for attempt in attempts) or not self._tick(0.0):
                return []
        return attempts

    def _doubt_about_failures(self, failures: Sequence[HistoryOperation]) -> str | None:
        errors = [OperationError.parse(failure.error or "") for failure in failures]
        if any(error.may_be_client_bug or error.process_ended or error.was_abandoned for error in errors):
            return "a read ended with an error in the client's own code, so fix the client"
        if any(error.is_timeout for error in errors):
            return "a read timed out and may only be slow, so raise `clients.timeout_seconds`"
        if any(map(destroys_data, self._history.recorded())):
            return "a fault destroyed data, so refusing to serve it can be correct"
        if self._spec.clients.replica is not None and self._spec.replicas > 1:
            return f"the clients use only {self._spec.clients.replica}"
        return self._doubt_about_cluster()

    def _doubt_about_cluster(self) -> str | None:
        if down := [replica for replica in self._cluster.known_members if self._cluster.state(replica) != "up"]:
            return f"{', '.join(down)} {'was' if len(down) == 1 else 'were'} not running"
        return f"not everything was healed: {self._unhealed[0]}" if self._unhealed else None

    def _last_change(self, keys: Collection[str]) -> HistoryOperation | None:
        def changes_key(operation: HistoryOperation) -> bool:
            sent = operation_of(operation.as_json())
            is_change = not operation.is_final and not self._workload.is_read(sent)
            return is_change and any(key in keys for key in written_keys(sent))

        changes = pair_events(self._history.recorded(), changes_key).operations
        return next((write for write in reversed(changes) if write.type == "ok" and write.result is not False), None)

    # ---- the replicas caught up

    def _await_missing_writes(self) -> None:
        operations = [final.operation for final in self._operations]
        self._repeat_while_writes_are_missing(operations)
        if self._has_lagged and not self._awaited and self._may_continue():
            # A replica that applies its backlog in the wrong order damages keys that were correct when they were read.
            self._awaited = None
            self._send(self._operations, self._seconds_left)
            self._repeat_while_writes_are_missing(operations)

    def _keys_with_missing_writes(self, events: Sequence[Event], since: int) -> Collection[str]:
        events = self._revise(events)
        keys = set(super()._keys_with_missing_writes(events, since))
        self._missing = []
        suspects = set[str]()
        if self._compares_replicas:
            different = _keys_with_different_results(events)
            if self._seeks_lag or (different and len(self._leaders) > 1):
                suspects = keys | different
        if self._allows_conflicts:
            keys.clear()  # the workload's rule assumes that the later of two writes wins
        if self._awaited is not None:
            suspects.intersection_update(self._awaited)
        if suspects and self._stale_seconds < math.inf:
            members = self._serving.intersection(self._clients.present_replicas)
            with suppress(BadHistory, TypeError, ValueError):  # the checkers report results of the wrong type
                missing = find_missing_updates(self._events_of_keys(events, suspects), MODELS[self._workload.model]())
                self._missing = [gap for gap in missing if gap.key in suspects and gap.read.replica in members]
        if self._allows_conflicts:
            self._missing = without_conflicts(self._missing, self._history.recorded, self._have_clocks_differed)
        else:  # a stricter rule applies, and its proof is shorter
            self._missing = [gap for gap in self._missing if not gap.is_reversal]
        self._has_lagged = self._has_lagged or any(gap.holder for gap in self._missing)
        keys |= {update.key for update in self._missing}
        self._awaited = keys if self._awaited is None else keys.intersection(self._awaited)
        return self._awaited

    def _send_changes(self) -> list[Event]:
        self._round_number += 1
        changes = self._workload.changes_while_waiting(self._round_number, self._clients.present_replicas)
        if not changes or (self._round_number > 1 and not self._has_spare_time()):  # they need time to become visible
            return []
        return self._clients.send_final_operations(changes, self._spec.recovery_seconds, only_once=True).events

    def _after_last_round(self, events: Sequence[Event], since: int) -> None:
        if self._missing:
            self._keys_with_missing_writes(events, since)

    def _is_damage_known(self) -> bool:
        if self._known is None:
            return False
        has_lag = any(gap.holder for gap in self._missing)
        is_known = self._known.has_replica_behind if has_lag else self._known.has_loss
        return is_known or time.time() >= self._known.waits_until

    def _settled_state(self) -> Hashable | None:
        return None if self._missing else super()._settled_state()

    @cached_property
    def _compares_replicas(self) -> bool:
        isolation = self._spec.checks.options.get("isolation", {})
        return self._workload.model in MODELS.paths and bool(isolation.get("durability", True))

    @cached_property
    def _leaders(self) -> list[str]:
        """The replicas that lead after the healing, according to their roles or to the writes that they take."""
        roles = self._clients.activity.roles
        if self._cluster.leader_role is None and roles is not None:
            return roles.leaders()
        return leaders_among(self._cluster, self._clients.present_replicas)

    @cached_property
    def _seeks_lag(self) -> bool:
        """Whether a replica that lacks a write has to be awaited, even if there is only one leader.

        Under linearizability, it is already a stale read. A search still waits, because lasting lag is worse.
        """
        checks = self._spec.checks
        workload = self._workload
        checkers = checks.checkers or workload.checkers_for(self._spec.workload.options)
        isolation = checks.options.get("isolation", {})
        is_strict = Linearizable.name in checkers or isolation.get("level") == "strict-serializable"
        expected = self._spec.expected_anomalies
        # The campaign of a finding waits like its search, since a former leader may roll its writes back only later.
        repeats_loss = self._spec.repeats_finding and not LOSSES.isdisjoint(expected)
        return not is_strict or self._known is not None or REPLICA_BEHIND in expected or repeats_loss

    @cached_property
    def _allows_conflicts(self) -> bool:
        """Whether a write may lose against a later or an earlier write of its key, as under `consistency: eventual`."""
        has_eventual_checker = self._workload.eventual_checker in self._spec.checks.checkers
        must_catch_up = self._compares_replicas and self._seeks_lag
        return has_eventual_checker and must_catch_up and self._system.consistency in WEAK_MODELS

    @cached_property
    def _have_clocks_differed(self) -> bool:
        simulation = self._spec.simulation
        faults = find_injections(self._history.recorded())
        has_clock_fault = any(recorded_fault_traits(fault.fault).skews_clocks for fault in faults)
        return has_clock_fault or bool(simulation.clock_offset_seconds or simulation.clock_drift)

    @cached_property
    def _system(self) -> System:
        return system_of(self._spec)

    @cached_property
    def _stale_seconds(self) -> float:
        return self._system.stale_seconds(self._spec.system.options)

    def _check_missing_updates(self) -> Event:
        if not self._missing and self._refused:
            (operation, replica), error = self._refused[0]
            advice = ", or declare `converges: false` if each replica has only some of the keys"
            is_promised = self._system.consistency in WEAK_MODELS or self._stale_seconds
            return condition_event(
                CAUGHT_UP,
                f"{replica} serves reads, but not those of {describe_keys(keys_of(operation))} ({shorten(error, 100)}), so "
                f"it may lack data: read its log{'' if is_promised else advice}",
            )
        if not self._missing:
            return condition_event(CAUGHT_UP, None)
        seconds = self._waited_seconds
        confirmed = [update for update in self._missing if update.read.index >= self._round_began]
        update = (confirmed or self._missing)[0]
        if not confirmed:
            doubt: str | None = f"it then stopped serving reads: {_LONGER_WAIT}"
        elif self._stale_seconds > seconds:
            doubt = f"its cache may keep a value for {self._stale_seconds:g} s: raise `recovery_seconds` above that"
        else:
            doubt = self._doubt_about_cluster()
        if doubt is None:
            # One finding cannot stand for all replicas if `accept` may cover it.
            find = earliest_findings if self._spec.accepts_findings else missing_update_findings
            findings = find(confirmed, seconds, self._history.recorded(), self._leaders)
            return condition_event(CAUGHT_UP, None, *findings)
        problem = f"{update.read.replica} lacked an acknowledged write to {update.key} after healing, but {doubt}"
        return condition_event(CAUGHT_UP, problem)


def _operations_of(reads: FinalReadRound) -> list[HistoryOperation]:
    return pair_events(reads.events).with_failed()


def _keys_with_different_results(history: Sequence[Event]) -> set[str]:
    """Return the keys for which the final reads did not all return the same result."""
    first_results: dict[str, Any] = {}
    keys: set[str] = set()
    for event in history[final_reads_begin(history) or 0 :]:
        if event["type"] == "ok":
            steps = event["result"] if event["f"] == TRANSACTION else [(event["f"], event["key"], event.get("result"))]
            keys.update(key for _, key, value in steps if first_results.setdefault(key, value) != value)
    return keys


def _spread_over_batches(keys: Sequence[str], batch_size: int) -> list[str]:
    """Reorder the keys so that each batch has some of every age. If time runs out, each stage of a run was still checked."""
    batches = math.ceil(len(keys) / batch_size)
    return [key for batch in range(batches) for key in keys[batch::batches]]
