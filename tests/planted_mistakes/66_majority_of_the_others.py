"""Simple: a membership change recomputes the quorum size from the other members, and leaves out the replica itself.

The result is correct for an odd number of members. With four members, each half of the cluster can elect a leader and
commit entries.
"""

from __future__ import annotations

from rashomon.node.protocols.raft import Raft


class MajorityOfTheOthers(Raft):
    def _count_members(self) -> None:
        super()._count_members()
        self.quorum = len(self.others) // 2 + 1
