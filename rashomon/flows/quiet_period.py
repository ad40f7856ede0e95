"""Waits for the background work that follows a step of a flow."""

from __future__ import annotations

from collections.abc import Sequence
from itertools import pairwise

from rashomon.faults.cluster import Link
from rashomon.harness.clusters.networks.exchange_watch import SeenExchange
from rashomon.harness.engine.traffic import MIN_QUIET_SECONDS, RequestTraffic

FIRST_QUIET_SECONDS = 0.3
_WORKER_QUIET_SECONDS = 0.25
_LONG_SECONDS = 1.0
_MAX_QUIET_SECONDS = 2.0
_MAX_QUIET_SECONDS_FOR_READS = 0.4
"""Work that only reads, such as that of a search indexer, is not worth a long wait in every trial."""
_MAX_QUIET_SECONDS_IF_IRREGULAR = 0.6
"""A heartbeat that is not known as a poll falls into some waits. A period as long as its interval would never end."""


class QuietPeriod:
    """Learns how long a silence must last before the work that follows a response can be considered finished."""

    def __init__(self, traffic: RequestTraffic, stated_seconds: float) -> None:
        self._traffic = traffic
        self._stated_seconds = stated_seconds
        self.forget()

    def forget(self) -> None:
        self.seconds = max(self._stated_seconds, MIN_QUIET_SECONDS)
        self.has_work = False
        """Whether a message with data has ever followed the response."""
        self._is_first = True
        self._regular: set[tuple[Link, int]] | None = None
        """The link and the shape of each statement that has followed every response."""

    @property
    def is_long(self) -> bool:
        """Whether the period has grown so much that a late start or a heartbeat may be the reason."""
        return self.seconds > self._stated_seconds + _LONG_SECONDS

    def wait(self, responded: int) -> list[SeenExchange]:
        """Wait for silence after a response at the time `responded`. Returns all messages. The first wait is longer."""
        traffic = self._traffic
        polling_seconds = traffic.polling_seconds()
        first_seconds = 0.0
        if self._is_first and not traffic.is_synchronous:
            first_seconds = FIRST_QUIET_SECONDS + polling_seconds
            self._is_first = False
        seen = traffic.wait_for_silence(max(self.seconds, first_seconds))
        work = [
            sent for sent in traffic.foreground(seen) if sent.statement.tables and traffic.time_of(sent) > responded
        ]
        gaps = self._gaps_with_margin(responded, work)
        # A sender that nobody has called is a worker. It may have been faster than the response, but only this time.
        links = [exchange.link for exchange in traffic.foreground(seen)]
        if gaps or len({link.source for link in links} - {link.target for link in links}) > 1:
            limit = _MAX_QUIET_SECONDS if any(sent.statement.writes for sent in work) else _MAX_QUIET_SECONDS_FOR_READS
            needed = max(_WORKER_QUIET_SECONDS + polling_seconds, min(max(gaps, default=0.0), limit))
            was_too_short = max(self.seconds, first_seconds) < needed
            self.has_work = True
            self.seconds = max(self.seconds, needed)
            if was_too_short:
                return traffic.wait_for_silence(self.seconds)
        return seen

    def _gaps_with_margin(self, responded: int, work: Sequence[SeenExchange]) -> list[float]:
        """Return the period that each late message calls for, and note which statements are regular."""
        statements = [(sent.link, sent.statement.shape) for sent in work]
        self._regular = set(statements) if self._regular is None else self._regular.intersection(statements)
        gaps = [1.5 * (b - a) / 1e9 for a, b in pairwise([responded, *map(self._traffic.time_of, work)])]
        return [
            gap if statement in self._regular else min(gap, _MAX_QUIET_SECONDS_IF_IRREGULAR)
            for statement, gap in zip(statements, gaps, strict=True)
        ]


class FixedQuietPeriod(QuietPeriod):
    """The period of a recorded request whose replay was followed by no work that is compared."""

    def wait(self, responded: int) -> list[SeenExchange]:
        return self._traffic.wait_for_silence(self.seconds)
