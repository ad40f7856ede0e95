"""Interleaving: a read notes this replica's own copy when it begins, as it does with the others' copies when they arrive.

If a newer copy comes meanwhile, the read returns that one, and has made sure only that a quorum has the older one.
"""

from __future__ import annotations

from rashomon.node.protocols.quorum import Quorum, QuorumOperation


class NotesItsOwnCopy(Quorum):
    def _advance(self, task: QuorumOperation) -> None:
        if task.storing is None:
            task.copies.setdefault(self.io.id, self._copy(task.operation["key"]))
            if len(task.copies) < self.read_quorum:
                return
            if task.id is None:
                self._store_newest(task)
            else:
                self._store_new(task, task.id)
            if task.id is not None or len(task.stored_by) < self.write_quorum:
                self._send_task(task)
        if len(task.stored_by) >= self.write_quorum:
            self._finish(task)
