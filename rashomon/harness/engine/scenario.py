"""Runs scenarios, which list every operation and fault explicitly instead of generating them
(`rashomon.harness.spec.scenario.ScenarioSpec`).

Shrinking a simulated run produces a scenario. A scenario can be replayed on real replicas, with the same operations and
faults at the same times or in the same order (see `rashomon.harness.engine.ordering`). Individual messages cannot be
dropped or delayed on real replicas.
"""

from __future__ import annotations

import math
from collections.abc import Sequence
from functools import partial

from rashomon.checking.history.operations import grouped
from rashomon.faults.schedule import PlannedInjection, plan_injections
from rashomon.harness.engine.ordering import StepOrder
from rashomon.harness.spec.run import RunSpec, ScenarioOperation, ScenarioSpec
from rashomon.harness.workloads import WORKLOADS
from rashomon.harness.workloads.client_process import ClientContext, ClientProcess, Task, Wait
from rashomon.harness.workloads.pacing import client_of
from rashomon.harness.workloads.replica_activity import AimedRead
from rashomon.harness.workloads.replica_selectors import ReplicaSelector
from rashomon.node.machine import Operation

NumberedOperations = Sequence[tuple[int, ScenarioOperation]]
"""Operations of a scenario, each paired with its 1-based number in time order."""


def planned_injections(spec: RunSpec) -> list[PlannedInjection]:
    """Return the run's fault injections in time order. They come from its scenario, or are generated from its seed."""
    if WORKLOADS[spec.workload.name].runs_flows:
        return []  # the trials inject the faults at their steps
    if spec.scenario is None:
        return plan_injections(spec.nemesis.streams, spec.duration_seconds, spec.seed)
    faults = sorted(spec.scenario.faults, key=lambda fault: fault.at_seconds)
    return [
        PlannedInjection(fault.at_seconds, fault.until_seconds, fault.fault, dict(fault.options), number, fault.seed)
        for number, fault in enumerate(faults, 1)
    ]


def scenario_clients(
    scenario: ScenarioSpec, context: ClientContext, order: StepOrder | None = None
) -> list[ScenarioClient]:
    """Return the clients that send the operations of the scenario."""
    numbered = enumerate(scenario.operations_by_time(), 1)
    by_client = grouped(numbered, lambda item: client_of(item[1].process, context.spec.concurrency))
    return [
        ScenarioClient(context, client, operations, order, scenario.binds_operations, scenario.backs_off_like_workload)
        for client, operations in sorted(by_client.items())
    ]


class ScenarioClient(ClientProcess):
    """Sends one client's operations from a scenario, at their scheduled times or in the order recorded by the
    simulation.

    Each operation uses the process number that the scenario gives it. After an unknown outcome, the remaining
    operations of that process are skipped. Retries of an operation stop when the client's next process is due to start,
    because the client had given up by then in the original run.
    """

    resends_elsewhere = True

    def __init__(
        self,
        context: ClientContext,
        process: int,
        operations: NumberedOperations,
        order: StepOrder | None,
        binds: bool = False,
        backs_off_like_workload: bool = False,
    ) -> None:
        super().__init__(context, process, moves=context.spec.mode == "leader")
        self._operations = operations
        self._order = order
        self._binds = binds
        self._any_replica = self.set_up_selectors() if backs_off_like_workload else None

    def run(self) -> Task[None]:
        began = self.context.now()
        retired: set[int] = set()
        for index, (number, scripted) in enumerate(self._operations):
            if scripted.process in retired and self._order is not None:
                self._record(number)
                continue
            operation: Operation = {"f": scripted.f, "key": scripted.key, "value": scripted.value}
            selector = self.selector
            if self._any_replica and selector.moves and self.context.workload.asks_any_replica(operation):
                selector = self._any_replica
            if (yield from self._wait_for(number, began + scripted.at_seconds, selector)):
                return
            if scripted.process in retired:
                continue
            if scripted.process != self.process:
                self.continue_as(scripted.process)
            replica = scripted.replica if self._order is None else self._order.replica_of(scripted.replica)
            is_aimed = scripted.aimed and replica in self.context.replicas
            if replica in self.context.replicas and not is_aimed:
                selector.select(replica)
            if self._binds:
                operation = self.context.workload.bind(operation, self._memory)
            if self._order is not None:
                self._order.record("invoke", number)
            before_retry = partial(self._back_off_until, began + self._end_seconds(index))
            if is_aimed:
                outcome = yield from self.perform_aimed(operation, AimedRead(replica, scripted.key))
            else:
                outcome = yield from self.perform(operation, selector, before_retry)
            self._record(number)
            if outcome is None:
                return
            if outcome.type == "info":
                retired.add(scripted.process)

    def _end_seconds(self, index: int) -> float:
        """Return the time at which to stop retrying the operation at `index`.

        If the client's next operation belongs to a new process, the result is that operation's start time. Otherwise it
        is infinity. It is always infinity if the scenario follows a recorded order of events instead of times.
        """
        if self._order is not None or index + 1 == len(self._operations):
            return math.inf
        following = self._operations[index + 1][1]
        return math.inf if following.process == self._operations[index][1].process else following.at_seconds

    def _back_off_until(self, deadline: float, seconds: float) -> Task[bool]:
        """Wait before a retry. If the wait would last beyond `deadline`, wait only until then, and give up."""
        seconds_left = max(0.0, deadline - self.context.now())
        is_stopped = yield Wait(min(seconds, seconds_left))
        return bool(is_stopped) or seconds > seconds_left

    def _wait_for(self, number: int, at_seconds: float, selector: ReplicaSelector) -> Task[bool]:
        """Wait until the operation is due. Returns True if the client was stopped instead."""
        if self._order is not None:
            return (yield from self._order.wait_for("invoke", number))
        # `delay_seconds` consumes a random number. Call it exactly as `WorkloadClient` does, so that both use the same
        # sequence.
        wait_seconds = max(0.0, at_seconds - self.context.now(), selector.delay_seconds())
        return bool((yield Wait(wait_seconds)))

    def _record(self, number: int) -> None:
        if self._order is not None:
            self._order.record("invoke", number)
            self._order.record("complete", number)
