"""Interleaving: a replica that is not a member votes without comparing logs, because its own log no longer counts.

The removal may be uncommitted. A candidate that still uses the old configuration counts the vote, and can win without
entries that were committed with the help of the removed replica.
"""

from __future__ import annotations

from rashomon.node.protocols.raft import Raft


class RemovedVoterSkipsLogCheck(Raft):
    def _is_up_to_date(self, last_index: int, last_term: int) -> bool:
        return not self.is_member or super()._is_up_to_date(last_index, last_term)
