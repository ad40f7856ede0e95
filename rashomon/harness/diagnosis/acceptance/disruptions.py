"""Finds the takeovers, restarts, crashes and power losses of a run, and how long before each a write was acknowledged."""

from __future__ import annotations

import math
from bisect import bisect_left
from collections.abc import Collection, Iterator, Sequence
from dataclasses import dataclass, replace
from itertools import pairwise
from operator import attrgetter
from typing import NamedTuple

from rashomon.checking.checkers.diagnosis import Behavior
from rashomon.checking.checkers.run.client_observations import possible_leaders
from rashomon.checking.history.faults import RecordedInjection
from rashomon.checking.history.operations import HistoryOperation
from rashomon.common.fault_catalog import recorded_fault_traits
from rashomon.harness.diagnosis.acceptance.entries import LOST_AFTER, LOST_BEFORE, TAKEOVER
from rashomon.harness.diagnosis.fault_kinds import (
    CRASH,
    POWER_LOSS,
    RESTART,
    faults_behind,
    kind_of_injection,
    stops_all,
)
from rashomon.harness.diagnosis.fault_timeline import cut_off_peers
from rashomon.harness.diagnosis.record import RunEvidence
from rashomon.harness.diagnosis.timeline import Promotion, Takeover

_MAX_NOTICE_NS = 3_000_000_000
"""How much later than its first write the statuses of a busy machine may show a new leader."""
_MIN_FAILOVER_NS = 250_000_000
"""A shorter wait for an acknowledgment may only be a slow write."""


@dataclass(frozen=True, kw_only=True, eq=False)
class Disruption:
    """An event that may lose the writes which were acknowledged in some period. Times are in nanoseconds."""

    kind: str = LOST_BEFORE
    name: str = TAKEOVER
    """With `kind`, as in `Behavior`."""
    writers: Collection[str | None]
    """The replicas that acknowledged such writes."""
    first_ns: float = -math.inf
    last_ns: float
    origin_ns: float
    """The time from which `within_seconds` is measured."""
    began_ns: float
    keepers: Collection[str | None]
    """The replicas whose state has prevailed. A write that they show after `settled_ns` was not lost by this event."""
    settled_ns: float
    precedence: int = 1
    """Among events at about the same time, the lowest explains a loss best."""
    stops_all: bool = False

    def behavior(self, replica: str | None, time_ns: float) -> Behavior | None:
        """Return what has to be accepted if a write with this acknowledgment is lost, or None if the event cannot lose it."""
        if replica not in self.writers or not self.first_ns <= time_ns <= self.last_ns:
            return None
        distance_ns = time_ns - self.origin_ns if self.kind == LOST_AFTER else self.origin_ns - time_ns
        return Behavior(kind=self.kind, name=self.name, seconds=round(max(0, distance_ns) / 1e9, 3))

    def is_over_for(self, operation: HistoryOperation) -> bool:
        """Return whether an operation can no longer see the writes that this event has lost."""
        return operation.replica in self.keepers and operation.call_ns > self.settled_ns

    def may_precede(self, operation: HistoryOperation) -> bool:
        """Return whether an operation can have missed a write because of this event."""
        return (operation.return_ns or 0) >= (self.began_ns if operation.replica in self.keepers else self.settled_ns)


def find_disruptions(run: RunEvidence, writes: Sequence[HistoryOperation]) -> list[Disruption]:
    """`writes` has the changes of all outcomes, in the order of their calls."""
    first_fault_ns = min((fault.begun_at for fault in run.faults), default=writes[0].call_ns + 1 if writes else 0)
    early_writers = {write.replica for write in writes if write.type == "ok" and write.call_ns < first_fault_ns}
    leaders = run.timeline.leaders(first_fault_ns) or {
        promotion.old_primary for promotion in run.timeline.promotions[:1]
    }
    # With routers, forwarding, or clients that look the primary up, an operation's replica need not have executed it.
    is_direct = early_writers <= leaders if leaders else len(early_writers) < 2
    automatic = (
        _automatic_takeovers(run, writes, is_direct) if len(leaders) < 2 else ()
    )  # shards have no single primary
    handovers = sorted([*run.timeline.promotions, *automatic], key=attrgetter("began_ns"))
    found = list(_outages(run, is_direct))
    for position, handover in enumerate(handovers):
        returns = (later.began_ns for later in handovers[position:] if later.new_primary == handover.old_primary)
        found += _of_takeover(run, writes, handover, next(returns, math.inf), is_direct)
    return found


def _outages(run: RunEvidence, is_direct: bool) -> Iterator[Disruption]:
    for fault in run.faults:
        if (kind := kind_of_injection(fault)) in (CRASH, POWER_LOSS, RESTART) and fault.had_effect:
            is_total = stops_all(fault, run.replicas)
            hits_leader = run.timeline.leaders(fault.begun_at).intersection(fault.targets)
            replicas = run.replicas if is_total or (hits_leader and not is_direct) else fault.targets
            last_ns = fault.healing_at if is_total and fault.healing_at else fault.completed_at or fault.began
            yield Disruption(
                name=kind,
                writers=replicas,
                last_ns=last_ns,
                origin_ns=fault.begun_at,
                began_ns=fault.begun_at,
                keepers=replicas,
                settled_ns=last_ns,
                precedence=0 if is_total else 2,
                stops_all=is_total,
            )


def _of_takeover(
    run: RunEvidence, writes: Sequence[HistoryOperation], handover: Promotion, returns_ns: float, is_direct: bool
) -> Iterator[Disruption]:
    """`returns_ns` is when the old primary takes over again."""
    timeline = run.timeline
    is_promotion = handover in timeline.promotions
    old, new, began_ns, done_ns = handover
    if is_direct:
        new_side = {new}
        own = [write for write in writes if write.replica == old]
        ends = [write.return_ns or 0 for write in own if write.type == "ok" and timeline.may_lead(old, write.call_ns)]
    else:
        began_ns, done_ns, new_side = _interruption(run, writes, handover)
        own = [write for write in writes if write.call_ns < done_ns]
        leading = (role for role in timeline.roles if role.replica == old and role.is_leader)
        ends = [role.ended for role in leading if role.began < returns_ns]
    deposed_ns = max((end for end in ends if done_ns < end < returns_ns and not is_promotion), default=done_ns)
    end_of_service_ns = _end_of_service(run, own, Promotion(old, new, began_ns, done_ns))
    old_side = {*run.replicas} - new_side
    before = Disruption(
        writers=old_side,
        last_ns=done_ns - 1,
        origin_ns=min(end_of_service_ns, handover.began_ns if is_promotion else done_ns),
        began_ns=began_ns,
        keepers=new_side or run.replicas,
        settled_ns=done_ns if new_side else deposed_ns,
    )
    yield before if is_direct else replace(before, writers=run.replicas)
    if deposed_ns > done_ns:
        writers = [old] if is_direct else old_side
        yield replace(
            before, kind=LOST_AFTER, writers=writers, first_ns=began_ns, last_ns=deposed_ns, origin_ns=done_ns
        )


class _Interruption(NamedTuple):
    """The period in which the new primary took over."""

    began_ns: int
    done_ns: int
    new_side: set[str]
    """The replicas whose clients cannot reach the old primary afterwards. Empty if the writes do not show that."""


def _interruption(run: RunEvidence, writes: Sequence[HistoryOperation], handover: Promotion) -> _Interruption:
    """Date a takeover by the writes that other replicas pass on to the primary, because a status can be seconds late.

    (n1 is cut off)   n2: write fails   n2: write fails   n2: write succeeds   (the status shows n2 as the leader)
                                                          ^ the takeover

    Clients that look the primary up still reach it in a partition, so their writes may stop later than the fault, or never.
    """
    old, new, began_ns, noticed_ns = handover
    by_status = _Interruption(began_ns, noticed_ns, set())
    if (fault := _fault_before_takeover(run, old, noticed_ns)) is None:
        return by_status
    cut_off = cut_off_peers(old, fault)
    others = cut_off if new in cut_off else {*run.replicas} - {old}
    tried = [write for write in writes if write.replica in others and fault.began <= write.call_ns < noticed_ns]
    calls = [write.call_ns for write in tried]
    acknowledged = sorted(write.return_ns or 0 for write in tried if write.type == "ok")
    is_stopped = old in fault.targets and fault.target_state is not None
    gaps = []
    for first_ns, last_ns in pairwise([fault.began, *acknowledged]):
        if last_ns > noticed_ns or (last_ns > fault.healing_or_never and run.timeline.may_lead(old, last_ns)):
            break
        waiting = tried[bisect_left(calls, first_ns) : bisect_left(calls, last_ns)]
        is_long = bool(waiting) and last_ns - waiting[0].call_ns > _MIN_FAILOVER_NS
        if first_ns == fault.began and (is_long or is_stopped):
            return _Interruption(min(began_ns, first_ns), last_ns, cut_off if new in cut_off else set())
        if is_long and any(write.type != "ok" for write in waiting):
            gaps.append(_Interruption(min(began_ns, first_ns), last_ns, set()))
    return max(gaps, key=lambda gap: gap.done_ns - gap.began_ns, default=by_status)


def _fault_before_takeover(run: RunEvidence, old: str, noticed_ns: int) -> RecordedInjection | None:
    """Return the latest fault that has hit the old primary. A stop, a pause or a partition comes before any other."""
    hits = (
        fault
        for fault in faults_behind(run.faults, noticed_ns - _MAX_NOTICE_NS, noticed_ns)
        if (old in fault.targets or cut_off_peers(old, fault)) and run.timeline.may_lead(old, fault.begun_at)
    )
    return max(
        hits, key=lambda fault: (bool(recorded_fault_traits(fault.fault).outage_phrase), fault.begun_at), default=None
    )


def _automatic_takeovers(run: RunEvidence, writes: Sequence[HistoryOperation], is_direct: bool) -> Iterator[Promotion]:
    timeline = run.timeline
    has_one_writer = is_direct and (timeline.has_roles or len(possible_leaders(run.history)) == 1)
    by_writes = list(_takeovers_by_writes(writes)) if has_one_writer else []
    for previous, takeover in pairwise(timeline.takeovers(-1, 2**63) if timeline.has_roles else by_writes):
        new, noticed_ns = takeover
        is_promotion = any(
            promotion.new_primary == new and promotion.began_ns <= noticed_ns < promotion.completed_ns + _MAX_NOTICE_NS
            for promotion in timeline.promotions
        )
        if new != previous.replica and not is_promotion:
            fault = _fault_before_takeover(run, previous.replica, noticed_ns)
            since_ns = min(noticed_ns - _MAX_NOTICE_NS, fault.begun_at if fault else noticed_ns)
            signs = (sign for sign in by_writes if since_ns < sign.noticed_ns <= noticed_ns)
            first = next((sign for sign in signs if sign.replica == new), takeover)
            yield Promotion(previous.replica, new, first.earliest_ns, first.noticed_ns)


def _takeovers_by_writes(writes: Sequence[HistoryOperation]) -> Iterator[Takeover]:
    """Yield the first write of each replica that had refused writes, or had none. Only one replica may take writes."""
    leader = None
    writing: set[str | None] = set()
    for write in writes:
        if write.type == "fail":
            writing.discard(write.replica)
        elif write.type == "ok" and write.replica not in writing:
            writing.add(write.replica)
            if write.replica != leader:
                leader = write.replica
                yield Takeover(str(leader), write.return_ns or 0)


def _end_of_service(run: RunEvidence, writes: Sequence[HistoryOperation], handover: Promotion) -> float:
    """Return when the old primary stopped serving, or infinity if it did not.

    A primary that merely got no write has not stopped, so this needs a write that it did not acknowledge, or a fault.
    """
    old, _, began_ns, done_ns = handover
    served = (write.call_ns for write in writes if write.type == "ok" and (write.return_ns or 0) < done_ns)
    last_ns = max(served, default=done_ns)
    times = [write.call_ns for write in writes if write.call_ns > last_ns]
    if times and (fault := _fault_before_takeover(run, old, done_ns)):
        times.append(max(last_ns, fault.begun_at))  # it may have stopped long before the next write arrived
    times += [
        stop.time_ns for stop in run.timeline.stops if stop.node == old and stop.back_ns >= min(last_ns, began_ns)
    ]
    if pause := run.timeline.pause(old, began_ns, done_ns):
        times.append(pause.began)
    return min(times, default=math.inf)
