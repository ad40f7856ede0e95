"""Generates the runs that crash replicas at their crash points, and versions of these runs with fewer points."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import replace

from rashomon.common.crash_points import ANY, MAX_POINTS
from rashomon.faults.partial_writes import FileState
from rashomon.harness.campaign.defaults import SINGLE_WRITE
from rashomon.harness.diagnosis.fault_kinds import RESTART
from rashomon.harness.mappings import without_keys
from rashomon.harness.spec.trigger import MAX_CALL_PATTERNS
from rashomon.harness.workloads.value_kinds import ValueKind
from rashomon.search.real.choice import PARTIAL_WRITES, FaultItem, RunChoice, points_of, split_named
from rashomon.search.real.plan import Plan
from rashomon.search.real.playbook import POINT_RUNS
from rashomon.search.real.subject import Subject

RUN_SECONDS = 28
MANY_SINGLE_WRITES = 10
"""The weight of writes to keys that are never written again, so that no later write hides their loss."""
_LONG_VALUES: tuple[ValueKind, ...] = ("8-kib", "1-kib")
_SHARE_OF_LONG_VALUES = 0.25
_ORDER_KEYS = ("postponed", "preferred", "avoided")
_PLAIN_KILLS = {"first_seconds": 1.5, "every_seconds": 2}


def point_run(
    plan: Plan,
    name: str,
    seconds: float,
    seed: int,
    postponed: Sequence[str] = (),
    preferred: Sequence[str] = (),
    avoided: Sequence[str] = (),
) -> RunChoice | None:
    """Return a run of `POINT_RUNS`, or None if the campaign or the system rules it out."""
    subject = plan.subject
    run = POINT_RUNS[name]
    item = subject.allowed(run.fault, run.options)
    if item is None or not subject.workloads or subject.explore.triggers == {}:
        return None
    options = item[run.fault]
    if options.get("target") == "one":
        if subject.services.may_be_application:
            return None  # without a target, the fault would hit these services too
        del options["target"]
    hits_only_replicas = options.get("target") == "all"
    if (run.is_alone and not subject.can_be_alone) or (hits_only_replicas and plan.has_independent_replicas):
        return None
    order = postponed[:MAX_POINTS], preferred[:MAX_CALL_PATTERNS], avoided[:MAX_CALL_PATTERNS]
    options["trigger"] = {
        "call": [ANY],
        **{key: list(points) for key, points in zip(_ORDER_KEYS, order, strict=True) if points},
    }
    choice = _without_faults(plan, seconds, seed)
    if run.avoids_transfers and choice.has_maintenance:
        lowered = subject.search_options.keys() - subject.system_options.keys() - subject.explore.options.keys()
        usual = without_keys(choice.system_options, lowered)
        choice = replace(choice, system_options=usual)
    if run.is_alone:
        choice = replace(choice, replicas=1)
    elif choice.replicas == 1 and not run.has_ballast and (hits_only_replicas or _is_only_service(subject)):
        return None  # the same as the run that is alone
    faults = [item]
    if run.clean_stops:
        stops = subject.allowed("restart", run.clean_stops)
        if stops is None or not subject.can_overlap([run.fault, *stops]):
            return None
        faults.append(stops)
    has_followers = choice.replicas != 1 and not plan.has_independent_replicas
    if run.outage and has_followers and subject.can_overlap([run.fault, run.fault]):
        target = "one" if "leader" in plan.missing_roles else "leader"
        faults += filter(None, [subject.allowed(run.fault, {**run.outage, "target": target})])
    return choice.with_faults(name, faults)


def _is_only_service(subject: Subject) -> bool:
    """Return whether there is nothing to crash but a single replica, which the runs that are alone may crash."""
    return (
        subject.can_be_alone
        and not subject.services.may_be_application
        and subject.allowed("kill", {"target": "all"}) is not None
    )


def _without_faults(plan: Plan, seconds: float, seed: int) -> RunChoice:
    subject = plan.subject
    name = subject.first_workload
    choice = plan.without_faults(name)
    options = dict(choice.workload_options)
    if all(SINGLE_WRITE not in stated and subject.added_options(name, stated) for stated in subject.workloads[name]):
        options[SINGLE_WRITE] = MANY_SINGLE_WRITES
    return replace(
        subject.with_load(choice, dedicated_readers=False),
        workload_options=options,
        seconds=min(seconds, subject.max_seconds),
        seed=seed,
        skips_idle_time=subject.may_skip_idle_time,
        has_maintenance=subject.allows_maintenance,
    )


def with_partial_writes(plan: Plan, choice: RunChoice, has_long_values: bool) -> RunChoice:
    """Return the run with power losses that leave partly written files, as far as the campaign and the system allow.

    Short records seldom cross a page boundary, so they mostly leave zeros. Long values slow a run down.
    """
    faults = [
        {fault: {**options, PARTIAL_WRITES: options.get(PARTIAL_WRITES, "any")} if options.get("power") else options}
        for fault, options in choice.named_faults
    ]
    changed = replace(choice, faults=faults)
    if not (plan.subject.explore.partial_writes and changed.has_partial_writes) or plan.subject.why_impossible(changed):
        return choice
    if has_long_values and choice.workload in plan.workloads_with_varied_values():
        for kind in _LONG_VALUES:
            if plan.learned.values.get(choice.workload, {}).get(kind) == "accepted":
                return changed.with_value_kinds({kind: _SHARE_OF_LONG_VALUES})
    return changed


def with_long_writes(plan: Plan, choice: RunChoice, state: FileState) -> RunChoice | None:
    """Return the run with long values, whose unsynced appends are all left in one state, or None if that is ruled out."""
    ((fault, options),) = choice.named_faults
    kinds = with_partial_writes(plan, choice, has_long_values=True).workload_options.get("value_kinds")
    if not kinds or PARTIAL_WRITES in options or "value_kinds" in choice.workload_options:
        return None
    usual_options = plan.without_faults(choice.workload).workload_options
    choice = replace(choice, workload_options=usual_options, faults=[{fault: {**options, PARTIAL_WRITES: state}}])
    choice = choice.with_value_kinds(dict.fromkeys(kinds, 1.0))
    return plan.subject.without_cas(choice)  # a `cas` writes only integers


def without_partial_writes(choice: RunChoice) -> RunChoice:
    """Return the run with power losses that return each file to its last sync."""

    def plain(item: FaultItem) -> FaultItem:
        if "mix" in item:
            return {**item, "mix": list(map(plain, item["mix"]))}
        fault, options = split_named(item)
        options.pop(PARTIAL_WRITES, None)
        return {fault: options}

    return replace(choice, faults=list(map(plain, choice.faults)))


def with_more_points(choice: RunChoice, points: Sequence[str]) -> RunChoice:
    """Return a run of the full length that uses these crash points in addition to its own."""
    return replace(with_points(choice, [*choice.points, *points][:MAX_CALL_PATTERNS]), seconds=RUN_SECONDS)


def with_points(choice: RunChoice, points: Sequence[str], needs_restarts: bool = False, service: str = "") -> RunChoice:
    """Return a run that uses only these crash points. If it has none, or `needs_restarts`, its fault follows a timer.

    The timer hits the replicas, unless another `service` is given.
    """
    triggered = next(item for item in choice.faults if points_of(item))
    others = [item for item in choice.faults if item is not triggered]
    fault, options = split_named(triggered)
    trigger = without_keys(options.pop("trigger"), _ORDER_KEYS)
    timed: FaultItem = {fault: {**options, **_PLAIN_KILLS}}
    if service:
        timed[fault]["target"] = service
    if not points:
        return choice.with_faults(f"{fault} on a timer", others if timed in others else [timed, *others])
    only_stop_cleanly = set(replace(choice, faults=others).fault_kinds) <= {RESTART}
    if needs_restarts and timed not in others and (service or only_stop_cleanly):
        others.append(timed)
    name = f"{fault} at one crash point" if len(points) == 1 else f"{fault} at {len(points)} crash points"
    return choice.with_faults(name, [{fault: {**options, "trigger": {**trigger, "call": list(points)}}}, *others])
