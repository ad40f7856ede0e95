"""Re-exports `CounterChecker` from `models/counter/single_pass.py`, so that its old import path keeps working."""

from __future__ import annotations

from rashomon.harness.checkers.models.counter.single_pass import CounterChecker

__all__ = ["CounterChecker"]
