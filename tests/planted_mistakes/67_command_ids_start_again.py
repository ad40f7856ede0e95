"""Interleaving: a replica numbers its commands from 1 after every restart, because no command is pending then.

A response to a command from before the restart is taken for the response to a new command with the same number.
"""

from __future__ import annotations

from collections.abc import Sequence

from rashomon.node.protocol import Record
from rashomon.node.protocols.partitioned.protocol import Partitioned


class CommandIdsStartAgain(Partitioned):
    def recover(self, records: Sequence[Record]) -> None:
        super().recover(records)
        self.command_sender.last_number = 0
