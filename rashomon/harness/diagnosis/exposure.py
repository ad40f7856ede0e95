"""Counts what each fault has met, and decides whether it has exposed a guarantee, so that a violation could have been seen.

It evaluates the rules of `rashomon.harness.diagnosis.held_rules` that depend on the faults and on the operations.
"""

from __future__ import annotations

import math
from bisect import bisect_left
from collections import Counter
from collections.abc import Iterable, Sequence
from functools import cached_property

from rashomon.checking.checkers.run.client_observations import possible_leaders
from rashomon.checking.checkers.run.fault_evidence import untracked_files
from rashomon.checking.history import counts
from rashomon.checking.history.counts import Counts, RunCounts
from rashomon.checking.history.events import RECOVERED, recorded_by_harness
from rashomon.checking.history.faults import RecordedInjection
from rashomon.common.fault_catalog import recorded_fault_traits
from rashomon.common.text import list_first
from rashomon.faults.cluster import CLIENT
from rashomon.faults.restarts import clean_exit_codes
from rashomon.faults.targets import LEADER
from rashomon.harness.diagnosis import held_rules as rules
from rashomon.harness.diagnosis.activity import Activity, Change
from rashomon.harness.diagnosis.cell_evidence import RECENT_SECONDS
from rashomon.harness.diagnosis.count_table import count_between
from rashomon.harness.diagnosis.fault_kinds import (
    CRASH,
    DISK,
    MEMBERSHIP,
    POWER_LOSS,
    RESTART,
    kind_of_injection,
    stops_all,
)
from rashomon.harness.diagnosis.fault_timeline import cut_off_peers
from rashomon.harness.diagnosis.held_rules import RULES, HeldRule
from rashomon.harness.spec.run import RunSpec
from rashomon.harness.systems.routers import has_routers, members_behind_routers
from rashomon.harness.systems.system import WEAK_MODELS, System

_MAX_LISTED = 3


class _ChangeTimes:
    """Counts changes by their time."""

    def __init__(self, changes: Sequence[Change]) -> None:
        self._by_call = sorted(changes)
        self._acknowledged = sorted(change.acknowledged for change in changes)

    def before(self, time: float) -> int:
        return bisect_left(self._acknowledged, time)

    def during(self, fault: RecordedInjection) -> list[Change]:
        end = fault.healing_or_never
        first = bisect_left(self._by_call, fault.began, key=lambda change: change.called)
        last = bisect_left(self._by_call, end, key=lambda change: change.called)
        return [change for change in self._by_call[first:last] if change.acknowledged < end]


class Exposure:
    """The faults of a run, next to its operations. The time before the first fault is given as the fault None."""

    def __init__(
        self,
        spec: RunSpec,
        system: System,
        activity: Activity,
        injections: Sequence[RecordedInjection],
        table: RunCounts,
        missed_stale_reads: bool,
    ) -> None:
        self._spec = spec
        self._system = system
        self._members = members_behind_routers(system, spec)
        self._activity = activity
        self._takeovers_by_number = {row.number: row.takeovers for row in table.faults}
        self._unread = table.unread
        self._missed_stale_reads = missed_stale_reads
        self._verified = [fault for fault in injections if fault.proof == "verified"]
        self._restarts = [fault for fault in injections if _restarted_by(fault) and not fault.had_no_effect]
        self._first_fault = min((fault.begun_at for fault in injections), default=math.inf)
        self._writes = _ChangeTimes(activity.writes)
        self._lasting_writes = _ChangeTimes(activity.lasting_writes)
        self._lasting_deletes = _ChangeTimes(activity.lasting_deletes)
        self._lasting_overwrites = _ChangeTimes(activity.lasting_overwrites)
        self._dequeues = _ChangeTimes(activity.dequeues)
        self._met_by_number: dict[int | None, Counts] = {}

    def unmet_rules(self, fault: RecordedInjection | None) -> dict[HeldRule, str]:
        """Return the rules that a fault does not meet, each with its facts. The caller selects those that apply to a cell."""
        met = self._met_by(fault)
        unmet = {rule: "" for rule in RULES if met.is_zero(rule.name)}
        if fault is None:
            return unmet | ({} if self._has_recovered_before(self._restarts, 0) else {rules.NO_LATER_RESTART: ""})
        repairs = [restart for restart in self._restarts if _may_repair(restart, fault)]
        is_met = {
            rules.EFFECTIVE_FAULT: fault.proof == "verified",
            rules.CUT_OFF_READ: not self._missed_stale_reads,
            rules.NO_LATER_RESTART: self._has_recovered_before(repairs, fault.healing_or_never),
            rules.HEALED: fault.healing not in ("failed", "ineffective"),
        }
        return unmet | {rule: "" for rule in is_met if not is_met[rule]} | self._unmet_power_rules(fault)

    def _has_recovered_before(self, restarts: Sequence[RecordedInjection], healing: float) -> bool:
        """Return whether the replicas were seen to work after a healing without these restarts, at least by the final reads."""
        checks = recorded_by_harness(self._activity.harness_events, RECOVERED)
        recovered = next((check["time"] for check in checks if check["since"] >= healing), math.inf)
        return all(recovered <= restart.begun_at for restart in restarts)

    @cached_property
    def leaders(self) -> list[str]:
        """See `RunGuarantees.leaders`."""
        possible = possible_leaders(self._activity.harness_events)
        return [LEADER] if len(possible) == 1 or (possible and self._system.leader_role) else possible

    @cached_property
    def _kinds_that_hit_leader(self) -> set[str]:
        """One run must hit all possible leaders, because each cluster elects its own."""
        members = self._members
        hits_by_kind: dict[str, set[str]] = {}
        for fault in (
            fault for fault in self._verified if _separates_servers(fault) or kind_of_injection(fault) == RESTART
        ):
            hit = {target for target in fault.targets if not fault.links or _lacks_majority(target, members, fault)}
            if hit.issuperset(members) or (self._system.leader_role or LEADER) in map(fault.roles.get, hit):
                hit.add(LEADER)
            hits_by_kind.setdefault(kind_of_injection(fault), set()).update(hit)
        return {kind for kind, hit in hits_by_kind.items() if hit.issuperset(self.leaders)}

    def circumstances(self, faults: Iterable[RecordedInjection | None]) -> Counts:
        """Return what some of the run's faults have met."""
        return Counts.total(list(map(self._met_by, faults)), of_one_run=True)

    def _met_by(self, fault: RecordedInjection | None) -> Counts:
        number = None if fault is None else fault.number
        if number not in self._met_by_number:
            self._met_by_number[number] = self._measure(fault)
        return self._met_by_number[number]

    def _measure(self, fault: RecordedInjection | None) -> Counts:
        activity = self._activity
        began, end = (0, self._first_fault) if fault is None else (fault.began, fault.healing_or_never)
        outage_end = None if fault is None else self._end_of_total_outage(fault)
        exposed_until = end if outage_end is None else outage_end
        remaining = self._writes.before(exposed_until) - self._dequeues.before(end if fault is None else began)
        observed_until = end if fault is None else math.inf
        by_name = {
            counts.WRITES: self._writes.before(end),
            counts.LASTING_WRITES: max(0, min(self._lasting_writes.before(exposed_until), remaining)),
            counts.LASTING_DELETES: self._lasting_deletes.before(exposed_until),
            counts.LATER_READS: count_between(activity.reads, began, observed_until),
        }
        for kind in (kind for kind in activity.kinds if kind.is_write):
            period = (began, observed_until) if kind.level or fault is None else (0, began)
            times = (times for source, times in activity.times_by_source.items() if source.kind == kind)
            by_name[kind.name] = sum(count_between(some, *period) for some in times)
        if counts.ENQUEUE in by_name:
            by_name.setdefault(counts.DEQUEUE, 0)
        if not self._spec.cluster_kind.is_simulated:
            by_name[counts.WRITTEN_BYTES] = activity.written_bytes[by_name[counts.WRITES]]
        if fault is None:
            return Counts(by_name=by_name, unread=self._unread)
        if self._system.consistency in WEAK_MODELS and activity.has_overwrites:
            by_name[counts.LASTING_OVERWRITES] = self._lasting_overwrites.before(exposed_until)
        long_ago = self._writes.before(fault.begun_at - RECENT_SECONDS * 1e9)
        by_name[counts.RECENT_WRITES] = self._writes.before(exposed_until) - long_ago
        by_name[counts.TOTAL_OUTAGES] = int(outage_end is not None or self._restarts_all(fault))
        reach = fault.power_reach if fault.power_reach and fault.power_reach.outcome == "reached" else None
        return Counts(
            by_name={counts.FAULTS: 1, **by_name, **self._count_replication(fault), **self._count_stops(fault)},
            fault_names=[fault.acted_as],
            data_files=list(reach.files) if reach else [],
            unread=self._unread,
        )

    def _count_replication(self, fault: RecordedInjection) -> dict[str, int]:
        """Count what a fault has demanded of the other replicas."""
        members = set(self._members)
        if len(members) == 1:
            return {}
        writes = self._writes.during(fault)
        missed = len(self._lasting_writes.during(fault)) if _separates_servers(fault) else 0
        by_name = {counts.WRITES_DURING: len(writes), counts.MISSED_WRITES: missed}
        if self.leaders:
            by_name[counts.LEADER_HITS] = int(kind_of_injection(fault) in self._kinds_that_hit_leader)
        if (takeovers := self._takeovers_by_number[fault.number]) is not None:
            by_name[counts.TAKEOVERS] = takeovers
        # A role alone does not show that a new leader has worked:
        #     n1 (leader) is isolated;  n2 reports `leader`, and rejects every request
        if takeovers != 0 and _separates_servers(fault) and set() < set(fault.targets) < members:
            by_name[counts.WRITES_ELSEWHERE] = sum(write.replica not in fault.targets for write in writes)
        # If the cut-off replica has taken the writes itself, the others have missed them:
        #     n1 (primary) is isolated;  n1 acknowledges a write;  healing;  n2 and n3 reject all reads
        idle = members - {write.replica for write in writes}
        if missed and not has_routers(self._system) and (behind := idle.intersection(fault.targets) or idle):
            by_name[counts.CAUGHT_UP_READS] = sum(
                count_between(times, fault.healing_or_never, math.inf)
                for source, times in self._activity.times_by_source.items()
                if source.replica in behind and source.kind.is_read
            )
        return by_name

    def _count_stops(self, fault: RecordedInjection) -> dict[str, int]:
        """Count how the fault's targets have stopped, and in which states it has left their files."""
        by_name = {}
        if exits := _exits_of(fault):
            by_name[counts.CLEAN_EXITS] = sum(exits)
        if kind_of_injection(fault) == DISK:
            traits = recorded_fault_traits(fault.acted_as)
            by_name[counts.DISK_ERRORS] = int(not traits.intercepts_disk_calls or traits.category != DISK)
            later = (restart for restart in self._restarts if restart.healing_or_never > fault.began)
            by_name[counts.RESTARTS_FROM_DISK] = int(_restarted_by_any(later).issuperset(fault.targets))
        if not self._spec.cluster_kind.is_simulated:
            earlier = (restart for restart in self._restarts if restart.healing_or_never <= fault.began)
            by_name[counts.EARLIER_RESTARTS] = len(_restarted_by_any(earlier).intersection(fault.targets))
            states = [file.state for replica in fault.targets for file in fault.partial_files(replica).values()]
            by_name |= {
                counts.PARTIAL_FILES: len(states),
                **Counter(map(counts.COUNT_BY_FILE_STATE.__getitem__, states)),
            }
        return by_name

    def _restarts_all(self, fault: RecordedInjection) -> bool:
        is_total = len(self._members) == 1 or any(stops_all(fault, group) for group in self._groups)
        return is_total and kind_of_injection(fault) == RESTART

    def _end_of_total_outage(self, fault: RecordedInjection) -> float | None:
        """Return the last time during a fault at which all replicas, or all containers of another service, were down."""
        kinds = {POWER_LOSS} if fault.is_power_loss else {CRASH, POWER_LOSS}
        if kind_of_injection(fault) not in kinds:
            return None
        kills = [other for other in self._verified if kind_of_injection(other) in kinds and _overlap(other, fault)]
        for time in sorted((min(kill.healing_or_never, fault.healing_or_never) for kill in kills), reverse=True):
            down = {target for kill in kills if kill.began < time <= kill.healing_or_never for target in kill.targets}
            if any(down.issuperset(group) for group in self._groups):
                return time
        return None

    @cached_property
    def _groups(self) -> list[Sequence[str]]:
        services = self._system.services(self._spec.replicas)
        return [self._members, *filter(None, services.instances.values())]

    def _unmet_power_rules(self, fault: RecordedInjection) -> dict[HeldRule, str]:
        """Another power loss of the run may have reached the data instead, because a replica that only forwards has none."""
        if not (fault.is_power_loss and self._spec.cluster_kind.has_local_processes):  # simulated disks have no files
            return {}
        outcomes = {other.power_reach.outcome for other in self._verified if other.power_reach}
        has_reached = fault.power_reach is not None and fault.power_reach.outcome == "reached"
        concerned = [other for other in self._verified if not has_reached or _overlap(other, fault)]
        if any(other.power_reach and other.power_reach.outcome == "untracked" for other in concerned):
            return {rules.TRACKED_FILES: list_first(untracked_files(concerned), _MAX_LISTED)}
        return {} if "reached" in outcomes else {rules.REACHED_DATA: ""}


def _exits_of(fault: RecordedInjection) -> list[bool]:
    """Return for each replica that has exited after a signal whether it did so without an error."""
    stops = (row for row in fault.measurements if row.get("was_killed") is False)
    return [row.get("exit_code") is None or row["exit_code"] in clean_exit_codes(row["signal"]) for row in stops]


def _overlap(first: RecordedInjection, second: RecordedInjection) -> bool:
    return first.began < second.healing_or_never and second.began < first.healing_or_never


def _separates_servers(fault: RecordedInjection) -> bool:
    """Return whether a fault keeps writes from a server. Latency does not, and neither does a cut of the clients' links."""
    has_only_clients = bool(fault.links) and all(CLIENT in link.split("->") for link in fault.links)
    return recorded_fault_traits(fault.fault).outage_phrase is not None and not has_only_clients


def _lacks_majority(replica: str, members: Sequence[str], partition: RecordedInjection) -> bool:
    return 2 * len(cut_off_peers(replica, partition).intersection(members)) >= len(members)


def _restarted_by(fault: RecordedInjection) -> list[str]:
    is_down = fault.target_state == "down"
    return fault.targets if is_down or kind_of_injection(fault) in (RESTART, MEMBERSHIP) else fault.exited


def _restarted_by_any(faults: Iterable[RecordedInjection]) -> set[str]:
    return {target for fault in faults for target in _restarted_by(fault)}


def _may_repair(restart: RecordedInjection, fault: RecordedInjection) -> bool:
    """Return whether a restart ended after a fault. Faults of one kind that are healed together are a single outage."""
    is_same_kind = kind_of_injection(restart) == kind_of_injection(fault)
    if is_same_kind and restart.healing_or_never <= fault.ended_or_never:
        return False
    return restart.ended_or_never >= fault.healing_or_never
