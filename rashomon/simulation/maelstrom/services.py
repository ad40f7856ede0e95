"""The services that nodes can use as building blocks. A node addresses a service by its name, like another node.

    lin-kv     a linearizable key-value store
    seq-kv     a sequentially consistent key-value store
    lww-kv     an eventually consistent key-value store, in which the last write wins
    lin-tso    a linearizable source of timestamps: `ts` returns 0, 1, 2, ...

The stores support `read {key}`, `write {key, value}` and `cas {key, from, to, create_if_not_exists}`. Keys and values are any
JSON. Services perform no I/O, and their random choices depend only on the seed and on the requests so far.
"""

from __future__ import annotations

from abc import ABC, abstractmethod
from collections import deque
from collections.abc import Hashable
from itertools import count
from random import Random
from typing import Any, Final, NamedTuple

from rashomon.checking.history.maelstrom_messages import ErrorCode, error_body
from rashomon.checking.history.values import canonical, show
from rashomon.faults.randomness import rng_for
from rashomon.simulation.maelstrom.clients.client import Body

_MISSING: Final = object()
"""The value of a key that does not exist. It differs from null, which is an ordinary value."""
_KEPT_STATES = 32
_LWW_REPLICAS = 5


class Service(ABC):
    """A built-in participant that responds to each request at once."""

    @abstractmethod
    def handle(self, sender: str, body: Body) -> Body:
        """Execute a request, and return the body of the response without `in_reply_to`."""


def make_services(seed: int) -> dict[str, Service]:
    """Create the services of one run, by name."""
    return {
        "lin-kv": LinearizableStore(),
        "seq-kv": SequentialStore(rng_for(seed, "seq-kv")),
        "lww-kv": LastWriteWinsStore(rng_for(seed, "lww-kv")),
        "lin-tso": TimestampOracle(),
    }


class TimestampOracle(Service):
    """Returns increasing timestamps, starting at 0."""

    def __init__(self) -> None:
        self._timestamps = count()

    def handle(self, sender: str, body: Body) -> Body:
        if body.get("type") != "ts":
            return _not_supported(body, "`ts`")
        return {"type": "ts_ok", "ts": next(self._timestamps)}


class _KeyValueService(Service):
    """Validates the requests to a store. Subclasses decide on which state a request is executed."""

    def handle(self, sender: str, body: Body) -> Body:
        if body.get("type") not in ("read", "write", "cas"):
            return _not_supported(body, "`read`, `write` and `cas`")
        if "key" not in body:
            return error_body(ErrorCode.MALFORMED_REQUEST, f"a `{body['type']}` request needs the field `key`")
        return self._execute(sender, canonical(body["key"]), body)

    @abstractmethod
    def _execute(self, sender: str, key: Hashable, request: Body) -> Body: ...


class LinearizableStore(_KeyValueService):
    """Executes every request on a single map."""

    def __init__(self) -> None:
        self._values: dict[Hashable, Any] = {}

    def _execute(self, sender: str, key: Hashable, request: Body) -> Body:
        response, written = _apply(request, self._values.get(key, _MISSING))
        if written is not _MISSING:
            self._values[key] = written
        return response


class SequentialStore(LinearizableStore):
    """Executes a request on a recent state if it changes nothing there, and otherwise on the newest state.

    The recent state is chosen at random, but is never older than the state of the sender's previous request.
    """

    def __init__(self, rng: Random) -> None:
        super().__init__()
        self._rng = rng
        self._version = 0
        self._undo_log: deque[tuple[Hashable, Any]] = deque(maxlen=_KEPT_STATES - 1)
        """The key and its previous value for each of the latest versions, oldest first."""
        self._versions_by_sender: dict[str, int] = {}

    def _execute(self, sender: str, key: Hashable, request: Body) -> Body:
        oldest = max(self._versions_by_sender.get(sender, 0), self._version - len(self._undo_log))
        version = self._rng.randint(oldest, self._version)
        value = self._value_at(key, version)
        response, written = _apply(request, value)
        if written is not _MISSING and (value is _MISSING or canonical(written) != canonical(value)):
            response = self._execute_on_newest(sender, key, request)
            version = self._version
        self._versions_by_sender[sender] = version
        return response

    def _execute_on_newest(self, sender: str, key: Hashable, request: Body) -> Body:
        self._undo_log.append((key, self._values.get(key, _MISSING)))
        self._version += 1
        return super()._execute(sender, key, request)

    def _value_at(self, key: Hashable, version: int) -> Any:
        for age in range(self._version - version, 0, -1):
            changed_key, previous = self._undo_log[-age]
            if changed_key == key:
                return previous
        return self._values.get(key, _MISSING)


class _TimestampedWrite(NamedTuple):
    timestamp: tuple[int, int]
    """A Lamport clock, and the number of the replica to break ties."""
    key: Hashable
    value: Any


class _LastWriteWinsReplica:
    def __init__(self, number: int) -> None:
        self._number = number
        self._clock = 0
        self._writes_by_key: dict[Hashable, _TimestampedWrite] = {}
        self._log: list[_TimestampedWrite] = []
        """The writes that this replica has accepted. Gossip transfers only the new part, so its cost does not grow."""
        self._merged_lengths = [0] * _LWW_REPLICAS

    def execute(self, key: Hashable, request: Body) -> Body:
        latest = self._writes_by_key.get(key)
        response, written = _apply(request, _MISSING if latest is None else latest.value)
        if written is not _MISSING:
            self._accept(_TimestampedWrite((self._clock + 1, self._number), key, written))
        return response

    def merge(self, other: _LastWriteWinsReplica) -> None:
        for write in other._log[self._merged_lengths[other._number] :]:
            self._accept(write)
        self._merged_lengths[other._number] = len(other._log)

    def _accept(self, write: _TimestampedWrite) -> None:
        self._clock = max(self._clock, write.timestamp[0])
        latest = self._writes_by_key.get(write.key)
        if latest is None or latest.timestamp < write.timestamp:
            self._writes_by_key[write.key] = write
            self._log.append(write)


class LastWriteWinsStore(_KeyValueService):
    """Executes each request on one of five replicas, chosen at random. Before each request, one replica gossips to another."""

    def __init__(self, rng: Random) -> None:
        self._rng = rng
        self._replicas = [_LastWriteWinsReplica(number) for number in range(_LWW_REPLICAS)]

    def _execute(self, sender: str, key: Hashable, request: Body) -> Body:
        source, destination = self._rng.sample(self._replicas, 2)
        destination.merge(source)
        return self._rng.choice(self._replicas).execute(key, request)


def _apply(request: Body, value: Any) -> tuple[Body, Any]:
    """Execute a request on a key that holds `value`. Returns the response, and the written value or else `_MISSING`."""
    if request["type"] == "write":
        return {"type": "write_ok"}, request.get("value")
    if value is _MISSING:
        if request["type"] == "cas" and request.get("create_if_not_exists"):
            return {"type": "cas_ok"}, request.get("to")
        return error_body(ErrorCode.KEY_DOES_NOT_EXIST, "key does not exist"), _MISSING
    if request["type"] == "read":
        return {"type": "read_ok", "value": value}, _MISSING
    if canonical(value) == canonical(request.get("from")):
        return {"type": "cas_ok"}, request.get("to")
    text = f"expected {show(request.get('from'))}, but the value is {show(value)}"
    return error_body(ErrorCode.PRECONDITION_FAILED, text), _MISSING


def _not_supported(request: Body, supported: str) -> Body:
    text = f"this service supports {supported}, but not the type {show(request.get('type'))}"
    return error_body(ErrorCode.NOT_SUPPORTED, text)
