"""Checks the history of a write-once register with the fast algorithm, and falls back to the generic search."""

from __future__ import annotations

from rashomon.harness.checkers.linearizable.algorithms import FastAlgorithm, ModelAlgorithms
from rashomon.harness.checkers.models.model import Model
from rashomon.harness.checkers.models.write_once.fast import decide, linearize


class WriteOnceAlgorithms(ModelAlgorithms[Model]):
    fast = FastAlgorithm(decide, linearize)
