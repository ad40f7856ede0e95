"""Interleaving: a backup starts an election before its own grant expires, and relies on the voters to protect the
lease.

The candidate's own vote counts too. If the other voters lost contact with the primary earlier, the candidate wins while
the primary still serves reads under the candidate's grant.
"""

from __future__ import annotations

from rashomon.node.protocols.leased_primary import LeasedPrimary
from rashomon.node.protocols.raft import Raft


class IgnoresOwnGrant(LeasedPrimary):
    def _start_pre_vote(self) -> None:
        self.misses_primary = True
        Raft._start_pre_vote(self)
