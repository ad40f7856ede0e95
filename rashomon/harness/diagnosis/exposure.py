"""Decides whether a fault has exposed a guarantee, so that the run could have seen a violation under that fault.

It measures the `FaultCircumstances` of each fault, and evaluates the rules of `rashomon.harness.diagnosis.held_rules`
that depend on the faults and on the timing of the operations.
"""

from __future__ import annotations

import math
from bisect import bisect_left
from collections.abc import Iterable, Iterator, Sequence
from dataclasses import replace
from functools import cached_property

from rashomon.faults.cluster import CLIENT
from rashomon.faults.restarts import clean_exit_codes
from rashomon.faults.targets import LEADER
from rashomon.harness.checkers.run.client_observations import possible_leaders
from rashomon.harness.checkers.run.fault_evidence import untracked_files
from rashomon.harness.diagnosis import held_rules as rules
from rashomon.harness.diagnosis.activity import Activity, Change
from rashomon.harness.diagnosis.fault_kinds import CRASH, MEMBERSHIP, POWER_LOSS, RESTART, kind_of_injection, stops_all
from rashomon.harness.diagnosis.held_rules import LONG_OUTAGE_SECONDS, HeldRule
from rashomon.harness.fault_catalog import recorded_fault_traits
from rashomon.harness.history.circumstances import (
    CLEAN_EXIT,
    EARLIER_RESTART,
    EVENT_BY_FILE_STATE,
    PARTIAL_FILE,
    FaultCircumstances,
)
from rashomon.harness.history.faults import RecordedInjection
from rashomon.harness.spec.run import RunSpec
from rashomon.harness.systems.system import EVENTUAL, System
from rashomon.harness.text import list_first

_MAX_LISTED = 3


class _ChangeTimes:
    """Counts changes by their time."""

    def __init__(self, changes: Sequence[Change]) -> None:
        self._by_call = sorted(changes)
        self._acknowledged = sorted(change.acknowledged for change in changes)

    def before(self, time: float) -> int:
        return bisect_left(self._acknowledged, time)

    def last_before(self, time: float) -> int:
        """Return when the last change before a time was acknowledged, or 0 if there was none."""
        count = self.before(time)
        return self._acknowledged[count - 1] if count else 0

    def during(self, fault: RecordedInjection) -> int:
        end = _end_of(fault)
        first = bisect_left(self._by_call, fault.began, key=lambda change: change.called)
        last = bisect_left(self._by_call, end, key=lambda change: change.called)
        return sum(change.acknowledged < end for change in self._by_call[first:last])


class Exposure:
    """The faults of a run, next to its operations. The time before the first fault is given as the fault None."""

    def __init__(
        self,
        spec: RunSpec,
        system: System,
        activity: Activity,
        injections: Sequence[RecordedInjection],
        missed_stale_reads: bool,
    ) -> None:
        self._spec = spec
        self._system = system
        self._activity = activity
        self._missed_stale_reads = missed_stale_reads
        self._possible = [fault for fault in injections if not fault.had_no_effect]
        self._verified = [fault for fault in injections if fault.proof == "verified"]
        self._restarts = list(filter(_restarted_by, self._possible))
        self._first_fault = min((fault.begun_at for fault in injections), default=math.inf)
        self._writes = _ChangeTimes(activity.writes)
        self._lasting_writes = _ChangeTimes(activity.lasting_writes)
        self._lasting_deletes = _ChangeTimes(activity.lasting_deletes)
        self._lasting_overwrites = _ChangeTimes(activity.lasting_overwrites)
        self._dequeues = _ChangeTimes(activity.dequeues)
        self._met_by_number: dict[int | None, FaultCircumstances] = {}

    def unmet_rules(self, fault: RecordedInjection | None) -> dict[HeldRule, str]:
        """Return the rules that a fault does not meet, each with its facts. The caller selects those that apply to a cell."""
        activity = self._activity
        met = self._met_by(fault)
        end = self._end(fault)
        outage_end = None if fault is None else self._end_of_total_outage(fault)
        exposed_until = end if outage_end is None else outage_end
        allows_conflicts = self._system.consistency == EVENTUAL and activity.has_overwrites
        is_met = {
            rules.EARLIER_WRITE: met.writes > 0,
            rules.LASTING_WRITE: met.lasting_writes > 0,
            rules.LASTING_DELETE: met.lasting_deletes > 0,
            rules.LASTING_OVERWRITE: self._lasting_overwrites.before(exposed_until) > 0 or not allows_conflicts,
        }
        if fault is None:
            is_met[rules.LATER_READ] = activity.first_read < end
            is_met[rules.NO_LATER_RESTART] = not self._restarts
            return {rule: "" for rule in is_met if not is_met[rule]}
        needs_all = kind_of_injection(fault) in self._kinds_that_stop_writes
        is_met |= {
            rules.EFFECTIVE_FAULT: fault.proof == "verified",
            rules.LATER_READ: fault.began < activity.last_read,
            rules.WRITE_DURING_FAULT: needs_all or self._writes.during(fault) > 0,
            rules.CUT_OFF_READ: not self._missed_stale_reads,
            rules.ALL_DOWN: outage_end is not None,
            rules.RESTART_FROM_DISK: self._is_followed_by_own_restart(fault),
            rules.MISSED_WRITES: needs_all or (_separates_servers(fault) and met.missed_writes > 0),
            rules.NO_LATER_RESTART: not any(_may_repair(restart, fault) for restart in self._restarts),
            rules.HEALED: fault.healing not in ("failed", "ineffective"),
        }
        return {rule: "" for rule in is_met if not is_met[rule]} | self._unmet_power_rules

    @cached_property
    def leaders(self) -> list[str]:
        """See `RunGuarantees.leaders`."""
        possible = possible_leaders(self._activity.harness_events)
        return [LEADER] if len(possible) == 1 or (possible and self._system.leader_role) else possible

    def hits(self) -> dict[str, list[str]]:
        """See `RunGuarantees.hits`."""
        members = self._spec.initial_members
        hits_by_kind: dict[str, set[str]] = {}
        for fault in (
            fault for fault in self._verified if _separates_servers(fault) or kind_of_injection(fault) == RESTART
        ):
            hit = {
                target for target in fault.targets if not fault.links or _lacks_majority(target, members, fault.links)
            }
            if hit.issuperset(members) or (self._system.leader_role or LEADER) in map(fault.roles.get, hit):
                hit.add(LEADER)
            hits_by_kind.setdefault(kind_of_injection(fault), set()).update(hit.intersection(self.leaders))
        return {kind: sorted(hit) for kind, hit in hits_by_kind.items() if hit}

    def circumstances(self, faults: Iterable[RecordedInjection | None]) -> FaultCircumstances:
        """Return what some of the run's faults have met."""
        return FaultCircumstances.total(list(map(self._met_by, faults)), of_one_run=True)

    def _met_by(self, fault: RecordedInjection | None) -> FaultCircumstances:
        number = None if fault is None else fault.number
        if number not in self._met_by_number:
            self._met_by_number[number] = self._measure(fault)
        return self._met_by_number[number]

    def _measure(self, fault: RecordedInjection | None) -> FaultCircumstances:
        end = self._end(fault)
        outage_end = None if fault is None else self._end_of_total_outage(fault)
        exposed_until = end if outage_end is None else outage_end
        writes = self._writes.before(end)
        remaining = self._writes.before(exposed_until) - self._dequeues.before(end if fault is None else fault.began)
        met = FaultCircumstances(
            writes=writes,
            lasting_writes=max(0, min(self._lasting_writes.before(exposed_until), remaining)),
            lasting_deletes=self._lasting_deletes.before(exposed_until),
            written_bytes=None if self._spec.cluster_kind.is_simulated else self._activity.written_bytes[writes],
        )
        if fault is None:
            return met
        changes = [name for name, time in self._activity.first_by_function.items() if time < fault.began]
        reach = fault.power_reach if fault.power_reach and fault.power_reach.outcome == "reached" else None
        earlier = (restart for restart in self._restarts if _end_of(restart) <= fault.began)
        if any(target in fault.targets for restart in earlier for target in _restarted_by(restart)):
            changes.append(EARLIER_RESTART)
        is_partial = kind_of_injection(fault) == RESTART and not any(stops_all(fault, group) for group in self._groups)
        return replace(
            met,
            faults=1,
            fault_names=[fault.acted_as],
            idle_seconds=round(max(0, fault.begun_at - self._writes.last_before(exposed_until)) / 1e9, 1),
            failed_exits=_exits_of(fault).count(False),
            spared_replica=is_partial and len(self._spec.initial_members) > 1,
            missed_writes=self._lasting_writes.during(fault),
            events=[*changes, *_effects_of(fault)],
            data_files=list(reach.files) if reach else [],
            renamed_files=list(reach.renamed) if reach else [],
        )

    def _end(self, fault: RecordedInjection | None) -> float:
        return self._first_fault if fault is None else _end_of(fault)

    def _end_of_total_outage(self, fault: RecordedInjection) -> float | None:
        """Return the last time during a fault at which all replicas, or all containers of another service, were down."""
        kinds = {POWER_LOSS} if fault.is_power_loss else {CRASH, POWER_LOSS}
        if kind_of_injection(fault) not in kinds:
            return None
        kills = [other for other in self._verified if kind_of_injection(other) in kinds and _overlap(other, fault)]
        for time in sorted((min(_end_of(kill), _end_of(fault)) for kill in kills), reverse=True):
            down = {target for kill in kills if kill.began < time <= _end_of(kill) for target in kill.targets}
            if any(down.issuperset(group) for group in self._groups):
                return time
        return None

    @cached_property
    def _groups(self) -> list[Sequence[str]]:
        services = self._system.services(self._spec.replicas)
        return [self._spec.initial_members, *filter(None, services.instances.values())]

    def _is_followed_by_own_restart(self, fault: RecordedInjection) -> bool:
        later = (restart for restart in self._restarts if _end_of(restart) > fault.began)
        return {target for restart in later for target in _restarted_by(restart)}.issuperset(fault.targets)

    @cached_property
    def _kinds_that_stop_writes(self) -> set[str]:
        """The kinds of fault under which the system has shown that it takes no writes without all its replicas.

        That takes a long outage of a single follower, or of each replica in turn, because a system may also only lack failover.
        """
        members = self._spec.initial_members
        if len(members) == 1:
            return set(map(kind_of_injection, self._verified))
        blocking_by_kind: dict[str, set[str]] = {}
        leader_role = self._system.leader_role
        for fault in filter(self._is_long_single_outage, self._verified):
            (target,) = fault.targets
            is_follower = leader_role is not None and fault.roles.get(target, leader_role) != leader_role
            blocking_by_kind.setdefault(kind_of_injection(fault), set()).update(members if is_follower else [target])
        return {kind for kind, blocking in blocking_by_kind.items() if blocking.issuperset(members)}

    def _is_long_single_outage(self, fault: RecordedInjection) -> bool:
        if not _separates_servers(fault):
            return False
        is_long = fault.healing_at is not None and fault.healing_at - fault.began >= LONG_OUTAGE_SECONDS * 1e9
        is_alone = not any(_overlap(other, fault) for other in self._possible if other is not fault)
        return is_long and is_alone and len(fault.targets) == 1 and not self._writes.during(fault)

    @cached_property
    def _unmet_power_rules(self) -> dict[HeldRule, str]:
        """The rules about the power losses of the whole run, because a replica that only forwards has no data."""
        if not self._spec.cluster_kind.has_local_processes:  # the replicas have simulated disks instead of files
            return {}
        outcomes = {fault.power_reach.outcome for fault in self._verified if fault.power_reach}
        if "untracked" in outcomes:
            return {rules.TRACKED_FILES: list_first(untracked_files(self._verified), _MAX_LISTED)}
        return {} if "reached" in outcomes else {rules.REACHED_DATA: ""}


def _exits_of(fault: RecordedInjection) -> list[bool]:
    """Return for each replica that has exited after a signal whether it did so without an error."""
    stops = (row for row in fault.measurements if row.get("was_killed") is False)
    return [row.get("exit_code") is None or row["exit_code"] in clean_exit_codes(row["signal"]) for row in stops]


def _effects_of(fault: RecordedInjection) -> Iterator[str]:
    """Yield how the fault's targets have ended, and in which states it has left their files."""
    if any(_exits_of(fault)):
        yield CLEAN_EXIT
    for replica in fault.targets:
        for file in fault.partial_files(replica).values():
            yield from (PARTIAL_FILE, EVENT_BY_FILE_STATE[file.state])


def _end_of(fault: RecordedInjection) -> float:
    return math.inf if fault.healing_at is None else fault.healing_at


def _overlap(first: RecordedInjection, second: RecordedInjection) -> bool:
    return first.began < _end_of(second) and second.began < _end_of(first)


def _separates_servers(fault: RecordedInjection) -> bool:
    """Return whether a fault keeps writes from a server. Latency does not, and neither does a cut of the clients' links."""
    has_only_clients = bool(fault.links) and all(CLIENT in link.split("->") for link in fault.links)
    return recorded_fault_traits(fault.fault).outage_phrase is not None and not has_only_clients


def _lacks_majority(replica: str, members: Sequence[str], cut_links: Sequence[str]) -> bool:
    reached = [other for other in members if {f"{replica}->{other}", f"{other}->{replica}"}.isdisjoint(cut_links)]
    return 2 * len(reached) <= len(members)


def _restarted_by(fault: RecordedInjection) -> list[str]:
    is_down = recorded_fault_traits(fault.fault).target_state == "down"
    return fault.targets if is_down or kind_of_injection(fault) in (RESTART, MEMBERSHIP) else fault.exited


def _may_repair(restart: RecordedInjection, fault: RecordedInjection) -> bool:
    """Return whether a restart ended after a fault. Faults of one kind that are healed together are a single outage."""
    is_same_kind = kind_of_injection(restart) == kind_of_injection(fault)
    if is_same_kind and _end_of(restart) <= (fault.ended or math.inf):
        return False
    return (restart.ended or math.inf) >= _end_of(fault)
