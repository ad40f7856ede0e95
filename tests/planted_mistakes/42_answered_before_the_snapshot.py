"""Snapshots: a replica that is sent a snapshot first answers the clients whose entries it replaces, and then installs it.

The client table of the snapshot would tell which of these requests were executed. The old one says that none was.
"""

from __future__ import annotations

from rashomon.node.protocol import Message
from rashomon.node.protocols.raft import ANOTHER_ENTRY, Raft


class AnswersBeforeTheSnapshot(Raft):
    def _on_snapshot(self, sender: str, message: Message) -> None:
        self.pending.reply_to_committed_up_to(message["index"], ANOTHER_ENTRY)
        super()._on_snapshot(sender, message)
