"""Spreads the cases of a parametrized test over the test tiers."""

from __future__ import annotations

from collections.abc import Iterable

import pytest


def first_is_fast(values: Iterable[object]) -> list[object]:
    """The values for `pytest.mark.parametrize`, with all but the first marked `slow`."""
    first, *others = values
    return [first, *(pytest.param(value, marks=pytest.mark.slow) for value in others)]
