"""Messages: a write that was numbered before is acknowledged at once when it comes again.

It was written to this replica's disk then, but perhaps to no other.
"""

from __future__ import annotations

from rashomon.node.machine import Operation
from rashomon.node.protocols.pending import RequestId
from rashomon.node.protocols.quorum import Quorum, QuorumOperation


class AcknowledgesRepetitions(Quorum):
    def _write(self, id: RequestId, operation: Operation) -> QuorumOperation | None:
        task = super()._write(id, operation)
        if task and task.storing and len(task.stored_by) == 1:
            task.stored_by = set(self.io.replicas)
        return task
