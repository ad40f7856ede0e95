"""Plans when each fault is injected. The plan depends only on the fault streams, the run's duration and the seed.

A fault stream is a sequence of injections that a campaign defines. Its random choices are seeded by the names of its
faults instead of its position, so adding or moving a stream does not change the injections of streams with other
faults. Each injection also has its own seed, so its choices do not depend on earlier injections.
"""

from __future__ import annotations

import hashlib
import random
from collections import Counter
from collections.abc import Iterator, Sequence
from dataclasses import dataclass, replace
from itertools import accumulate
from typing import Any, Protocol, TypeVar

from rashomon.faults.traits import OptionsByName

INTERVAL_JITTER = 0.2
"""The fraction of `every_seconds` by which the interval between two injections varies at random."""

MIN_INJECTION_SECONDS = 1.0
"""An injection that the end of the run would cut short is skipped if it would last less than this many seconds."""


class ChoiceLike(Protocol):
    """One of the faults that a sequence of injections chooses from. See `rashomon.harness.spec.run.FaultChoice`."""

    @property
    def fault(self) -> str: ...
    @property
    def options(self) -> OptionsByName: ...
    @property
    def for_seconds(self) -> float: ...
    @property
    def weight(self) -> float: ...


class StreamLike(Protocol):
    """One sequence of injections; see `rashomon.harness.spec.run.FaultStream`."""

    @property
    def choices(self) -> Sequence[ChoiceLike]: ...
    @property
    def every_seconds(self) -> float | None: ...
    @property
    def first_seconds(self) -> float: ...
    @property
    def at_seconds(self) -> Sequence[float] | None: ...


@dataclass(frozen=True)
class PlannedInjection:
    """A scheduled fault injection. Its times are in seconds since the clients started."""

    at_seconds: float
    until_seconds: float
    fault: str
    options: dict[str, Any]
    number: int
    """The injection's position in the run, in order of time, starting at 1."""
    seed: int
    """The seed for the fault's random choices, such as its targets."""


def plan_injections(streams: Sequence[StreamLike], duration_seconds: float, seed: int) -> list[PlannedInjection]:
    """Return the injections of all streams, ordered by time. All are healed by the end of the run."""
    unnumbered = [
        injection
        for name, stream in named_streams(streams)
        for injection in _injections_of(stream, name, duration_seconds, seed)
    ]
    unnumbered.sort(key=lambda injection: (injection.at_seconds, injection.seed))
    return [replace(injection, number=number) for number, injection in enumerate(unnumbered, 1)]


def max_concurrent(planned: Sequence[PlannedInjection]) -> int:
    """Return the maximum number of injections that are active at the same time."""
    changes = [(injection.at_seconds, 1) for injection in planned]
    changes += [(injection.until_seconds, -1) for injection in planned]
    return max(accumulate((change for _, change in sorted(changes)), initial=0))


def subseed(seed: int, *names: object) -> int:
    """Derive an independent seed for the purpose that `names` identify. The result is the same on every machine."""
    text = "/".join(map(str, (seed, *names)))
    return int.from_bytes(hashlib.sha256(text.encode()).digest()[:6])


AnyStream = TypeVar("AnyStream", bound=StreamLike)


def named_streams(streams: Sequence[AnyStream]) -> Iterator[tuple[str, AnyStream]]:
    """Yield each fault stream with a unique name, such as `partition 1`, `kill+pause 1` or `partition 2`."""
    seen: Counter[str] = Counter()
    for stream in streams:
        faults = "+".join(choice.fault for choice in stream.choices)
        seen[faults] += 1
        yield f"{faults} {seen[faults]}", stream


def _injections_of(stream: StreamLike, name: str, duration_seconds: float, seed: int) -> Iterator[PlannedInjection]:
    """Yield the injections of one fault stream. They all have the number 0, because `plan_injections` numbers them later."""
    rng = random.Random(subseed(seed, name, "choices"))
    weights = [choice.weight for choice in stream.choices]
    for index, at_seconds in enumerate(_injection_times(stream, duration_seconds, subseed(seed, name, "times"))):
        choice = rng.choices(stream.choices, weights)[0]
        until_seconds = round(min(at_seconds + choice.for_seconds, duration_seconds), 3)
        if at_seconds + min(choice.for_seconds, MIN_INJECTION_SECONDS) > duration_seconds:
            continue
        own_seed = subseed(seed, name, "injection", index)
        yield PlannedInjection(at_seconds, until_seconds, choice.fault, dict(choice.options), 0, own_seed)


def _injection_times(stream: StreamLike, duration_seconds: float, seed: int) -> Iterator[float]:
    if stream.at_seconds is not None:
        yield from sorted(at_seconds for at_seconds in stream.at_seconds if 0 <= at_seconds < duration_seconds)
        return
    if stream.every_seconds is None:
        return
    rng = random.Random(seed)
    at_seconds = stream.first_seconds
    while at_seconds < duration_seconds:
        yield round(at_seconds, 3)
        at_seconds += stream.every_seconds * rng.uniform(1 - INTERVAL_JITTER, 1 + INTERVAL_JITTER)
