"""Shrinks the scenario of one run, as long as the run still has a finding of the same kind.

Each pass removes or simplifies one kind of thing: operations, faults, lost and late messages, replicas, network and
clock problems, or idle time. The passes are repeated until none of them makes progress. Every attempt is a complete
simulated run, which is checked like any other.
"""

from __future__ import annotations

import math
from collections.abc import Callable, Sequence
from contextlib import suppress
from itertools import combinations

from rashomon.harness.explore.shrink.attempts import BudgetUsedUp, PassPostponed, ShrinkAttempts
from rashomon.harness.explore.shrink.ddmin import minimize
from rashomon.harness.explore.shrink.scenario_edits import (
    change_times,
    default_sizes,
    default_timeouts,
    join_faults,
    keep_replicas,
    likely_operations,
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
from rashomon.harness.explore.shrink.size import (
    MAX_PROGRAM_STEPS,
    MAX_SMALL_FAULTS,
    MAX_SMALL_OPERATIONS,
    RunSize,
)
from rashomon.harness.explore.shrink.to_scenario import delays_as_messages
from rashomon.harness.explore.shrink.variations import (
    SMALL_SIZES,
    perturb,
    random_excerpt,
    snapshot_options_of,
    with_option,
)
from rashomon.harness.fault_catalog import fault_traits
from rashomon.harness.simulator.run import simulate
from rashomon.harness.spec.run import ClientsSpec, ScenarioFault, ScenarioSpec, SimulationSpec
from rashomon.harness.workloads import WORKLOADS

_PATIENCE = 6  # the number of consecutive failures after which a coarse pass over a program's run is postponed
_THINNED_SHARES = (0.1, 0.3, 0.1, 0.5) * 3  # the fractions of unrelated operations that successive attempts keep
_EXCERPTS_PER_ROUND = 15
_STARTUP_FACTOR = 1.2  # with another seed, the first election may take longer
_SKIPPED_SHARES = (0.8, 0.5, 0.25)  # fractions of the run's duration to remove from its beginning
_MAX_PAUSES_SECONDS = (0.2, 0.5, 1.0, 2.0)  # the limits that are tried for idle periods
_SECONDS_AFTER_LAST_OPERATION = (0.1, 0.5, 2.0)
_SECONDS_BEFORE_FIRST_EVENT = 0.2
_MAX_BEGINNINGS = 24  # `_begin_at_event` skips a run whose events have more distinct times than this
_FAULT_SHARES = (0.1, 0.25, 0.5)  # fractions of its duration to which a fault is shortened
_MIN_FAULT_SECONDS = 0.2  # shorter faults, except crashes, have no effect on real replicas
_PARTITION_MARGIN_SECONDS = 0.02  # around the lost messages that a partition replaces


class Shrinker(ShrinkAttempts):
    """Shrinks one run."""

    def shrink(self, share: float = 1.0) -> None:
        """Repeat the passes until none makes progress or the fraction `share` of the budget is spent. Can be called again."""
        if self.minimal:
            return
        self._share = share
        with suppress(BudgetUsedUp):
            if not self._has_begun and not self._runs_programs:
                self._has_begun = True
                self._skip_liveness_check()
                self._cut_after_finding()
                if not self.kind.is_about_performance:
                    self._remove_groups()
            if self._runs_programs and not (self.kind.is_stall or self.kind.is_about_performance):
                self._shrink_coarsely()
            before = None
            while before != self.smallest:
                before = self.smallest
                for run_pass in self._passes():
                    run_pass()
            self.minimal = not self._is_used_up()

    def perturb(self) -> bool:
        """Remove random operations or faults and shift the others slightly. Return whether the run still has the finding."""
        size = RunSize.from_spec(self.smallest)
        fewer_faults = size.faults * MAX_SMALL_OPERATIONS > size.operations * MAX_SMALL_FAULTS
        changed = perturb(self.smallest, self._rng, fewer_faults)
        try:
            helped = self._try(scenario=changed.scenario, seed=changed.seed)
        except BudgetUsedUp:
            return False
        self.minimal = self.minimal and not helped
        return helped

    def _passes(self) -> Sequence[Callable[[], object]]:
        if self.kind.is_about_performance:  # with fewer replicas or other timeouts, any system could be slow
            return self._end_earlier, self._fewer_operations, self._fewer_faults, self._shorter_faults
        if self._runs_programs:  # few attempts fit into the budget, so the passes that remove the most come first
            return (
                self._cut_after_finding,
                self._guess_operations,
                self._remove_message_types,
                self._fewer_faults,
                self._fewer_operations,
                self._end_earlier,
                self._join_faults,
                self._begin_at_event,
                self._partition_for_messages,
                self._fewer_messages,
                self._simpler_faults,
                self._single_targets,
                self._fewer_replicas,
                self._shorter_pauses,
                self._shorter_faults,
                self._calmer_network,
                self._fewer_processes,
            )
        return (
            self._end_earlier,
            self._fewer_operations,
            self._end_earlier,
            self._fewer_faults,
            self._join_faults,
            self._partition_for_messages,
            self._fewer_messages,
            self._begin_at_event,
            self._fewer_replicas,
            self._fewer_operations,
            self._single_targets,
            self._shorter_faults,
            self._simpler_faults,
            self._calmer_network,
            self._delays_as_messages,
            self._default_options,
            self._default_clients,
            self._shorter_pauses,
            self._fewer_processes,
        )

    # Coarse passes that run only once, while the run is still large and every attempt is slow

    def _shrink_coarsely(self) -> None:
        """Alternate between removals and excerpts, until a program's run is small or no removal is left to try."""
        has_more = True
        while has_more:
            before, has_more = self.smallest, False
            for run_pass, patience in (
                (self._cut_after_finding, _PATIENCE),
                (self._guess_operations, _PATIENCE),
                (self._thin_out_operations, math.inf),
                (self._fewer_operations, _PATIENCE),
                (self._try_excerpts, math.inf),
                (self._fewer_faults, _PATIENCE),
            ):
                if RunSize.from_spec(self.smallest).steps <= MAX_PROGRAM_STEPS:
                    return
                self._patience, self._failures = patience, 0
                try:
                    run_pass()
                except PassPostponed:
                    has_more = True
                finally:
                    self._patience = math.inf
            has_more = has_more or before != self.smallest

    def _thin_out_operations(self) -> None:
        """Try random subsets of the operations that include the proof. Each subset gives the elections another chance."""
        is_read = WORKLOADS[self.smallest.workload.name].is_read
        for share in _THINNED_SHARES:
            if RunSize.from_spec(self.smallest).steps <= MAX_PROGRAM_STEPS:
                return
            needed = self._rng.choice(likely_operations(self._scenario, self._latest_finding.proof, is_read)[:2])
            operations = self._scenario.operations
            kept = [operation for operation in operations if operation in needed or self._rng.random() < share]
            self._try_scenario(operations=kept)

    def _try_excerpts(self) -> None:
        startup_seconds = _STARTUP_FACTOR * self.finding.first_success_ns / 1e9
        for _ in range(_EXCERPTS_PER_ROUND if self._scenario.faults else 0):
            changes = random_excerpt(self.smallest, self._latest_finding, startup_seconds, self._rng)
            steps = RunSize.from_spec(self.smallest).steps
            if steps > max(MAX_PROGRAM_STEPS, RunSize.from_spec(self.smallest.model_copy(update=changes)).steps):
                self._try(**changes)

    def _skip_liveness_check(self) -> None:
        """Try to disable the liveness check at the end of the run, unless the finding is a lack of progress."""
        if not self.kind.is_stall and self.smallest.simulation.liveness_seconds:
            self._try_simulation(liveness_seconds=0.0)

    def _cut_after_finding(self) -> None:
        """Try to remove everything after the last event that proves the finding."""
        time_ns = (self._latest_finding if self._runs_programs else self.finding).time_ns
        if time_ns is None or self.kind.is_stall:
            return
        end = time_ns / 1e9
        if self._runs_programs and end + _SECONDS_AFTER_LAST_OPERATION[0] >= self.smallest.duration_seconds:
            return
        earlier = [operation for operation in self._scenario.operations if operation.at_seconds <= end]
        scenario = self._scenario.model_copy(update={"operations": earlier})
        if self._runs_programs:
            messages = {name: fate for name, fate in scenario.messages.items() if (sent_seconds(name) or 0.0) <= end}
            scenario = scenario.model_copy(update={"messages": messages})
        self._try(scenario=scenario, duration_seconds=round(end + _SECONDS_AFTER_LAST_OPERATION[0], 3))

    def _remove_groups(self) -> None:
        """Try coarse reductions: skip the start of the run, shorten idle periods, and remove whole keys, kinds of
        faults, message types, replicas and client processes.
        """
        self._try_scenario(messages={})
        self._skip_beginning()
        self._shorter_pauses()
        self._more_snapshots()
        operations = self._scenario.operations
        minimize_by_group(operations, lambda operation: operation.key, lambda kept: self._try_scenario(operations=kept))
        self._end_earlier()
        faults = self._scenario.faults
        minimize_by_group(faults, lambda fault: fault.fault, lambda kept: self._try_scenario(faults=kept))
        self._remove_message_types()
        self._partition_for_messages()
        self._fewer_replicas()
        operations = self._scenario.operations
        minimize_by_group(
            operations, lambda operation: operation.process, lambda kept: self._try_scenario(operations=kept)
        )

    def _remove_message_types(self) -> None:
        messages = list(self._scenario.messages.items())
        minimize_by_group(
            messages, lambda message: message_type(message[0]), lambda kept: self._try_scenario(messages=dict(kept))
        )

    def _skip_beginning(self) -> None:
        """Try to remove the first 80%, 50% or 25% of the run."""
        if self.kind.is_stall:
            return
        for share in _SKIPPED_SHARES:
            begin = round(self.smallest.duration_seconds * share, 3)
            duration = round(self.smallest.duration_seconds - begin, 3)
            if duration > 0 and self._try(scenario=start_at(self._scenario, begin), duration_seconds=duration):
                return

    def _more_snapshots(self) -> None:
        """Try to make the protocol take a snapshot after a few operations instead of hundreds."""
        for name in snapshot_options_of(self.smallest):
            for value in SMALL_SIZES:
                if self._try(system=with_option(self.smallest, name, value).system):
                    break

    # Passes that are repeated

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
        swaps = [] if RunSize.from_spec(self.smallest).is_small else list(combinations(self.smallest.replica_names, 2))
        for event_time in sorted(times, reverse=True):
            begin = round(event_time - _SECONDS_BEFORE_FIRST_EVENT, 3)
            if begin <= 0:
                return
            rest, duration = start_at(scenario, begin), round(self.smallest.duration_seconds - begin, 3)
            candidates = (rest, *(swap_replicas(rest, *swap) for swap in swaps))
            if any(self._try(scenario=candidate, duration_seconds=duration) for candidate in candidates):
                return

    def _guess_operations(self) -> None:
        """Try to keep little more than the operations that prove the finding, and to deliver all messages."""
        is_read = WORKLOADS[self.smallest.workload.name].is_read
        for operations in likely_operations(self._scenario, self._latest_finding.proof, is_read):
            if self._try_scenario(operations=operations):
                break
        self._try_scenario(messages={})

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
        faults, begin = self._scenario.faults, max(0.0, round(min(times) - _PARTITION_MARGIN_SECONDS, 3))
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
        for seconds in _SECONDS_AFTER_LAST_OPERATION:
            if last + seconds < self.smallest.duration_seconds and self._try(duration_seconds=round(last + seconds, 3)):
                return

    def _fewer_replicas(self) -> None:
        """Try to remove the highest-numbered replicas, or to remove another replica by first swapping it with the last."""
        names, min_count = self.smallest.replica_names, max(1, self._min_replicas)
        for count in range(min_count, len(names)):
            if self._try_replicas(self._scenario, count):
                return
        for name in names[: -1 if len(names) > min_count else 0]:
            if self._try_replicas(swap_replicas(self._scenario, name, names[-1]), len(names) - 1):
                return

    def _try_replicas(self, scenario: ScenarioSpec, count: int) -> bool:
        scenario = keep_replicas(scenario, self.smallest.replica_names[:count])
        changes = {"replicas": count, "names": self.smallest.names[:count], "scenario": scenario}
        is_unspecific = self.kind.is_stall or (self.kind.is_crash and not self.finding.crash_signature)
        if self._runs_programs and is_unspecific and RunSize.from_spec(self.smallest).steps:
            # A program may not work at all in so small a cluster, which would be a different bug.
            empty = scenario.model_copy(update={"operations": [], "faults": [], "messages": {}})
            if self._reproduce(self.smallest.model_copy(update={**changes, "scenario": empty}), False):
                return False
        return self._try(**changes)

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

    def _delays_as_messages(self) -> None:
        """Try to pin the delay of every message, so that removing one message does not change the delays of later ones."""
        if (
            self.smallest.simulation.jitter_ms
            and not RunSize.from_spec(self.smallest).is_small
            and not self._is_used_up()
        ):
            simulated = simulate(self.smallest, trace=True, interrupt=self._budget.interrupt(self._share))
            fixed = delays_as_messages(self.smallest, simulated)
            if self._try(simulation=fixed.simulation, scenario=fixed.scenario):
                self._remove_message_types()

    def _default_options(self) -> None:
        """Try to reset the protocol's randomized timeouts and sizes to their defaults."""
        for changes in default_timeouts(self.smallest):
            if self._try(**changes):
                break
        for name, default in default_sizes(self.smallest):
            self._try(system=with_option(self.smallest, name, default).system)

    def _default_clients(self) -> None:
        """Try to disable client retries, and to reset the client timeout to its default."""
        for changes in ({"attempts": 1}, {"timeout_seconds": ClientsSpec().timeout_seconds}):
            self._try(clients=self.smallest.clients.model_copy(update=changes))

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
        operations = [
            operation.model_copy(update={"process": numbers[operation.process]})
            for operation in self._scenario.operations
        ]
        clients = self.smallest.clients.model_copy(update={"concurrency": max(1, len(numbers))})
        self._try(clients=clients, scenario=self._scenario.model_copy(update={"operations": operations}))
