"""Holds requests back, so that newer requests on other connections overtake them. `wire.py` imports this file.

    sender    --request 1-->|       (reset or timeout)   --request 2, on a new connection-->
    receiver                | held                                        gets 2     (healing)   gets 1

The two ends of a connection with a held request do not hear from each other. The receiver would otherwise learn that the
sender has given up, and might discard the request.
"""

from __future__ import annotations

import random
import time
from collections import Counter
from collections.abc import Callable, Collection
from dataclasses import dataclass
from functools import partial

_SENDING_SECONDS = 0.02
"""How long the sender gets for the further packets of its request, before its connection is reset."""
_READING_SECONDS = 0.3
"""How long the receiver gets to read the request, before its connection is reset."""


@dataclass
class LateRequests:
    """The functions and `counts` are like those of `ExchangeTracker`. `reset_sender` resets only the sender of a packet."""

    deliver: Callable[[bytes], None]
    reset_sender: Callable[[bytes], None]
    call_at: Callable[[float, Callable[[], None]], None]
    counts: Counter[str]

    def __post_init__(self) -> None:
        self.packets_by_connection: dict[bytes, list[bytes]] = {}
        self._link_by_connection: dict[bytes, str] = {}
        """The connections whose request has not been delivered, oldest first."""
        self._not_overtaken: Counter[str] = Counter()

    def withholds(self, key: bytes, link: str, packet: bytes, is_request: bool, losses: dict[str, float]) -> bool:
        """Return whether a TCP packet is held or dropped. `losses` has the share of requests to hold, by mode."""
        if packets := self.packets_by_connection.get(key):
            if is_request:
                packets.append(packet)
            return True
        for mode, share in losses.items() if is_request else ():
            if random.random() < share:
                self.packets_by_connection[key] = [packet]
                self._link_by_connection[key] = link
                self._not_overtaken[link] += 1
                if mode == "reset-response":
                    self.call_at(time.monotonic() + _SENDING_SECONDS, partial(self.reset_sender, packet))
                return True
        if is_request and link in self._not_overtaken:
            self.counts[f"{link} overtaken"] += self._not_overtaken.pop(link)
        return False

    def release(self, faulty_links: Collection[str]) -> None:
        """Deliver the requests on all other links. The oldest comes last, so that no newer request hides its effect."""
        for key, link in reversed(list(self._link_by_connection.items())):
            if link not in faulty_links:
                del self._link_by_connection[key], self._not_overtaken[link]
                for packet in self.packets_by_connection[key]:
                    self.deliver(packet)
                self.call_at(time.monotonic() + _READING_SECONDS, partial(self._close, key))

    def _close(self, key: bytes) -> None:
        packet = self.packets_by_connection.pop(key)[-1]
        self.reset_sender(packet)
        self.deliver(packet)  # the receiver acknowledges it again, and the sender's kernel answers with a reset
