"""Says what `init` is waiting for, also without a terminal."""

from __future__ import annotations

from contextlib import AbstractContextManager
from dataclasses import dataclass

from rashomon.faults.parallel import periodically
from rashomon.harness.clusters.waiting import WaitNotices

_POLL_SECONDS = 0.5


@dataclass
class Progress:
    activity: str = "starting the cluster"

    def begin(self, activity: str) -> None:
        self.activity = activity

    def shown(self) -> AbstractContextManager[None]:
        """Within the block, print the current activity at intervals. A thread does so, because any call may take long."""
        notices = WaitNotices()
        return periodically(lambda: notices.report(lambda: self.activity), _POLL_SECONDS, "progress")
