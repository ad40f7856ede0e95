"""Re-exports `QueueChecker` from `models/queue/single_pass.py`, so that its old import path keeps working."""

from __future__ import annotations

from rashomon.harness.checkers.models.queue.single_pass import QueueChecker

__all__ = ["QueueChecker"]
