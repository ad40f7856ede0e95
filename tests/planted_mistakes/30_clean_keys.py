"""Interleaving: the primary answers a read at once, unless its key has an unacknowledged update. It keeps a set of such keys.

The acknowledgement of the first of two updates removes the key, and a read shows the second one, which may be lost.
"""

from __future__ import annotations

from rashomon.node.machine import Machine
from rashomon.node.protocol import Io, Outcome, Request
from rashomon.node.protocols.primary_backup import PrimaryBackup, PrimaryBackupOptions


class KeepsDirtyKeys(PrimaryBackup):
    def __init__(self, io: Io, machine: Machine, options: PrimaryBackupOptions) -> None:
        super().__init__(io, machine, options)
        self.dirty: set[str] = set()
        self.key_of: dict[int, str] = {}
        """By number of an unacknowledged update."""

    def on_request(self, request: Request) -> None:
        is_query, key = request.operation["f"] in self.machine.queries, request.operation["key"]
        if is_query and self.role == "primary" and key not in self.dirty:
            self.io.reply(request, Outcome.ok(self.machine.execute(request.operation).result))
            return
        if not is_query:
            self.dirty.add(key)
            self.key_of[self.applied + 1] = key
        super().on_request(request)

    def _reply_to_acknowledged(self) -> None:
        for number in [number for number in self.key_of if number <= self._acknowledged()]:
            self.dirty.discard(self.key_of.pop(number))
        super()._reply_to_acknowledged()
