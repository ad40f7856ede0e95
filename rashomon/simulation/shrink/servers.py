"""Shrinks a run of servers in virtual time. An attempt takes seconds, so the first ones remove nearly everything.

The replicas, the network and the system's options stay as they are. With other settings, any system could have other bugs.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence

from rashomon.harness.spec.run import ScenarioOperation
from rashomon.harness.workloads import WORKLOADS
from rashomon.simulation.shrink.ddmin import minimize
from rashomon.simulation.shrink.executables import ExecutableShrinker
from rashomon.simulation.shrink.passes import Pass
from rashomon.simulation.shrink.scenario_edits import as_sent, likely_operations
from rashomon.simulation.shrink.size import MAX_SMALL_OPERATIONS

_MAX_PROOFS = 3
_LATER_READS = 3
_THINNED_SHARES = (0.3, 0.3, 0.5, 0.5, 0.5, 0.7, 0.7, 0.7)


class ServerShrinker(ExecutableShrinker):
    similar_run_seconds = ()  # trying similar runs would take too long
    tests_conversion = False  # the test would take as long as several attempts

    def _shrink_coarsely(self) -> None:
        if len(self._scenario.operations) <= MAX_SMALL_OPERATIONS:
            return
        any(self._try_scenario(operations=operations) for operations in self._guesses())
        while len(self._scenario.operations) > MAX_SMALL_OPERATIONS and any(map(self._try_thinning, _THINNED_SHARES)):
            pass

    def _try_thinning(self, share: float) -> bool:
        """Try to keep the proof and a random share of the other operations. Some bugs need load, such as a snapshot."""
        proving = likely_operations(self.smallest, self._latest_finding.proof)[0]
        needed = set(map(id, self._with_context(proving)))
        operations = self._scenario.operations
        return self._try_scenario(
            operations=[operation for operation in operations if id(operation) in needed or self._rng.random() < share]
        )

    def _guesses(self) -> Iterator[list[ScenarioOperation]]:
        """Yield selections of the operations that may suffice for the finding, beginning with the boldest.

        Removing operations shifts the servers' timers, so the proofs whose operations are furthest apart come first.
        """
        proofs = sorted([self._latest_finding.proof, *self._latest_finding.other_proofs], key=_span_ns, reverse=True)
        selections = [likely_operations(self.smallest, proof) for proof in proofs[:_MAX_PROOFS]]
        for proving, *_ in selections:
            yield self._with_context(proving)
        yield self._with_context(selections[0][2])  # all operations on the keys of a proof

    def _with_context(self, kept: Sequence[ScenarioOperation]) -> list[ScenarioOperation]:
        """Add the operations that a finding usually needs although they are no part of its proof.

        These are the next reads of the same keys, which distinguish a lost write from a stale read, and the first operation of
        each process. It opens the process's connection, perhaps to a leader that is later replaced.
        """
        operations = self._scenario.operations_by_time()
        keys = {operation.key for operation in kept}
        last_seconds = max((operation.at_seconds for operation in kept), default=0.0)
        is_read = WORKLOADS[self.smallest.workload.name].is_read
        later_reads = [
            operation
            for operation in operations
            if operation.key in keys and operation.at_seconds >= last_seconds and is_read(as_sent(operation))
        ]
        first_by_process = {operation.process: operation for operation in reversed(operations)}
        openers = [first_by_process[operation.process] for operation in kept]
        chosen = set(map(id, (*kept, *later_reads[:_LATER_READS], *openers)))
        return [operation for operation in operations if id(operation) in chosen]

    def _fewer_operations(self) -> None:
        needs_operation = not (self.kind.is_crash or self.kind.is_stall)
        minimize(
            self._scenario.operations,
            lambda kept: (bool(kept) or not needs_operation) and self._try_scenario(operations=kept),
        )

    def _passes(self) -> Sequence[Pass]:
        return (
            self._cut_after_finding,
            self._fewer_faults,
            self._fewer_operations,
            self._end_earlier,
            self._fewer_processes,
            self._simpler_faults,
            self._single_targets,
            self._shorter_pauses,
            self._shorter_faults,
        )


def _span_ns(proof: Sequence[tuple[int, int]]) -> int:
    """Return the time between the last two operations of a proof."""
    times = sorted(time_ns for _, time_ns in proof)[-2:]
    return times[-1] - times[0] if times else 0
