"""Checks the limits `failover_seconds` and `outage_seconds`. `checkers.run.downtime` describes how the times are measured."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import replace
from heapq import nlargest

from rashomon.checking.checkers.run.calls import ClientCall
from rashomon.checking.checkers.run.downtime import CallIndex, Downtime, describe_fault
from rashomon.checking.checkers.run.requirements.assessment import (
    CLIENT_BUG,
    Assessment,
    ObservedRun,
    RequiredLimit,
    most_common_error,
    noun_for,
)
from rashomon.checking.checkers.text.describe import called, returned, seconds, what
from rashomon.checking.history.faults import RecordedInjection
from rashomon.common.fault_catalog import recorded_fault_traits
from rashomon.common.text import counted, list_first

SLOW_FAILOVER = "slow failover"
LONG_OUTAGE = "long outage"
_MAX_EXAMINED = 50
"""The number of periods over the limit that are examined for a proof, starting with the longest."""
_MAX_FAULTS_LISTED = 3


def assess_failover(run: ObservedRun, limit: RequiredLimit) -> Assessment:
    """Check that a write, or a read if the limit is under `reads`, succeeded soon enough after every fault."""
    if not run.faults:
        return Assessment("unknown", run.no_fault)
    waits = _Waits(run, limit, limit.writes is not False)
    by_fault = [(fault, waits.index.failover(fault)) for fault in run.faults]
    failovers = [failover for _, failover in by_fault if failover is not None]
    result = waits.assess(failovers) if failovers else Assessment("valid", "")
    if result.verdict != "valid":
        return result
    if untried := next((fault for fault, failover in by_fault if failover is None), None):
        advice = f"send more {waits.noun}s, or make the run longer"
        reason = f"no {waits.noun} was sent or had any effect after {describe_fault(untried)}: {advice}"
    else:
        reason = _why_untested(run, failovers) or next(filter(None, map(waits.doubt_about_start, failovers)), "")
    if reason:
        return replace(result, verdict="unknown", sentence=reason)
    if _outlasted_fault(max(failovers, key=lambda failover: failover.length)):
        return replace(result, sentence=f"{result.sentence} and ended only after the fault was healed")
    return result


def assess_outage(run: ObservedRun, limit: RequiredLimit) -> Assessment:
    """Check that clients never waited for a success longer than the limit."""
    waits = _Waits(run, limit, limit.writes)
    outages = list(waits.index.outages(run.injections, run.until))
    if not outages:
        return Assessment("unknown", f"no {waits.noun} was sent: choose a workload that has {waits.noun}s")
    return waits.assess(outages)


def _why_untested(run: ObservedRun, failovers: Sequence[Downtime]) -> str | None:
    """Return why none of the faults made another replica take over, or None if some fault tested the limit."""
    role = run.leader_role
    forced = [failover for failover in failovers if failover.fault and _can_force_failover(failover.fault, role)]
    if not forced:
        victim, target = ("a replica", "one") if role is None else (f"the {role}", "leader")
        return f"no fault stopped or cut off {victim}: add a fault such as `kill: {{target: {target}}}`"
    if role is None or not all(_old_leader_returned(run, failover) for failover in forced):
        return None
    assert forced[0].fault is not None
    return (
        f"{describe_fault(forced[0].fault)} was healed before another replica took over, so there was no failover: "
        "raise the fault's `for_seconds` above the limit, or limit the time of a restart with `outage_seconds`"
    )


def _can_force_failover(fault: RecordedInjection, leader_role: str | None) -> bool:
    """Return whether a fault may have taken the leader out of service, or any replica if the system has no leader.

    The targets of a partition are the replicas that it cuts off. A leader on the other side keeps its majority.
    """
    traits = recorded_fault_traits(fault.fault)
    is_disruptive = (
        traits.target_state or traits.outage_phrase or traits.is_gradual or traits.category in (None, "membership")
    )
    roles = {fault.roles.get(target) for target in fault.targets} or {None}
    return bool(is_disruptive) and (leader_role is None or not roles.isdisjoint((leader_role, None)))


def _outlasted_fault(failover: Downtime) -> bool:
    """Return whether a failover ended only after the healing of its fault had begun."""
    return failover.fault is not None and failover.end > failover.fault.healing_or_never


def _old_leader_returned(run: ObservedRun, failover: Downtime) -> bool:
    """Return whether service resumed at the old leader after healing, although the fault spared other replicas."""
    fault, success = failover.fault, failover.success
    if not (fault and success and _outlasted_fault(failover)):
        return False
    has_standby = any(call.replica not in (None, *fault.targets) for call in run.calls)
    return has_standby and fault.roles.get(success.replica or "") == run.leader_role


class _Waits:
    """Compares waits with a limit. No sentence calls one a failover, because the old leader can end it too."""

    def __init__(self, run: ObservedRun, limit: RequiredLimit, writes: bool | None) -> None:
        self.index = CallIndex(run.calls, writes)
        self.noun = noun_for(writes)
        self._run = run
        self._limit = limit
        self._limit_ns = round(limit.value * 1e9)

    def assess(self, periods: Sequence[Downtime]) -> Assessment:
        """Return the violation of the longest period that provably exceeds the limit, or else the first doubt."""
        longest = max(periods, key=lambda period: period.length)
        measured = round(longest.length / 1e9, 3)
        too_long = [period for period in periods if period.length > self._limit_ns]
        doubts = []
        for period in nlargest(_MAX_EXAMINED, too_long, key=lambda period: period.length):
            doubt = self._doubt(period)
            if doubt is None:
                return self._violation(period, len(too_long), measured)
            doubts.append(f"{self._describe(period)}, but {doubt}")
        advice = "until the clients stopped, so its length is unknown: make the run longer"
        doubts += [f"{self._describe(period)}, {advice}" for period in periods if period.success is None]
        if doubts:
            return Assessment("unknown", doubts[0], measured)
        name = f"wait for a {self.noun} after a fault" if longest.fault else "outage"
        return Assessment("valid", f"the longest {name} took {measured:.3f} s", measured)

    def doubt_about_start(self, failover: Downtime) -> str | None:
        """Return why a failover that met the limit may really have taken longer, or None."""
        fault = failover.fault
        if fault is None or (wait := self.index.wait_during_injection(failover)) <= self._limit_ns:
            return None
        return (
            f"injecting {describe_fault(fault)} took {(fault.began - fault.begun_at) / 1e9:.3f} s, so the wait may "
            f"have taken up to {wait / 1e9:.3f} s: use a less busy machine, or leave more time between the faults"
        )

    def _doubt(self, period: Downtime) -> str | None:
        """Return why the system may not be to blame for a period that exceeds the limit, or None."""
        run = self._run
        calls = self.index.waiting_calls(period)
        proved = self.index.proved(period, run.options.clients_are_pinned, run.until)
        delayed = run.delays.within(period.begin, period.end)
        if run.delays.follows_freeze(period.begin, period.end) or proved - delayed <= self._limit_ns < proved + delayed:
            return run.delays.doubt(period.begin, period.end)
        if proved > self._limit_ns:
            return self._doubt_about_routing(period, calls)
        if any(call.hit_client_bug for call in calls):
            return CLIENT_BUG
        if period.end > run.until:
            return "the simulator's liveness test began in that time: make the run longer"
        return (
            f"clients were waiting for only {proved / 1e9:.3f} s of that time: send more {self.noun}s, for example with "
            "a higher `clients.rate_per_second` or `clients.concurrency`"
        )

    def _doubt_about_routing(self, period: Downtime, calls: Sequence[ClientCall]) -> str | None:
        targets = {target for fault in self._faults_during(period) for target in fault.targets}
        if self._run.options.clients_reach_all_replicas or not {call.replica for call in calls} <= targets:
            return None
        return "clients used only the replicas that a fault hit: choose another `clients.mode`, or add more clients"

    def _faults_during(self, period: Downtime) -> list[RecordedInjection]:
        return [
            fault for fault in self._run.faults if fault.begun_at < period.end and fault.ended_or_never > period.begin
        ]

    def _length(self, period: Downtime) -> str:
        digits = next((digits for digits in (2, 3) if round(period.length / 1e9, digits) != self._limit.value), 6)
        length = f"{period.length / 1e9:.{digits}f} s"
        return f"at least {length}" if period.success is None else length

    def _describe(self, period: Downtime) -> str:
        if period.fault is None:
            return f"no {self.noun} succeeded for {self._length(period)} from {period.begin / 1e9:.3f} s on"
        return f"the wait for a {self.noun} after {describe_fault(period.fault)} took {self._length(period)}"

    def _violation(self, period: Downtime, count: int, measured: float) -> Assessment:
        calls = self.index.waiting_calls(period)
        failures = [call for call in calls if not call.succeeded and call.ended <= period.end]
        if period.fault is None:
            anomaly, headline = LONG_OUTAGE, f"No {self.noun} succeeded for {self._length(period)}"
            start = f"The outage began at {seconds(period.begin)}."
        else:
            anomaly = SLOW_FAILOVER
            headline = f"The wait for a {self.noun} took {self._length(period)}"
            start = f"At {seconds(period.begin)}, {describe_fault(period.fault)} took effect."
        lines = [
            f"{headline}, but the limit is {self._limit.value:g} s.",
            start,
            self._describe_other_faults(period),
            self._describe_failures(failures),
            self._describe_end(period),
            self._timeout_hint(period, calls),
            f"{count:,} waits were longer than the limit." if count > 1 else "",
        ]
        longest = max(calls, key=lambda call: min(call.ended, period.end) - max(call.called, period.begin))
        proof = [*(failures[:1] or [longest]), *failures[-1:], *([period.success] if period.success else [])]
        return self._run.violation(anomaly, lines, proof, period.end, measured)

    def _describe_other_faults(self, period: Downtime) -> str:
        names = [describe_fault(fault) for fault in self._faults_during(period) if fault is not period.fault]
        label = "Other faults" if period.fault else "Faults"
        return f"{label} in that time: {list_first(names, _MAX_FAULTS_LISTED)}." if names else ""

    def _describe_failures(self, failures: Sequence[ClientCall]) -> str:
        if not failures:
            return ""
        count = counted(len(failures), self.noun)
        return f"{count} did not succeed. {most_common_error(failures)}".strip()

    def _describe_end(self, period: Downtime) -> str:
        if period.success is None:
            return f"No {self.noun} had succeeded when the clients stopped at {seconds(period.end)}."
        operation = period.success.as_operation(self._run.history)
        return f"The next success was {what(operation)}, called at {called(operation)} and returned at {returned(operation)}."

    def _timeout_hint(self, period: Downtime, calls: Sequence[ClientCall]) -> str:
        """Point out that the clients' timeout determined the result, if they all waited for it instead of retrying."""
        timeout = self._run.options.client_timeout_seconds
        if timeout is None or timeout < self._limit.value or period.length < timeout * 0.9e9:
            return ""
        begin, end = period.begin + self._limit_ns // 2, period.begin + round(timeout * 0.9e9)
        if any(begin < call.ended < end for call in calls):
            return ""
        return f"Clients wait {timeout:g} s for a response before they try again: a lower `clients.timeout_seconds` may help."
