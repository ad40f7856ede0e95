"""Lets several fault patterns share a cluster, as consecutive stages of one run, if a cluster is slow to start and to check.

The final reads follow the last stage, so they also show whether the keys of the earlier stages have survived. The run ends at a
crash or a new violation, and its remaining patterns get another cluster. `reduce.py` then tries the suspected patterns alone.

Patterns share a run only if they have the same kinds of fault, apart from those of the network. A restart would repair a
replica that an earlier partition has left behind, and the tracing for a power loss would slow down the other stages.
"""

from __future__ import annotations

from collections.abc import Collection, Iterable, Iterator, Sequence
from dataclasses import replace
from itertools import accumulate, pairwise, starmap

from rashomon.harness.diagnosis.fault_kinds import NETWORK
from rashomon.harness.explore.real.choice import FaultItem, RunChoice, Stage, schedule_of, split_named
from rashomon.harness.explore.real.plan import Plan
from rashomon.harness.explore.real.playbook import FIRST_OF_THEIR_KIND, PATTERNS
from rashomon.harness.explore.real.trials import Trial
from rashomon.harness.history.scenes import SCENE_SECONDS

_MIN_CLUSTER_SECONDS = 8.0
"""A cheaper cluster is not shared, because a later stage can repair what an earlier one has damaged."""
_WORK_PER_CLUSTER_SECOND = 6
_MAX_WORK_SECONDS = 150.0
_SECONDS_PER_INJECTION = 6.0


def expected_seconds(choice: RunChoice, failover_seconds: float = 0.0) -> float:
    """Return how long the clients of a run work, if the system needs `failover_seconds` to react to a fault."""
    if not choice.skips_idle_time or choice.points:
        return float(choice.seconds + choice.workload_options.get(SCENE_SECONDS, 0))
    periods = [schedule_of(item).get("every_seconds") for item in choice.faults]
    if failover_seconds and any(periods):  # the schedule pauses after each fault
        return choice.seconds * (1 + failover_seconds / float(min(filter(None, periods))))
    return float(min(choice.seconds, (_SECONDS_PER_INJECTION + failover_seconds) * max(1, _injections(choice.faults))))


def with_later_patterns(plan: Plan, first: Trial, untried: Iterable[Trial], seconds_left: float) -> Trial:
    """Return the run of a pattern, extended by the `untried` patterns with which its schedule ends within `seconds_left`."""
    cluster_seconds = plan.learned.cluster_seconds or 0.0
    if cluster_seconds < _MIN_CLUSTER_SECONDS or not has_plain_schedule(first):
        return first
    seconds = min(_WORK_PER_CLUSTER_SECOND * cluster_seconds, _MAX_WORK_SECONDS)
    trial = first
    for later in untried:
        if expected_seconds(trial.choice, plan.learned.failover_seconds or 0.0) >= seconds:
            break
        if later.pattern_key in trial.pattern_keys or not _can_follow(first, later):
            continue
        choice = _joined(trial.choice, later.choice)
        faults = list(dict.fromkeys(fault for fault, _ in choice.named_faults))
        is_allowed = choice.seconds <= min(plan.subject.max_seconds, seconds_left) and plan.subject.can_overlap(faults)
        if is_allowed and not plan.subject.why_impossible(choice):
            trial = replace(trial, choice=choice, later=(*trial.later, later))
    return trial


def has_plain_schedule(trial: Trial) -> bool:
    is_timed = all("mix" not in item and "at_seconds" in schedule_of(item) for item in trial.choice.faults)
    return trial.words in PATTERNS and trial.choice.skips_idle_time and is_timed


def _can_follow(first: Trial, later: Trial) -> bool:
    """Return whether a pattern loses nothing if it gets the workload and the used cluster of another."""
    if not has_plain_schedule(later):
        return False
    pattern = PATTERNS[later.words]
    needs_young_store = pattern.begins_empty or later.words in FIRST_OF_THEIR_KIND
    needs_own_workload = pattern.varies_values or (
        pattern.best_workload == later.choice.workload != first.choice.workload
    )
    return not (needs_young_store or needs_own_workload) and _setting_of(first) == _setting_of(later)


def _setting_of(trial: Trial) -> tuple[object, ...]:
    choice = trial.choice
    kinds = set(choice.fault_kinds) - {NETWORK}
    return trial.subject, trial.is_opening, choice.replicas, choice.has_maintenance, kinds


def _joined(first: RunChoice, later: RunChoice) -> RunChoice:
    """Return a run with the faults of both. The quiet time at the end of the first also precedes the later faults."""
    stages = first.stages or [Stage(first.faults_name, _first_second(first.faults))]
    delay = first.seconds - _first_second(later.faults)
    rest = later.faults_name if len(stages) == 1 else f"{len(stages)} more patterns"
    return replace(
        first,
        seconds=round(later.seconds + delay, 2),
        faults=[*first.faults, *(_delayed(item, delay) for item in later.faults)],
        faults_name=f"{stages[0].name}, then {rest}",
        stages=[*stages, Stage(later.faults_name, first.seconds)],
    )


def with_longer_start(choice: RunChoice, seconds: int) -> RunChoice:
    """Return a run whose clients work for longer before its first fault. It needs a plain schedule."""
    faults = [_delayed(item, seconds) for item in choice.faults]
    name = f"{choice.faults_name}, after more operations"
    return replace(choice, seconds=choice.seconds + seconds, faults=faults, faults_name=name, skips_idle_time=False)


def single_stages(choice: RunChoice) -> Iterator[RunChoice]:
    """Yield a run for each stage, in which that stage is the first and only one."""
    for stage, end in zip(choice.stages, _ends_of_stages(choice), strict=True):
        delay = choice.stages[0].at_seconds - stage.at_seconds
        faults = [_delayed(item, delay) for item in choice.faults if stage.at_seconds <= _first_second([item]) < end]
        yield replace(choice.with_faults(stage.name, faults), seconds=round(end + delay, 2))


def stages_with(choice: RunChoice, injections: Collection[int]) -> list[int]:
    """Return the indexes of the stages that have any of these injections, which are numbered from 1."""
    return [index for index, numbers in enumerate(_injections_by_stage(choice)) if set(numbers) & set(injections)]


def completed_patterns(trial: Trial, injections: int) -> list[Trial]:
    """Return the later patterns of a run whose faults were all among its first `injections`."""
    later = zip(trial.later, _injections_by_stage(trial.choice)[1:], strict=False)
    return [pattern for pattern, numbers in later if all(number <= injections for number in numbers)]


def _injections_by_stage(choice: RunChoice) -> list[range]:
    counts = (_injections(stage.faults) for stage in single_stages(choice))
    return list(starmap(range, pairwise(accumulate(counts, initial=1))))


def _ends_of_stages(choice: RunChoice) -> list[float]:
    return [*(stage.at_seconds for stage in choice.stages), choice.seconds][1:]


def _injections(faults: Sequence[FaultItem]) -> int:
    return sum(len(schedule_of(item).get("at_seconds", ())) for item in faults)


def _first_second(faults: Sequence[FaultItem]) -> float:
    return float(min(min(schedule_of(item)["at_seconds"]) for item in faults))


def _delayed(item: FaultItem, seconds: float) -> FaultItem:
    fault, options = split_named(item)
    return {fault: {**options, "at_seconds": [round(at + seconds, 2) for at in options["at_seconds"]]}}
