"""Interleaving: a leader that is removing itself still counts its own log toward the commit quorum.

Until the leader steps down, it acknowledges entries that only a minority of the new members has.
"""

from __future__ import annotations

from rashomon.node.protocols.raft import Raft


class LeavingLeaderCountsItself(Raft):
    def _commit(self) -> None:
        matches = [self.log.last_index, *(progress.match_index for progress in self.voters)]
        index = sorted(matches, reverse=True)[self.quorum - 1]
        if index > self.applied and self._may_commit(index):
            self._apply_to(index)
