"""Finds the two common mistakes with a key-value service: trusting a stale read, and a `write` where a `cas` is needed.

The protocol defines the messages of services, so their meaning is known, unlike that of the messages between nodes.
"""

from __future__ import annotations

from collections import defaultdict, deque
from collections.abc import Collection, Hashable, Iterator, Sequence
from typing import Any, NamedTuple

from rashomon.harness.diagnosis.explanation.traffic import SentMessage, TracedCause, Traffic, seconds
from rashomon.harness.history.maelstrom_messages import SERVICE_NAMES, ErrorCode, error_code
from rashomon.harness.history.message_bodies import describe_json, words_in
from rashomon.harness.history.values import canonical

_SEQUENTIAL_STORE, _EVENTUAL_STORE = "seq-kv", "lww-kv"
_RECENT_VALUES = 128  # well above the number of old states that this store keeps
_CHANGES = ("write_ok", "cas_ok")


class _StoreAccess(NamedTuple):
    """A read or a successful change of one key."""

    request: SentMessage
    response: SentMessage
    may_be_void: bool = False
    """Whether this is a change that the service may have executed on an old state, in which it changed nothing."""

    @property
    def node(self) -> str:
        return self.request.source

    @property
    def is_read(self) -> bool:
        return self.request.type == "read"

    @property
    def value(self) -> Any:
        """The value that was read or written. None if the key did not exist."""
        if self.is_read:
            return self.response.body.get("value")
        return self.request.body.get("to" if self.request.type == "cas" else "value")

    @property
    def key_name(self) -> str:
        return describe_json(self.request.body.get("key"))

    def has_value_of(self, other: _StoreAccess) -> bool:
        return canonical(self.value) == canonical(other.value)

    def has_more_than(self, other: _StoreAccess, words: Collection[str]) -> bool:
        """Return whether the value contains one of these words that the other value lacks."""
        return bool(set(words_in(self.value)).intersection(words).difference(words_in(other.value)))


class _Overwrite(NamedTuple):
    """A node's `read` and `write` of a key, with the change `lost` in between."""

    read: _StoreAccess
    lost: _StoreAccess
    write: _StoreAccess

    @property
    def is_race(self) -> bool:
        """Whether the writes are from different nodes. A node can know its own last write without reading it."""
        return self.lost.node != self.write.node


class StoreAccesses:
    """The accesses to each key of each service, in the order in which the service executed them."""

    def __init__(self, traffic: Traffic, clients_overwrite: bool) -> None:
        self._clients_overwrite = clients_overwrite
        self._by_key: dict[Hashable, list[_StoreAccess]] = defaultdict(list)
        self._keys: dict[SentMessage, Hashable] = {}
        responses = [message for message in traffic.messages if message.source in SERVICE_NAMES]
        # A change whose request had no `msg_id`, or is not in the trace, may have affected any key.
        unmatched = {
            change.source: change.number for change in responses if change.type in _CHANGES and not change.request
        }
        recent: dict[Hashable, deque[Hashable]] = defaultdict(lambda: deque(maxlen=_RECENT_VALUES))
        for response in responses:
            request = response.request
            if request and response.number > unmatched.get(response.source, -1) and _is_access(request, response):
                key = self._keys[request] = response.source, canonical(request.body.get("key"))
                access = _StoreAccess(request, response)
                if response.source == _SEQUENTIAL_STORE and not access.is_read:
                    value = canonical(access.value)
                    if request.type == "cas" and recent[key] and value == canonical(request.body.get("from")):
                        continue
                    access = access._replace(may_be_void=request.type == "write" and value in recent[key])
                    recent[key].append(value)
                self._by_key[key].append(access)

    def stale_read(
        self, messages: Sequence[SentMessage], values: Collection[str], lacking: bool = False
    ) -> TracedCause | None:
        """Describe a key's last access among `messages`, if it is a read that missed an acknowledged change.

        With `lacking`, the change must have one of `values` that the read lacks.
        """
        for key, request in self._last_requests(messages).items():
            change = None
            for access in self._by_key[key]:
                if not access.is_read:
                    change = None if access.may_be_void else access
                elif access.request is request and change and not change.has_value_of(access):
                    if lacking and not change.has_more_than(access, values):
                        break
                    return _describe_stale_read(change, access, values)
        return None

    def overwrite_of(self, messages: Sequence[SentMessage], values: Collection[str]) -> TracedCause | None:
        """Describe an overwrite of a change among `messages`. It must remove one of `values`, or be among `messages` too."""
        overwrites = [overwrite for overwrite in self._overwrites(messages) if overwrite.lost.request in messages]
        relevant = [overwrite for overwrite in overwrites if overwrite.lost.has_more_than(overwrite.write, values)]
        relevant += [overwrite for overwrite in overwrites if overwrite.is_race and overwrite.write.request in messages]
        return _describe_overwrite(relevant[0], values) if relevant else None

    def overwrite_before(self, messages: Sequence[SentMessage]) -> TracedCause | None:
        """Describe the first overwrite that undid a change of a key that `messages` read."""
        reads = [message for message in messages if message.type == "read"]
        for overwrite in self._overwrites(reads):
            before = overwrite.read.value or None  # a missing key counts as 0
            is_change = before not in (overwrite.lost.value or None, overwrite.write.value or None)
            if is_change and overwrite.is_race and overwrite.write.response.time_ns <= reads[-1].time_ns:
                return _describe_overwrite(overwrite, ())
        return None

    def _last_requests(self, messages: Sequence[SentMessage]) -> dict[Hashable, SentMessage]:
        return {self._keys[message]: message for message in messages if message in self._keys}

    def _overwrites(self, messages: Sequence[SentMessage]) -> Iterator[_Overwrite]:
        """Yield each `write` that replaced a value without having read it, on the keys of `messages`."""
        if self._clients_overwrite:  # a node that passes on a client's write is right to overwrite
            return
        for key in self._last_requests(messages):
            reads: dict[str, list[_StoreAccess]] = defaultdict(list)
            change = None
            for access in self._by_key[key]:
                if access.is_read:
                    reads[access.node].append(access)
                    continue
                if (
                    change
                    and access.request.type == "write"
                    and not access.may_be_void
                    and (read := _outdated_read(reads[access.node], change, access))
                ):
                    yield _Overwrite(read, change, access)
                change = None if access.may_be_void else access


def _outdated_read(reads: Sequence[_StoreAccess], change: _StoreAccess, write: _StoreAccess) -> _StoreAccess | None:
    """Return the last of a node's reads before its write, unless one of them had returned the value of `change`."""
    last = None
    for read in reversed(reads):
        if read.response.arrival_ns <= write.request.time_ns:
            if read.has_value_of(change):
                return None
            last = last or read
            if read.response.number < change.response.number:
                break
    return last


def _describe_stale_read(change: _StoreAccess, read: _StoreAccess, focus: Collection[str]) -> TracedCause:
    service = read.request.target
    returned = "no value" if read.response.type == "error" else describe_json(read.value, focus)
    summary = (
        f"{service} returned {returned} for the key {read.key_name} to {read.node} at {seconds(read.response.time_ns)}, "
        f"although it had acknowledged {change.node}'s change to {describe_json(change.value, focus)} at "
        f"{seconds(change.response.time_ns)}. Reads from {service} can be stale."
    )
    if service == "seq-kv":
        summary += " To read the latest state, first write a new, unique value to any key."
    return TracedCause(summary, [*change.request.exchange, *read.request.exchange])


def _is_access(request: SentMessage, response: SentMessage) -> bool:
    if request.type == "read" and response.type == "error":
        return error_code(response.body) == ErrorCode.KEY_DOES_NOT_EXIST
    return response.type in ("read_ok", *_CHANGES)


def _describe_overwrite(overwrite: _Overwrite, focus: Collection[str]) -> TracedCause:
    _, lost, write = overwrite
    has_atomic_cas = write.request.target != _EVENTUAL_STORE
    advice = "use `cas`, and retry if it fails" if has_atomic_cas else "give each node its own key"
    summary = (
        f"{write.node} overwrote the key {write.key_name} in {write.request.target} at {seconds(write.response.time_ns)}, "
        f"without having read the value {describe_json(lost.value, focus)} that {lost.node} stored at "
        f"{seconds(lost.response.time_ns)}. A `read` followed by a `write` is not atomic: {advice}."
    )
    return TracedCause(summary, [message for access in overwrite for message in access.request.exchange])
