"""Checks that a replay has exercised a fix: the operations that proved the original finding must succeed again."""

from __future__ import annotations

from collections.abc import Iterator
from itertools import takewhile

from rashomon.checking.checkers.run.conditions import FIX_EXERCISED, condition_event
from rashomon.checking.history.events import WORK_OVER, Event
from rashomon.checking.history.faults import fault_step_times
from rashomon.harness.engine.addressing import addressed_replica
from rashomon.harness.engine.run_part import ActiveRun, RunPart
from rashomon.harness.workloads.client_process import OperationKind
from rashomon.harness.workloads.workload import FinalOperation, keys_of, operation_of

_RETRY_SECONDS = 0.5


class RequiredOperations(RunPart):
    """Enforces `must_succeed`, `must_succeed_after` and `must_read` of a run's spec."""

    def before_work(self, run: ActiveRun) -> None:
        self.spec = run.spec  # the phases may have dropped the requirements
        self.workload = run.workload
        self.clients = run.clients
        self.history = run.history
        self._errors: dict[OperationKind, str] = {}

    def after_recovery(self, run: ActiveRun) -> None:
        if not run.must_end():
            self._retry(has_final_reads=run.is_usable)

    def _retry(self, has_final_reads: bool) -> None:
        """Try the missing operations after healing, because a correct system may refuse them during a fault.

        An unchanged system has completed them, or will do so in the final reads, so its history stays the same.
        """
        spec = self.spec
        if spec.scenario is None and not (spec.must_succeed_after and (has_final_reads or spec.failover_plan)):
            return
        if not has_final_reads:
            self._repeat_reads()
        kinds = self._missing_kinds()
        if kinds and has_final_reads:
            keys = self.clients.used_keys()
            replicas = self.clients.present_replicas
            finals = self.workload.final_operations(keys, replicas)
            finals = finals or self.workload.further_final_operations(keys, replicas, self.history.recorded)
            kinds -= {OperationKind(final["f"], self.workload.is_read(final)) for final, _ in finals}
        if kinds:
            self._errors = self.clients.probe(spec.recovery_seconds, kinds)

    def after_final_reads(self, run: ActiveRun) -> None:
        """Record in the history why the replay has not exercised the fix, if it has not."""
        if problem := next(self._problems(), None):
            problem += ", so this replay cannot show that the original finding is fixed"
            self.history.append(condition_event(FIX_EXERCISED, problem))

    def _problems(self) -> Iterator[str]:
        if kinds := sorted(self._missing_kinds()):
            error = next((f" ({self._errors[kind]})" for kind in kinds if kind in self._errors), "")
            names = " or ".join(dict.fromkeys(kind.f for kind in kinds))
            when = " after the fault" if any(map(self.clients.last_effect_at, kinds)) else ""
            yield f"no {names} succeeded{when}, even after healing{error}"
        for key, read in self._failed_reads().items():
            yield f"the last read of {key or 'the data'} did not succeed ({read.get('error')})"
        for change in self._failures_before_faults():
            yield f"the {change['f']} before the first fault did not succeed ({change.get('error')})"

    def _missing_kinds(self) -> set[OperationKind]:
        required = [*((f, is_read, 0) for f, is_read in self.spec.must_succeed), *self.spec.must_succeed_after]
        times = fault_step_times(self.history.recorded()) if self.spec.must_succeed_after else []
        missing = set()
        for f, is_read, steps in required:
            called = self.clients.last_effect_at(kind := OperationKind(f, is_read))
            if called is None or called < max(times[:steps], default=0):
                missing.add(kind)
        return missing

    def _repeat_reads(self) -> None:
        """Repeat the failed reads until they succeed. The probe uses fresh keys, which cannot show lost data."""
        runtime = self.clients.runtime
        deadline = runtime.now() + self.spec.recovery_seconds
        while (failed := self._failed_reads()) and (seconds := deadline - runtime.now()) > 0:
            if runtime.interrupted or runtime.error or self.history.error:
                return
            reads = [FinalOperation(operation_of(read), addressed_replica(read)) for read in failed.values()]
            if self.clients.send_final_operations(reads, seconds).failed_count:
                runtime.wait(_RETRY_SECONDS, None, lambda _: True)

    def _failed_reads(self) -> dict[str, Event]:
        """Return the completion of the last read of each key in `must_read`, if that read did not succeed."""
        reads_by_key: dict[str, Event] = {}
        for event in self.history.recorded() if self.spec.must_read else ():
            if _is_completion(event) and self.workload.is_read(operation := operation_of(event)):
                reads_by_key |= dict.fromkeys(keys_of(operation), event)
        return {key: read for key, read in reads_by_key.items() if key in self.spec.must_read and read["type"] != "ok"}

    def _failures_before_faults(self) -> Iterator[Event]:
        """Yield the changes that should have given the faults something to damage, but failed with no fault to excuse them."""
        functions = {f for f, is_read, steps in self.spec.must_succeed_after if not (is_read or steps)}
        if not functions or self.spec.scenario is None or self.spec.scenario.messages:
            return
        events = list(takewhile(lambda event: event.get("value") != WORK_OVER, self.history.recorded()))
        first_fault_at = min(fault_step_times(events), default=0)
        changes = [event for event in filter(_is_completion, events) if not self.workload.is_read(operation_of(event))]
        functions -= {change["f"] for change in changes if change["type"] == "ok"}
        yield from (change for change in changes if change["f"] in functions and change["time"] < first_fault_at)


def _is_completion(event: Event) -> bool:
    return isinstance(event.get("process"), int) and event["type"] != "invoke"
