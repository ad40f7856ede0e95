"""Generates runs of random episodes, from the faults that a system's patterns have.

An episode has one to four faults. A later fault begins in one of two situations:

    during     ====        or just after the failover, if that comes first
                 ====
    just after ==== ==     once a change has succeeded again, while a replica is still catching up

Some episodes have slow links throughout. The seed also chooses the load of a run and its kinds of fault. A later episode
meets a store that has compacted its log.
"""

from __future__ import annotations

import random
from collections.abc import Iterator, Sequence
from dataclasses import replace
from typing import NamedTuple

from rashomon.common.fault_catalog import fault_traits
from rashomon.faults.traits import OptionsByName
from rashomon.harness.diagnosis.fault_kinds import CRASH, MEMBERSHIP, NETWORK, PAUSE, POWER_LOSS, RESTART, kind_of_fault
from rashomon.search.real.choice import FaultItem, RunChoice, schedule_of
from rashomon.search.real.episodes import expected_seconds
from rashomon.search.real.plan import KEY_OPTIONS, Plan
from rashomon.search.real.playbook import FAILOVER_RACE, ONE_KEY, RANDOM_RUN, SLOW_LINKS
from rashomon.search.real.variants import Variant, lasting_for_failover

_CLOCK = "clock"
_STOPS = {CRASH, POWER_LOSS}
_KINDS_BY_TURN = (
    {NETWORK, PAUSE, CRASH, RESTART, MEMBERSHIP, _CLOCK},
    {NETWORK, PAUSE, POWER_LOSS, CRASH, _CLOCK},  # the tracing for a power loss slows the replicas down
    {NETWORK, PAUSE, MEMBERSHIP, _CLOCK},  # a restart repairs damage in memory
)
_VARIANTS: tuple[Variant, ...] = ("contended", "opening", "quiet", "opening")
_FAULTS_PER_EPISODE = (2, 2, 3, 3, 4)
_BRIEF_SECONDS = (0.05, 0.4)
_UPGRADE_SECONDS = 15
_MAX_EPISODES = 30


class _MenuFault(NamedTuple):
    """A fault that an episode may have."""

    name: str
    options: OptionsByName

    @property
    def kind(self) -> str:
        return kind_of_fault(self.name, bool(self.options.get("power")))

    @property
    def is_upgrade(self) -> bool:
        """Whether the fault takes effect only once in a run."""
        return self.kind == RESTART and not fault_traits(self.name).restarts_unchanged


def random_run(plan: Plan, workload: str, turn: int, rng: random.Random) -> RunChoice | None:
    """Return a run of random episodes, or None if the campaign or the system allows none."""
    kinds = _KINDS_BY_TURN[turn % len(_KINDS_BY_TURN)]
    menu = [fault for fault in map(_MenuFault._make, plan.repeatable_faults()) if fault.kind in kinds]
    menu = [fault for fault in menu if not fault.options.get("rolling")]  # it takes too long
    menu += 2 * [fault for fault in menu if fault_traits(fault.name).outage_phrase]  # most bugs need an outage
    if loses_power := any(fault.kind == POWER_LOSS for fault in menu):
        menu += [_MenuFault(fault.name, {**fault.options, "power": True}) for fault in menu if fault.kind == CRASH]
    empty = _with_random_load(plan, workload, "light" if loses_power else _VARIANTS[turn % len(_VARIANTS)], rng)
    run = None
    for _ in range(_MAX_EPISODES if menu and plan.skips_idle_time else 0):
        faults = list(_random_faults(plan, menu, rng))
        ends = (options["at_seconds"][0] + options["for_seconds"] for options in map(schedule_of, faults))
        name = "-".join(dict.fromkeys(name for item in faults for name in item))
        episode = replace(empty.with_faults(name, faults), seconds=round(max(ends, default=0) + plan.quiet_seconds, 2))
        if faults:
            run = plan.extended(run, episode) or run
        menu = [fault for fault in menu if not (fault.is_upgrade and any(fault.name in item for item in faults))]
        if not menu or (run and expected_seconds(run, plan.learned.failover_seconds or 0.0) >= plan.run_seconds):
            break
    return run and replace(run, faults_name=RANDOM_RUN)


def _with_random_load(plan: Plan, workload: str, variant: Variant, rng: random.Random) -> RunChoice:
    subject = plan.subject
    choice = plan.new_choice(workload, variant, rng, 1, "", [])
    has_one_key = replace(choice, workload_options={**choice.workload_options, **ONE_KEY})
    may_choose_keys = all(map(KEY_OPTIONS.isdisjoint, subject.workloads[workload]))
    if variant == "contended" and may_choose_keys and not subject.why_impossible(has_one_key):
        choice = has_one_key
    elif rng.random() < 0.3:
        choice = plan.with_varied_values(choice, is_heavy=True)
    has_maintenance = subject.allows_maintenance and (choice.has_maintenance or rng.random() < 0.5)
    return replace(choice, skips_idle_time=True, has_maintenance=has_maintenance)


def _random_faults(plan: Plan, menu: Sequence[_MenuFault], rng: random.Random) -> Iterator[FaultItem]:
    """Yield the faults of one episode. It has only a few different ones, so that a fault can recur, also on one replica."""
    declared = [fault for fault in menu if fault.is_upgrade or fault.kind in (MEMBERSHIP, _CLOCK)]
    palette = [*rng.choices(menu, k=2), rng.choice(rng.choice((menu, declared or menu)))]
    favorite = rng.choice(plan.members) if rng.random() < 0.4 else None
    start = end = float(plan.quiet_seconds)
    previous: list[tuple[_MenuFault, float]] = []
    for fault in rng.choices(palette, k=rng.choice(_FAULTS_PER_EPISODE)):
        if not _may_follow(plan, [other for other, _ in previous], fault):
            continue
        seconds = _random_seconds(plan, fault, rng)
        during = rng.uniform(start, end)
        active = [other for other, until in previous if until > during]
        if active and rng.random() < 0.5 and _may_overlap(plan, active, fault):
            start = during
        elif previous:
            start = end + rng.uniform(*_BRIEF_SECONDS)
        is_alone = start >= end
        options = dict(fault.options)
        if favorite and is_alone and options.get("target") in ("leader", "follower"):
            options["target"] = favorite
        for item in plan.items({fault.name: options}, [start], seconds, rng):
            previous.append((fault, start + seconds))
            end = max(end, start + seconds)
            yield item
    if FAILOVER_RACE in plan.pattern_names and rng.random() < 0.4:  # latency widens every race between replicas
        start = plan.quiet_seconds - 0.5
        yield from plan.items(SLOW_LINKS, [start], end - start, rng)


def _random_seconds(plan: Plan, fault: _MenuFault, rng: random.Random) -> float:
    """Return the duration of a fault. Most outages of the leader last until another replica has taken over."""
    target = fault.options.get("target")
    if fault.is_upgrade:
        return _UPGRADE_SECONDS
    if fault.kind == RESTART or (fault.kind in _STOPS and (target == "all" or rng.random() < 0.4)):
        return rng.uniform(*_BRIEF_SECONDS)
    seconds = plan.typical_failover_seconds * rng.uniform(0.8, 2.5)
    if target == "leader" and rng.random() < 0.7:
        return lasting_for_failover(fault.name, fault.options, max(2 * seconds, 2), plan.learned.failover_seconds)
    return max(seconds, 1) * (4 if rng.random() < 0.1 else 1)


def _may_follow(plan: Plan, earlier: Sequence[_MenuFault], fault: _MenuFault) -> bool:
    """Return whether an episode may have a further fault. A system that needs a survivor has to catch up between crashes."""
    if fault.is_upgrade:
        return fault not in earlier
    stops = [other for other in (*earlier, fault) if other.kind in (*_STOPS, RESTART, MEMBERSHIP)]
    return len(stops) < 2 or plan.subject.allowed("kill", {"target": "all"}) is not None


def _may_overlap(plan: Plan, active: Sequence[_MenuFault], fault: _MenuFault) -> bool:
    """Return whether a fault may begin during others. A restart or a change of members needs the other replicas running."""
    earlier_kinds = {other.kind for other in active}
    is_gradual = not {*earlier_kinds, fault.kind}.isdisjoint({RESTART, MEMBERSHIP})
    is_safe = not is_gradual or earlier_kinds == {NETWORK}
    return is_safe and plan.subject.can_overlap([other.name for other in (*active, fault)])
