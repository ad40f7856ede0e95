"""A state machine for the workload `kafka`, so that the stores of `broken_stores.py` can run it."""

from __future__ import annotations

import copy

from rashomon.node.machine import Executed, Machine
from rashomon.simulation.workloads.kafka import KafkaWorkload


class KafkaMachine(Machine):
    """Logs whose offsets have gaps, and whose polls return at most five messages of each. It ignores commits."""

    name = "kafka"
    functions = dict.fromkeys(KafkaWorkload.client_functions, "as in the model")
    queries = frozenset(functions) - {"send"}

    def __init__(self):
        self.pairs_by_key = {}

    def problem(self, operation):
        return None

    def execute(self, operation):
        f, key, value = operation["f"], operation["key"], operation["value"]
        pairs = self.pairs_by_key.get(key, [])
        if f == "send":
            offset = 1000 + 2 * len(pairs)
            return Executed(offset, [key, [offset, value]])
        if f == "poll":
            return Executed({name: self._pairs_from(name, start) for name, start in value.items()}, None)
        return Executed(list(pairs) if f == "poll_all" else {}, None)

    def _pairs_from(self, key, start):
        return [pair for pair in self.pairs_by_key.get(key, []) if pair[0] >= start][:5]

    def apply_effect(self, effect):
        if effect is not None:
            key, pair = effect
            self.pairs_by_key.setdefault(key, []).append(list(pair))

    def snapshot(self):
        return copy.deepcopy(self.pairs_by_key)

    def restore(self, snapshot):
        self.pairs_by_key = copy.deepcopy(snapshot or {})


class KafkaOnMachine(KafkaWorkload):
    machine = f"{__name__}:KafkaMachine"
