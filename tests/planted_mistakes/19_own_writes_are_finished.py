"""Interleaving: a read that finds a write of this replica as the newest takes it for finished, and stores it nowhere.

The write may still be on its way. The next read, at another replica, returns an older value.
"""

from __future__ import annotations

from rashomon.node.protocol import replica_number
from rashomon.node.protocols.quorum import Quorum, QuorumOperation


class TrustsItsOwnWrites(Quorum):
    def _store_newest(self, task: QuorumOperation) -> None:
        super()._store_newest(task)
        if task.storing and task.storing.version[1] == replica_number(self.io.id):
            task.stored_by = set(self.io.replicas)
