"""Toxiproxy's toxics (its word for faults): their attributes, and their effects on a stream of data.

A `Toxic` is the configuration that the API manages: a type, a stream and attributes. An `Effect` applies a toxic to one
stream of one connection, and has no socket, clock or timer. The stream asks its effects how many bytes may pass and
when, and tells them how many did pass. A toxic can therefore be removed at any time, because the stream simply asks the
remaining effects again.

Times are seconds on the event loop's clock. Attributes use Toxiproxy's units, which are milliseconds, except for the
slicer's `delay` (microseconds) and the bandwidth's `rate` (1,000 bytes per second).
"""

from __future__ import annotations

import itertools
import math
import random
from collections.abc import Mapping
from dataclasses import dataclass, field
from typing import Any, ClassVar, Literal, NamedTuple

from rashomon.faults.proxy.errors import ApiError

StreamName = Literal["upstream", "downstream"]
"""A direction of a proxied connection. `upstream` is from the client to the server, and `downstream` is the reverse."""

STREAMS: tuple[StreamName, ...] = ("upstream", "downstream")

NEVER = math.inf

_SLICE_SECONDS = 0.1
"""The bandwidth toxic forwards data in pieces that take this long to send, so that a slow link flows evenly."""

_CATCH_UP_SECONDS = 0.05
"""The maximum idle time for which the bandwidth toxic may compensate by forwarding data sooner. It makes up for late
timers, but is too short to allow bursts.
"""

_MAX_ATTRIBUTE = 2**53
"""The maximum value of a toxic's attribute. A float could not represent larger values exactly."""

_numbers = itertools.count()


@dataclass(eq=False)
class Toxic:
    """The configuration of one toxic (fault) on a proxy. Toxics compare by identity, because each connection keeps
    separate state for each toxic.
    """

    name: str
    type: str
    stream: StreamName
    toxicity: float
    """The fraction of connections that the toxic affects."""
    attributes: dict[str, int]
    number: int = field(default_factory=lambda: next(_numbers))
    """The toxic's sequence number within this server. It is part of the seed for the toxic's random choices."""

    def describe(self) -> dict[str, Any]:
        """Return the toxic's JSON representation for the API."""
        return {
            "attributes": dict(self.attributes),
            "name": self.name,
            "type": self.type,
            "stream": self.stream,
            "toxicity": self.toxicity,
        }

    def updated_values(self, body: Mapping[str, Any]) -> tuple[float, dict[str, int]]:
        """Return the toxicity and attributes after applying a partial update from `body`. Raises `ApiError` for invalid
        values.
        """
        return _toxicity(body, self.toxicity), _attributes(self.type, body, self.attributes)


class Chunk:
    """The data from one socket read that has not been forwarded yet, and its arrival time."""

    __slots__ = ("arrived", "data")

    def __init__(self, data: bytes, arrived: float) -> None:
        self.data = memoryview(data)
        self.arrived = arrived


class Effect:
    """Applies a toxic to one stream of one connection. This base class forwards all data unchanged.

    The effect takes one random number from `rng` when it is created, and is active if that number is below the toxic's
    `toxicity`. Changing or adding toxics does not pick a new number.
    """

    drops_data: ClassVar[bool] = False
    ends_when_removed: ClassVar[bool] = False
    """Whether removing the toxic must close the stream, because data in the middle of it was dropped."""
    resets: ClassVar[bool] = False
    """Whether the effect resets the connection when data is due, instead of forwarding the data."""

    def __init__(self, toxic: Toxic, rng: random.Random, now: float) -> None:
        self.toxic = toxic
        self.rng = rng
        self._roll = rng.random()
        self.restart(now)

    @property
    def active(self) -> bool:
        return self._roll < self.toxic.toxicity

    def attribute(self, name: str) -> int:
        return self.toxic.attributes[name]

    def restart(self, now: float) -> None:
        """Reset the effect's state. This is called when the toxic is added, and when its attributes change."""

    def portion(self, size: int) -> int:
        """Return how many of the next `size` bytes may be forwarded as one piece. The result is at least 1."""
        return size

    def due(self, chunk: Chunk, size: int, ready: float) -> float:
        """Return the time at which the chunk's first `size` bytes may be forwarded, if they reach this toxic at time
        `ready`.
        """
        return ready

    def due_end(self, ready: float) -> float:
        """Return the time at which the stream may close, if its end reaches this toxic at time `ready`."""
        return ready

    def passed(self, size: int, due: float, now: float) -> None:
        """Record that `size` bytes, which were due at time `due`, were forwarded at time `now`."""

    def dropped(self, now: float) -> None:
        """Record that this or another toxic dropped data at time `now`."""

    @property
    def deadline(self) -> float:
        """The time at which this effect closes the stream, or `NEVER`."""
        return NEVER

    @property
    def exhausted(self) -> bool:
        """Whether the stream must close instead of forwarding more data."""
        return False


class LatencyEffect(Effect):
    """Delays each chunk by `latency`, plus or minus up to `jitter`. Chunks stay in order."""

    def restart(self, now: float) -> None:
        self._chunk: Chunk | None = None
        self._delay = 0.0

    def due(self, chunk: Chunk, size: int, ready: float) -> float:
        if chunk is not self._chunk:  # one random delay per chunk, even if it is forwarded in several pieces
            self._chunk = chunk
            jitter = self.attribute("jitter")
            self._delay = max(0.0, self.attribute("latency") + (self.rng.uniform(-jitter, jitter) if jitter else 0))
        return ready + self._delay / 1000


class Bandwidth(Effect):
    """Limits a stream to `rate` thousand bytes per second. With a rate of 0, data waits until the toxic is removed."""

    def restart(self, now: float) -> None:
        self._free = now

    def portion(self, size: int) -> int:
        return max(1, min(size, int(self.attribute("rate") * 1000 * _SLICE_SECONDS)))

    def due(self, chunk: Chunk, size: int, ready: float) -> float:
        rate = self.attribute("rate") * 1000
        return max(ready, self._free) + size / rate if rate else NEVER

    def passed(self, size: int, due: float, now: float) -> None:
        self._free = max(due, now - _CATCH_UP_SECONDS)


class Slicer(Effect):
    """Cuts data into pieces of `average_size` bytes, plus or minus `size_variation`, `delay` microseconds apart."""

    def restart(self, now: float) -> None:
        self._next = now
        self._size = 0

    def portion(self, size: int) -> int:
        if self._size == 0:
            variation = self.attribute("size_variation")
            self._size = max(1, self.attribute("average_size") + self.rng.randint(-variation, variation))
        return min(size, self._size)

    def due(self, chunk: Chunk, size: int, ready: float) -> float:
        return max(ready, self._next)

    def passed(self, size: int, due: float, now: float) -> None:
        self._next = now + self.attribute("delay") / 1_000_000
        self._size = 0


class LimitData(Effect):
    """Closes the stream after `bytes` bytes. Changing the limit does not reset the count of forwarded bytes."""

    def __init__(self, toxic: Toxic, rng: random.Random, now: float) -> None:
        self._passed = 0
        super().__init__(toxic, rng, now)

    def portion(self, size: int) -> int:
        return max(1, min(size, self.attribute("bytes") - self._passed))

    def passed(self, size: int, due: float, now: float) -> None:
        self._passed += size

    @property
    def exhausted(self) -> bool:
        return self._passed >= self.attribute("bytes")


class SlowClose(Effect):
    """Delays the closing of the stream by `delay` milliseconds."""

    def due_end(self, ready: float) -> float:
        return ready + self.attribute("delay") / 1000


class ResetPeer(Effect):
    """Resets the connection `timeout` milliseconds after the first data or the end of the stream arrives."""

    resets = True

    def due(self, chunk: Chunk, size: int, ready: float) -> float:
        return ready + self.attribute("timeout") / 1000

    def due_end(self, ready: float) -> float:
        return ready + self.attribute("timeout") / 1000


class Timeout(Effect):
    """Drops all data, and closes the stream after `timeout` milliseconds without data. With a timeout of 0, the stream
    stays open.

    If one side closes the connection, the other side is still notified.
    """

    drops_data = True
    ends_when_removed = True

    def restart(self, now: float) -> None:
        self._last_data = now

    def dropped(self, now: float) -> None:
        self._last_data = now

    @property
    def deadline(self) -> float:
        timeout = self.attribute("timeout")
        return self._last_data + timeout / 1000 if timeout else NEVER


class ToxicType(NamedTuple):
    """A type of toxic: its effect class and the names of its attributes. Each attribute is an integer that defaults to 0."""

    effect: type[Effect]
    attributes: tuple[str, ...]
    positive: tuple[str, ...] = ()
    """Attributes that must be greater than 0."""


TOXIC_TYPES: dict[str, ToxicType] = {
    "latency": ToxicType(LatencyEffect, ("latency", "jitter")),
    "bandwidth": ToxicType(Bandwidth, ("rate",)),
    "slow_close": ToxicType(SlowClose, ("delay",)),
    "timeout": ToxicType(Timeout, ("timeout",)),
    "reset_peer": ToxicType(ResetPeer, ("timeout",)),
    "slicer": ToxicType(Slicer, ("average_size", "size_variation", "delay"), positive=("average_size",)),
    "limit_data": ToxicType(LimitData, ("bytes",)),
    "noop": ToxicType(Effect, ()),
}


def parse_toxic(body: Mapping[str, Any]) -> Toxic:
    """Return the toxic that a request describes, with Toxiproxy's defaults filled in. Raises `ApiError`."""
    stream = str(body.get("stream") or "downstream").lower()
    if stream not in STREAMS:
        raise ApiError("stream was invalid, can be either upstream or downstream", 400)
    kind = body.get("type")
    if not isinstance(kind, str) or kind not in TOXIC_TYPES:
        raise ApiError("invalid toxic type", 400)
    name = body.get("name") or f"{kind}_{stream}"
    if not isinstance(name, str):
        raise ApiError("bad request body: name must be a string", 400)
    attributes = _attributes(kind, body, dict.fromkeys(TOXIC_TYPES[kind].attributes, 0))
    return Toxic(name, kind, "upstream" if stream == "upstream" else "downstream", _toxicity(body, 1.0), attributes)


def _toxicity(body: Mapping[str, Any], default: float) -> float:
    value = body.get("toxicity")
    if value is None:
        return default
    if isinstance(value, bool) or not isinstance(value, int | float) or not 0 <= value <= 1:
        raise ApiError("bad request body: toxicity must be a number from 0 to 1", 400)
    return value


def _attributes(kind: str, body: Mapping[str, Any], old: Mapping[str, int]) -> dict[str, int]:
    """Return the old attributes, updated with the attributes in the body. Unknown names are ignored."""
    given = body.get("attributes")
    if given is None:
        given = {}
    if not isinstance(given, dict):
        raise ApiError("bad request body: attributes must be an object", 400)
    new = dict(old)
    for name in TOXIC_TYPES[kind].attributes:
        value = given.get(name, old[name])
        if isinstance(value, bool) or not isinstance(value, int) or not 0 <= value <= _MAX_ATTRIBUTE:
            raise ApiError(f"bad request body: {name} must be a whole number, not negative", 400)
        if value == 0 and name in TOXIC_TYPES[kind].positive:
            raise ApiError(f"bad request body: {name} must be greater than 0", 400)
        new[name] = value
    return new
