"""Checks the history of a lock with the fast algorithm, and falls back to the generic search."""

from __future__ import annotations

from rashomon.harness.checkers.linearizable.algorithms import FastAlgorithm, ModelAlgorithms
from rashomon.harness.checkers.models.lock.fast import decide, linearize
from rashomon.harness.checkers.models.model import Model


class LockAlgorithms(ModelAlgorithms[Model]):
    fast = FastAlgorithm(decide, linearize)
