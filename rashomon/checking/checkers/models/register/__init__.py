"""The model `register`, with its algorithms and explanations."""

from __future__ import annotations

from rashomon.checking.checkers.models.register.model import OneValue, Register, compare_and_set

__all__ = ["OneValue", "Register", "compare_and_set"]
