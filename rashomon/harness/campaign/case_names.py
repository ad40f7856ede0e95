"""Derives names from the name of a case, such as `raft, register, kill, seed 7`."""

from __future__ import annotations

import re

SHRUNK = " shrunk"
"""The suffix that `rashomon shrink` adds to the name of a case."""


def without_seed(name: str) -> str:
    """Return the name of a case without its seed suffix, such as `, seed 7`."""
    return re.sub(r", seed \d+", "", name)
