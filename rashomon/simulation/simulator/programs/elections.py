"""Infers the leader and the candidate of a cluster of programs from the messages that its nodes send.

Programs report no roles. A wrong guess only aims a fault badly, and never affects a verdict.
"""

from __future__ import annotations

from collections.abc import Collection, Sequence
from typing import Literal

from rashomon.simulation.simulator.event_loop import MILLISECOND

_BROADCAST_NS = 2 * MILLISECOND
"""Messages of one type to all peers count as a broadcast if they are sent within this time."""


class ElectionObserver:
    """A node is a candidate if it broadcasts anything but a leader's messages, and has won when it sends one of those.

    A leader that is cut off keeps sending, so its messages alone do not show an election.
    """

    def __init__(self, nodes: Sequence[str], leader_messages: Collection[str]) -> None:
        self.leader = self.previous = self.candidate = nodes[0]
        self._peer_count = len(nodes) - 1
        self._leader_messages = leader_messages
        self._may_win = set(nodes)
        self._broadcasts: dict[tuple[str, str], tuple[int, set[str]]] = {}
        """The start time and the receivers of the latest messages, by sender and type."""

    def observe(self, kind: str, sender: str, receiver: str, now_ns: int) -> Literal["leader", "candidate"] | None:
        """Take note of a message between two nodes. Return the sender's role if the message shows that it is new."""
        if kind in self._leader_messages:
            if sender not in self._may_win:
                return None
            self._may_win.remove(sender)
            if sender != self.leader:
                self.leader, self.previous = sender, self.leader
            return "leader"
        began_ns, receivers = self._broadcasts.pop((sender, kind), (now_ns, set()))
        if now_ns - began_ns > _BROADCAST_NS:
            began_ns, receivers = now_ns, set()
        receivers.add(receiver)
        if len(receivers) < self._peer_count:
            self._broadcasts[sender, kind] = began_ns, receivers
            return None
        self._may_win.add(sender)
        self.candidate = sender
        return "candidate"
