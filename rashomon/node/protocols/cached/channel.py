"""One end of a session between a cache and the server. Like TCP, it delivers messages exactly once and in order.

The order matters. If a callback overtook the copy that it invalidates, the stale copy would stay in the cache forever.

A session is identified by `[server's term, cache's incarnation, cache's start count]`. If any of them changes, a new
session begins and the messages in flight in the old session are lost.
"""

from __future__ import annotations

import itertools
from collections import deque
from collections.abc import Iterator

from rashomon.node.protocol import Message
from rashomon.node.protocols.group import GroupHost

_MAX_RETRANSMISSIONS = 16  # messages per call of `retransmit`


class Channel:
    def __init__(self, host: GroupHost, peer: str, session: list[int]) -> None:
        self.peer = peer
        self.session = session
        self._host = host
        self._sent = 0
        self._unacknowledged: deque[tuple[float, Message]] = deque()
        self._received = 0
        self._early: dict[int, Message] = {}

    @property
    def backlog(self) -> int:
        return len(self._unacknowledged)

    def send(self, message: Message) -> None:
        self._sent += 1
        numbered = {**message, "n": self._sent}
        self._unacknowledged.append((self._host.io.now(), numbered))
        self.send_once(numbered)

    def send_once(self, message: Message) -> None:
        """Send a message that will not be retransmitted. It also acknowledges the messages that have been received in
        order so far.
        """
        self._host.deliver(self.peer, {**message, "session": self.session, "ack": self._received})

    def receive(self, message: Message) -> Iterator[Message]:
        """Process an incoming message, and yield the messages that can now be delivered in order."""
        while self._unacknowledged and self._unacknowledged[0][1]["n"] <= message["ack"]:
            self._unacknowledged.popleft()
        if "n" not in message:
            yield message
        elif message["n"] > self._received:
            self._early[message["n"]] = message
            while self._received + 1 in self._early:
                self._received += 1
                yield self._early.pop(self._received)

    def retransmit(self, seconds: float) -> None:
        """Resend the oldest unacknowledged messages, at most `_MAX_RETRANSMISSIONS`, if they were first sent at least
        `seconds` ago.
        """
        latest = self._host.io.now() - seconds
        for sent_at, message in itertools.islice(self._unacknowledged, _MAX_RETRANSMISSIONS):
            if sent_at <= latest:
                self.send_once(message)
