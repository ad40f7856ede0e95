"""Interleaving: a leader that has removed itself fails its pending requests, so that the clients try the next leader.

The entries of these requests may have reached the remaining members, which commit them later.
"""

from __future__ import annotations

from rashomon.node.protocols.raft import Raft


class RemovedLeaderFailsRequests(Raft):
    def _step_down(self, reason: str) -> None:
        was_removed = self.leading and not self.is_member
        super()._step_down(reason)
        if was_removed:
            for request_id in list(self.pending):
                self.pending.fail(request_id, "this replica has left the cluster")
