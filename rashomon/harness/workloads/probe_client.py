"""The client that tests whether the system works again after all faults are healed. This module does no I/O."""

from __future__ import annotations

from collections.abc import Collection, Sequence
from contextlib import suppress
from dataclasses import replace
from itertools import count, cycle

from rashomon.checking.history.functions import DELETE
from rashomon.harness.mappings import without_keys
from rashomon.harness.workloads.client_process import ClientContext, ClientProcess, OperationKind, Task, Wait
from rashomon.harness.workloads.final_readers import first_new_process, used_keys
from rashomon.harness.workloads.workload import keys_of
from rashomon.node.machine import Operation

_LEAP = 10_000
"""The probe skips this many operations of the workload, to reach keys and values that no client has used."""
_MAX_CANDIDATES = 200
_MAX_SKIPPED = 30
_ENOUGH_OPERATIONS = 60
"""After this many operations, the probe no longer waits for the workload to generate a rare kind of operation."""
_QUICK_STEPS = 5
"""This many operations of the workload's `round_trip` are sent without a pause, even if time is up."""
_PAUSE_SECONDS = 0.1


class ProbeClient(ClientProcess):
    """Continues the workload on fresh keys, until every kind of operation that has ever succeeded succeeds again.

    If the workload has no fresh keys, such as a single counter, the probe uses the existing keys. If `required` is given,
    the probe instead continues until each of these kinds has taken effect.
    """

    def __init__(
        self,
        context: ClientContext,
        clients: Sequence[ClientProcess],
        timeout_seconds: float,
        required: Collection[OperationKind] = (),
    ) -> None:
        first = first_new_process(context, clients)
        number = context.furthest_number + _LEAP
        workload = context.workload
        processes = range(first, first + context.spec.concurrency)

        def makes_changes(process: int) -> bool:
            return not all(workload.is_read(workload.plan(process, number + ahead)) for ahead in range(50))

        super().__init__(replace(context, delays_retries=False), next(filter(makes_changes, processes), first), True)
        self._number = number
        keys = used_keys(clients)
        self._used_keys = set(keys) - {""}
        finals = [] if workload.is_eventual else workload.final_operations(keys, context.present_replicas)
        self._old_reads = cycle([final.operation for final in reversed(finals) if workload.is_read(final.operation)])
        self._needs_effect = bool(required)
        successful = (kind for client in clients for kind in client.successful_kinds)
        # The probe would delete keys that do not exist, which many stores answer with an error.
        self._untested = set(required) or {kind for kind in successful if kind.f != DELETE}
        self._until = context.now() + timeout_seconds
        self.errors: dict[OperationKind, str] = {}
        """The latest error of each kind of operation that was tried and has not succeeded again."""

    def run(self) -> Task[None]:
        yield from self._test_each_kind()
        if not self.errors:
            yield from self._make_round_trip()

    def _test_each_kind(self) -> Task[None]:
        sent = 0
        changes = {kind for kind in self._untested if not kind.is_read}
        next_for_changes = None
        while self._untested and (self.errors or self._needs_effect or sent < _ENOUGH_OPERATIONS):
            pause_seconds = max(self.selector.delay_seconds(), _PAUSE_SECONDS * (sent >= _ENOUGH_OPERATIONS))
            if (sent and self.context.must_give_up(self._until)) or (yield Wait(pause_seconds)):
                break
            if sent >= _ENOUGH_OPERATIONS:
                self._skip_to_failed_kind()
            operation = self.next_operation()
            kinds = self._untested.intersection(self.kinds_of(operation))
            is_change = not self.context.workload.is_read(operation)
            if is_change and next_for_changes is not None:  # reads may lead to another replica, as in chain replication
                self.selector.select(next_for_changes)
            if (outcome := (yield from self.perform(operation))) is None:
                return
            if is_change:
                next_for_changes = None if outcome.type == "ok" else self.selector.replica
            sent += 1
            if outcome.type == "ok" and not (self._needs_effect and kinds - self.last_effect_at.keys()):
                self._untested -= kinds
                self.errors = without_keys(self.errors, kinds)
            elif kinds:
                self.errors |= dict.fromkeys(kinds, outcome.error or "no reason given")
                # A system that has only half recovered may serve wrong data, and the final reads would come too late for that.
                if (read := next(self._old_reads, None)) is not None:
                    yield from self.perform(read)
        if changes and changes <= self._untested and not self.errors:
            self.errors[min(changes)] = "there was no time to try it"

    def _skip_to_failed_kind(self) -> None:
        """Skip ahead in the workload, so that a rare kind of operation is not given up after a single failure."""
        workload = self.context.workload
        for number in range(self._number, self._number + _MAX_SKIPPED):
            operation = workload.bind(workload.plan(self.process, number), self._memory)
            if not self.errors.keys().isdisjoint(self.kinds_of(operation)):
                self._number = number
                return

    def _make_round_trip(self) -> Task[None]:
        steps = self.context.workload.round_trip(self.process, self._number)
        with suppress(StopIteration):
            purpose, operation = next(steps)
            for sent in count():
                pause_seconds = max(self.selector.delay_seconds(), _PAUSE_SECONDS * (sent >= _QUICK_STEPS))
                operation = self.context.workload.bind(operation, self._memory)
                if (yield Wait(pause_seconds)) or (outcome := (yield from self.perform(operation))) is None:
                    return
                error = {OperationKind(purpose, True): outcome.error or "it returned nothing"}
                purpose, operation = steps.send(outcome)
                if sent >= _QUICK_STEPS and self.context.must_give_up(self._until):
                    self.errors = error
                    return

    def next_operation(self) -> Operation:
        workload = self.context.workload
        for number in range(self._number, self._number + _MAX_CANDIDATES):
            if self._used_keys.isdisjoint(keys_of(workload.plan(self.process, number))):
                self._number = number
                break
        else:
            self._used_keys.clear()
        return workload.bind(workload.plan(self.process, self._number), self._memory)
