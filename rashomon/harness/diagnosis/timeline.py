"""Says who led, who took over, and who was cut off, paused or restarted, from the sampled statuses and the faults."""

from __future__ import annotations

from collections.abc import Collection, Sequence
from typing import Any, NamedTuple

from rashomon.checking.history.events import Event, last_time
from rashomon.checking.history.faults import RecordedInjection
from rashomon.checking.history.functions import UPDATES
from rashomon.checking.history.operations import HistoryOperation
from rashomon.common.fault_catalog import recorded_fault_traits
from rashomon.common.text import join_names
from rashomon.faults.promotion import PROMOTED
from rashomon.harness.diagnosis.explanation.proof_messages import end_ns
from rashomon.harness.diagnosis.explanation.traffic import Stop
from rashomon.harness.diagnosis.fault_timeline import (
    RoleInterval,
    cut_off_peers,
    cutting_off,
    has_no_majority,
    read_roles,
    replica_order,
)

_SAMPLING_NS = 600_000_000
"""How long a new role can remain unnoticed."""


class Takeover(NamedTuple):
    replica: str
    noticed_ns: int
    """The time of the first status that showed the replica as the leader."""

    @property
    def earliest_ns(self) -> int:
        return self.noticed_ns - _SAMPLING_NS


class Promotion(NamedTuple):
    old_primary: str
    new_primary: str
    began_ns: int
    completed_ns: int


class Outage(NamedTuple):
    """A fault that kept a running replica from the majority."""

    phrase: str
    """A phrase such as `was cut off`."""
    began_ns: int
    ended_ns: float
    unreachable: set[str]
    """The replicas whose link with this replica was cut in either direction."""


class Timeline:
    def __init__(self, roles: Sequence[RoleInterval], faults: Sequence[RecordedInjection]) -> None:
        self.roles = roles
        self.has_roles = any(role.is_leader for role in roles)
        self._faults = [fault for fault in faults if fault.applied_at is not None and not fault.had_no_effect]
        self.stops = self._find_stops()
        self.promotions = [
            Promotion(fault.targets[0], str(row[PROMOTED]), fault.began, fault.completed_at or fault.began)
            for fault in self._faults
            for row in fault.measurements
            if PROMOTED in row and fault.targets
        ]

    @classmethod
    def read(
        cls, statuses: Sequence[dict[str, Any]], faults: Sequence[RecordedInjection], history: Sequence[Event]
    ) -> Timeline:
        return cls(read_roles(statuses, last_time([*history[-1:], *statuses]), faults), faults)

    def leaders(self, time_ns: float) -> set[str]:
        """Return the replicas that reported themselves as leaders at a time."""
        return {role.replica for role in self.roles if role.is_leader and role.began <= time_ns <= role.ended}

    def describe_rivals(self, replicas: Collection[str], time_ns: float) -> str:
        """Return a clause such as `n1 and n2 were both leaders`, if these replicas led a system with one leader at once.

        Several leaders before the first fault are the design, as with shards or with servers that all take writes.
        """
        had_one_leader = bool(self._faults) and len(self.leaders(self._faults[0].begun_at)) == 1
        if not had_one_leader or len(rivals := set(replicas)) < 2 or not rivals <= self.leaders(time_ns):
            return ""
        return f"{join_names(sorted(rivals, key=replica_order))} were {'both' if len(rivals) == 2 else 'all'} leaders"

    def may_lead(self, replica: str, time_ns: float) -> bool:
        """Return False only if the statuses before and after a time show that a replica was not the leader."""
        near = [
            role
            for role in self.roles
            if role.replica == replica and role.began - _SAMPLING_NS <= time_ns <= role.ended
        ]
        return not (self.has_roles and near) or any(role.is_leader or not role.role for role in near)

    def leading_since(self, replica: str, time_ns: float) -> int | None:
        """Return when a replica had become the leader, or None if it was not the leader at this time."""
        if replica not in self.leaders(time_ns):
            return None
        takeovers = (takeover for takeover in self.takeovers(0, round(time_ns)) if takeover.replica == replica)
        return max((takeover.noticed_ns for takeover in takeovers if takeover.noticed_ns <= time_ns), default=0)

    def takeovers(self, first_ns: int, last_ns: int) -> list[Takeover]:
        """Return the replicas that became leaders after the first time, and by about the last. Resuming is no takeover."""
        promotions = [] if self.has_roles else self.promotions
        takeovers = [
            Takeover(promotion.new_primary, promotion.completed_ns)
            for promotion in promotions
            if first_ns < promotion.completed_ns <= last_ns + _SAMPLING_NS
        ]
        leaders: set[str] = set()
        for role in sorted(self.roles, key=lambda role: role.began):
            if role.is_leader and role.replica not in leaders and first_ns < role.began <= last_ns + _SAMPLING_NS:
                takeovers.append(Takeover(role.replica, role.began))
            if role.is_leader:
                leaders.add(role.replica)
            elif role.role or role.state == "down":
                leaders.discard(role.replica)
        return takeovers

    def has_replaced_leader(self, replica: str, first_ns: int, last_ns: int) -> bool:
        """Return whether another replica had led by the first time, and this replica led only at the last time.

        Several leaders without terms may each lead a different shard, so none of them is known to have replaced another.
        """
        leading = [role for role in self.roles if role.is_leader]
        for time_ns in (first_ns, last_ns):
            if len({role.replica for role in leading if not role.term and role.began <= time_ns <= role.ended}) > 1:
                return False
        had_leader = any(role.began <= first_ns for role in leading)
        return had_leader and replica in self.leaders(last_ns) - self.leaders(first_ns)

    def was_replaced(self, replica: str, first_ns: int, last_ns: int, operations: Sequence[HistoryOperation]) -> bool:
        """Return whether another replica took over between two times.

        Without roles, that needs a write which another replica acknowledged while a fault kept this replica away.
        """
        if self.has_roles:
            return any(takeover.replica != replica for takeover in self.takeovers(first_ns, last_ns))
        downtimes = [(stop.time_ns, stop.back_ns) for stop in self.stops if stop.node == replica]
        return any(
            self.outage(replica, write.call_ns, end_ns(write))
            or any(began <= write.call_ns and end_ns(write) <= ended for began, ended in downtimes)
            for write in operations
            if write.type == "ok" and write.f in UPDATES and write.replica != replica
            if first_ns <= write.call_ns <= last_ns
        )

    def outage(self, replica: str, first_ns: int, last_ns: int) -> Outage | None:
        """Return the fault that had paused a replica, or separated it from the majority, for a whole period."""
        replicas = {role.replica for role in self.roles}
        for fault in self._faults:
            traits = recorded_fault_traits(fault.fault)
            ended_ns = fault.ended_or_never
            if not (traits.outage_phrase and fault.began <= first_ns and last_ns <= ended_ns):
                continue
            if traits.target_state == "paused" and replica in fault.targets:
                return Outage(traits.outage_phrase, fault.began, ended_ns, replicas - {replica})
            if has_no_majority(replica, fault, replicas):
                return Outage(traits.outage_phrase, fault.began, ended_ns, cut_off_peers(replica, fault))
        return None

    def restart(self, replica: str, first_ns: float, last_ns: float) -> Stop | None:
        """Return the first time between two others at which a replica stopped, if it was back by the last time."""
        stops = (stop for stop in self.stops if stop.node == replica and first_ns <= stop.time_ns <= last_ns)
        return next((stop for stop in stops if stop.back_ns <= last_ns), None)

    def fault_of(self, stop: Stop) -> RecordedInjection | None:
        """Return the fault that stopped a replica, or None if the replica has exited by itself."""
        return next(
            (fault for fault in self._faults if fault.began == stop.time_ns and stop.node in fault.targets), None
        )

    def has_stored(self, replica: str, write_index: int, last_ns: float) -> bool:
        """Return whether a replica's data files still had the value of a write after a kill that came before a time."""
        kills = (fault for fault in self._faults if fault.began <= last_ns)
        return any(kill.crash_files and replica in kill.crash_files.replicas_keeping(write_index) for kill in kills)

    def pause(self, replica: str, first_ns: float, last_ns: float) -> RecordedInjection | None:
        """Return a fault that had paused a replica at some time between two others."""
        for fault in self._faults:
            is_pause = fault.target_state == "paused" and replica in fault.targets
            if is_pause and fault.begun_at <= last_ns and first_ns <= (fault.ended or first_ns):
                return fault
        return None

    def is_isolated(self, replica: str, peers: Sequence[str], first_ns: float, last_ns: float) -> bool:
        """Return whether one fault separated a replica from the majority for the whole time between two others."""
        return bool(cutting_off(self._faults, replica, peers, first_ns, last_ns))

    def disk_failure(self, replica: str, time_ns: float) -> RecordedInjection | None:
        """Return a fault that made a replica's writes or syncs fail at a time. A slow disk does not count."""
        for fault in self._faults:
            traits = recorded_fault_traits(fault.fault)
            is_failure = traits.intercepts_disk_calls and traits.category == "crash" and replica in fault.targets
            if is_failure and fault.began <= time_ns <= (fault.healing_at or time_ns):
                return fault
        return None

    def _find_stops(self) -> list[Stop]:
        stops = [
            Stop(replica, fault.began, _verb(fault), fault.healing_or_never)
            for fault in self._faults
            if fault.target_state == "down"
            for replica in fault.targets
        ]
        for role in self.roles:
            known = (stop for stop in stops if stop.node == role.replica)
            if role.state == "down" and not any(
                stop.time_ns - _SAMPLING_NS <= role.ended and role.began <= stop.back_ns + _SAMPLING_NS
                for stop in known
            ):
                stops.append(Stop(role.replica, role.began, "was down", role.began))
        return sorted(stops, key=lambda stop: stop.time_ns)


def _verb(fault: RecordedInjection) -> str:
    if recorded_fault_traits(fault.fault).damages_files:
        return "had its files damaged"
    if recorded_fault_traits(fault.fault).loses_data:
        return "lost its data"
    return "lost power" if fault.lost_unsynced_data else "was killed"
