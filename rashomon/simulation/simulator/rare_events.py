"""Measures how rare the events of a run are while it executes, and delays rare messages.

An event is described by the words in its message or record: the names of its lists and objects, and the fields whose value is
a boolean or a string without digits. It is as rare as its rarest word, so `{"type": "append", "f": "join"}` stands out among
ordinary `append` messages. Each replica has its own counts, and the counts decay. A change of state therefore shows as a rare
event too, such as the first heartbeat of a new leader. Log lines are not used, because adding one must not change a run.
"""

from __future__ import annotations

import math
import re
from collections.abc import Hashable

from rashomon.faults.cluster import Link
from rashomon.faults.randomness import rng_for
from rashomon.simulation.simulator.event_loop import MILLISECOND, SECOND

_WORD = re.compile(rb'"[A-Za-z_]+": ?(?:"[A-Za-z_-]+"|true|false|\[|\{)')
_EXAMINED_BYTES = 300  # the rest of a long message is mostly the clients' data
_DECAY_NS = 2 * SECOND  # after this time, an event counts half
_MIN_DELAY_NS = 20 * MILLISECOND
_SHARE_WITH_RETRANSMISSIONS = 0.5


class RecentEvents:
    """Counts similar events, with less weight for older ones."""

    def __init__(self) -> None:
        self._counts: dict[Hashable, dict[bytes, tuple[float, int]]] = {}
        """The count of each word and the time at which it last occurred, by origin."""

    def add(self, origin: Hashable, content: bytes, now_ns: int) -> float:
        """Record an event, and return the number of similar recent events from this origin, which is at least 1."""
        counts = self._counts.setdefault(origin, {})
        lowest = math.inf
        for word in {*_WORD.findall(content, 0, _EXAMINED_BYTES)} or (b"",):
            count, seen_ns = counts.get(word, (0.0, now_ns))
            count = 1.0 + count * 0.5 ** ((now_ns - seen_ns) / _DECAY_NS)
            counts[word] = count, now_ns
            lowest = min(lowest, count)
        return lowest


class RareDelays:
    """Chooses the messages that `SimulationSpec.rare_late` delays. No delay extends beyond `end_ns`."""

    def __init__(self, share: float, max_delay_ms: int, end_ns: int, seed: int) -> None:
        self._share = share
        self._max_delay_ns = max_delay_ms * MILLISECOND
        self._end_ns = end_ns
        self._rng = rng_for(seed, "rare delays")
        self._recent = RecentEvents()
        self._held_until_ns: dict[tuple[Link, str], int] = {}

    def delay_ns(self, link: Link, kind: str, content: bytes, now_ns: int) -> int:
        """Return the extra delay of a message that is sent now, or 0.

        Sometimes later messages of the same type on the link wait just as long, because a retransmission would hide the delay.
        """
        if now_ns >= self._end_ns:
            return 0
        origin = (link, kind)
        rng = self._rng
        count = self._recent.add(origin, content, now_ns)
        if (until_ns := self._held_until_ns.get(origin, 0)) > now_ns:
            return until_ns - now_ns
        if rng.random() * count**1.5 >= self._share:
            return 0
        shortest = min(_MIN_DELAY_NS / self._max_delay_ns, 1.0)
        delay_ns = min(round(self._max_delay_ns * shortest ** (rng.random() ** 2)), self._end_ns - now_ns)
        if rng.random() < _SHARE_WITH_RETRANSMISSIONS:
            self._held_until_ns[origin] = now_ns + delay_ns
        return delay_ns
