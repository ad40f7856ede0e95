"""Messages: a leader takes the answer to a heartbeat as proof that all entries sent before it have arrived, too.

The link may have lost the entries and not the heartbeat. The leader acknowledges what only its own disk has.
"""

from __future__ import annotations

from rashomon.node.machine import Machine
from rashomon.node.protocol import Io, Message
from rashomon.node.protocols.raft import Raft, RaftOptions


class TakesHeartbeatsForEntries(Raft):
    def __init__(self, io: Io, machine: Machine, options: RaftOptions) -> None:
        super().__init__(io, machine, options)
        self.sent_before: dict[str, tuple[int, int]] = {}

    def _begin_round(self) -> None:
        super()._begin_round()
        for peer, progress in self.progress.items():
            self.sent_before[peer] = (self.round, progress.next_index - 1)

    def _on_response(self, sender: str, message: Message) -> None:
        number, last = self.sent_before.get(sender, (0, 0))
        if message["type"] == "alive" and message["round"] == number and self.leading and message["term"] == self.term:
            progress = self.progress[sender]
            if progress.is_matched:
                self._on_appended(sender, progress, last)
        super()._on_response(sender, message)
