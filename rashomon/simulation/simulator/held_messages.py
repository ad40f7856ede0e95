"""Holds messages back until a later event, such as the next election.

The trace shows a held message as late, or as lost if it is never released. A scenario can therefore repeat the run.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable, Collection, Mapping
from dataclasses import dataclass

from rashomon.checking.history.trace import Step
from rashomon.faults.cluster import Link
from rashomon.simulation.simulator.event_loop import EventLoop


@dataclass(eq=False, slots=True)
class MessageInFlight:
    link: Link
    kind: str
    arrival_ns: int
    arrive: Callable[[], None]
    step: Step
    """The trace step that recorded the sending of the message."""


class MessageHolder:
    """Delivers the messages between replicas on time, unless `hold` is called while they are in flight."""

    def __init__(self, loop: EventLoop, affected: Mapping[str, Counter[str]]) -> None:
        """`affected` has the network's counts of `lost` and `late` messages by type."""
        self._loop = loop
        self._affected = affected
        self._in_flight: dict[MessageInFlight, None] = {}
        self._held: list[MessageInFlight] = []

    def carry(self, message: MessageInFlight) -> None:
        self._in_flight[message] = None
        self._loop.call_at(message.arrival_ns, self._arrive, message)

    def _arrive(self, message: MessageInFlight) -> None:
        if message in self._in_flight:
            del self._in_flight[message]
            message.arrive()

    def hold(self, replica: str) -> None:
        """Hold the messages that are in flight from and to a replica."""
        for message in list(self._in_flight):
            if replica in (message.link.source, message.link.target):
                del self._in_flight[message]
                self._held.append(message)
                self._affected["lost"][message.kind] += 1
                message.step["fate"] = "lost"

    def release(self, unreachable: Collection[str]) -> None:
        """Deliver the held messages that are overdue, except those from and to the `unreachable` replicas."""
        now_ns = self._loop.now
        for message in list(self._held):
            if message.arrival_ns < now_ns and {message.link.source, message.link.target}.isdisjoint(unreachable):
                self._held.remove(message)
                self._affected["lost"][message.kind] -= 1
                self._affected["late"][message.kind] += 1
                message.step.update(fate="late", late_ns=now_ns - message.arrival_ns)
                self._loop.call_later(0, message.arrive)
