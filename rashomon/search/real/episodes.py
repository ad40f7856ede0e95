"""Joins short runs into one, in which each is an *episode*, and takes such a run apart again.

The result is an ordinary schedule with `skip_idle_time`. Its pauses tell `engine/idle_time.py` where an episode ends.
"""

from __future__ import annotations

from collections.abc import Collection, Sequence
from dataclasses import replace
from itertools import accumulate

from rashomon.checking.history.scenes import SCENE_SECONDS
from rashomon.harness.engine.idle_time import EPISODE_PAUSE_SECONDS
from rashomon.search.real.choice import Episode, FaultItem, RunChoice, schedule_of, split_named

_REACTION_SECONDS = 2.5
"""How much longer than the failover an outage of the leader lasts."""
_RECOVERY_SECONDS = 1.5


def expected_seconds(choice: RunChoice, failover_seconds: float = 0.0) -> float:
    """Return how long the clients of a run work, if the system needs `failover_seconds` to react to a fault."""
    if not is_episodic(choice):
        periods = [schedule_of(item).get("every_seconds") for item in choice.faults if choice.skips_idle_time]
        pauses = failover_seconds / min(filter(None, periods)) if any(periods) and not choice.points else 0.0
        return float(choice.seconds * (1 + pauses) + choice.workload_options.get(SCENE_SECONDS, 0))
    seconds = _RECOVERY_SECONDS
    for _, options in choice.named_faults:
        length = options["for_seconds"]
        if options.get("target") == "leader":
            length = min(length, failover_seconds + _REACTION_SECONDS)
        seconds += (length + _RECOVERY_SECONDS) * len(options["at_seconds"])
    return min(choice.seconds, seconds)


def is_episodic(choice: RunChoice) -> bool:
    """Return whether a run has only faults with fixed times, and skips the idle time between them."""
    is_timed = all(
        "mix" not in item and {"at_seconds", "for_seconds"} <= {*schedule_of(item)} for item in choice.faults
    )
    return choice.skips_idle_time and bool(choice.faults) and is_timed


def has_whole_episodes(choice: RunChoice) -> bool:
    """Return whether each episode of a saved run begins with one of its faults. The file may have been edited."""
    starts = [episode.at_seconds for episode in choice.episodes]
    return is_episodic(choice) and starts == sorted({*starts} & {_first_second([item]) for item in choice.faults})


def joined(first: RunChoice, *others: RunChoice) -> RunChoice:
    """Return the first run, with the faults of each other run as a further episode."""
    faults = list(first.faults)
    episodes = list(first.episodes or [Episode(first.faults_name, _first_second(faults))])
    seconds = first.seconds
    for later in others:
        start = round(_last_second(faults) + EPISODE_PAUSE_SECONDS, 2)
        delay = start - _first_second(later.faults)
        faults += (_delayed(item, delay) for item in later.faults)
        episodes.append(Episode(later.faults_name, start))
        seconds = round(later.seconds + delay, 2)
    if len(episodes) == 1:
        return first
    rest = episodes[1].name if len(episodes) == 2 else f"{len(episodes) - 1} more fault sequences"
    return replace(
        first, seconds=seconds, faults=faults, faults_name=f"{episodes[0].name}, then {rest}", episodes=episodes
    )


def single_episodes(choice: RunChoice) -> list[RunChoice]:
    """Return a run for each episode, in which that episode is the first and only one."""
    runs = []
    ends = [*(episode.at_seconds for episode in choice.episodes), choice.seconds][1:]
    for episode, end in zip(choice.episodes, ends, strict=True):
        delay = choice.episodes[0].at_seconds - episode.at_seconds
        own = [_delayed(item, delay) for item in choice.faults if episode.at_seconds <= _first_second([item]) < end]
        seconds = round(_last_second(own) + choice.seconds - _last_second(choice.faults), 2)
        runs.append(replace(choice.with_faults(episode.name, own), seconds=seconds))
    return runs


def episodes_with(choice: RunChoice, injections: Collection[int]) -> list[int]:
    """Return the indexes of the episodes that have any of these injections, which are numbered from 1."""
    ends = _last_injections(choice)
    return sorted({sum(end < number for end in ends) for number in injections})


def count_played(choice: RunChoice, injections: int) -> int:
    """Return the number of episodes whose faults were all among the first `injections` of a run."""
    return sum(end <= injections for end in _last_injections(choice))


def _last_injections(choice: RunChoice) -> list[int]:
    counts = (sum(len(options["at_seconds"]) for _, options in run.named_faults) for run in single_episodes(choice))
    return list(accumulate(counts))


def _first_second(faults: Sequence[FaultItem]) -> float:
    return float(min(min(schedule_of(item)["at_seconds"]) for item in faults))


def _last_second(faults: Sequence[FaultItem]) -> float:
    ends = (max(options["at_seconds"]) + options["for_seconds"] for options in map(schedule_of, faults))
    return float(max(ends))


def _delayed(item: FaultItem, seconds: float) -> FaultItem:
    fault, options = split_named(item)
    return {fault: {**options, "at_seconds": [round(at + seconds, 2) for at in options["at_seconds"]]}}
