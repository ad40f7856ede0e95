"""Counts the successful operations of a run by role, kind and period, and the takeovers after each fault."""

from __future__ import annotations

import math
from bisect import bisect_left, bisect_right
from collections.abc import Sequence

from rashomon.checking.checkers.run.client_observations import possible_leaders
from rashomon.checking.checkers.run.downtime import merge
from rashomon.checking.history.counts import FaultRow, RunCounts, Successes
from rashomon.checking.history.faults import RecordedInjection
from rashomon.harness.diagnosis.activity import Activity
from rashomon.harness.diagnosis.fault_kinds import kind_of_injection, stops_all
from rashomon.harness.diagnosis.fault_timeline import RoleInterval
from rashomon.harness.diagnosis.timeline import Timeline


def count_run(
    activity: Activity,
    faults: Sequence[RecordedInjection],
    roles: Sequence[RoleInterval],
    members: Sequence[str],
    routers: Sequence[str] = (),
) -> RunCounts:
    """Return a run's table of counts. Each period costs one binary search for each role and kind."""
    times_by_cell = _times_by_role_and_kind(activity, roles)

    def between(first: float, end: float) -> Successes:
        successes: Successes = {}
        for (role, kind), times in times_by_cell.items():
            if count := count_between(times, first, end):
                successes.setdefault(role, {})[kind] = count
        return successes

    starts = sorted([*(fault.began for fault in faults), activity.final_reads_at, math.inf])
    leaders = _signs_of_leadership(activity, Timeline(roles, faults), starts[0]) if len(members) > 1 else []
    rows = []
    for fault in faults:
        healing = fault.healing_or_never
        end = starts[bisect_left(starts, healing)]
        rows.append(
            FaultRow(
                number=fault.number,
                kind=kind_of_injection(fault),
                had_effect=fault.had_effect,
                during=between(fault.began, healing),
                after=between(healing, end),
                takeovers=None if stops_all(fault, members) else _count_takeovers(leaders, fault.began, end),
            )
        )
    silent = set(routers or members) - {source.replica for source in activity.times_by_source}
    last_role_by_replica = {role.replica: role.role for role in roles if role.role}
    unused: Successes = {last_role_by_replica.get(replica, replica): {} for replica in silent}
    return RunCounts(
        kinds=sorted(activity.kinds, key=lambda kind: (kind.level, kind.name)),
        before=between(0, starts[0]),
        faults=rows,
        final=between(activity.final_reads_at, math.inf),
        total=dict(sorted((unused | between(0, math.inf)).items())),
    )


def count_during_faults(times: Sequence[int], faults: Sequence[RecordedInjection]) -> int:
    """Count the sorted times at which at least one verified fault was in effect."""
    effects = [(fault.applied_at, fault.healing_at) for fault in faults if fault.proof == "verified"]
    windows = merge((begin, end) for begin, end in effects if begin is not None and end is not None)
    return sum(count_between(times, begin, end + 1) for begin, end in windows)


def count_between(times: Sequence[int], first: float, end: float) -> int:
    return bisect_left(times, end) - bisect_left(times, first)


def _times_by_role_and_kind(activity: Activity, roles: Sequence[RoleInterval]) -> dict[tuple[str, str], list[int]]:
    """A replica has the role that it has last reported, or else the first. Without any, its name stands for the role."""
    times_by_cell: dict[tuple[str, str], list[int]] = {}
    for (replica, server_role, kind), times in activity.times_by_source.items():
        known = [role for role in roles if role.replica == replica and role.role]
        changes = [role.began for role in known[1:]]
        for time in times:
            role = server_role or (known[bisect_right(changes, time)].role if known else replica)
            times_by_cell.setdefault((role, kind.name), []).append(time)
    return {cell: sorted(times_by_cell[cell]) for cell in sorted(times_by_cell)}


def _signs_of_leadership(activity: Activity, timeline: Timeline, first_fault: float) -> list[tuple[int, str]]:
    """Return when which replica was seen to lead. If only one took writes before the faults, each write is such a sign.

    The roles show no takeover if several leaders are the design, as with shards:

        n1 and n2 report `leader`;  n1 is killed;  n2 takes its shard, and reports what it did before
    """
    if timeline.has_roles and len(timeline.leaders(first_fault)) < 2:
        return [(takeover.noticed_ns, takeover.replica) for takeover in timeline.takeovers(-1, 2**63)]
    if len(possible_leaders(activity.harness_events)) == 1:
        return sorted((write.acknowledged, write.replica) for write in activity.writes)
    return []


def _count_takeovers(signs: Sequence[tuple[int, str]], first: int, end: float) -> int | None:
    """Count the replicas that led in a period, other than the one before it. None if no leader was known before it."""
    low, high = (bisect_left(signs, time, key=lambda sign: sign[0]) for time in (first, end))
    return len({replica for _, replica in signs[low - 1 : high]}) - 1 if low else None
