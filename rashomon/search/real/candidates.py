"""Generates the smaller versions of a finding's run that `reduce.py` tries: with fewer steps, points, or anything else."""

from __future__ import annotations

import math
from collections.abc import Iterator
from dataclasses import replace
from typing import Any, NamedTuple

from rashomon.common.crash_points import ANY
from rashomon.common.text import join_names
from rashomon.search.real.choice import FaultItem, RunChoice, schedule_of
from rashomon.search.real.episodes import joined, single_episodes
from rashomon.search.real.plan import estimate_seconds
from rashomon.search.real.point_runs import RUN_SECONDS, with_points, without_partial_writes
from rashomon.search.real.point_suspects import Suspects
from rashomon.search.real.state import Purpose, RealFinding, SuspectedPoints, SuspectedStep, Version
from rashomon.search.real.subject import Subject

_TRIES = 2
_EPISODE_REPEATS = 3
_CONTROL_SECONDS = 10
_LIGHT_CONTROL_SECONDS = 20
_LIGHT_CONTROL_FACTOR = 3
_POINT_SECONDS = 8
_MAX_POINT_CANDIDATES = 10
_MAX_SINGLE_REMOVALS = 12
_MIN_CLIENTS = 2
_MIN_SECONDS = 4
_SECONDS_AFTER_FAULT = 4
_TIMES = ("at_seconds", "for_seconds", "every_seconds", "first_seconds")


class ReductionCandidate(NamedTuple):
    """A version of a finding, and its next run."""

    purpose: Purpose
    version: Version
    choice: RunChoice
    tests_partial_writes: bool = False


def step_candidates(finding: RealFinding, evidence: SuspectedStep, subject: Subject) -> Iterator[ReductionCandidate]:
    """Yield runs without faults as the control. Later, yield the step that the timing suggests, and then each half."""
    best = finding.best.choice
    is_control = finding.reduction.stage == "control"
    if is_control:
        versions = [Version(choice=choice) for choice in _without_faults(best, evidence.operations, subject)]
    elif len(best.faults) > 1:
        suspected = [_with_steps(best, [step]) for index, step in enumerate(best.faults) if index == evidence.suspect]
        versions = [Version(choice=choice) for choice in (*suspected, *_halves_of_steps(best).values())]
    else:
        versions = [finding.best] * _TRIES
    for version in versions:
        yield ReductionCandidate("control" if is_control else "isolation", version, version.next_choice)


def _without_faults(choice: RunChoice, operations: int, subject: Subject) -> Iterator[RunChoice]:
    """Yield a finding's run without its faults.

    The first try has the full load, because concurrent requests alone may cause the finding. That load can overwhelm workers
    or fill a page, so the second try has only a few times as many operations as the run that showed the finding.
    """
    control = choice.with_faults("", [])
    yield control.lasting_at_most(_CONTROL_SECONDS)
    case = subject.case(choice)
    operations = _LIGHT_CONTROL_FACTOR * max(operations, case.minimum_operations, 1)
    rate = min(case.clients.rate_per_second or math.inf, math.ceil(operations / _LIGHT_CONTROL_SECONDS))
    yield replace(control, seconds=_LIGHT_CONTROL_SECONDS, load=replace(choice.load, rate_per_second=rate))


def _halves_of_steps(choice: RunChoice) -> dict[str, RunChoice]:
    steps = choice.faults
    middle = len(steps) // 2
    halves = [("first", steps[:middle]), ("last", steps[middle:])] if middle else []
    return {f"the {which} {len(half)} of {len(steps)} steps": _with_steps(choice, half) for which, half in halves}


def _with_steps(choice: RunChoice, steps: list[FaultItem]) -> RunChoice:
    name = "steps of a request" if steps[1:] else "one step of a request"
    return choice.with_faults(name, steps).lasting_at_most(estimate_seconds(steps))


def point_candidates(finding: RealFinding, evidence: SuspectedPoints, subject: Subject) -> Iterator[ReductionCandidate]:
    """Yield runs with a timer as the control. Later, yield a short run for each set of suspects, and then a long one."""
    best = finding.best.choice
    tries: list[tuple[Suspects, int]]
    if finding.reduction.stage == "control":
        tries = [([], RUN_SECONDS)] * _TRIES  # a shorter run would blame a point for a bug that only needs time
    else:
        smaller = [some for some in evidence.suspects if some and (ANY in best.points or len(some) < len(best.points))]
        tries = [(suspects, _POINT_SECONDS * len(best.faults) + len(suspects)) for suspects in smaller]
        tries += [(suspects, RUN_SECONDS) for suspects in smaller]
    for number, (suspects, seconds) in enumerate(tries[:_MAX_POINT_CANDIDATES], 1):
        likeliest = [held.replica for held in (suspects or evidence.suspects[0])[:1]]
        service = next((name for name in likeliest if name not in subject.case(best).replica_names), "")
        needs_restarts = all(held.is_recovering for held in suspects)
        choice = with_points(best, [held.point for held in suspects], needs_restarts, service)
        if not suspects:  # a timer leaves a partly written file only by luck
            choice = without_partial_writes(choice)
        choice = replace(
            choice, seconds=min(seconds, subject.entry.get("duration_seconds", RUN_SECONDS)), seed=best.seed + number
        )
        yield ReductionCandidate("point isolation", Version(choice=choice), choice)


def episode_candidates(finding: RealFinding) -> Iterator[ReductionCandidate]:
    """Yield a run for each suspected episode alone. Then yield one that repeats the likeliest, after its predecessor."""
    episodes = single_episodes(finding.best.choice)
    suspects = [index for index in finding.reduction.suspected_episodes if index < len(episodes)]
    choices = [episodes[index] for index in suspects]
    for index in suspects[:1]:  # its bug may be a race, or need a store with a past
        choices.append(joined(*episodes[max(0, index - 1) : index], *[episodes[index]] * _EPISODE_REPEATS))
    for choice in choices:
        version = Version(choice=choice, change=f"only {choice.faults_name}")
        yield ReductionCandidate("isolation", version, version.next_choice)


def partial_writes_control(finding: RealFinding, subject: Subject) -> ReductionCandidate | None:
    """Return the run that tells whether a finding at crash points needs partly written files, unless that is known."""
    best = finding.best.choice
    if not (finding.points and best.has_partial_writes) or finding.reduction.without_partial_writes != "untried":
        return None
    choice = replace(
        without_partial_writes(best),
        faults_name=f"{best.faults_name}, without partial writes",
        seconds=min(RUN_SECONDS, subject.max_seconds),
    )
    return ReductionCandidate("point isolation", Version(choice=choice), choice, tests_partial_writes=True)


def smaller_versions(choice: RunChoice) -> Iterator[tuple[str, RunChoice]]:
    """Yield each smaller version of a run with a description of the change, starting with the largest reductions."""
    if choice.has_steps:  # only the number of steps matters
        yield from _halves_of_steps(choice).items()
        return
    if episodes := single_episodes(choice):
        middle = len(episodes) // 2
        yield f"the last {len(episodes) - middle} of {len(episodes)} fault sequences", joined(*episodes[middle:])
        yield f"the first {middle} of {len(episodes)} fault sequences", joined(*episodes[:middle])
    faults = choice.faults
    if choice.ballast_mib:
        yield "without filler data", choice.with_ballast(0)
    kinds = [_describe(item) for item in faults]
    for number, item in enumerate(faults if len(faults) <= _MAX_SINGLE_REMOVALS else ()):
        others = faults[:number] + faults[number + 1 :]
        starts = schedule_of(item).get("at_seconds") if kinds.count(kinds[number]) > 1 else None
        removed = f"{kinds[number]} at {starts[0]:g} s" if starts else kinds[number]
        yield f"without {removed}", choice.with_faults(join_names([*dict.fromkeys(map(_describe, others))]), others)
    if choice.has_maintenance:
        yield "without maintenance", replace(choice, has_maintenance=False)
    if (plain := choice.with_value_kinds({})) != choice:
        yield "only small integers", plain
    schedules = [schedule_of(item) for item in faults]
    if schedules and all(len(schedule.get("at_seconds", ())) > 1 for schedule in schedules):
        once = replace(choice, faults=[_only_once(item) for item in faults])
        end = max(schedule["at_seconds"][0] + schedule.get("for_seconds", 0) for schedule in schedules)
        yield "each fault once", once.lasting_at_most(end + _SECONDS_AFTER_FAULT)
    if choice.seconds >= 2 * _MIN_SECONDS:
        yield "half as long", replace(choice, seconds=_halved(choice.seconds, is_time=True), faults=_halved(faults))
    if smaller := with_fewer_clients(choice):
        yield f"{smaller.load.concurrency} clients", smaller


def with_fewer_clients(choice: RunChoice, minimum: int = _MIN_CLIENTS) -> RunChoice | None:
    """Return the run with a third of its clients, but at least `minimum`. Returns None if it has no more than that."""
    if choice.load.concurrency <= minimum:
        return None
    return replace(choice, load=replace(choice.load, concurrency=max(minimum, choice.load.concurrency // 3)))


def _only_once(item: FaultItem) -> FaultItem:
    first = {"at_seconds": schedule_of(item)["at_seconds"][:1]}
    return item | first if "mix" in item else {fault: options | first for fault, options in item.items()}


def _describe(item: FaultItem) -> str:
    """Return a short name for a fault, such as `kill` or `triggered kill`."""
    name = next(iter(item))
    return f"triggered {name}" if "trigger" in schedule_of(item) else name


def _halved(value: Any, is_time: bool = False) -> Any:
    if isinstance(value, dict):
        return {key: _halved(inner, key in _TIMES) for key, inner in value.items()}
    if isinstance(value, list):
        return [_halved(inner, is_time) for inner in value]
    return max(0.1, round(value / 2, 2)) if is_time and value else value
