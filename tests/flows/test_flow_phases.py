"""The end of the working phase of flows."""

from __future__ import annotations

import math
import threading
from unittest.mock import MagicMock

from rashomon.flows.phases import FlowPhases


def test_a_trial_can_send_its_requests_after_the_time_limit():
    phases = MagicMock(_deadline=math.inf, _stopped=threading.Event(), **{"_spec.duration_seconds": 0})
    responses = []

    def finish_trial(pool):
        assert phases._stopped.wait(60)
        responses.extend(pool.submit(int, "201").result() for _ in range(20))

    phases._run_flows = finish_trial
    FlowPhases._work(phases)
    assert responses == [201] * 20
