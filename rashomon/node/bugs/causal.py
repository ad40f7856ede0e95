"""Seeded bugs for causal replication."""

from __future__ import annotations

from rashomon.node.bugs import Bug
from rashomon.node.protocol import replica_number
from rashomon.node.protocols.causal import Causal, Update


class IgnoresCauses(Bug, Causal):
    mistake = "A replica installs an update although it lacks another update that this one depends on."
    rule = "An update becomes visible after everything that its writer had seen."
    shows_under = ("partition", "latency")

    def _causes_are_here(self, update: Update) -> bool:
        return True


class ForgetsWhatWasRead(Bug, Causal):
    mistake = "An update depends only on the earlier updates of its writer, and not on what was read there."
    rule = "What a client has read before it writes is a cause of what it writes."
    shows_under = ("partition", "latency")

    def _dependencies(self) -> dict[str, int]:
        return {**dict.fromkeys(self.vector, 0), self.io.id: self.vector[self.io.id]}


class SkipsUpdates(Bug, Causal):
    mistake = "A replica installs the updates that reach it, and never notices that one between them is missing."
    rule = "Updates of one writer are installed in the order of their numbers, without a gap."
    shows_under = ("partition", "message-loss", "reorder")

    def _is_next(self, update: Update) -> bool:
        return update.number > self.vector[update.writer]


class LastToArriveWins(Bug, Causal):
    mistake = "Of two writes of one key a replica keeps the one that reaches it last."
    rule = "Of two writes that don't know of each other all replicas choose the same one, by their versions."
    shows_under = ()

    def _wins(self, version: tuple[int, int], held: tuple[int, int]) -> bool:
        return True


class CountsOnlyItsOwn(Bug, Causal):
    mistake = "The counter in a version counts the writer's own updates, and not all that it has seen."
    rule = "A write has a higher version than all of its causes. Otherwise it loses against the value that it replaces."
    shows_under = ()

    def _new_version(self, key: str) -> tuple[int, int]:
        return self.vector[self.io.id] + 1, replica_number(self.io.id)
