"""Watches the messages between an application's services during trials, and waits until its workers are silent."""

from __future__ import annotations

import time
from collections import Counter, defaultdict
from collections.abc import Callable, Sequence
from itertools import pairwise

from rashomon.faults.cluster import CLIENT, Link
from rashomon.faults.services import services_of
from rashomon.harness.clusters.cluster import RealCluster
from rashomon.harness.clusters.networks.exchange_watch import Hold, SeenExchange
from rashomon.harness.engine.exchanges import ends_of
from rashomon.harness.history.flow_trials import HoldPoint, TrialMessage

POLL_SECONDS = 0.003
_IDLE_SECONDS = 1.1
"""How long the idle application is watched. Workers rarely poll less often than once a second."""
_FIRST_QUIET_SECONDS = 0.3
_MIN_QUIET_SECONDS = 0.015
_WORKER_QUIET_SECONDS = 0.25
_MAX_QUIET_SECONDS = 2.0
_MAX_BUSY_SECONDS = 5.0


class FlowTraffic:
    """The messages since the last `restart`, without handshakes and those that the idle application sends anyway."""

    def __init__(self, cluster: RealCluster, now: Callable[[], int], sleep: Callable[[float], None]) -> None:
        self.watch = cluster.network.watch_exchanges()
        self.polling_seconds = 0.0
        """The longest interval at which the idle application polls its data."""
        self._cluster = cluster
        self._services = services_of(cluster)
        self._now = now
        self._sleep = sleep
        self._background: set[tuple[Link, int]] = set()
        self._began = 0

    def learn_background(self) -> None:
        self.restart()
        self._sleep(_IDLE_SECONDS)
        seen, polls = self.seen(), defaultdict[tuple[Link, int], list[float]](list)
        self._background = {(exchange.link, exchange.statement.shape) for exchange in seen}
        for exchange in seen:
            if exchange.statement.tables:
                polls[exchange.link, exchange.statement.shape].append(exchange.seconds)
        intervals = (max((b - a for a, b in pairwise(times)), default=_IDLE_SECONDS) for times in polls.values())
        self.polling_seconds = max(intervals, default=0.0)

    def restart(self, hold: HoldPoint | None = None) -> None:
        """Deliver a held message, and begin a new list. The message at `hold` will be held."""
        holds = []
        if hold is not None:
            links = self._cluster.network.conditions()
            chosen = [link for link in links if ends_of(self._services, link) == (hold.source, hold.target)]
            holds.append(Hold(chosen, "request", hold.text, hold.occurrence))
        self._began = self._now()
        self.watch.restart(*holds, background=self._background)

    def seen(self, disarm: bool = False) -> list[SeenExchange]:
        return [exchange for exchange in self.watch.exchanges(disarm) if exchange.link.source != CLIENT]

    def foreground(self, seen: Sequence[SeenExchange]) -> list[SeenExchange]:
        """Leave out all polls. `seen` has those that share a connection with other messages."""
        return [exchange for exchange in seen if (exchange.link, exchange.statement.shape) not in self._background]

    def time_of(self, exchange: SeenExchange) -> int:
        """Return when a message was sent on the history's clock. The result may be slightly early, but never late."""
        return self._began + round(exchange.seconds * 1e9)

    def wait_for_silence(self, seconds: float, deadline: int | None = None) -> list[SeenExchange]:
        """Wait until there has been no new message for `seconds`, or for a limited time. Returns all messages."""
        last = time.monotonic()
        deadline = deadline or self._now() + round((seconds + _MAX_BUSY_SECONDS) * 1e9)
        count = len(self.foreground(seen := self.seen()))
        while (left := last + seconds - time.monotonic()) > 0 and self._now() < deadline:
            self._sleep(min(left, max(POLL_SECONDS, seconds / 10)))
            if (new_count := len(self.foreground(seen := self.seen()))) != count:
                last, count = time.monotonic(), new_count
        return seen

    def messages(self, seen: Sequence[SeenExchange], requests: Sequence[int | None]) -> list[TrialMessage]:
        """Return messages as the history records them. `requests` has the index of the request that caused each."""
        messages, counts = [], Counter[object]()
        for exchange, request in zip(seen, requests, strict=True):
            ends, statement = ends_of(self._services, exchange.link), exchange.statement
            counts[request, ends, statement.text] += 1
            point = HoldPoint(*ends, statement.text, counts[request, ends, statement.text])
            tables = tuple(statement.tables)
            messages.append(
                TrialMessage(request, point, self.time_of(exchange), tables, statement.writes, exchange.is_held)
            )
        return messages


class QuietPeriod:
    """Learns how long a silence must last before the work that follows a response can be considered finished."""

    def __init__(self, traffic: FlowTraffic, stated_seconds: float) -> None:
        self.seconds = max(stated_seconds, _MIN_QUIET_SECONDS)
        self.has_work = False
        """Whether a message with data has ever followed the response."""
        self._traffic = traffic
        self._is_first = True

    def wait(self, responded: int) -> list[SeenExchange]:
        """Wait for silence after a response at the time `responded`. Returns all messages. The first wait is longer."""
        traffic = self._traffic
        first_seconds = (_FIRST_QUIET_SECONDS + traffic.polling_seconds) * self._is_first
        seen, self._is_first = traffic.wait_for_silence(max(self.seconds, first_seconds)), False
        times = [traffic.time_of(exchange) for exchange in traffic.foreground(seen) if exchange.statement.tables]
        gaps = [(b - a) / 1e9 for a, b in pairwise([responded, *(sent for sent in times if sent > responded)])]
        if gaps:
            needed = max(_WORKER_QUIET_SECONDS + traffic.polling_seconds, min(1.5 * max(gaps), _MAX_QUIET_SECONDS))
            was_too_short, self.has_work = max(self.seconds, first_seconds) < needed, True
            self.seconds = max(self.seconds, needed)
            if was_too_short:
                return traffic.wait_for_silence(self.seconds)
        return seen
