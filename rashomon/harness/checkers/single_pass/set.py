"""Re-exports `SetChecker` from `models/set/single_pass.py`, so that its old import path keeps working."""

from __future__ import annotations

from rashomon.harness.checkers.models.set.single_pass import SetChecker

__all__ = ["SetChecker"]
