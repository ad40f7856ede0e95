"""Shrinks the scenario of one run, as long as the run still has a finding of the same kind.

Each pass removes or simplifies one kind of thing: operations, faults, lost and late messages, replicas, network and
clock problems, or idle time. The passes are repeated until none of them makes progress. Every attempt is a complete
simulated run, which is checked like any other.
"""

from __future__ import annotations

import random
from abc import ABC, abstractmethod
from collections.abc import Callable, Iterator, Sequence
from contextlib import suppress
from itertools import combinations
from typing import Any, ClassVar

from rashomon.common.fault_catalog import fault_traits
from rashomon.harness.spec.run import RunSpec, ScenarioFault, ScenarioSpec, SimulationSpec
from rashomon.simulation.explore.simulate_and_check import RunFinding, same_finding
from rashomon.simulation.generate.option_values import FieldValues
from rashomon.simulation.shrink.budget import ShrinkBudget
from rashomon.simulation.shrink.ddmin import minimize
from rashomon.simulation.shrink.scenario_edits import (
    change_times,
    clip_faults,
    join_faults,
    keep_replicas,
    message_type,
    minimize_by_group,
    processes_in_order,
    sent_seconds,
    shorten_pauses,
    simpler_faults,
    single_replica_partitions,
    start_at,
    swap_replicas,
)
from rashomon.simulation.shrink.size import MAX_SMALL_FAULTS, MAX_SMALL_OPERATIONS, Progress, RunSize
from rashomon.simulation.shrink.variations import perturb
from rashomon.simulation.updated import updated

_MAX_PAUSES_SECONDS = (0.2, 0.5, 1.0, 2.0)  # the limits that are tried for idle periods
SECONDS_AFTER_LAST_OPERATION = (0.1, 0.5, 2.0)
_SECONDS_BEFORE_FIRST_EVENT = 0.2
_MAX_BEGINNINGS = 24  # `_begin_at_event` skips a run whose events have more distinct times than this
_FAULT_SHARES = (0.1, 0.25, 0.5)  # fractions of its duration to which a fault is shortened
_MIN_FAULT_SECONDS = 0.2  # shorter faults, except crashes, have no effect on real replicas
_PARTITION_MARGIN_SECONDS = 0.02  # around the lost messages that a partition replaces

END_OF_ORIGINAL_RUN = 0.4
"""The fraction of the budget after which a search usually turns to similar runs."""

Pass = Callable[[], object]


class BudgetUsedUp(Exception):
    """Raised to abort the current shrinking pass when the budget is used up."""


class Shrinker(ABC):
    """Shrinks one run. Each kind of subject has a subclass, which selects the passes and sets the limits of the search.

    `smallest` is the smallest run so far that still has the finding.
    """

    original_run_share: ClassVar[float]
    """The fraction of the budget in which the original run must show its finding, and is shrunk if there are no plans."""
    final_run_share: ClassVar[float]
    """The extra time for simulating the smallest run once more, as a fraction of the time limit."""
    similar_run_seconds: ClassVar[tuple[float, ...]]
    """The possible durations of similar runs. If there are none, only the original run is shrunk."""
    tests_conversion: ClassVar[bool] = True
    """Whether a run that was converted to a scenario is simulated before it is shrunk, to confirm its finding."""

    def __init__(
        self,
        spec: RunSpec,
        finding: RunFinding,
        budget: ShrinkBudget,
        progress: Progress = lambda size, attempts: None,
        min_replicas: int = 1,
    ) -> None:
        """Prepare to shrink `spec`, which must have a scenario and must produce `finding`."""
        self.smallest = spec
        self.kind = finding.kind
        self.finding = self._latest_finding = finding
        self.minimal = False
        """Whether `smallest` is minimal, meaning that no pass can shrink it further."""
        self._budget = budget
        self._share = 1.0
        self._progress = progress
        self._min_replicas = min_replicas
        self._rng = random.Random(f"{spec.seed}/shaken")
        self._stop_at_violation = finding.kind.checker == "invariants" and bool(self._reproduce(spec, True))
        """Whether attempts may stop at the first violation of an invariant, which saves time."""

    @property
    def size(self) -> RunSize:
        return RunSize.from_spec(self.smallest)

    def _is_used_up(self) -> bool:
        return self._budget.is_used_up(self._share)

    def _try(self, **changes: Any) -> bool:
        """Simulate `smallest` with these changes. If the run still has the finding, keep the changes and return True.

        Raises `BudgetUsedUp` if no budget is left.
        """
        if self._is_used_up():
            raise BudgetUsedUp
        candidate = clip_faults(updated(self.smallest, **changes))
        if candidate == self.smallest:
            return False
        if self.finding.keeps_operations and RunSize.from_spec(candidate).operations < len(self._scenario.operations):
            return False
        return self._attempt(candidate)

    def _attempt(self, candidate: RunSpec) -> bool:
        """Simulate a run, and keep it if it has the finding. Return whether it has."""
        self._budget.attempts += 1
        finding = self._reproduce(candidate, self._stop_at_violation)
        self._progress(self.size, self._budget.attempts)
        if finding is not None:
            self.smallest = candidate
            self._latest_finding = finding
        return finding is not None

    def _reproduce(self, spec: RunSpec, stop_at_violation: bool) -> RunFinding | None:
        """Simulate a run, and return its finding that reproduces the original finding, or None."""
        return same_finding(spec, self.finding, self._budget.interrupt(self._share), stop_at_violation)

    def _try_scenario(self, **changes: Any) -> bool:
        return self._try(scenario=updated(self._scenario, **changes))

    def _try_fault(self, index: int, **changes: Any) -> bool:
        faults = list(self._scenario.faults)
        faults[index] = updated(faults[index], **changes)
        return self._try_scenario(faults=faults)

    def _try_simulation(self, **changes: Any) -> None:
        self._try(simulation=updated(self.smallest.simulation, **changes))

    @property
    def _scenario(self) -> ScenarioSpec:
        assert self.smallest.scenario is not None
        return self.smallest.scenario

    @staticmethod
    def is_small_enough(size: RunSize) -> bool:
        """Return whether a run is so small that no similar run needs to be tried."""
        return size.is_small

    @staticmethod
    def planned_runs(spec: RunSpec, first_number: int, min_replicas: int) -> Iterator[RunSpec]:
        """Return the similar runs that have a failover plan. They are preferred to other similar runs."""
        return iter(())

    def shrink(self, share: float = 1.0) -> None:
        """Repeat the passes until none makes progress or the fraction `share` of the budget is spent. Can be called again."""
        if self.minimal:
            return
        self._share = share
        with suppress(BudgetUsedUp):
            self._begin()
            passes = self._performance_passes() if self.kind.is_about_performance else self._passes()
            before = None
            while before != self.smallest:
                before = self.smallest
                for run_pass in passes:
                    run_pass()
            self.minimal = not self._is_used_up()

    def perturb(self) -> bool:
        """Remove random operations or faults and shift the others slightly. Return whether the run still has the finding."""
        size = self.size
        fewer_faults = size.faults * MAX_SMALL_OPERATIONS > size.operations * MAX_SMALL_FAULTS
        changed = perturb(self.smallest, self._rng, fewer_faults)
        try:
            helped = self._try(scenario=changed.scenario, seed=changed.seed)
        except BudgetUsedUp:
            return False
        self.minimal = self.minimal and not helped
        return helped

    @abstractmethod
    def _begin(self) -> None:
        """Run the coarse passes, which precede the repeated ones in each call of `shrink`."""

    @abstractmethod
    def _passes(self) -> Sequence[Pass]:
        """Return the passes that are repeated, in their order."""

    def _performance_passes(self) -> Sequence[Pass]:
        """Return the passes for a finding about speed. With fewer replicas or other timeouts, any system could be slow."""
        return self._end_earlier, self._fewer_operations, self._fewer_faults, self._shorter_faults

    def _try_ending_at(self, end_seconds: float, **scenario_changes: Any) -> None:
        """Try to remove the operations after `end_seconds`, and to end the run shortly after that time."""
        earlier = [operation for operation in self._scenario.operations if operation.at_seconds <= end_seconds]
        scenario = updated(self._scenario, operations=earlier, **scenario_changes)
        self._try(scenario=scenario, duration_seconds=round(end_seconds + SECONDS_AFTER_LAST_OPERATION[0], 3))

    # The passes that several kinds of subject use

    def _remove_message_types(self) -> None:
        messages = list(self._scenario.messages.items())
        minimize_by_group(
            messages, lambda message: message_type(message[0]), lambda kept: self._try_scenario(messages=dict(kept))
        )

    def _begin_at_event(self) -> None:
        """Try to start the run just before one of its operations or faults, beginning with the last.

        For a large run, also try swapping two replicas, since the removed events may only have determined which one
        leads.
        """
        scenario = self._scenario
        times = {operation.at_seconds for operation in scenario.operations}
        times |= {fault.at_seconds for fault in scenario.faults}
        if self.kind.is_stall or len(times) > _MAX_BEGINNINGS:
            return
        swaps = [] if self.size.is_small else list(combinations(self.smallest.replica_names, 2))
        for event_time in sorted(times, reverse=True):
            begin = round(event_time - _SECONDS_BEFORE_FIRST_EVENT, 3)
            if begin <= 0:
                return
            rest = start_at(scenario, begin)
            duration = round(self.smallest.duration_seconds - begin, 3)
            candidates = (rest, *(swap_replicas(rest, *swap) for swap in swaps))
            if any(self._try(scenario=candidate, duration_seconds=duration) for candidate in candidates):
                return

    def _fewer_operations(self) -> None:
        minimize(self._scenario.operations, lambda kept: self._try_scenario(operations=kept))

    def _fewer_faults(self) -> None:
        minimize(self._scenario.faults, lambda kept: self._try_scenario(faults=kept))

    def _fewer_messages(self) -> None:
        minimize(list(self._scenario.messages.items()), lambda kept: self._try_scenario(messages=dict(kept)))

    def _join_faults(self) -> None:
        """Try to merge two faults with equal options into a single fault that spans both."""
        index = 0
        while index < len(self._scenario.faults):
            fault = self._scenario.faults[index]
            for other in self._scenario.faults[index + 1 :]:
                if (other.fault, other.options) == (fault.fault, fault.options) and self._try_scenario(
                    faults=join_faults(self._scenario.faults, fault, other)
                ):
                    break
            else:
                index += 1

    def _partition_for_messages(self) -> None:
        """Try to replace all lost, late and duplicated messages by one partition, which is easier to read and also
        works on real replicas.
        """
        times = [time for name in self._scenario.messages if (time := sent_seconds(name)) is not None]
        if not times:
            return
        faults = self._scenario.faults
        begin = max(0.0, round(min(times) - _PARTITION_MARGIN_SECONDS, 3))
        for end in (round(max(times) + _PARTITION_MARGIN_SECONDS, 3), self.smallest.duration_seconds):
            for name, options in single_replica_partitions(self.smallest.allowed_faults, self.smallest.replica_names):
                partition = ScenarioFault(fault=name, options=options, at_seconds=begin, until_seconds=max(begin, end))
                if self._try_scenario(messages={}, faults=[*faults, partition]):
                    return

    def _end_earlier(self) -> None:
        """Try to end the run shortly after its last operation."""
        if self.kind.is_stall and self._scenario.operations:
            return
        last = max((operation.at_seconds for operation in self._scenario.operations), default=0.0)
        for seconds in SECONDS_AFTER_LAST_OPERATION:
            if last + seconds < self.smallest.duration_seconds and self._try(duration_seconds=round(last + seconds, 3)):
                return

    def _fewer_replicas(self) -> None:
        """Try to remove the highest-numbered replicas, or to remove another replica by first swapping it with the last."""
        names = self.smallest.replica_names
        min_count = max(1, self._min_replicas)
        for count in range(min_count, len(names)):
            if self._try_replicas(self._scenario, count):
                return
        for name in names[: -1 if len(names) > min_count else 0]:
            if self._try_replicas(swap_replicas(self._scenario, name, names[-1]), len(names) - 1):
                return

    def _try_replicas(self, scenario: ScenarioSpec, count: int) -> bool:
        return self._try(**self._changes_for_replicas(scenario, count))

    def _changes_for_replicas(self, scenario: ScenarioSpec, count: int) -> FieldValues:
        scenario = keep_replicas(scenario, self.smallest.replica_names[:count])
        return {"replicas": count, "names": self.smallest.names[:count], "scenario": scenario}

    def _single_targets(self) -> None:
        """Try to aim each fault at one named replica, instead of at several replicas or a role."""
        for index, fault in enumerate(self._scenario.faults):
            if "target" not in fault.options or fault.options["target"] in self.smallest.replica_names:
                continue
            for replica in self.smallest.replica_names:
                if self._try_fault(index, options={**fault.options, "target": replica}):
                    break

    def _shorter_faults(self) -> None:
        for index, fault in enumerate(self._scenario.faults):
            seconds = fault.until_seconds - fault.at_seconds
            for share in _FAULT_SHARES:
                shorter = seconds * share
                if fault_traits(fault.fault).category != "crash":
                    shorter = max(shorter, _MIN_FAULT_SECONDS)
                if shorter >= seconds:
                    continue
                until = max(fault.at_seconds, round(fault.at_seconds + shorter, 3))
                if self._try_fault(index, until_seconds=until):
                    break

    def _simpler_faults(self) -> None:
        """Try to replace each fault by a kill, pause or isolation that the campaign allows. Every cluster supports these."""
        for index, fault in enumerate(self._scenario.faults):
            target = fault.options.get("target")
            targets = (target,) if target in self.smallest.replica_names else self.smallest.replica_names
            for changes in simpler_faults(fault, self.smallest.allowed_faults, targets):
                if self._try_fault(index, **changes):
                    break

    def _calmer_network(self) -> None:
        """Try to reset each network, disk and clock setting except `late_ms` to its default, and then to set the jitter
        to 0.
        """
        defaults = SimulationSpec()
        kept = ("late_ms", "liveness_seconds", *(("jitter_ms",) if self.smallest.simulation.jitter_ms == 0 else ()))
        for name in SimulationSpec.model_fields:
            default = getattr(defaults, name)
            if name not in kept and getattr(self.smallest.simulation, name) != default:
                self._try_simulation(**{name: default})
        if self.smallest.simulation.jitter_ms:
            self._try_simulation(jitter_ms=0.0)

    def _shorter_pauses(self) -> None:
        """Try to shorten the idle periods between events."""
        for seconds in _MAX_PAUSES_SECONDS:
            new_time = shorten_pauses(self._scenario, seconds)
            scenario = change_times(self._scenario, new_time)
            duration = max(0.1, round(new_time(self.smallest.duration_seconds), 3))
            if self._try(scenario=scenario, duration_seconds=duration):
                return

    def _fewer_processes(self) -> None:
        """Try to renumber the client processes consecutively from 0, and to drop unused clients."""
        if self._scenario.workload_resumes_at is not None:  # the test of recovery needs clients at all replicas
            return
        numbers = {old: new for new, old in enumerate(processes_in_order(self._scenario))}
        operations = [updated(operation, process=numbers[operation.process]) for operation in self._scenario.operations]
        clients = updated(self.smallest.clients, concurrency=max(1, len(numbers)))
        self._try(clients=clients, scenario=updated(self._scenario, operations=operations))
