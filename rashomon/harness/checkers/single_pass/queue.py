"""Keeps the path `single_pass.queue:QueueChecker` working. The checker is in `models/queue/single_pass.py`."""

from __future__ import annotations

from rashomon.harness.checkers.models.queue.single_pass import QueueChecker

__all__ = ["QueueChecker"]
