"""Interleaving: a replica that applies a membership change discards the decrees that it has accepted for later slots.

The replica assumes that these decrees were proposed to the old members. If it learns of the change late, it has already
acknowledged decrees as one of the new members, and a chosen decree can be lost.
"""

from __future__ import annotations

from typing import Any

from rashomon.node.protocols.multi_paxos import MultiPaxos


class NewMembersClearAcceptances(MultiPaxos):
    def _apply(self, command: list[Any]) -> None:
        members = self.members
        super()._apply(command)
        if self.members != members:
            self.accepted = {slot: accepted for slot, accepted in self.accepted.items() if slot in self.chosen}
