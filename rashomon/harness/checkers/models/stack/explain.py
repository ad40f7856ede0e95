"""Explains the violations of a stack. The sentences are shared with the queue, in `models/queue/explain.py`."""

from __future__ import annotations

from msgspec.structs import replace

from rashomon.harness.checkers.models.queue.explain import QueueExplainer
from rashomon.harness.history.operations import HistoryOperation


class StackExplainer(QueueExplainer):
    write_function = "push"

    def weaken(self, failing: HistoryOperation, after_end: int) -> HistoryOperation:
        if failing.result is None:
            return super().weaken(failing, after_end)
        # It may return at the end. A stack is checked faster if it is known what was popped.
        return replace(failing, ended=after_end)
