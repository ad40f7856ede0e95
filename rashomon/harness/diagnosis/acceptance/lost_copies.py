"""Finds the times at which a store in memory had no copy of a write left.

A replica has a copy from the time at which it could have received one, until it is stopped.

    n1: write 1   (n1 and n2 are killed)                           all copies are gone
    n1: write 1   (n1 restarts)   (later, n2 restarts)             n1 had the time to get its copy back from n2
    (n1 is cut off)   n1: write 1   (n1 is killed)                 this write is gone, but the earlier ones are not

A link that is cut in one direction carries no copy either, because a replica may have to request or acknowledge each write.
"""

from __future__ import annotations

import math
from collections import defaultdict
from collections.abc import Collection, Iterator, Sequence
from itertools import pairwise

from rashomon.checking.history.faults import RecordedInjection
from rashomon.common.fault_catalog import recorded_fault_traits
from rashomon.harness.diagnosis.acceptance.disruptions import Disruption
from rashomon.harness.diagnosis.acceptance.entries import IN_MEMORY
from rashomon.harness.diagnosis.fault_timeline import cut_off_peers
from rashomon.harness.diagnosis.record import RunEvidence

_CATCH_UP_NS = 1_000_000_000
"""How long after a healing a replica may still lack its copies."""


def find_lost_copies(run: RunEvidence, named_holders: Sequence[str]) -> Iterator[Disruption]:
    """`named_holders` are the replicas or services that have the data. If it is empty, all replicas do."""
    servers = frozenset(named_holders or run.replicas)
    faults = [fault for fault in run.faults if fault.may_have_had_effect]
    times = {time for fault in faults for time in (fault.begun_at, _back_ns(fault), _caught_up_ns(fault))}
    periods = [_Period(faults, servers, *bounds) for bounds in pairwise(sorted({-math.inf, *times, math.inf}))]
    writes_by_holders: dict[frozenset[str], list[tuple[str, _Period]]] = defaultdict(list)
    for period in periods:
        for writer in run.replicas:
            writes_by_holders[period.receivers([writer]) or servers].append((writer, period))
        previous, writes_by_holders = writes_by_holders, defaultdict(list)
        for holders, writes in previous.items():
            writes_by_holders[period.receivers(holders - period.down) - period.down] += writes
        for writer, first_ns, last_ns in _joined(writes_by_holders.pop(frozenset(), [])):
            yield Disruption(
                kind=IN_MEMORY,
                name=", ".join(named_holders),
                writers=[writer],
                first_ns=first_ns,
                last_ns=last_ns,
                origin_ns=-math.inf,  # the age of a write does not matter
                began_ns=max(stop.begun_at for stop in period.stops),
                keepers=run.replicas,
                settled_ns=min(map(_back_ns, period.stops)),
            )


class _Period:
    """A time in which no fault begins or ends."""

    def __init__(
        self, faults: Sequence[RecordedInjection], servers: frozenset[str], first_ns: float, last_ns: float
    ) -> None:
        self.first_ns = first_ns
        self.last_ns = last_ns
        self._servers = servers
        active = [fault for fault in faults if fault.begun_at <= first_ns < _caught_up_ns(fault)]
        stops = [fault for fault in active if _stops(fault, servers)]
        self.stops = [stop for stop in stops if first_ns < _back_ns(stop)]
        self.down = {target for stop in self.stops for target in stop.targets}
        pauses = [fault for fault in active if fault.target_state == "paused"]
        self._unready = {target for fault in (*stops, *pauses) for target in fault.targets}
        self._partitions = [fault for fault in active if recorded_fault_traits(fault.fault).outage_phrase]

    def receivers(self, senders: Collection[str]) -> frozenset[str]:
        """Return the servers that have a write which the senders have."""
        reached = set(senders)
        for sender in senders:
            cut_off = {peer for partition in self._partitions for peer in cut_off_peers(sender, partition)}
            reached |= self._servers - cut_off - self._unready
        return self._servers & reached


def _stops(fault: RecordedInjection, servers: frozenset[str]) -> bool:
    if servers.isdisjoint(fault.targets):
        return False
    if fault.is_rolling:  # it leaves the other servers running
        return len(servers) == 1
    return fault.target_state == "down" or recorded_fault_traits(fault.fault).category == "restart"


def _back_ns(fault: RecordedInjection) -> float:
    return (fault.is_rolling and fault.completed_at) or fault.healing_or_never


def _caught_up_ns(fault: RecordedInjection) -> float:
    return fault.ended_or_never + _CATCH_UP_NS


def _joined(writes: Sequence[tuple[str, _Period]]) -> list[tuple[str, float, float]]:
    """Return each writer with the first and the last time of its consecutive periods."""
    spans: list[tuple[str, float, float]] = []
    for writer, first_ns, last_ns in sorted((writer, period.first_ns, period.last_ns) for writer, period in writes):
        if spans and (spans[-1][0], spans[-1][2]) == (writer, first_ns):
            first_ns = spans.pop()[1]
        spans.append((writer, first_ns, last_ns))
    return spans
