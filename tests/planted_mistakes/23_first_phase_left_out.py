"""Interleaving: a replica that wrote a key last, as far as it knows, gives the next write its version without asking.

Another replica may have written since. Then the acknowledged write has the lower version, and is lost.
"""

from __future__ import annotations

from rashomon.node.protocol import replica_number
from rashomon.node.protocols.quorum import Quorum, QuorumOperation


class LeavesOutTheFirstPhase(Quorum):
    def _advance(self, task: QuorumOperation) -> None:
        copy = self._copy(task.operation["key"])
        if task.id is not None and task.storing is None and copy.version[1] == replica_number(self.io.id):
            task.copies[self.io.id] = copy
            self._store_new(task, task.id)
            self._send_task(task)
        super()._advance(task)
