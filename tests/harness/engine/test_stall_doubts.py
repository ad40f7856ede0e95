"""A slow system is not blamed for a stall while it may still be working off the requests that timed out."""

from types import SimpleNamespace

import pytest

from rashomon.harness.engine.recovery.stall import doubt_about_clients
from rashomon.harness.systems.external import BUILTIN_SYSTEMS_DIRECTORY
from rashomon.harness.workloads.outcome_counts import OutcomeCounts
from rashomon.node.protocol import Outcome
from tests.support.specs import spec_of
from tests.support.timed_trace import ns

SPEC = spec_of(system={"name": str(BUILTIN_SYSTEMS_DIRECTORY / "etcd.yaml")})


def doubt_after(timeouts, write_seconds, drained_after_seconds):
    """Return the doubt about a store with fast reads, one of whose writes once had to wait."""
    outcomes = OutcomeCounts()
    for function, seconds in [("read", 0.001), ("write", write_seconds), ("write", 1.9)]:
        outcomes.add(Outcome.ok(None), 0, ns(seconds), function)
    outcomes.watch_for_recovery(ns(10))
    for _ in range(timeouts):
        outcomes.add(Outcome.info("TimeoutError: timed out"), ns(18), ns(20), "write")
    clients = SimpleNamespace(
        outcomes=outcomes, probe=lambda seconds: {} if seconds >= drained_after_seconds else {"write": "timed out"}
    )
    return doubt_about_clients(SPEC, clients, None, 3, ns(15))


def test_the_wait_suffices_for_a_backlog_of_slow_writes():
    assert "serves a single client again" in doubt_after(50, write_seconds=0.8, drained_after_seconds=40)


def test_a_backlog_that_may_outlast_the_longest_wait_proves_no_stall():
    assert "may need 400 s more" in doubt_after(500, write_seconds=0.8, drained_after_seconds=400)


@pytest.mark.slow
@pytest.mark.parametrize("timeouts", [50, 5000])
def test_a_fast_system_that_never_responds_again_has_stalled(timeouts):
    assert doubt_after(timeouts, write_seconds=0.005, drained_after_seconds=float("inf")) is None
