"""Checks the limits `p95_ms` and `success_rate`, which are statistics over all operations of the workload."""

from __future__ import annotations

import math
from collections.abc import Iterable

from rashomon.harness.checkers.run.calls import ClientCall
from rashomon.harness.checkers.run.requirements.assessment import (
    CLIENT_BUG,
    Assessment,
    ObservedRun,
    RequiredLimit,
    distinguish,
    most_common_error,
    noun_for,
)
from rashomon.harness.checkers.text.describe import called, what

HIGH_LATENCY = "high latency"
LOW_SUCCESS_RATE = "low success rate"
MIN_SAMPLES = 20
"""The number of operations that a statistic needs. With fewer, the 95th percentile is simply the slowest operation."""


def assess_latency(run: ObservedRun, limit: RequiredLimit) -> Assessment:
    """Check the 95th percentile of the latency. A timeout counts with the time that its client waited."""
    calls = [call for call in _selected(run, limit) if call.succeeded or call.timed_out]
    noun = noun_for(limit.writes)
    if len(calls) < MIN_SAMPLES:
        return _too_few(f"{len(calls)} {noun}s succeeded or timed out", MIN_SAMPLES)
    calls.sort(key=lambda call: call.duration)
    at_percentile, limit_ns = calls[_rank(len(calls))], round(limit.value * 1e6)
    measured = round(at_percentile.duration / 1e6, 3)
    latency = f"p95 latency of {noun}s was {distinguish(measured, limit.value)} ms"
    if at_percentile.duration <= limit_ns:
        return Assessment("valid", f"the {latency}", measured)
    if sorted(_undelayed_duration(run, call) for call in calls)[_rank(len(calls))] <= limit_ns:
        return Assessment("unknown", f"the {latency}, but {run.delays.doubt(0, run.calls[-1].ended)}", measured)
    slow = [call for call in calls if call.duration > limit_ns]
    timeouts, slowest = sum(not call.succeeded for call in slow), calls[-1].as_operation(run.history)
    lines = [
        f"The {latency}, but the limit is {limit.value:g} ms.",
        f"{len(slow):,} of {len(calls):,} {noun}s took longer than the limit"
        + (f", and {timeouts:,} of them timed out." if timeouts else "."),
        f"The slowest was {what(slowest)}, called at {called(slowest)}, with {calls[-1].duration / 1e6:,.1f} ms.",
    ]
    return run.violation(HIGH_LATENCY, lines, [at_percentile, calls[-1]], None, measured)


def assess_success_rate(run: ObservedRun, limit: RequiredLimit) -> Assessment:
    """Check the fraction of operations whose outcome is `ok`."""
    calls, noun = [call for call in _selected(run, limit) if call.completion is not None], noun_for(limit.writes)
    if len(calls) < MIN_SAMPLES:
        return _too_few(f"{len(calls)} {noun}s were sent", MIN_SAMPLES)
    failures = [call for call in calls if not call.succeeded]

    def rate(failed: Iterable[ClientCall]) -> float:
        return (len(calls) - sum(1 for _ in failed)) / len(calls)

    measured = round(rate(failures), 6)
    share = f"{distinguish(100 * measured, 100 * limit.value)}% of {noun}s succeeded"
    if rate(failures) >= limit.value:
        needed = math.ceil(round(1 / (1 - limit.value), 6)) if limit.value < 1 else MIN_SAMPLES
        if len(calls) < needed:
            return _too_few(f"{len(calls):,} {noun}s were sent", needed)
        return Assessment("valid", share, measured)
    blamed = [call for call in failures if not call.hit_client_bug]
    if rate(blamed) >= limit.value:
        return Assessment("unknown", f"only {share}, but {CLIENT_BUG}", measured)
    blamed = [call for call in blamed if 2 * _undelayed_duration(run, call) >= call.duration or not call.timed_out]
    blamed = [call for call in blamed if not run.delays.follows_freeze(call.called, call.ended)]
    if rate(blamed) >= limit.value:
        return Assessment("unknown", f"only {share}, but {run.delays.doubt(0, run.calls[-1].ended)}", measured)
    lines = [
        f"Only {share}, but the limit is {100 * limit.value:g}%.",
        f"{len(failures):,} of {len(calls):,} {noun}s did not succeed. {most_common_error(failures)}".strip(),
    ]
    if run.options.clients_are_pinned and run.leader_role is not None:
        lines.append(
            "Each client is pinned to one replica. If only the leader serves requests, use `clients: {mode: leader}`."
        )
    return run.violation(LOW_SUCCESS_RATE, lines, [blamed[0], blamed[-1]], None, measured)


def _selected(run: ObservedRun, limit: RequiredLimit) -> list[ClientCall]:
    return [call for call in run.calls if limit.writes in (None, call.is_write) and call.ended <= run.until]


def _rank(count: int) -> int:
    """Return the index of the 95th percentile in a sorted list, by the nearest-rank method."""
    return -(-95 * count // 100) - 1


def _undelayed_duration(run: ObservedRun, call: ClientCall) -> int:
    """Return the part of an operation's duration that the machine cannot have caused."""
    if run.delays.follows_freeze(call.called, call.ended):
        return 0
    return call.duration - run.delays.within(call.called, call.ended)


def _too_few(count: str, needed: int) -> Assessment:
    advice = "make the run longer, or raise `clients.rate_per_second`"
    return Assessment("unknown", f"only {count}, but this limit needs at least {needed:,}: {advice}")
