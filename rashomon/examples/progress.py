"""Says what `init` is waiting for, also without a terminal."""

from __future__ import annotations

import threading
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass

from rashomon.harness.clusters.waiting import WaitNotices

_POLL_SECONDS = 0.5


@dataclass
class Progress:
    activity: str = "starting the cluster"

    def begin(self, activity: str) -> None:
        self.activity = activity

    @contextmanager
    def shown(self) -> Iterator[None]:
        """Within the block, print the current activity at intervals. A thread does so, because any call may take long."""
        notices = WaitNotices()
        has_ended = threading.Event()

        def show() -> None:
            while not has_ended.wait(_POLL_SECONDS):
                notices.report(lambda: self.activity)

        thread = threading.Thread(target=show, name="progress", daemon=True)
        thread.start()
        try:
            yield
        finally:
            has_ended.set()
            thread.join()
