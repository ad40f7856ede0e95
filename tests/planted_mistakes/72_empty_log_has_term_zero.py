"""Interleaving: a log without entries reports 0 as its last term, even if a snapshot has replaced the entries.

Between restoring a snapshot and receiving the next entry, a replica votes for candidates that lack committed entries.
"""

from __future__ import annotations

from rashomon.node.machine import Machine
from rashomon.node.protocol import Io
from rashomon.node.protocols.raft import Raft, RaftOptions
from rashomon.node.protocols.raft_log import RaftLog


class Log(RaftLog):
    @property
    def last_term(self) -> int:
        return self._entries[-1][0] if self._entries else 0


class EmptyLogHasTermZero(Raft):
    def __init__(self, io: Io, machine: Machine, options: RaftOptions) -> None:
        super().__init__(io, machine, options)
        self.log = Log()
