"""Fake run functions for testing explorations. Their result depends only on the seed, and nothing is simulated.

They are in a separate module because worker processes import them.
"""

from __future__ import annotations

import os
import random
import threading
import time
from collections.abc import Callable
from concurrent.futures import Future, ThreadPoolExecutor
from dataclasses import replace
from typing import Any

from rashomon.harness.spec.run import RunSpec
from rashomon.simulation.explore.coverage import Coverage
from rashomon.simulation.explore.simulate_and_check import ExploredRun, FindingKind, RunFinding

STALE = FindingKind("linearizable", "stale read")
LOST = FindingKind("linearizable", "lost write")
NEVER = threading.Event()
"""An interrupt that doesn't come."""


class ShuffledExecutor(ThreadPoolExecutor):
    """Carries out calls one after the other, in random order."""

    def __init__(self, seed: int = 0) -> None:
        super().__init__(max_workers=1)
        self._calls: list[tuple[Future[Any], Callable[[], Any]]] = []
        self._rng = random.Random(seed)

    def submit(self, fn: Callable[..., Any], /, *args: Any, **kwargs: Any) -> Future[Any]:
        future: Future[Any] = Future()
        self._calls.append((future, lambda: fn(*args, **kwargs)))
        super().submit(self._carry_out_one)
        return future

    def _carry_out_one(self) -> None:
        future, call = self._calls.pop(self._rng.randrange(len(self._calls)))
        try:
            future.set_result(call())
        except Exception as error:
            future.set_exception(error)


def no_finding(case: RunSpec, seed: int) -> ExploredRun:
    return _result()


def stale_from_12_on(case: RunSpec, seed: int) -> ExploredRun:
    """Seed 12 takes longer than the following seeds, which have the same finding."""
    if seed == 12:
        time.sleep(0.1)
    return _result(*([STALE] if seed >= 12 else []), *([LOST] if seed % 7 == 0 and seed > 12 else []))


def case_b_is_broken(case: RunSpec, seed: int) -> ExploredRun:
    return _result(*([LOST] if case.case == "b" and seed >= 3 else []))


def few_operations_succeed(case: RunSpec, seed: int) -> ExploredRun:
    return replace(_result(ok_operations=3), shortcoming="only 3 operations succeeded, but a verdict needs at least 10")


def third_is_undecided(case: RunSpec, seed: int) -> ExploredRun:
    return _result(undecided=("linearizable: it took too long",) if seed == 3 else ())


def third_raises(case: RunSpec, seed: int) -> ExploredRun:
    if seed == 3:
        raise ZeroDivisionError("a protocol divides by zero")
    return _result()


def process_dies(case: RunSpec, seed: int) -> ExploredRun:
    os._exit(9)


def slow(case: RunSpec, seed: int) -> ExploredRun:
    time.sleep(0.05)
    return _result()


def _result(*kinds: FindingKind, ok_operations: int = 100, undecided: tuple[str, ...] = ()) -> ExploredRun:
    coverage = Coverage()
    coverage.count("operations", "read", "ok", ok_operations)
    findings = tuple(RunFinding(kind, f"there was a {kind.anomaly}.") for kind in kinds)
    return ExploredRun(findings, undecided, coverage, virtual_seconds=2.0)
