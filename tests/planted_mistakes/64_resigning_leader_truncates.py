"""Interleaving: a leader that steps down removes the entries that it has not committed from its log.

A new leader's commit index lags until its no-op is committed. If it steps down before that, it removes entries that its
predecessor committed with its help.
"""

from __future__ import annotations

from rashomon.node.protocols.raft import Raft


class ResigningLeaderTruncates(Raft):
    def _step_down(self, reason: str) -> None:
        was_leading = self.leading
        super()._step_down(reason)
        if was_leading and self.log.last_index > self.applied:
            self._write(self.applied + 1, [])
