"""Lowers the size thresholds of the isolation checker, so that small histories take the code paths of large ones."""

from __future__ import annotations

import random

import pytest

from rashomon.checking.checkers.isolation import level_checker, orders, search, versions, visibility

_LOWERED = (
    (level_checker, "_FEW_PAIRS", -1),
    (level_checker, "_MANY_PAIRS", -1),
    (orders, "_CONFLICTS_PER_CHECK", 1),
    (search, "_MAX_NODES_TO_SETTLE", -1),  # the solver finds all orders
    (search, "_BATCH_NODES", 2),
    (search, "_WINDOW_NODES", 4),
    (versions, "_MAX_DIRECT_EDGES", 0),
    (visibility, "_BLOCK_SIZE", 2),
)


def randomize_thresholds(monkeypatch: pytest.MonkeyPatch, rng: random.Random, scale: int = 1) -> list[str]:
    """Lower about half of the thresholds to `scale` times a tiny value, restore the others, and return the lowered names."""
    monkeypatch.undo()
    chosen = [threshold for threshold in _LOWERED if rng.random() < 0.5]
    for module, name, value in chosen:
        monkeypatch.setattr(module, name, value * scale)
    return [name for _, name, _ in chosen]
