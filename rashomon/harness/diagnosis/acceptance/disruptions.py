"""Finds the takeovers, crashes and power losses of a run, and says how long before each of them a write was acknowledged."""

from __future__ import annotations

import math
from collections.abc import Collection, Iterator, Sequence
from dataclasses import dataclass, replace
from itertools import pairwise
from operator import attrgetter

from rashomon.harness.checkers.diagnosis import Behavior
from rashomon.harness.checkers.run.client_observations import possible_leaders
from rashomon.harness.diagnosis.acceptance.entries import LOST_AFTER, LOST_BEFORE, TAKEOVER
from rashomon.harness.diagnosis.fault_kinds import CRASH, POWER_LOSS, kind_of_injection, stops_all
from rashomon.harness.diagnosis.record import RunEvidence
from rashomon.harness.diagnosis.timeline import Promotion, Takeover
from rashomon.harness.history.operations import HistoryOperation

_MAX_NOTICE_NS = 3_000_000_000
"""How much later than its first write the statuses of a busy machine may show a new leader."""


@dataclass(frozen=True, kw_only=True)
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
        if (kind := kind_of_injection(fault)) in (CRASH, POWER_LOSS) and fault.had_effect:
            is_total = stops_all(fault, run.replicas)
            hits_leader = run.timeline.leaders(fault.begun_at).intersection(fault.targets)
            replicas = run.replicas if is_total or (hits_leader and not is_direct) else fault.targets
            last_ns = fault.healing_at if is_total and fault.healing_at else fault.began
            yield Disruption(
                name=kind,
                writers=replicas,
                last_ns=last_ns,
                origin_ns=fault.begun_at,
                began_ns=fault.begun_at,
                keepers=replicas,
                settled_ns=last_ns,
                precedence=0 if is_total else 2,
            )


def _of_takeover(
    run: RunEvidence, writes: Sequence[HistoryOperation], handover: Promotion, returns_ns: float, is_direct: bool
) -> Iterator[Disruption]:
    """`returns_ns` is when the old primary takes over again."""
    timeline = run.timeline
    old, new, began_ns, done_ns = handover
    is_promotion = handover in timeline.promotions
    if is_direct:
        own = [write for write in writes if write.replica == old]
        ends = [write.return_ns or 0 for write in own if write.type == "ok" and timeline.may_lead(old, write.call_ns)]
    else:
        own = [write for write in writes if write.call_ns < began_ns]
        leading = (role for role in timeline.roles if role.replica == old and role.is_leader)
        ends = [role.ended for role in leading if role.began < returns_ns]
    deposed_ns = max((end for end in ends if done_ns < end < returns_ns and not is_promotion), default=done_ns)
    before = Disruption(
        writers={*run.replicas} - {new} if is_direct else run.replicas,
        last_ns=done_ns,
        origin_ns=min(_end_of_service(run, own, handover), began_ns if is_promotion else done_ns),
        began_ns=began_ns,
        keepers=[new] if is_direct else run.replicas,
        settled_ns=done_ns if is_direct else deposed_ns,
    )
    yield before
    if deposed_ns > done_ns:
        writers = [old] if is_direct else run.replicas
        yield replace(
            before, kind=LOST_AFTER, writers=writers, first_ns=began_ns, last_ns=deposed_ns, origin_ns=done_ns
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
            signs = (sign for sign in by_writes if 0 <= noticed_ns - sign.noticed_ns < _MAX_NOTICE_NS)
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
    last_ns = max(
        (write.call_ns for write in writes if write.type == "ok" and write.call_ns < done_ns), default=done_ns
    )
    times = [write.call_ns for write in writes if write.call_ns > last_ns]
    times += [
        stop.time_ns for stop in run.timeline.stops if stop.node == old and stop.back_ns >= min(last_ns, began_ns)
    ]
    if pause := run.timeline.pause(old, began_ns, done_ns):
        times.append(pause.began)
    return min(times, default=math.inf)
