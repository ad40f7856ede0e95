"""Explains the violations of a stack. Most of the code is shared with the queue, in `models/queue/explain.py`."""

from __future__ import annotations

from msgspec.structs import replace

from rashomon.harness.checkers.models.queue.explain import QueueExplainer
from rashomon.harness.history.operations import HistoryOperation


class StackExplainer(QueueExplainer):
    write_function = "push"

    def weaken(self, failing: HistoryOperation, after_end: int) -> HistoryOperation:
        if failing.result is None:
            return super().weaken(failing, after_end)
        # Keep the result and move the return to the end of the history. A stack is faster to check if the popped value
        # is known.
        return replace(failing, ended=after_end)
