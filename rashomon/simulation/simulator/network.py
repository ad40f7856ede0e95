"""The network of a simulated run. It decides when each message arrives, whether it is duplicated, and whether it is
lost.

Each link has two directions: requests flow from its source to its target, and responses flow back. All messages between
replicas count as requests. Three things determine what happens to a message:

- **Delay** is the sum of `delay_ms`, the distance between `places`, and random jitter. Messages stay in order, except
  for the fraction `overtaking`.
- **The link's condition** is set by faults (`rashomon.faults.cluster.Condition`). Cutting a link also loses the
  messages in flight. `lost_responses.py` decides which responses a link loses.
- **Packet faults** are the fractions of lost, duplicated and late messages (`rashomon.faults.cluster.PacketFaults`).
  They combine the run's baseline with the faults that are active.

Four more behaviors are optional:

- With `rare_late`, unusual messages are late while the other traffic flows; see `rare_events.py`.
- With `uneven_ms`, some message types are slower on some links, so later messages of other types overtake them.
- With `old_copies`, duplicates of old messages arrive when their receiver enters a new phase, such as a restart, a
  snapshot or an election.
- With `old_answers`, an old response is delivered again when a replica reuses a request ID (any integer or string
  field) that it used long before::

    n1->n2 request {id: 7}     n2->n1 response {id: 7}     ...     n1->n2 request {id: 7}     the old response

A message's random numbers derive from its name, such as `n1->n2 accept 3`. The name consists of the direction, the type
(or the client), and the message's position among the messages of that type. A change to one message therefore does not
change the random numbers of other message types.

An override sets the fate of a single message. Shrinking a run adds overrides. An override can also identify a message
by its time, which still works when earlier messages are removed:

    n1->n2 accept 3           the third `accept` from n1 to n2
    n1->n2 accept @1.25       the first `accept` that is sent at or after 1.25 s
    n1->n2 accept @1.25+2     the third `accept` that is sent at or after 1.25 s

An override's value is a `Delivery`. For late and duplicated messages, a delay in milliseconds may follow: `late 731.5`.
"""

from __future__ import annotations

import math
import random
from collections import Counter, deque
from collections.abc import Callable, Mapping
from dataclasses import dataclass
from functools import partial
from itertools import pairwise
from typing import Any, Literal, NamedTuple, get_args

from rashomon.checking.history.trace import Step, Trace
from rashomon.faults.cluster import (
    CLEAR,
    CLIENT,
    NO_PACKET_FAULTS,
    Condition,
    DeliveryStats,
    Link,
    Mode,
    NetworkError,
    PacketFaults,
    Ping,
    all_links,
)
from rashomon.faults.randomness import random_share_for, rng_for
from rashomon.harness.spec.run import SimulationSpec
from rashomon.node.codec import decode
from rashomon.simulation.simulator.event_loop import MILLISECOND, SECOND, EventLoop
from rashomon.simulation.simulator.held_messages import MessageHolder, MessageInFlight
from rashomon.simulation.simulator.lost_responses import LostResponses
from rashomon.simulation.simulator.rare_events import RareDelays

Delivery = Literal["lost", "on time", "late", "duplicated"]
DELIVERIES: tuple[Delivery, ...] = get_args(Delivery)
DeliveryOverrides = Mapping[str, str]
"""Maps message names, such as `n1->n2 accept 3`, to the delivery that is forced on them, such as `lost`."""

Override = tuple[Delivery, int | None]
"""A forced delivery, and the delay of the late message or duplicate in nanoseconds. A delay of None is chosen at random."""

_ENVELOPE_BYTES = 60  # HTTP headers and the like around a message on a real link
_PING = "ping"
_TEST_MESSAGE = "sounding"  # the type is part of the seed of `probe_delivery`, so it keeps its old name
_PING_BYTES = {"requests": 130, "responses": 90}
_MAX_QUEUE_NS = SECOND  # a message that would wait longer for a slow link is dropped, as in `rashomon.node.links`
_MAX_JITTER = 20  # times the mean, for exponential jitter
_MODE_CLEAR = Mode.CLEAR  # cached, because looking up an enum member is slow
_MAX_OLD_COPIES = 8  # the number of old messages that are kept for each type and receiver
_OLD_COPIES_AT_ONCE = (0, 1, 1, 2, 5)
_OLD_COPY_DELAYS_MS = (0.001, 30.0)  # the range of delays with which an old message is delivered again
_RARE_AFTER_NS = SECOND // 2  # a message type is rare if the link has not carried it for this long
_SAME_REQUEST_NS = SECOND // 2  # an ID that is sent again within this time belongs to the same request

Deliver = Callable[..., object]

_RandomStream = Callable[[], float]

CountsByCategory = dict[str, Counter[str]]


class _MessageType:
    """The counters and the random stream for all messages of one type in one direction of a link."""

    __slots__ = ("extra_ns", "latest", "next_random", "sent", "sent_at")

    def __init__(self, next_random: _RandomStream, extra_ns: int) -> None:
        self.next_random = next_random
        """Returns the next random number of this message type, in the range [0, 1)."""
        self.sent = 0
        """The number of messages of this type that were sent."""
        self.sent_at = -_RARE_AFTER_NS
        """The time at which the last message of this type was sent. It is only updated if `old_copies` is enabled."""
        self.extra_ns = extra_ns
        """The additional delay of this message type. If it is nonzero, these messages stay in order only among themselves."""
        self.latest = 0
        """The arrival time of the last in-order message of this type. It is only used if `extra_ns` is nonzero."""


class _OldCopy(NamedTuple):
    """A saved copy of a sent message, which the network may deliver again later."""

    direction: LinkDirection
    kind: str
    name: str
    text: bytes
    deliver: Deliver
    arguments: tuple[Any, ...]
    arrival: int
    step: Step | None
    """The trace step that recorded the sending of the message, or None if the run is not traced."""


@dataclass(slots=True)
class _Exchange:
    """A message with an ID, and its presumed response: a later message in the opposite direction with the same ID."""

    sent_at: int
    response: _OldCopy | None


class LinkDirection:
    """One direction of a link."""

    __slots__ = (
        "condition", "delay_ns", "duplicated", "free_at", "jitter_ns", "late", "late_ns", "latest", "link",
        "lost", "message_types", "name", "packet_faults", "reliable", "source", "stream", "target",
    )  # fmt: skip

    def __init__(self, link: Link, stream: Literal["requests", "responses"], settings: SimulationSpec) -> None:
        self.link = link
        self.delay_ns = round((settings.delay_ms + settings.distance_ms(link.source, link.target)) * MILLISECOND)
        self.jitter_ns = round(settings.jitter_ms * MILLISECOND)
        self.stream = stream
        ends = (link.source, link.target) if stream == "requests" else (link.target, link.source)
        self.source, self.target = ends
        self.name = f"{self.source}->{self.target}"
        self.condition = CLEAR
        """The effect of the link's condition on this direction. See `Condition.in_stream`."""
        self.packet_faults = NO_PACKET_FAULTS
        """The packet faults that active faults have added to the link. The attributes `self.lost`, `self.duplicated` and
        `self.late` combine them with the run's baseline.
        """
        self.lost = self.duplicated = self.late = 0.0
        self.late_ns = 0
        self.reliable = True
        """True if this direction has no packet faults at all."""
        self.message_types: dict[str, _MessageType] = {}
        self.latest = 0
        """The arrival time of the last message that is delivered in order."""
        self.free_at = 0
        """The time at which a bandwidth-limited link will have transmitted everything that was sent so far."""

    def set_delay(self, delay_ns: int, jitter_ns: int) -> None:
        self.delay_ns, self.jitter_ns = delay_ns, jitter_ns


class VirtualNetwork:
    """All links of a simulated cluster. Implements `rashomon.faults.cluster.Network`."""

    def __init__(
        self,
        loop: EventLoop,
        seed: int,
        settings: SimulationSpec,
        replicas: tuple[str, ...],
        overrides: DeliveryOverrides | None = None,
        trace: Trace | None = None,
    ) -> None:
        self.begun = False
        self.began_ns = 0
        """The virtual time at which the run began. Times in the trace and in overrides are relative to it."""
        self.delayed_until_ns = 0
        """The virtual time by which all messages that faults have delayed so far will have arrived."""
        self._loop = loop
        self._seed = seed
        self._seed_names: tuple[str | int, ...] = ()
        """Additional names for seeding the messages' random streams. `lose_messages` sets them."""
        self._settings = settings
        self._overrides = {name: _parse_override(text) for name, text in (overrides or {}).items()}
        self._timed_overrides = _timed_overrides(self._overrides)
        self._trace = trace
        self._needs_names = trace is not None or bool(overrides) or settings.old_copies > 0 or settings.old_answers
        """Whether every message needs a name, even if it is delivered normally."""
        self._affected: CountsByCategory = {delivery: Counter() for delivery in ("lost", "late", "duplicated")}
        self._holder: MessageHolder | None = None
        self._rare_delays: RareDelays | None = None
        self._lost_responses = LostResponses(seed)
        self._loses_responses = False
        self.carries_packets = False
        """Whether the messages are packets, whose senders have to ask `response_loss` for each response."""
        self.cutting_modes: tuple[Mode, ...] = (Mode.RESET, Mode.DROP, Mode.REFUSE)
        """The modes in which a link loses every message."""
        self._conditions = dict.fromkeys(all_links(replicas), CLEAR)
        self.requests = {link: LinkDirection(link, "requests", settings) for link in self._conditions}
        self.responses = {link: LinkDirection(link, "responses", settings) for link in self._conditions}
        self._exponential = settings.distribution == "exponential"
        self._overtaking = settings.overtaking
        self._uneven_ms = settings.uneven_ms
        self._old_copies_share = settings.old_copies
        self._old_copies: dict[str, dict[str, list[_OldCopy]]] = {replica: {} for replica in replicas}
        """The saved old messages, by receiver and then by type. Grouping by type makes rare types as likely to be
        chosen as frequent types.
        """
        self._old_copies_rng = rng_for(seed, "old copies")
        self._repeats_old_responses = settings.old_answers
        self._exchanges: dict[tuple[str, str, str, int | str], dict[str, _Exchange]] = {}
        """The exchanges seen so far, keyed by (sender, receiver, field, value) and then by message type, with the most
        recent last.
        """
        self._old_responses_rng = rng_for(seed, "old answers")
        self.baseline_packet_faults = PacketFaults(settings.lost, settings.duplicated, settings.late, settings.late_ms)
        for link in self._conditions:
            self._set_packet_faults(link, NO_PACKET_FAULTS)

    def counts(self) -> CountsByCategory:
        """Count the messages between replicas by type. The keys are `sent`, `lost`, `late` and `duplicated`."""
        sent: Counter[str] = Counter()
        for link, direction in self.requests.items():
            if link.source != CLIENT:
                for kind, message_type in direction.message_types.items():
                    if kind not in (_PING, _TEST_MESSAGE):
                        sent[kind] += message_type.sent
        return {"sent": sent, **self._affected}

    # ---- for faults

    def apply(self, changes: Mapping[Link, Condition]) -> None:
        for link, condition in changes.items():
            if link not in self._conditions:
                raise NetworkError(f"there is no link {link}")
            self._conditions[link] = condition
            self._lost_responses.apply(link, condition)
            self._loses_responses = bool(self._lost_responses.conditions) and not self.carries_packets
            for direction in (self.requests[link], self.responses[link]):
                direction.condition = condition.in_stream(direction.stream)

    def conditions(self) -> dict[Link, Condition]:
        return dict(self._conditions)

    @property
    def tainted(self) -> str | None:
        return None

    def set_packet_faults(self, changes: Mapping[Link, PacketFaults]) -> None:
        for link, packet_faults in changes.items():
            self._set_packet_faults(link, packet_faults)

    def lose_messages(self, share: float, *reason: str | int) -> None:
        """Lose the fraction `share` of the messages between replicas, until `stop_baseline_faults` is called.

        The choice of messages depends on the seed and `reason`, and not on earlier traffic. A shrunk run therefore
        loses the same messages.
        """
        self._seed_names = reason
        self.baseline_packet_faults = PacketFaults(lost=share)
        for link, direction in self.requests.items():
            if link.source != CLIENT:
                for kind, message_type in direction.message_types.items():
                    self._reseed_lazily(direction, kind, message_type)
                self._set_packet_faults(link, direction.packet_faults)

    def stop_baseline_faults(self) -> None:
        """Stop the lost, duplicated and late messages that the run's settings cause, because no protocol guarantees
        progress on a lossy network.

        The packet faults that active faults have added remain in effect.
        """
        self.baseline_packet_faults = PacketFaults(late_ms=self.baseline_packet_faults.late_ms)
        self._old_copies_share = 0.0
        self._repeats_old_responses = False
        for copies in self._old_copies.values():
            copies.clear()
        for link, direction in self.requests.items():
            self._set_packet_faults(link, direction.packet_faults)

    def response_loss(self, link: Link, name: str) -> Mode | None:
        """Return how a link loses the response with the given name, or None if the response arrives."""
        return self._lost_responses.choose(link, name)

    def allow_holding(self) -> MessageHolder:
        """Return an object that can hold back the messages that replicas send from now on."""
        self._holder = MessageHolder(self._loop, self._affected)
        self._needs_names = True
        return self._holder

    def delay_rare_messages(self, seconds: float) -> None:
        """Apply the setting `rare_late` for the given time."""
        end_ns = self._loop.now + round(seconds * SECOND)
        self._rare_delays = RareDelays(self._settings.rare_late, self._settings.late_ms, end_ns, self._seed)
        self._needs_names = True

    def drop_overrides(self) -> None:
        """Discard the overrides that have not matched a message yet."""
        self._overrides.clear()

    def _set_packet_faults(self, link: Link, link_faults: PacketFaults) -> None:
        baseline = self.baseline_packet_faults
        for direction in (self.requests[link], self.responses[link]):
            direction.packet_faults = link_faults
            packet_faults = link_faults.in_stream(direction.stream)
            direction.lost = _probability_of_either(baseline.lost, packet_faults.lost)
            direction.duplicated = _probability_of_either(baseline.duplicated, packet_faults.duplicated)
            direction.late = _probability_of_either(baseline.late, packet_faults.late)
            direction.reliable = not (direction.lost or direction.duplicated or direction.late)
            baseline_late_ms = baseline.late_ms if baseline.late or self._overrides else 0
            direction.late_ns = max(baseline_late_ms, packet_faults.late_ms) * MILLISECOND

    def probe_delivery(self, link: Link, messages: int) -> DeliveryStats:
        """See `rashomon.faults.cluster.Cluster.probe_delivery`."""
        direction = self.requests[link]
        if direction.packet_faults.probed_stream == "responses":
            direction = self.responses[link]
        next_random = (
            direction.message_types.get(_TEST_MESSAGE) or self._add_type(direction, _TEST_MESSAGE)
        ).next_random
        deliveries = Counter(self._delivery(direction, next_random(), next_random()) for _ in range(messages))
        return DeliveryStats(messages, deliveries["lost"], deliveries["duplicated"], deliveries["late"])

    def ping(self, link: Link, timeout_seconds: float, target: Literal["up", "down", "paused"]) -> Ping:
        """Simulate a request and its response over the link. `target` is the state of the replica at the link's target.

        Packet faults do not affect a ping, because TCP retransmits lost packets.
        """
        elapsed_ns = 0
        for direction in (self.requests[link], self.responses[link]):
            pings = direction.message_types.get(_PING) or self._add_type(direction, _PING)
            pings.sent += 1
            elapsed_ns += direction.delay_ns + int(direction.jitter_ns * pings.next_random())
            mode = direction.condition.mode
            seconds = elapsed_ns / SECOND
            arrived = direction.stream == "responses"
            if mode is Mode.REFUSE:
                return Ping(link, "refused", seconds)
            if mode is Mode.RESET:
                return Ping(link, "closed", seconds, "Connection reset by peer", request_arrived=arrived)
            if mode is Mode.DROP:
                return Ping(link, "timeout", timeout_seconds, request_arrived=arrived)
            if target == "down":
                return Ping(link, "closed", seconds, f"{link.target} is down")
            elapsed_ns += direction.condition.latency_ms * MILLISECOND
            elapsed_ns += _transmission_ns(direction.condition, _PING_BYTES[direction.stream])
        seconds = elapsed_ns / SECOND
        if target == "paused" or seconds > timeout_seconds:
            return Ping(link, "timeout", timeout_seconds)
        if (loss := self._lost_responses.choose(link, f"{link} {_PING} {pings.sent}")) is Mode.RESET_RESPONSE:
            return Ping(link, "closed", seconds, "Connection reset by peer")
        if loss is Mode.DROP_RESPONSE:
            return Ping(link, "timeout", timeout_seconds)
        return Ping(link, "ok", seconds)

    # ---- sending messages

    def send(self, direction: LinkDirection, kind: str, text: bytes, deliver: Deliver, *arguments: Any) -> Mode:
        """Send a message. Each time it arrives, `deliver` is called with `arguments` and the encoded message.

        Returns the link's mode, because a sender immediately notices a refused or reset connection. A mode that loses
        responses is returned only for a response that is lost.
        """
        message_type = direction.message_types.get(kind) or self._add_type(direction, kind)
        message_type.sent += 1
        next_random = message_type.next_random
        # Always take four random numbers, so that the numbers of later messages do not depend on this message's fate.
        jitter_roll, loss_roll, late_roll, order_roll = next_random(), next_random(), next_random(), next_random()
        if self._exponential:
            jitter = -math.log(1.0 - jitter_roll)
            delay = direction.delay_ns + int(direction.jitter_ns * (jitter if jitter < _MAX_JITTER else _MAX_JITTER))
        else:
            delay = direction.delay_ns + int(direction.jitter_ns * jitter_roll)
        delay += message_type.extra_ns
        delivery: Delivery = "on time" if direction.reliable else self._delivery(direction, loss_roll, late_roll)
        if self._needs_names or delivery != "on time" or direction.condition is not CLEAR or self._loses_responses:
            return self._send_named(
                direction, kind, message_type, text, delay, delivery, order_roll, deliver, arguments
            )
        loop = self._loop
        arrival = loop.now + delay
        if order_roll >= self._overtaking:
            queue = message_type if message_type.extra_ns else direction
            if arrival < queue.latest:
                arrival = queue.latest
            else:
                queue.latest = arrival
        loop.call_at(arrival, self._arrive, direction, deliver, arguments, text)
        return _MODE_CLEAR

    def _final_delivery(
        self, direction: LinkDirection, kind: str, name: str, text: bytes, delivery: Delivery
    ) -> tuple[Delivery, int | None]:
        """Apply rare delays and overrides to a message. Return its delivery, and its extra delay in nanoseconds, if any."""
        late_ns = None
        link = direction.link
        if self._rare_delays is not None and delivery == "on time" and link.source != CLIENT and link in self.requests:
            late_ns = self._rare_delays.delay_ns(link, kind, text, self._loop.now) or None
            delivery = "late" if late_ns else delivery
        if self._overrides:
            delivery, late_ns = self._override(direction, kind, name) or (delivery, late_ns)
        if late_ns is None and delivery in ("late", "duplicated"):
            max_late_ns = direction.late_ns or self.baseline_packet_faults.late_ms * MILLISECOND
            late_ns = round(max_late_ns * random_share_for(self._seed, "late" if delivery == "late" else "twice", name))
        return delivery, late_ns

    def _send_named(
        self,
        direction: LinkDirection,
        kind: str,
        message_type: _MessageType,
        text: bytes,
        delay: int,
        delivery: Delivery,
        order_roll: float,
        deliver: Deliver,
        arguments: tuple[Any, ...],
    ) -> Mode:
        """The slower part of `send`, for messages that are lost, delayed, duplicated or traced."""
        name = f"{direction.name} {kind} {message_type.sent}"
        is_between_replicas = direction.link.source != CLIENT
        delivery, late_ns = self._final_delivery(direction, kind, name, text, delivery)
        if delivery != "on time" and is_between_replicas:
            self._affected[delivery][kind] += 1
        if self._trace is not None:
            fate = None if delivery == "on time" and late_ns is None else _describe_fate(delivery, late_ns)

            self._trace.add_message(self._time_ns, "send", direction.source, direction.target, name, text, fate)
        mode = direction.condition.mode
        condition_delay = (
            0 if direction.condition is CLEAR else self._queued_delay(direction, len(text) + _ENVELOPE_BYTES)
        )
        if delivery == "lost" or condition_delay is None:
            condition = f"the link's condition: {direction.condition}"
            self._trace_loss(direction, name, "it was lost on the way" if delivery == "lost" else condition)
            return mode
        if self._loses_responses and (loss := self._lost_responses.on_send(direction.link, direction.stream, name)):
            self._trace_loss(direction, name, "it was a response, and the link loses responses")
            return loss
        arrival = self._loop.now + delay + condition_delay
        late_ns = late_ns or 0
        if delivery == "late":
            arrival += late_ns
        elif order_roll >= self._overtaking:
            queue = message_type if message_type.extra_ns else direction
            arrival = queue.latest = arrival if arrival > queue.latest else queue.latest
        if delivery == "late" or condition_delay:
            self.delayed_until_ns = max(self.delayed_until_ns, arrival)
        if self._holder is not None and delivery == "on time" and is_between_replicas:
            arrive = partial(self._arrive_named, direction, name, text, deliver, arguments)
            sent = {} if self._trace is None else self._trace.last_step()
            self._holder.carry(MessageInFlight(direction.link, kind, arrival, arrive, sent))
        else:
            self._loop.call_at(arrival, self._arrive_named, direction, name, text, deliver, arguments)
        if self._old_copies_share and self.begun and is_between_replicas:
            if message_type.sent_at + _RARE_AFTER_NS < self._loop.now:
                self._loop.call_at(arrival, self.deliver_old_copies, direction.target)
            message_type.sent_at = self._loop.now
            if delivery == "on time" and self._old_copies_rng.random() < self._old_copies_share:
                step = None if self._trace is None else self._trace.last_step()
                self._keep_copy(_OldCopy(direction, kind, name, text, deliver, arguments, arrival, step))
        if self._repeats_old_responses and self.begun and is_between_replicas and delivery == "on time":
            step = None if self._trace is None else self._trace.last_step()
            self._track_request_ids(_OldCopy(direction, kind, name, text, deliver, arguments, arrival, step))
        if delivery == "duplicated":
            self._loop.call_at(arrival + late_ns, self._arrive_named, direction, name, text, deliver, arguments)
        return mode

    def _keep_copy(self, copy: _OldCopy) -> None:
        """Save a copy of a message. If the buffer is full, evict a random copy, so that it holds copies of all ages."""
        copies = self._old_copies[copy.direction.target].setdefault(copy.kind, [])
        if len(copies) == _MAX_OLD_COPIES:
            copies.pop(self._old_copies_rng.randrange(_MAX_OLD_COPIES))
        copies.append(copy)

    def deliver_old_copies(self, replica: str) -> None:
        """Deliver a few old messages to the replica again, if `old_copies` is enabled.

        This is called when the replica starts, compacts its journal, or receives a rare type of message, as in an
        election.
        """
        by_type = self._old_copies[replica]
        rng = self._old_copies_rng
        for _ in range(rng.choice(_OLD_COPIES_AT_ONCE) if by_type else 0):
            copies = by_type[rng.choice(list(by_type))]
            if not copies:
                continue
            self._deliver_again(copies.pop(rng.randrange(len(copies))), rng)

    def _deliver_again(self, copy: _OldCopy, rng: random.Random) -> None:
        low, high = map(math.log, _OLD_COPY_DELAYS_MS)
        arrival = self._loop.now + round(math.exp(rng.uniform(low, high)) * MILLISECOND)
        if arrival <= copy.arrival:
            return
        self._affected["duplicated"][copy.kind] += 1
        if copy.step is not None:
            copy.step.update(fate="duplicated", late_ns=arrival - copy.arrival)
        self._loop.call_at(
            arrival, self._arrive_named, copy.direction, copy.name, copy.text, copy.deliver, copy.arguments
        )

    def _track_request_ids(self, message: _OldCopy) -> None:
        """Record the IDs in a message, which may be a request, a response to an earlier request, or both.

        Any integer or string field may be an ID. If the message reuses the ID of a much earlier request, the response
        to that request is delivered again.
        """
        content = decode(message.text)
        now = self._loop.now
        source, target = message.direction.source, message.direction.target
        for field, value in content.items() if isinstance(content, dict) else ():
            if type(value) not in (int, str) or field == "type":
                continue
            reverse_exchanges = self._exchanges.get((target, source, field, value))
            if reverse_exchanges:
                next(reversed(reverse_exchanges.values())).response = message
            exchanges = self._exchanges.setdefault((source, target, field, value), {})
            earlier = exchanges.pop(message.kind, None)
            if earlier and earlier.response and now - earlier.sent_at > _SAME_REQUEST_NS:
                self._deliver_again(earlier.response, self._old_responses_rng)
                earlier = None
            exchanges[message.kind] = _Exchange(now, earlier.response if earlier else None)

    def _override(self, direction: LinkDirection, kind: str, name: str) -> Override | None:
        timed = self._timed_overrides.get(f"{direction.name} {kind}")
        if timed and self.begun and timed[0].from_ns <= self._time_ns:
            timed[0].passed += 1
            if timed[0].passed > timed[0].skip:
                return timed.popleft().override
        return self._overrides.get(name)

    def _delivery(self, direction: LinkDirection, loss_roll: float, late_roll: float) -> Delivery:
        if loss_roll < direction.lost:
            return "lost"
        if loss_roll >= 1.0 - direction.duplicated:
            return "duplicated"
        return "late" if late_roll < direction.late else "on time"

    def _queued_delay(self, direction: LinkDirection, size: int) -> int | None:
        """Return the delay in nanoseconds that the link's condition adds to a message, or None if the message is lost."""
        condition = direction.condition
        now = self._loop.now
        if condition.mode in self.cutting_modes:
            return None
        latency_ns = condition.latency_ms * MILLISECOND
        if not condition.rate_bytes_per_second:
            return latency_ns
        free_at = max(now, direction.free_at) + _transmission_ns(condition, size)
        if free_at - now > _MAX_QUEUE_NS:
            return None
        direction.free_at = free_at
        return free_at - now + latency_ns

    def _arrive(self, direction: LinkDirection, deliver: Deliver, arguments: tuple[Any, ...], text: bytes) -> None:
        if direction.condition is CLEAR or direction.condition.mode not in self.cutting_modes:
            deliver(*arguments, text)

    def _arrive_named(
        self, direction: LinkDirection, name: str, text: bytes, deliver: Deliver, arguments: tuple[Any, ...]
    ) -> None:
        if direction.condition is not CLEAR and direction.condition.mode in self.cutting_modes:
            self._trace_loss(direction, name, f"the link was cut meanwhile ({direction.condition})")
            return
        if self._trace is not None:
            self._trace.add_message(self._time_ns, "deliver", direction.target, direction.source, name, text, None)
        deliver(*arguments, text)

    def _add_type(self, direction: LinkDirection, kind: str) -> _MessageType:
        next_random = self._random_stream(direction, kind)
        extra_ns = 0
        if self._uneven_ms and direction.link.source != CLIENT and kind not in (_PING, _TEST_MESSAGE):
            share = random_share_for(self._seed, "uneven", direction.name, kind)
            extra_ns = round(self._uneven_ms * max(0.0, 2.0 * share - 1.0) * MILLISECOND)  # zero for half of the types
        message_type = direction.message_types[kind] = _MessageType(next_random, extra_ns)
        return message_type

    def _reseed_lazily(self, direction: LinkDirection, kind: str, message_type: _MessageType) -> None:
        """Give the message type a new random stream when its next message is sent. Creating streams is slow, and most
        are never used.
        """
        stream: _RandomStream | None = None

        def next_random() -> float:
            nonlocal stream
            if stream is None:
                stream = message_type.next_random = self._random_stream(direction, kind)
            return stream()

        message_type.next_random = next_random

    def _random_stream(self, direction: LinkDirection, kind: str) -> _RandomStream:
        name = kind.encode(errors="backslashreplace").decode()  # JSON allows lone surrogates, but a seed doesn't
        return rng_for(self._seed, "message", direction.name, name, *self._seed_names).random

    def _trace_loss(self, direction: LinkDirection, name: str, why: str) -> None:
        if self._trace is not None:
            self._trace.add(self._time_ns, "lost", direction.source, peer=direction.target, key=name, why=why)

    @property
    def _time_ns(self) -> int:
        """The time since the run began."""
        return self._loop.now - self.began_ns


def _describe_fate(delivery: Delivery, late_ns: int | None) -> Step:
    """Return the fields of a `send` step that say how a packet fault or an override affected the message."""
    fields: Step = {} if delivery == "on time" else {"fate": delivery}
    return fields if late_ns is None else {**fields, "late_ns": late_ns}


def _parse_override(text: str) -> Override:
    """Parse the value of an override, such as `lost` or `late 731.5`."""
    for delivery in DELIVERIES:
        if text.startswith(delivery):
            milliseconds = text.removeprefix(delivery)
            return delivery, round(float(milliseconds) * MILLISECOND) if milliseconds else None
    raise ValueError(f"{text!r} does not say what happens to a message: use one of {', '.join(DELIVERIES)}")


@dataclass
class _TimedOverride:
    """An override that identifies its message by time. Of the messages of one type that are sent at or after `from_ns`,
    it skips the first `skip` and applies to the next.
    """

    from_ns: int
    skip: int
    override: Override
    passed: int = 0
    """The number of messages of this type that have been sent since `from_ns`."""


def _timed_overrides(overrides: Mapping[str, Override]) -> dict[str, deque[_TimedOverride]]:
    """Group the overrides that identify messages by time. Returns a queue in time order for each direction and type."""
    by_kind: dict[str, list[_TimedOverride]] = {}
    for name, override in overrides.items():
        kind, _, selector = name.rpartition(" ")
        if selector.startswith("@"):
            seconds, _, skip = selector[1:].partition("+")
            by_kind.setdefault(kind, []).append(
                _TimedOverride(round(float(seconds) * SECOND), int(skip or 0), override)
            )
    return {kind: deque(_sort_by_time(timed)) for kind, timed in by_kind.items()}


def _sort_by_time(overrides: list[_TimedOverride]) -> list[_TimedOverride]:
    """Sort overrides by time and `skip`.

    Only the first override in a queue counts messages, so each `skip` is made relative to the previous override with
    the same time.
    """
    ordered = sorted(overrides, key=lambda timed: (timed.from_ns, timed.skip))
    for earlier, later in reversed(list(pairwise(ordered))):
        if earlier.from_ns == later.from_ns:
            later.skip = max(0, later.skip - earlier.skip - 1)
    return ordered


def _probability_of_either(first: float, second: float) -> float:
    """Return the probability that at least one of two independent events happens."""
    return first + second - first * second


def _transmission_ns(condition: Condition, size: int) -> int:
    """Return the time that the condition's bandwidth limit, if any, adds to a message of `size` bytes on an idle link."""
    return size * SECOND // condition.rate_bytes_per_second if condition.rate_bytes_per_second else 0
