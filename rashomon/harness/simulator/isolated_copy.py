"""What a replica would do if nobody reached it any more: found out with a copy of its protocol, which can't change anything.

A lease that is too long does harm only if its holder is cut off, and is asked just before the end. Few runs get there. A copy
can be asked at any time.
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

_NOBODY = "nobody"  # the client of a query that only a copy gets

MAX_TIMERS = 500  # that expire meanwhile; a heartbeat is one


class IsolatedIo:
    """The `Io` of the copy: it has a clock and timers, and what it sends and writes is dropped."""

    def __init__(self, original: Any, now: float, timers: Mapping[str, float]) -> None:
        self.id, self.peers, self.random = original.id, original.peers, random.Random(0)
        self.replicas, self.majority = original.replicas, original.majority
        self.parts, self.first_members = original.parts, original.first_members
        self.time = now
        self.timers = dict(timers)
        self.outcomes: list[Outcome] = []
        """What the copy answers to the query. Requests of clients that it has open don't count."""

    def now(self) -> float:
        return self.time

    def set_timer(self, name: str, seconds: float) -> None:
        self.timers[name] = self.time + max(0.0, seconds)

    def cancel_timer(self, name: str) -> None:
        self.timers.pop(name, None)

    def reply(self, request: Request, outcome: Outcome) -> None:
        if request.client == _NOBODY:
            self.outcomes.append(outcome)

    def send(self, *_: Any) -> None: ...

    append = compact = log = send


def answers_alone(protocol: Protocol, clock: Any, timers: Mapping[str, float], operation: Any, at: float) -> bool:
    """Whether the replica would answer this query at the time `at` of its clock if no message reached it until then.

    `timers` has the time at which each expires. False if the protocol can't be copied.
    """
    alone = IsolatedIo(protocol.io, clock.now(), timers)
    try:
        copy = _copy(protocol, {id(protocol.io): alone, id(clock): alone})
        for _ in range(MAX_TIMERS):
            name = min(alone.timers, key=alone.timers.__getitem__, default=None)
            if name is None or alone.timers[name] > at:
                alone.time = max(alone.time, at)
                alone.outcomes.clear()
                copy.on_request(Request(_NOBODY, 0, operation, -1))
                return any(outcome.type == "ok" for outcome in alone.outcomes)
            alone.time = max(alone.time, alone.timers.pop(name))
            copy.on_timer(name)
    except Exception:  # of a protocol that has a mistake, or holds what can't be copied
        return False
    return False


def answer_from_old_messages(
    protocol: Protocol,
    clock: Any,
    timers: Mapping[str, float],
    query: Operation,
    seconds: float,
    messages: Iterable[tuple[str, Message]],
    changes: Iterable[Operation],
) -> Outcome | None:
    """Return the `ok` that the replica would give to a query if it heard only these old messages, so long after now.

    None if it would give none, or if none of the `changes` makes another answer right: what can't change is never too old.
    The replica wakes up as after a pause: first its timers expire, then the query comes, then the messages.
    """
    later = clock.now() + seconds
    alone = IsolatedIo(protocol.io, later, timers)
    try:
        copy = _copy(protocol, {id(protocol.io): alone, id(clock): alone})
        for name in sorted((name for name, due in timers.items() if due <= later), key=timers.__getitem__):
            if alone.timers.pop(name, None) is not None:
                copy.on_timer(name)
        alone.outcomes.clear()
        copy.on_request(Request(_NOBODY, 0, query, -1))
        for sender, message in messages:
            if alone.outcomes:
                break
            copy.on_message(sender, message)
        answer = next((outcome for outcome in alone.outcomes if outcome.type == "ok"), None)
        if answer is None or encode(copy.machine.execute(query).result) != encode(answer.result):
            return None
        for change in changes:
            copy.machine.apply(change)
            if encode(copy.machine.execute(query).result) != encode(answer.result):
                return answer
    except Exception:  # of a protocol that has a mistake, or holds what can't be copied
        return None
    return None


def _copy(protocol: Protocol, replaced: Mapping[int, Any]) -> Protocol:
    """Copy a protocol with all that it has, except functions and what is `replaced`, by id."""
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
