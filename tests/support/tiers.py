"""Helpers for the test tiers, which CONTRIBUTING.md and tests/README.md describe."""

from __future__ import annotations

import re
from collections.abc import Iterable
from pathlib import Path

import pytest


def first_is_fast(values: Iterable[object]) -> list[object]:
    """The values for `pytest.mark.parametrize`, with all but the first marked `slow`. A tuple has several arguments."""
    first, *others = values
    rows = (value if isinstance(value, tuple) else (value,) for value in others)
    return [first, *(pytest.param(*row, marks=pytest.mark.slow) for row in rows)]


def has_only_slow_tests(file: Path) -> bool:
    """Whether `pytestmark` puts a whole test module into a later tier."""
    source = file.read_text("utf-8")
    return re.search(r"^pytestmark = .*mark\.(slow|long|docker|lint)\b", source, re.MULTILINE) is not None
