"""Generates random replica failures. Each replica independently alternates between exponentially distributed up and
down times.

    n1          ------          ------------------------------------------
    n2          -----------        ---------------------      ------------
    spans             |    |    |  |                    |     |
    episodes          |                                 |

A span lasts from one kill or restart to the next. An episode begins with a kill while all replicas are up, and lasts
until the next such kill.

With an MTTF of 30 days and an MTTR of one minute, only one failure in 20,000 overlaps with another. For some protocols,
these are the only failures that matter. `generate_episodes` therefore generates overlaps far too often, and `estimate`
compensates with weights.
"""

from __future__ import annotations

import itertools
from collections.abc import Iterator
from dataclasses import dataclass
from typing import NamedTuple

from rashomon.faults.randomness import rng_for

_MIN_OVERLAP_PROBABILITY = 0.4  # the minimum chance that another replica fails before an episode's first repair


class Span(NamedTuple):
    """A kill or restart of one replica, and the time until the next kill or restart in the cluster."""

    replica: str
    is_kill: bool
    seconds: float
    down: int
    """The number of replicas that are down during this span."""
    sampling_probability: float = 1.0
    """The probability with which the generator chose this kind of event (kill or restart) at this point of the episode."""


Episode = list[Span]


@dataclass(frozen=True)
class Failures:
    """The failure model of a cluster: each replica's mean time to failure (MTTF) and to repair (MTTR), and a random seed."""

    mttf_seconds: float
    mttr_seconds: float
    replicas: int
    seed: int

    @property
    def episodes_per_second(self) -> float:
        share_all_up = (self.mttf_seconds / (self.mttf_seconds + self.mttr_seconds)) ** self.replicas
        return share_all_up * self.replicas / self.mttf_seconds

    def rates(self, down: int) -> tuple[float, float]:
        """Return the cluster's rates of kills and of restarts, per second, while `down` replicas are down."""
        return (self.replicas - down) / self.mttf_seconds, down / self.mttr_seconds

    def generate_episodes(self, kills: int) -> list[Episode]:
        """Generate at least two episodes with at least `kills` kills in total. Overlapping failures are oversampled on
        purpose.
        """
        episodes: list[Episode] = []
        while kills > 0 or len(episodes) < 2:
            episodes.append(list(self._generate_episode(len(episodes), _MIN_OVERLAP_PROBABILITY)))
            kills -= sum(span.is_kill for span in episodes[-1])
        return episodes

    def generate_period(self, seconds: float) -> list[Span]:
        """Generate the spans of a period that begins with a kill. Overlapping failures occur with their true probability."""
        spans = []
        for span in itertools.chain.from_iterable(self._generate_episode(number, 0.0) for number in itertools.count()):
            spans.append(span._replace(seconds=min(span.seconds, seconds)))
            seconds -= span.seconds
            if seconds <= 0:
                break
        return spans

    def _generate_episode(self, number: int, min_kill_probability: float) -> Iterator[Span]:
        rng = rng_for(self.seed, "failures", number)
        up = [f"n{index + 1}" for index in range(self.replicas)]
        down = list[str]()
        is_kill = True
        probability = 1.0
        while True:
            source, target = (up, down) if is_kill else (down, up)
            target.append(source.pop(rng.randrange(len(source))))
            kill_rate, restart_rate = self.rates(len(down))
            yield Span(target[-1], is_kill, rng.expovariate(kill_rate + restart_rate), len(down), probability)
            if not down:
                return
            if not is_kill or not up:
                min_kill_probability = 0.0
            kill_probability = max(kill_rate / (kill_rate + restart_rate), min_kill_probability)
            is_kill = rng.random() < kill_probability
            probability = kill_probability if is_kill else 1 - kill_probability
