"""Checks each limit of `require`, and combines the results into a verdict.

The statistics list every limit with its measurement, in the unit of the limit::

    {"limits": [{"key": "failover_seconds", "applies_to": "all", "limit": 3.0, "measured": 1.14, "verdict": "valid",
                 "sentence": "the longest wait for a write after a fault took 1.140 s"}]}
"""

from __future__ import annotations

import math
from collections.abc import Iterable, Iterator, Sequence
from typing import Any

from pydantic import Field

from rashomon.checking.checkers.checker import Checker, CheckerTraits, CheckOptions
from rashomon.checking.checkers.options import CheckerOptions
from rashomon.checking.checkers.result import CheckResult, worst
from rashomon.checking.checkers.run.calls import ClientCall
from rashomon.checking.checkers.run.liveness import SCRIPT_FAILED
from rashomon.checking.checkers.run.requirements.assessment import (
    CLIENT_BUG,
    REQUIREMENTS,
    Assessment,
    ObservedRun,
    RequiredLimit,
    distinguish,
    most_common_error,
    noun_for,
)
from rashomon.checking.checkers.run.requirements.recovery import assess_recovery
from rashomon.checking.checkers.run.requirements.waits import assess_failover, assess_outage
from rashomon.checking.checkers.text.describe import called, what
from rashomon.checking.history.events import Event, recorded_by_harness
from rashomon.checking.history.message_counts import message_counts
from rashomon.checking.history.operations import count_operations
from rashomon.checking.require import RequireSpec

TOO_MANY_MESSAGES = "too many messages"
SLOW_PROPAGATION = "slow propagation"

HIGH_LATENCY = "high latency"
LOW_SUCCESS_RATE = "low success rate"
MIN_SAMPLES = 20
"""The number of operations that a statistic needs. With fewer, the 95th percentile is simply the slowest operation."""


def assess_messages(run: ObservedRun, limit: RequiredLimit) -> Assessment:
    """Check the number of messages between servers per operation."""
    counts = message_counts(run.harness_events)
    operations = count_operations(run.history).total
    if counts is None:
        return Assessment("unknown", "messages are counted only for the system `maelstrom`: remove this limit")
    if (figures := counts.per_operation(operations)) is None:
        return Assessment("unknown", "no operation was sent: make the run longer, or raise its rate")
    measured = figures.servers
    sent = f"sent {distinguish(measured, limit.value)} messages per operation"
    if measured <= limit.value:
        return Assessment("valid", f"the nodes {sent} (limit {limit.value:g})", measured)
    lines = [
        f"The nodes {sent}, which is {_excess(measured, limit.value)} the limit of {limit.value:g}.",
        f"They sent {counts.servers:,} messages to nodes and services for {operations:,} operations, and the limit "
        f"allows {int(limit.value * operations):,}.",
        "Responses between nodes and lost messages count too. Reads count as operations.",
    ]
    return run.violation(TOO_MANY_MESSAGES, lines, [], None, measured)


def assess_median_stable_latency(run: ObservedRun, limit: RequiredLimit) -> Assessment:
    return _assess_stable_latency(run, limit, 0.5, "median")


def assess_max_stable_latency(run: ObservedRun, limit: RequiredLimit) -> Assessment:
    return _assess_stable_latency(run, limit, 1.0, "maximum")


def _assess_stable_latency(run: ObservedRun, limit: RequiredLimit, quantile: float, name: str) -> Assessment:
    """Check a quantile of the time that elements took to become visible on all nodes."""
    stability = run.stability
    if stability is None or not stability.latencies_ms:
        problem = "no element of a `broadcast` or `g-set` workload reached all nodes"
        return Assessment("unknown", f"{problem}: use such a workload, or remove this limit")
    measured = stability.latencies_ms[quantile]
    latency = f"{name} stable latency was {distinguish(measured, limit.value)} ms"
    if measured <= limit.value:
        return Assessment("valid", f"the {latency} (limit {limit.value:g} ms)", measured)
    if measured - _machine_delay_ms(run, measured, quantile) <= limit.value:
        return Assessment("unknown", f"the {latency}, but {run.delays.doubt(0, run.calls[-1].ended)}", measured)
    subject = "One" if quantile == 1 else "Half"
    lines = [
        f"The {latency}, which is {_excess(measured, limit.value, ' ms')} the limit of {limit.value:g} ms.",
        f"{subject} of the {stability.stable:,} elements {'was' if quantile == 1 else 'were'} still missing from a read "
        "that long after being acknowledged or read.",
    ]
    return run.violation(SLOW_PROPAGATION, lines, [], None, measured)


def _machine_delay_ms(run: ObservedRun, latency_ms: float, quantile: float) -> float:
    """Return a quantile of how long the machine delayed the harness within `latency_ms` after each write."""
    window_ns = round(latency_ms * 1e6)
    delays = sorted(run.delays.within(call.ended, call.ended + window_ns) for call in run.calls if call.is_write)
    return delays[min(len(delays) - 1, int(len(delays) * quantile))] / 1e6 if delays else 0.0


def _excess(measured: float, limit: float, unit: str = "") -> str:
    """Say by how much a measurement exceeds its limit, as in `68.0 ms (17%) over`."""
    excess = measured - limit
    percent = f"{excess / limit:,.0%}" if excess >= limit / 100 else "less than 1%"
    return f"{distinguish(excess, 0)}{unit} ({percent}) over"


def assess_latency(run: ObservedRun, limit: RequiredLimit) -> Assessment:
    """Check the 95th percentile of the latency. A timeout counts with the time that its client waited."""
    calls = [call for call in _selected(run, limit) if call.succeeded or call.timed_out]
    noun = noun_for(limit.writes)
    if len(calls) < MIN_SAMPLES:
        return _too_few(f"{len(calls)} {noun}s succeeded or timed out", MIN_SAMPLES)
    calls.sort(key=lambda call: call.duration)
    at_percentile = calls[_rank(len(calls))]
    limit_ns = round(limit.value * 1e6)
    measured = round(at_percentile.duration / 1e6, 3)
    latency = f"p95 latency of {noun}s was {distinguish(measured, limit.value)} ms"
    if at_percentile.duration <= limit_ns:
        return Assessment("valid", f"the {latency}", measured)
    if sorted(_undelayed_duration(run, call) for call in calls)[_rank(len(calls))] <= limit_ns:
        return Assessment("unknown", f"the {latency}, but {run.delays.doubt(0, run.calls[-1].ended)}", measured)
    slow = [call for call in calls if call.duration > limit_ns]
    timeouts = sum(not call.succeeded for call in slow)
    slowest = calls[-1].as_operation(run.history)
    lines = [
        f"The {latency}, but the limit is {limit.value:g} ms.",
        f"{len(slow):,} of {len(calls):,} {noun}s took longer than the limit"
        + (f", and {timeouts:,} of them timed out." if timeouts else "."),
        f"The slowest was {what(slowest)}, called at {called(slowest)}, with {calls[-1].duration / 1e6:,.1f} ms.",
    ]
    return run.violation(HIGH_LATENCY, lines, [at_percentile, calls[-1]], None, measured)


def assess_success_rate(run: ObservedRun, limit: RequiredLimit) -> Assessment:
    """Check the fraction of operations whose outcome is `ok`."""
    calls = [call for call in _selected(run, limit) if call.completion is not None]
    noun = noun_for(limit.writes)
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


_ASSESS_BY_KEY = {
    "failover_seconds": assess_failover,
    "outage_seconds": assess_outage,
    "p95_ms": assess_latency,
    "success_rate": assess_success_rate,
    "msgs_per_op": assess_messages,
    "stable_latency_median_ms": assess_median_stable_latency,
    "stable_latency_max_ms": assess_max_stable_latency,
}


class RequirementsOptions(CheckerOptions):
    leader_role: str | None = Field(
        default=None,
        description="the role of the replica that a fault must hit to test a failover; by default, the system's leader role",
    )


class Requirements(Checker):
    """Checks the limits on failover time, outages, latency, success rate, recovery and efficiency that a campaign sets
    under `require`.

    This checker runs whenever a case has limits. A broken limit is a violation. The verdict is `unknown` if no fault
    tested a limit, if clients sent too few operations to decide, or if the machine itself was too slow.
    """

    name = REQUIREMENTS
    question = "Did the run meet the campaign's limits on failover time, outages, latency and success rate?"
    Options = RequirementsOptions
    traits = CheckerTraits(measures_performance=True)

    def check(self, history: Sequence[Event], options: CheckOptions) -> CheckResult:
        if not options.require:
            return self._unknown("there is no limit: add one, as in `require: {failover_seconds: 3}`")
        if event := next(recorded_by_harness(history, SCRIPT_FAILED), None):
            return self._unknown(f"the limits cannot be verified, because {event['value']}")
        assessed = list(_assess(ObservedRun(history, options, self.options.leader_role), options.require))
        verdict = worst(assessment.verdict for _, _, assessment in assessed)
        sentences = [
            f"{name} cannot be verified: {assessment.sentence}" if verdict == "unknown" else assessment.sentence
            for name, _, assessment in assessed
            if assessment.verdict == verdict
        ]
        sentence = f"all limits are met: {'; '.join(sentences)}" if verdict == "valid" else sentences[0]
        findings = [assessment.finding for _, _, assessment in assessed if assessment.finding]
        limits = [
            {**limit, "measured": assessment.measured, "verdict": assessment.verdict, "sentence": assessment.sentence}
            for _, limit, assessment in assessed
        ]
        return CheckResult(self.name, verdict, sentence, findings, {"limits": limits})


def _assess(run: ObservedRun, require: RequireSpec) -> Iterator[tuple[str, dict[str, Any], Assessment]]:
    """Yield each limit as a campaign writes it and as the statistics list it, together with its assessment."""
    for limit in map(RequiredLimit._make, require.numeric_limits()):
        entry = {"key": limit.key, "applies_to": limit.scope, "limit": limit.value}
        yield str(limit), entry, _ASSESS_BY_KEY[limit.key](run, limit)
    if require.all_replicas_recover:
        entry = {"key": "all_replicas_recover", "applies_to": "all", "limit": True}
        yield "`all_replicas_recover`", entry, assess_recovery(run)
