"""Interleaving: the leader counts a request for the decision as a yes vote, because only a prepared replica sends it.

A delayed request may concern the previous transaction. The leader then commits a transaction that the replica has not
prepared, and the replica serves stale reads.
"""

from __future__ import annotations

from rashomon.node.protocol import Message
from rashomon.node.protocols.two_phase_commit import TwoPhaseCommit


class AskCountsAsVote(TwoPhaseCommit):
    def on_message(self, sender: str, message: Message) -> None:
        super().on_message(sender, message)
        if message["type"] == "ask" and self.round is not None:
            self.round.votes.add(sender)
            self._decide_if_all_agree()
