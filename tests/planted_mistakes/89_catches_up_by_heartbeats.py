"""Interleaving: a candidate takes the progress of its peers from their heartbeats instead of their promises.

A slot that a peer applied after its last heartbeat is no longer among the accepted decrees in its promise. A candidate
that missed the slot proposes another decree for it.
"""

from __future__ import annotations

from rashomon.node.protocol import Message
from rashomon.node.protocols.multi_paxos import MultiPaxos


class CatchesUpByHeartbeats(MultiPaxos):
    def _on_promise(self, sender: str, message: Message) -> None:
        if peer := self.peer_states.get(sender):
            message = {**message, "applied": peer.applied}
        super()._on_promise(sender, message)
