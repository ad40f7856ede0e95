"""Chooses the clients, the latency and the duration of a randomized run of programs.

Maelstrom's defaults are five requests per second, no latency, and a run of a minute. Races are rare under such settings,
so the campaign's values are only a starting point here, whereas they are limits for a protocol.
"""

from __future__ import annotations

from rashomon.harness.explore.generate.option_values import log_uniform, run_rng
from rashomon.harness.spec.run import ClientsSpec, ExploreSpec, RunSpec, SimulationSpec

MAX_PROGRAM_SECONDS = 20.0
TIME_SCALES = (1.0, 1.0, 2.0, 5.0)
"""Factors for the durations of triggered faults. A program's timeouts are unknown, and may be several seconds long."""

_CLIENTS_PER_NODE = (1, 2, 2, 3)
_RATES_PER_SECOND = (5.0, 60.0)
_MAX_RATE_PER_SECOND = 200.0  # if the campaign's own rate is higher than usual
_DELAYS_MS = (0.2, 10.0)
_JITTERS_MS = (0.3, 15.0)
_SHARE_WITH_OWN_LATENCY = 0.2


def program_clients(case: RunSpec, replicas: int, seed: int) -> ClientsSpec:
    """Choose the number of clients and their rate. The timeout is kept, because the program may need all of it."""
    rng, (low, high) = run_rng(seed, "clients"), _RATES_PER_SECOND
    high = max(high, min(case.clients.rate_per_second, _MAX_RATE_PER_SECOND))
    concurrency = replicas * rng.choice(_CLIENTS_PER_NODE) if case.clients.concurrency > 1 else 1
    rate = max(log_uniform(rng, low, high) for _ in range(2))
    return case.clients.model_copy(update={"concurrency": min(concurrency, 200), "rate_per_second": round(rate, 1)})


def program_network(case: RunSpec, seed: int) -> SimulationSpec:
    """Raise the latency between nodes at random. Only faults lose or duplicate messages."""
    rng, own = run_rng(seed, "latency"), case.simulation
    if not (case.explore or ExploreSpec()).network or rng.random() < _SHARE_WITH_OWN_LATENCY:
        return own
    changes = {
        "delay_ms": max(own.delay_ms, round(log_uniform(rng, *_DELAYS_MS), 2)),
        "jitter_ms": max(own.jitter_ms, round(log_uniform(rng, *_JITTERS_MS), 2)),
        "overtaking": max(own.overtaking, rng.choice((0.0, 1.0))),
    }
    return own.model_copy(update=changes)
