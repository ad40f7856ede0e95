"""A campaign on remote workers gets the result of the case that it asks for."""

from __future__ import annotations

import threading
from concurrent.futures import Future
from typing import Any

from rashomon.simulation.explore.simulate_ahead import SimulateAhead
from tests.support.specs import spec_of


class EchoingExecutor:
    """Returns the seed of a case instead of simulating it."""

    jobs = 1

    def check_programs(self, specs: object) -> None:
        pass

    def submit(self, function: Any, case: Any) -> Future[int]:
        future: Future[int] = Future()
        future.set_result(case.seed)
        return future


def test_a_campaign_can_skip_more_cases_than_were_submitted() -> None:
    cases = [spec_of(cluster="simulated", seed=seed) for seed in range(10)]
    simulate = SimulateAhead(EchoingExecutor(), cases)
    assert [simulate(cases[seed], lambda progress: None, threading.Event()) for seed in (0, 8, 9)] == [0, 8, 9]
