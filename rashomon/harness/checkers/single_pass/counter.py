"""Keeps the path `single_pass.counter:CounterChecker` working. The checker is in `models/counter/single_pass.py`."""

from __future__ import annotations

from rashomon.harness.checkers.models.counter.single_pass import CounterChecker

__all__ = ["CounterChecker"]
