"""The `g-counter` and `pn-counter` workloads, which test an eventually consistent counter."""

from __future__ import annotations

from typing import ClassVar

from rashomon.faults.randomness import shared_rng_for
from rashomon.harness.workloads.eventual import EventualWorkload
from rashomon.node.machine import Operation

_READ_WEIGHT = 10
"""The weight of reads. Each possible delta has the weight 1."""


class PnCounter(EventualWorkload):
    """Clients add deltas from -5 to 4 to one eventually consistent counter, and read it. Half of the operations are reads.

    Reads may be stale. After the quiet period, every replica must return the sum of all acknowledged deltas, plus any of the
    deltas whose outcome is unknown. This workload finds deltas that are lost or applied twice. The client of an external system
    needs the methods `add(key, delta)` and `read(key)`.
    """

    name = "pn-counter"
    summary = "Clients increment and decrement a counter, which must eventually be correct on all replicas."
    key = "c"
    client_functions = ("add", "read")
    model = "eventual-counter"
    checkers = ("eventual-counter", "availability", "faults")
    deltas: ClassVar[range] = range(-5, 5)

    def plan(self, process: int, number: int) -> Operation:
        choice = shared_rng_for(self.seed, process, number).randrange(len(self.deltas) + _READ_WEIGHT)
        if choice >= len(self.deltas):
            return self.final_operation()
        return {"f": "add", "key": self.key, "value": self.deltas[choice]}


class GrowOnlyCounter(PnCounter):
    """Like `pn-counter`, but without the negative deltas. Deltas are 0 to 4, and two thirds of the operations are reads."""

    name = "g-counter"
    summary = "Clients increment a counter, which must eventually be correct on all replicas."
    deltas = range(5)
