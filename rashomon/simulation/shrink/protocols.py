"""Shrinks a run of a `Protocol` class. An attempt takes milliseconds, so even the protocol's options are simplified."""

from __future__ import annotations

from collections.abc import Sequence

from rashomon.harness.spec.run import ClientsSpec
from rashomon.simulation.shrink.passes import END_OF_ORIGINAL_RUN, Pass, Shrinker
from rashomon.simulation.shrink.scenario_edits import default_sizes, default_timeouts, minimize_by_group, start_at
from rashomon.simulation.shrink.to_scenario import delays_as_messages
from rashomon.simulation.shrink.variations import SMALL_SIZES, snapshot_options_of, with_option
from rashomon.simulation.simulator.run import simulate
from rashomon.simulation.updated import updated

_SKIPPED_SHARES = (0.8, 0.5, 0.25)  # fractions of the run's duration to remove from its beginning


class ProtocolShrinker(Shrinker):
    original_run_share = END_OF_ORIGINAL_RUN
    final_run_share = 0.0
    similar_run_seconds = (1.6, 2.5, 4.0)

    _has_begun = False

    def _begin(self) -> None:
        if self._has_begun:
            return
        self._has_begun = True
        self._skip_liveness_check()
        if self.finding.time_ns is not None and not self.kind.is_stall:
            self._try_ending_at(self.finding.time_ns / 1e9)
        if not self.kind.is_about_performance:
            self._remove_groups()

    def _passes(self) -> Sequence[Pass]:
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

    def _skip_liveness_check(self) -> None:
        """Try to disable the liveness check at the end of the run, unless the finding is a lack of progress."""
        if not self.kind.is_stall and self.smallest.simulation.liveness_seconds:
            self._try_simulation(liveness_seconds=0.0)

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

    def _delays_as_messages(self) -> None:
        """Try to pin the delay of every message, so that removing one message does not change the delays of later ones."""
        if self.smallest.simulation.jitter_ms and not self.size.is_small and not self._is_used_up():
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
            self._try(clients=updated(self.smallest.clients, **changes))
