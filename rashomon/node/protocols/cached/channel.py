"""One end of a session between a cache and the server: messages arrive once and in order, as over TCP.

The order matters. A callback that overtook the copy which it calls back would leave that copy in the cache for ever.

A session is `[term of the server, life of the cache, start of the cache]`. If any of them changes, a new session begins, and
what was under way in the old one is lost.
"""

from __future__ import annotations

import itertools
from collections import deque
from collections.abc import Iterator

from rashomon.node.protocol import Message
from rashomon.node.protocols.group import GroupHost

_MOST_REPEATED = 16  # messages at a time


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
        """Send a message that may be lost, repeated or late. Every message acknowledges those that have arrived."""
        self._host.deliver(self.peer, {**message, "session": self.session, "ack": self._received})

    def receive(self, message: Message) -> Iterator[Message]:
        """Return the messages that are to be handled now that this one has arrived."""
        while self._unacknowledged and self._unacknowledged[0][1]["n"] <= message["ack"]:
            self._unacknowledged.popleft()
        if "n" not in message:
            yield message
        elif message["n"] > self._received:
            self._early[message["n"]] = message
            while self._received + 1 in self._early:
                self._received += 1
                yield self._early.pop(self._received)

    def repeat(self, seconds: float) -> None:
        """Send again what has had no acknowledgement for so long."""
        latest = self._host.io.now() - seconds
        for sent_at, message in itertools.islice(self._unacknowledged, _MOST_REPEATED):
            if sent_at <= latest:
                self.send_once(message)
