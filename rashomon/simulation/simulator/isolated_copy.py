"""Finds out how a replica would behave if it were cut off, by running a copy of its protocol that cannot affect the
run.

A lease that is too long causes a stale read only if its holder is cut off and receives a read just before the lease
ends. Few runs produce that situation, but a copy can be put into it at any time.
"""

from __future__ import annotations

import io
import pickle
import random
from collections.abc import Iterable, Mapping
from types import FunctionType
from typing import Any

from rashomon.node.codec import encode
from rashomon.node.machine import Operation
from rashomon.node.protocol import Message, Outcome, Protocol, Request

_PROBE_CLIENT = "nobody"  # the client name in queries that are sent only to a copy

MAX_TIMERS = 500  # the most timers, including heartbeats, that a copy may fire before the query


class IsolatedIo:
    """The `Io` of a protocol's isolated copy. It has a clock and timers, and discards all messages and journal writes."""

    records_states = False

    def __init__(self, original: Any, now: float, timers: Mapping[str, float]) -> None:
        self.id = original.id
        self.peers = original.peers
        self.random = random.Random(0)
        self.replicas = original.replicas
        self.majority = original.majority
        self.parts = original.parts
        self.first_members = original.first_members
        self.time = now
        self.timers = dict(timers)
        self.outcomes: list[Outcome] = []
        """The copy's replies to the probing query. Replies to the pending requests of real clients are not recorded."""

    def now(self) -> float:
        return self.time

    def set_timer(self, name: str, seconds: float) -> None:
        self.timers[name] = self.time + max(0.0, seconds)

    def cancel_timer(self, name: str) -> None:
        self.timers.pop(name, None)

    def reply(self, request: Request, outcome: Outcome) -> None:
        if request.client == _PROBE_CLIENT:
            self.outcomes.append(outcome)

    def send(self, *_: Any) -> None: ...

    append = compact = log = state_changed = send


def replies_when_isolated(
    protocol: Protocol, clock: Any, timers: Mapping[str, float], operation: Any, at: float
) -> bool:
    """Return whether the replica would reply `ok` to a query at time `at` on its clock, if it received no messages
    until then.

    `timers` maps each timer to its expiry time. Returns False if the protocol cannot be copied.
    """
    isolated_io = IsolatedIo(protocol.io, clock.now(), timers)
    try:
        copy = _copy(protocol, clock, isolated_io)
        for _ in range(MAX_TIMERS):
            name = min(isolated_io.timers, key=isolated_io.timers.__getitem__, default=None)
            if name is None or isolated_io.timers[name] > at:
                isolated_io.time = max(isolated_io.time, at)
                isolated_io.outcomes.clear()
                copy.on_request(Request(_PROBE_CLIENT, 0, operation, -1))
                return any(outcome.type == "ok" for outcome in isolated_io.outcomes)
            isolated_io.time = max(isolated_io.time, isolated_io.timers.pop(name))
            copy.on_timer(name)
    except Exception:  # the protocol has a bug, or holds an object that cannot be copied
        return False
    return False


def reply_from_stale_messages(
    protocol: Protocol,
    clock: Any,
    timers: Mapping[str, float],
    query: Operation,
    seconds: float,
    messages: Iterable[tuple[str, Message]],
    changes: Iterable[Operation],
) -> Outcome | None:
    """Test whether the replica would serve a possibly stale read `seconds` from now, if it received only these old
    messages.

    The copy resumes as after a pause: its timers fire, then the query arrives, and then the messages arrive. Returns
    the copy's `ok` reply. Returns None if the copy gives no such reply, or if none of `changes` would alter the query's
    result, since a result that cannot change is never stale.
    """
    later = clock.now() + seconds
    isolated_io = IsolatedIo(protocol.io, later, timers)
    try:
        copy = _copy(protocol, clock, isolated_io)
        for name in sorted((name for name, due in timers.items() if due <= later), key=timers.__getitem__):
            if isolated_io.timers.pop(name, None) is not None:
                copy.on_timer(name)
        isolated_io.outcomes.clear()
        copy.on_request(Request(_PROBE_CLIENT, 0, query, -1))
        for sender, message in messages:
            if isolated_io.outcomes:
                break
            copy.on_message(sender, message)
        reply = next((outcome for outcome in isolated_io.outcomes if outcome.type == "ok"), None)
        if reply is None or encode(copy.machine.execute(query).result) != encode(reply.result):
            return None
        for change in changes:
            copy.machine.apply(change)
            if encode(copy.machine.execute(query).result) != encode(reply.result):
                return reply
    except Exception:  # the protocol has a bug, or holds an object that cannot be copied
        return None
    return None


def _copy(protocol: Protocol, clock: Any, isolated_io: IsolatedIo) -> Protocol:
    """Deep-copy a protocol. Functions are shared, and `isolated_io` replaces both its `Io` and its clock."""
    replaced = {id(protocol.io): isolated_io, id(clock): isolated_io}
    shared: list[Any] = []

    class Pickler(pickle.Pickler):
        def persistent_id(self, value: Any) -> int | None:
            other = replaced.get(id(value), value if type(value) is FunctionType else None)
            if other is None:
                return None
            shared.append(other)
            return len(shared) - 1

    class Unpickler(pickle.Unpickler):
        def persistent_load(self, number: int) -> Any:
            return shared[number]

    file = io.BytesIO()
    Pickler(file, pickle.HIGHEST_PROTOCOL).dump(protocol)
    file.seek(0)
    copy: Protocol = Unpickler(file).load()
    return copy
