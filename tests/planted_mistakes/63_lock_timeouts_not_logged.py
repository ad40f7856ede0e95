"""Interleaving: a leader rejects a transaction after a lock timeout without logging the rejection.

The transaction has changed nothing so far. However, a delayed copy of the command is executed once the lock is free,
although the client was told that the transaction failed.
"""

from __future__ import annotations

from typing import Any

from rashomon.node.machine import Machine
from rashomon.node.protocol import Io
from rashomon.node.protocols.partitioned.commands import Command, Commands
from rashomon.node.protocols.partitioned.placement import MAP
from rashomon.node.protocols.partitioned.protocol import Partitioned, PartitionedOptions


class UnloggedRejections(Commands):
    def _submit(self, command: Command, f: str, value: Any) -> None:
        if f == "refuse":
            self._respond(command, ["fail", value["reason"]])
        else:
            super()._submit(command, f, value)


class LockTimeoutsNotLogged(Partitioned):
    def __init__(self, io: Io, machine: Machine, options: PartitionedOptions) -> None:
        super().__init__(io, machine, options)
        for name, group in self.groups.items():
            if name != MAP:
                self.commands[name] = UnloggedRejections(io, group, options.lock_seconds, self.deliver)
