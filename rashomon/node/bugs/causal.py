"""Seeded bugs for causal replication."""

from __future__ import annotations

from rashomon.node.bugs import Bug
from rashomon.node.protocol import replica_number
from rashomon.node.protocols.causal import Causal, Update, Vector, Version


class IgnoresCauses(Bug, Causal):
    mistake = "A replica applies an update before the update's causal dependencies have arrived."
    rule = "An update may become visible only after every update that its writer had seen."
    shows_under = ("partition", "latency")

    def _causes_are_here(self, update: Update) -> bool:
        return True


class ForgetsWhatWasRead(Bug, Causal):
    mistake = (
        "An update's dependencies include only the same replica's earlier updates, and not the values read at that "
        "replica."
    )
    rule = "A write causally depends on everything that the client read before it."
    shows_under = ("partition", "latency")

    def _dependencies(self) -> Vector:
        return {**dict.fromkeys(self.vector, 0), self.io.id: self.vector[self.io.id]}


class SkipsUpdates(Bug, Causal):
    mistake = "A replica applies updates as they arrive, and does not notice when an update in between is missing."
    rule = "Each writer's updates must be applied in sequence, without gaps."
    shows_under = ("partition", "message-loss", "reorder")

    def _is_next(self, update: Update) -> bool:
        return update.number > self.vector[update.writer]


class LastToArriveWins(Bug, Causal):
    mistake = "When two writes to a key conflict, a replica keeps the write that arrives last."
    rule = "All replicas must resolve concurrent writes in the same way, by comparing their versions."

    def _wins(self, version: Version, held: Version) -> bool:
        return True


class CountsOnlyItsOwn(Bug, Causal):
    mistake = "The counter in a version counts only the writer's own updates, instead of all updates that the writer has seen."
    rule = (
        "A write must have a higher version than every write that it depends on. Otherwise it loses to the value "
        "that it should replace."
    )

    def _new_version(self, key: str) -> Version:
        return self.vector[self.io.id] + 1, replica_number(self.io.id)
