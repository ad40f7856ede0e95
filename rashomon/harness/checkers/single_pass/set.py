"""Keeps the path `single_pass.set:SetChecker` working. The checker is in `models/set/single_pass.py`."""

from __future__ import annotations

from rashomon.harness.checkers.models.set.single_pass import SetChecker

__all__ = ["SetChecker"]
