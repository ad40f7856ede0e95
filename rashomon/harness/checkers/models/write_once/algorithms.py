"""Decides the history of a write-once register: the fast algorithm, else the generic search."""

from __future__ import annotations

from rashomon.harness.checkers.linearizable.algorithms import FastAlgorithm, ModelAlgorithms
from rashomon.harness.checkers.models.model import Model
from rashomon.harness.checkers.models.write_once.fast import decide, linearize


class WriteOnceAlgorithms(ModelAlgorithms[Model]):
    fast = FastAlgorithm(decide, linearize)
