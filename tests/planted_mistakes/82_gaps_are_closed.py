"""Interleaving: a new leader proposes the inherited decrees in consecutive slots instead of filling gaps with no-ops.

A decree after a gap may already be chosen in its original slot. The new leader reuses that slot for another decree.
"""

from __future__ import annotations

from collections.abc import Iterable

from rashomon.node.protocol import Message
from rashomon.node.protocols.multi_paxos import Decree, MultiPaxos


class ClosesGaps(MultiPaxos):
    def _decrees_to_propose(self, promises: Iterable[Message]) -> list[tuple[int, Decree]]:
        promises = list(promises)
        occupied = {slot for promise in promises for slot, _, _ in promise["accepted"]} | self.chosen.keys()
        decrees = [decree for slot, decree in super()._decrees_to_propose(promises) if slot in occupied]
        return list(enumerate(decrees, self.applied + 1))
