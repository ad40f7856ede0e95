"""Watches the messages between an application's services, holds single messages, and waits for silence."""

from __future__ import annotations

import time
from collections import Counter
from collections.abc import Callable, Iterable, Sequence
from typing import NamedTuple

from rashomon.checking.history.flow_trials import ActionResponse, HoldPoint, TrialMessage
from rashomon.faults.cluster import CLIENT, Link
from rashomon.faults.services import services_of
from rashomon.harness.clusters.cluster import RealCluster
from rashomon.harness.clusters.networks.exchange_watch import Hold, SeenExchange
from rashomon.harness.engine.exchanges import ends_of
from rashomon.harness.engine.polls import IdleMessage, MessageKind, group_idle_messages

POLL_SECONDS = 0.003
_IDLE_SECONDS = 1.1
"""How long the idle application is watched. Workers rarely poll less often than once a second.

No request may precede or overlap this wait, because the messages of its jobs would pass for polls.
"""
_MAX_IDLE_SECONDS = 3.3
"""How long the idle application is watched if a message has not been repeated yet."""
_IDLE_STEP_SECONDS = 0.1
MIN_QUIET_SECONDS = 0.015
_MAX_BUSY_SECONDS = 5.0


class MessageSignature(NamedTuple):
    """The properties of a message that stay the same when a request is repeated with other values."""

    link: Link
    shape: int
    has_response: bool


class RequestTraffic:
    """The messages since the last `restart`.

    After `learn_background`, handshakes and the messages that the idle application sends anyway are left out.
    """

    def __init__(self, cluster: RealCluster, now: Callable[[], int], sleep: Callable[[float], None]) -> None:
        self.watch = cluster.network.watch_exchanges()
        self.services = services_of(cluster)
        self.now = now
        self.sleep = sleep
        """Waits, and raises an exception if the run is ending."""
        self._cluster = cluster
        self.background: dict[MessageKind, IdleMessage] = {}
        """The polls, which are the statements that the idle application repeats."""
        self.is_silent_when_idle = True
        self.encrypted_links: set[Link] = set()
        self._omits_background = False
        self._polls: dict[tuple[str, str], float] = {}
        """The interval at which the idle application polls each table, by server and table."""
        self.is_synchronous = False
        """Whether `flows/survey.py` has found that the application does all its work before it responds."""
        self._complete: set[tuple[MessageSignature, ...]] = set()
        """The signatures of the series of messages that have been followed by silence."""
        self.began = 0
        """The time of the last `restart`."""

    def learn_background(self, seconds: float = _IDLE_SECONDS) -> None:
        """Watch the idle application for at least this long."""
        self._omits_background = True
        self.background = {}
        self.restart()
        self.sleep(seconds)
        early = idle = group_idle_messages(self.seen())
        while not all(idle[kind].is_poll for kind in early) and self.now() < self.began + _MAX_IDLE_SECONDS * 1e9:
            self.sleep(_IDLE_STEP_SECONDS)
            idle = group_idle_messages(self.seen())
        self.is_silent_when_idle = not idle
        self.background = {kind: message for kind, message in idle.items() if message.is_poll}
        self.restart()  # the packet forwarder notes the connections of the polls
        for message in idle.values():
            last = message.last
            interval = min(message.longest_pause or _IDLE_SECONDS, _IDLE_SECONDS)
            # A worker that is waiting for a response, as with `BLPOP`, gets its job at once.
            is_heartbeat = message.longest_pause > _IDLE_SECONDS and not any(last.statement.tables)
            for table in last.statement.tables if last.has_response and not is_heartbeat else ():
                self._polls[last.link.target, table] = max(interval, self._polls.get((last.link.target, table), 0.0))

    def polling_seconds(self) -> float:
        """Return how long a worker that polls may take to notice what the messages have written."""
        writes = [exchange for exchange in self.seen() if exchange.statement.writes] if self._polls else []
        tables = ((exchange.link.target, table) for exchange in writes for table in exchange.statement.tables)
        return max((self._polls.get(table, 0.0) for table in tables), default=0.0)

    def restart(self, hold: HoldPoint | None = None, part: str | None = "request") -> None:
        """Deliver a held message, and begin a new list. This part of the exchange at `hold` will be held."""
        holds = []
        if hold is not None:
            links = self._cluster.network.conditions()
            chosen = [link for link in links if ends_of(self.services, link) == (hold.source, hold.target)]
            holds.append(Hold(chosen, part, hold.text, hold.occurrence))
        self._restart(holds)

    def delay_workers(self, service: str, replica: str) -> None:
        """Like `restart`, but hold everything that `service` sends to its clients, except for the service of `replica`."""
        _, server = ends_of(self.services, Link(CLIENT, replica))
        links = []
        for link in self._cluster.network.conditions():
            source, target = ends_of(self.services, link)
            if target == service and source not in (CLIENT, server, service):
                links.append(link)
        self.delay_responses(links)

    def delay_responses(self, links: Sequence[Link]) -> None:
        """Like `restart`, but hold all responses on these links."""
        self._restart([Hold(links, "response", "", None)])

    def links_of_workers(self, seen: Sequence[SeenExchange], replica: str) -> list[Link]:
        """Return all links from the services that sent messages during a request to `replica`, but were not called."""
        ends = [ends_of(self.services, exchange.link) for exchange in self.foreground(seen)]
        _, server = ends_of(self.services, Link(CLIENT, replica))
        workers = {source for source, _ in ends} - {server, *(target for _, target in ends)}
        return [link for link in self._cluster.network.conditions() if ends_of(self.services, link)[0] in workers]

    def _restart(self, holds: Sequence[Hold]) -> None:
        self.began = self.now()
        self.watch.restart(*holds, background=self.background if self._omits_background else None)

    def seen(self) -> list[SeenExchange]:
        return [exchange for exchange in self.watch.exchanges() if exchange.link.source != CLIENT]

    def client_request(self) -> HoldPoint | None:
        """Return the last request of a client, if one has passed the packet forwarder."""
        sent = (exchange for exchange in reversed(self.watch.exchanges()) if exchange.link.source == CLIENT)
        return next((HoldPoint(*ends_of(self.services, last.link), last.text, 1) for last in sent), None)

    def foreground(self, seen: Sequence[SeenExchange]) -> list[SeenExchange]:
        """Leave out all polls. `seen` has those that share a connection with other messages."""
        return [exchange for exchange in seen if (exchange.link, exchange.statement.shape) not in self.background]

    def time_of(self, exchange: SeenExchange) -> int:
        """Return when a message was sent on the history's clock. The result may be slightly early, but never late."""
        return self.began + round(exchange.seconds * 1e9)

    def wait_for_silence(
        self, seconds: float, deadline: int | None = None, skipped: range = range(0)
    ) -> list[SeenExchange]:
        """Wait until there has been no new message for `seconds`, or for a limited time. Returns all messages.

        A synchronous application needs no short wait if its messages, except at the indexes `skipped`, are a complete series.
        """
        last = time.monotonic()
        deadline = deadline or self.now() + round((seconds + _MAX_BUSY_SECONDS) * 1e9)
        seen = self.seen()
        count = len(self.foreground(seen))
        if self.is_synchronous and seconds <= MIN_QUIET_SECONDS and signature_of(seen, skipped) in self._complete:
            return seen
        while (left := last + seconds - time.monotonic()) > 0 and self.now() < deadline:
            self.sleep(min(left, max(POLL_SECONDS, seconds / 10)))
            seen = self.seen()
            new_count = len(self.foreground(seen))
            if new_count != count:
                last = time.monotonic()
                count = new_count
                self.is_synchronous = False
        signature = signature_of(seen, skipped)
        if left <= 0 and signature and all(message.has_response for message in signature):
            self._complete.add(signature)
        return seen

    def up_to_held(self, disarm: bool = False) -> list[SeenExchange]:
        """Return the messages up to the held one, including those of clients, or none if no message is held yet.

        With `disarm`, no later message will be held.
        """
        seen = self.watch.exchanges(disarm)
        for index, exchange in enumerate(seen):
            if exchange.is_held:
                return seen[: index + 1]
        return []

    def wait_until_held(self, is_over: Callable[[], bool]) -> list[SeenExchange]:
        """Wait for the result of `up_to_held`. Returns no messages if `is_over` is true before a message is held."""
        while not is_over():
            if seen := self.up_to_held():
                return seen
            self.sleep(POLL_SECONDS)
        seen = self.up_to_held(disarm=True)
        if seen and seen[-1].statement.is_one_way:  # a request does not wait for such a message
            return seen
        self.watch.release("deliver")  # a worker may have sent the message
        return []

    def messages(
        self, seen: Sequence[SeenExchange], requests: Iterable[int], responses: Sequence[ActionResponse]
    ) -> list[TrialMessage]:
        """Return messages as the history records them.

        `requests` has the index of the request that caused each message, provided that its response had not arrived yet.
        """
        messages = []
        counts = Counter[object]()
        whole_by_number = self.watch.whole_statements()
        self.encrypted_links |= {exchange.link for exchange in seen if exchange.statement.is_encrypted}
        for exchange, index in zip(seen, requests, strict=False):
            sent = self.time_of(exchange)
            tables = tuple(exchange.statement.tables)
            request = index if index < len(responses) and sent <= responses[index].ended else None
            ends = ends_of(self.services, exchange.link)
            statement = exchange.statement
            counts[request, ends, statement.text] += 1
            point = HoldPoint(*ends, statement.text, counts[request, ends, statement.text])
            whole = whole_by_number.get(exchange.number, "")
            shown = "" if whole == statement.text else whole
            messages.append(
                TrialMessage(
                    request, point, sent, tables, statement.writes, exchange.is_held, shown, exchange.is_one_way
                )
            )
        return messages


def signature_of(seen: Sequence[SeenExchange], skipped: range) -> tuple[MessageSignature, ...]:
    """Return a value that is equal whenever the same statements have been sent and answered."""
    kept = (*seen[: skipped.start], *seen[skipped.stop :])
    return tuple(MessageSignature(exchange.link, exchange.statement.shape, exchange.has_response) for exchange in kept)
