"""Keeps the path `single_pass.lock:LockChecker` working. The checker is in `models/lock/single_pass.py`."""

from __future__ import annotations

from rashomon.harness.checkers.models.lock.single_pass import LockChecker

__all__ = ["LockChecker"]
