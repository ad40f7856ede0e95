"""The toxics of Toxiproxy: their attributes, and what each does to a stream of data.

A `Toxic` is what the API knows: a type, a stream and its attributes. An `Effect` is a toxic at work on one stream of one
connection. An effect has no socket, clock or timer. A stream asks its effects how many bytes may pass together and when,
and tells them what has passed. So a toxic can be removed at any time: the stream asks the remaining effects again.

Times are seconds on the event loop's clock. Attributes have Toxiproxy's units: milliseconds, except the slicer's `delay`
(microseconds) and the `rate` of bandwidth (1,000 bytes a second).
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
"""`upstream`: from the client to the service. `downstream`: the answers."""

STREAMS: tuple[StreamName, ...] = ("upstream", "downstream")

NEVER = math.inf

_SLICE_SECONDS = 0.1
"""Bandwidth passes data in pieces that take this long, so that a slow link trickles instead of stuttering."""

_CATCH_UP_SECONDS = 0.05
"""How much unused time a bandwidth may make up for: enough for late timers, too little for a burst."""

_HIGHEST_ATTRIBUTE = 2**53
"""Higher attributes are refused: a float could not hold them exactly."""

_numbers = itertools.count()


@dataclass(eq=False)
class Toxic:
    """One toxic of a proxy. Compared by identity, since connections keep an effect for each toxic."""

    name: str
    type: str
    stream: StreamName
    toxicity: float
    """The share of the connections that the toxic affects."""
    attributes: dict[str, int]
    number: int = field(default_factory=lambda: next(_numbers))
    """Counts the toxics of this server. Part of the seed of all that the toxic draws."""

    def describe(self) -> dict[str, Any]:
        """Return the toxic as the API shows it."""
        return {
            "attributes": dict(self.attributes),
            "name": self.name,
            "type": self.type,
            "stream": self.stream,
            "toxicity": self.toxicity,
        }

    def updated_values(self, body: Mapping[str, Any]) -> tuple[float, dict[str, int]]:
        """Return toxicity and attributes after an update that may name only some of them. Raises `ApiError`."""
        return _toxicity(body, self.toxicity), _attributes(self.type, body, self.attributes)


class Chunk:
    """Data that were read from a socket at once, without what was passed on already."""

    __slots__ = ("arrived", "data")

    def __init__(self, data: bytes, arrived: float) -> None:
        self.data = memoryview(data)
        self.arrived = arrived


class Effect:
    """A toxic at work on one stream of one connection. This base class lets everything pass.

    Whether the toxic affects the connection at all is drawn once, from `rng`, and compared with its `toxicity`. Changing
    or adding toxics doesn't draw again.
    """

    drops_data: ClassVar[bool] = False
    ends_when_removed: ClassVar[bool] = False
    """Whether removing the toxic ends the stream, since the dropped data are missing."""
    resets: ClassVar[bool] = False
    """Whether the connection is reset instead of passing on data that are due."""

    def __init__(self, toxic: Toxic, rng: random.Random, now: float) -> None:
        self.toxic = toxic
        self.rng = rng
        self._draw = rng.random()
        self.restart(now)

    @property
    def active(self) -> bool:
        return self._draw < self.toxic.toxicity

    def attribute(self, name: str) -> int:
        return self.toxic.attributes[name]

    def restart(self, now: float) -> None:
        """Forget the past: the toxic was added, or its attributes were changed."""

    def portion(self, size: int) -> int:
        """Return how many of the next `size` bytes may pass together, at least one."""
        return size

    def due(self, chunk: Chunk, size: int, ready: float) -> float:
        """Return when the first `size` bytes of the chunk, which reach this toxic at `ready`, may pass."""
        return ready

    def due_end(self, ready: float) -> float:
        """Return when the end of the stream, which reaches this toxic at `ready`, may pass."""
        return ready

    def passed(self, size: int, due: float, now: float) -> None:
        """`size` bytes that were due at `due` have passed at `now`."""

    def dropped(self, now: float) -> None:
        """Data were dropped, by this or another toxic."""

    @property
    def deadline(self) -> float:
        """When the stream ends, even if more data are sent."""
        return NEVER

    @property
    def exhausted(self) -> bool:
        """Whether the stream ends instead of passing more data."""
        return False


class LatencyEffect(Effect):
    """Delays each chunk by `latency`, plus or minus up to `jitter`. Chunks stay in order."""

    def restart(self, now: float) -> None:
        self._chunk: Chunk | None = None
        self._delay = 0.0

    def due(self, chunk: Chunk, size: int, ready: float) -> float:
        if chunk is not self._chunk:  # one draw for each chunk, also if it passes in several pieces
            self._chunk = chunk
            jitter = self.attribute("jitter")
            self._delay = max(0.0, self.attribute("latency") + (self.rng.uniform(-jitter, jitter) if jitter else 0))
        return ready + self._delay / 1000


class Bandwidth(Effect):
    """Lets `rate` thousand bytes a second pass. At 0 data wait until the toxic is removed."""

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
    """Ends the stream after `bytes` bytes. A changed limit counts from the beginning of the connection too."""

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
    """Delays the end of the stream by `delay`."""

    def due_end(self, ready: float) -> float:
        return ready + self.attribute("delay") / 1000


class ResetPeer(Effect):
    """Resets the connection `timeout` after the first data, or after the end of the stream."""

    resets = True

    def due(self, chunk: Chunk, size: int, ready: float) -> float:
        return ready + self.attribute("timeout") / 1000

    def due_end(self, ready: float) -> float:
        return ready + self.attribute("timeout") / 1000


class Timeout(Effect):
    """Drops all data, and ends the stream after `timeout` without data (never, if it is 0).

    The end of the stream passes: if one side closes the connection, the other side hears of it.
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
    """What a type of toxic does, and its attributes. Each attribute is a whole number, 0 if it isn't given."""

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
        if isinstance(value, bool) or not isinstance(value, int) or not 0 <= value <= _HIGHEST_ATTRIBUTE:
            raise ApiError(f"bad request body: {name} must be a whole number, not negative", 400)
        if value == 0 and name in TOXIC_TYPES[kind].positive:
            raise ApiError(f"bad request body: {name} must be greater than 0", 400)
        new[name] = value
    return new
