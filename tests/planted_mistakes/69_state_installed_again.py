"""Interleaving: a backup in a primary-backup group installs every state transfer from its view's primary.

A delayed copy of the transfer undoes entries that the backup has acknowledged since. These entries are lost if the
backup becomes the primary.
"""

from __future__ import annotations

from rashomon.node.protocol import Message, Protocol
from rashomon.node.protocols.partitioned.named_primary import NamedPrimary
from rashomon.node.protocols.partitioned.protocol import Partitioned, PartitionedOptions


class Member(NamedPrimary):
    def on_message(self, sender: str, message: Message) -> None:
        if message["type"] == "state" and message["view"] == self.number and not self.led:
            self.index = -1  # the transferred state replaces the whole log
        super().on_message(sender, message)


class MemberOptions(PartitionedOptions):
    def protocol_class_of(self, group: str) -> type[Protocol]:
        protocol = super().protocol_class_of(group)
        return Member if protocol is NamedPrimary else protocol


class StateInstalledAgain(Partitioned):
    Options = MemberOptions
