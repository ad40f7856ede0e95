"""The messages that the nodes and services of a run exchanged, and the fate of each."""

from __future__ import annotations

import marshal
from bisect import bisect_left, bisect_right
from collections.abc import Collection, Iterable, Iterator, Sequence
from dataclasses import dataclass, field
from typing import Any, NamedTuple

from rashomon.checking.checkers.result import TracedMessage
from rashomon.checking.history.deliveries import Delivery, Transit, follow_messages
from rashomon.checking.history.faults import RecordedInjection
from rashomon.checking.history.message_bodies import abbreviate
from rashomon.checking.history.responses import Responses
from rashomon.checking.history.trace import DROPPED, Step
from rashomon.common.fault_catalog import recorded_fault_traits


@dataclass(slots=True, eq=False)
class SentMessage:
    """A message between two nodes, or between a node and a service."""

    number: int
    """The position of the message in `Traffic.messages`."""
    key: str
    time_ns: int
    source: str
    target: str
    type: str
    is_randomly_lost: bool
    """Whether the message was lost by itself, and not because its link was cut."""
    transit: Transit
    packed_body: bytes
    """The decoded bodies of a long trace would take a gigabyte."""
    request: SentMessage | None = field(default=None, repr=False)
    response: SentMessage | None = field(default=None, repr=False)

    @property
    def body(self) -> dict[str, Any]:
        body: dict[str, Any] = marshal.loads(self.packed_body)
        return body

    @property
    def delivery(self) -> Delivery:
        return self.transit.delivery

    @property
    def arrival_ns(self) -> float:
        """The time at which the message reached a running receiver, or infinity if it never did."""
        arrival_ns = self.delivery.arrival_ns
        return float("inf") if arrival_ns is None else arrival_ns

    @property
    def exchange(self) -> list[SentMessage]:
        """The message, with its request or its response."""
        return [message for message in (self.request, self, self.response) if message is not None]


class TracedCause(NamedTuple):
    """A summary of what went wrong, and the messages that show it."""

    summary: str
    messages: Sequence[SentMessage]


class Stop(NamedTuple):
    """The end of a node's process."""

    node: str
    time_ns: int
    verb: str = "was killed"
    back_ns: float = float("inf")
    """The earliest time at which the node can have been running again, if that is known."""


class Traffic:
    """Collects the messages of a trace in one pass."""

    def __init__(
        self,
        steps: Iterable[Step],
        faults: Sequence[RecordedInjection],
        stops: Iterable[Stop] = (),
        shows_every_send: bool = True,
    ) -> None:
        """`stops` are those that `steps` lack."""
        self.faults = faults
        self.shows_every_send = shows_every_send
        """False for packets, because TCP holds data back in its sender's buffer while a link is cut."""
        self.messages: list[SentMessage] = []
        self.responses = Responses()
        self.nodes: set[str] = set()
        self.complete_from_ns = float("-inf")
        """The time after which no step was dropped from the trace."""
        self._last_ns = float("-inf")
        self._stops = list(stops)
        requests: dict[tuple[str, str, str], SentMessage] = {}
        for step, transit in follow_messages(self._observe(steps)):
            body, source, target = step["message"], step["replica"], step["peer"]
            message = SentMessage(
                number=len(self.messages),
                key=step["key"],
                time_ns=step["time"],
                source=source,
                target=target,
                type=body.get("type", "message"),
                is_randomly_lost=step.get("fate") == "lost",
                transit=transit,
                packed_body=marshal.dumps(body),
            )
            self.messages.append(message)
            if "in_reply_to" in body and (request := requests.pop((target, source, repr(body["in_reply_to"])), None)):
                message.request, request.response = request, message
            elif body.get("msg_id") is not None:
                name = source, target, repr(body["msg_id"])
                if (earlier := requests.pop(name, None)) is None or earlier.packed_body == message.packed_body:
                    requests[name] = message  # a response to an ID that two different requests share matches neither

    def _observe(self, steps: Iterable[Step]) -> Iterator[Step]:
        for step in steps:
            self._last_ns = step["time"]
            self.responses.observe(step)
            if step["what"] == DROPPED:
                self.complete_from_ns = step["time"]
            elif step["what"] == "kill":
                self._stops.append(Stop(step["replica"], step["time"]))
            elif step["what"] in ("start", "request"):
                self.nodes.add(step["replica"])
            yield step

    def covers(self, first_ns: int, last_ns: int) -> bool:
        """Return whether the trace has every step between two times."""
        return self.complete_from_ns < first_ns and last_ns <= self._last_ns

    def between(self, first_ns: float, last_ns: float) -> list[SentMessage]:
        """Return the messages that were sent between two times, inclusive."""
        first = bisect_left(self.messages, first_ns, key=lambda message: message.time_ns)
        return self.messages[first : bisect_right(self.messages, last_ns, key=lambda message: message.time_ns)]

    def first_stop(self, node: str, first_ns: float, last_ns: float) -> Stop | None:
        return next((stop for stop in self._stops if stop.node == node and first_ns <= stop.time_ns <= last_ns), None)

    def fault_that_dropped(self, message: SentMessage) -> RecordedInjection | None:
        """Return the partition that had cut the link of a message when the message was lost, if there is one."""
        lost_ns = message.transit.lost_ns
        if lost_ns is None or message.is_randomly_lost or message.delivery.fate != "lost":
            return None
        link = f"{message.source}->{message.target}"
        for fault in self.faults:
            began_ns = fault.began if self.shows_every_send else fault.begun_at  # a real fault takes time to apply
            is_active = began_ns <= lost_ns and (fault.ended is None or lost_ns <= fault.ended)
            if is_active and link in fault.links and recorded_fault_traits(fault.fault).outage_phrase is not None:
                return fault
        return None

    def for_results(self, message: SentMessage, focus: Collection[str]) -> TracedMessage:
        """Return a message as a finding stores it. The shortened body keeps the words of `focus`."""
        fault = self.fault_that_dropped(message)
        delivery = message.delivery
        return TracedMessage(
            key=message.key,
            time=message.time_ns,
            source=message.source,
            target=message.target,
            body={name: abbreviate(value, focus) for name, value in message.body.items()},
            fate=delivery.fate,
            late_ns=delivery.late_ns,
            arrival=delivery.arrival_ns,
            dropped_by=fault.number if fault else None,
        )


def seconds(time_ns: float) -> str:
    """Format a time with the precision of a story."""
    return f"{time_ns / 1e9:.3f} s"
