"""Checks the limits `msgs_per_op`, `stable_latency_median_ms` and `stable_latency_max_ms`, which Maelstrom's users know."""

from __future__ import annotations

from rashomon.harness.checkers.run.requirements.assessment import Assessment, ObservedRun, RequiredLimit, distinguish
from rashomon.harness.history.message_counts import message_counts
from rashomon.harness.history.operations import count_operations

TOO_MANY_MESSAGES = "too many messages"
SLOW_PROPAGATION = "slow propagation"


def assess_messages(run: ObservedRun, limit: RequiredLimit) -> Assessment:
    """Check the number of messages between servers per operation."""
    counts, operations = message_counts(run.harness_events), count_operations(run.history).total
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
