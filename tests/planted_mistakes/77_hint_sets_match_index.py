"""Interleaving: a leader assumes that a follower's log matches up to the retry hint in a rejection.

A follower with a short log hints at the end of that log, which may hold uncommitted entries of an earlier term. The
next heartbeat makes the follower apply those entries.
"""

from __future__ import annotations

from rashomon.node.protocol import Message
from rashomon.node.protocols.raft import Raft


class HintSetsMatchIndex(Raft):
    def _on_response(self, sender: str, message: Message) -> None:
        super()._on_response(sender, message)
        progress = self.progress.get(sender)
        if progress and message["type"] == "refused" and message["term"] == self.term:
            progress.match_index = max(progress.match_index, message["hint"] - 1)
