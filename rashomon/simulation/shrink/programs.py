"""Shrinks a run of a program that speaks Maelstrom's protocol. The passes that remove the most come first."""

from __future__ import annotations

import math
from collections.abc import Sequence

from rashomon.harness.spec.run import ScenarioSpec
from rashomon.simulation.shrink.executables import ExecutableShrinker, PassPostponed
from rashomon.simulation.shrink.passes import Pass
from rashomon.simulation.shrink.plans import similar_planned_runs
from rashomon.simulation.shrink.scenario_edits import likely_operations
from rashomon.simulation.shrink.size import MAX_PROGRAM_STEPS, RunSize
from rashomon.simulation.shrink.variations import random_excerpt
from rashomon.simulation.updated import updated

_PATIENCE = 6  # the number of consecutive failures after which a coarse pass over a program's run is postponed
_THINNED_SHARES = (0.1, 0.3, 0.1, 0.5) * 3  # the fractions of unrelated operations that successive attempts keep
_EXCERPTS_PER_ROUND = 15
_STARTUP_FACTOR = 1.2  # with another seed, the first election may take longer


class ProgramShrinker(ExecutableShrinker):
    similar_run_seconds = (2.5, 5.0, 10.0)  # programs have unknown timeouts, and start without a leader

    @staticmethod
    def is_small_enough(size: RunSize) -> bool:
        return size.steps <= MAX_PROGRAM_STEPS

    planned_runs = staticmethod(similar_planned_runs)

    def _passes(self) -> Sequence[Pass]:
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

    def _shrink_coarsely(self) -> None:
        """Alternate between removals and excerpts, until a program's run is small or no removal is left to try."""
        has_more = True
        while has_more:
            before = self.smallest
            has_more = False
            for run_pass, patience in (
                (self._cut_after_finding, _PATIENCE),
                (self._guess_operations, _PATIENCE),
                (self._thin_out_operations, math.inf),
                (self._fewer_operations, _PATIENCE),
                (self._try_excerpts, math.inf),
                (self._fewer_faults, _PATIENCE),
            ):
                if self.size.steps <= MAX_PROGRAM_STEPS:
                    return
                self._patience = patience
                self._failures = 0
                try:
                    run_pass()
                except PassPostponed:
                    has_more = True
                finally:
                    self._patience = math.inf
            has_more = has_more or before != self.smallest

    def _thin_out_operations(self) -> None:
        """Try random subsets of the operations that include the proof. Each subset gives the elections another chance."""

        for share in _THINNED_SHARES:
            if self.size.steps <= MAX_PROGRAM_STEPS:
                return
            needed = self._rng.choice(likely_operations(self.smallest, self._latest_finding.proof)[:2])
            operations = self._scenario.operations
            kept = [operation for operation in operations if operation in needed or self._rng.random() < share]
            self._try_scenario(operations=kept)

    def _try_excerpts(self) -> None:
        startup_seconds = _STARTUP_FACTOR * self.finding.first_success_ns / 1e9
        for _ in range(_EXCERPTS_PER_ROUND if self._scenario.faults else 0):
            changes = random_excerpt(self.smallest, self._latest_finding, startup_seconds, self._rng)
            steps = self.size.steps
            if steps > max(MAX_PROGRAM_STEPS, RunSize.from_spec(updated(self.smallest, **changes)).steps):
                self._try(**changes)

    def _guess_operations(self) -> None:
        """Try to keep little more than the operations that prove the finding, and to deliver all messages."""

        for operations in likely_operations(self.smallest, self._latest_finding.proof):
            if self._try_scenario(operations=operations):
                break
        self._try_scenario(messages={})

    def _try_replicas(self, scenario: ScenarioSpec, count: int) -> bool:
        is_unspecific = self.kind.is_stall or (self.kind.is_crash and not self.finding.crash_signature)
        if is_unspecific and self.size.steps:
            # A program may not work at all in so small a cluster, which would be a different bug.
            empty = updated(scenario, operations=[], faults=[], messages={})
            if self._reproduce(updated(self.smallest, **self._changes_for_replicas(empty, count)), False):
                return False
        return super()._try_replicas(scenario, count)
