"""Re-exports `LockChecker` from `models/lock/single_pass.py`, so that its old import path keeps working."""

from __future__ import annotations

from rashomon.harness.checkers.models.lock.single_pass import LockChecker

__all__ = ["LockChecker"]
