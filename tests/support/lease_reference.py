"""Small random histories of a lock with leases, and a brute force that tries every execution of a lock server.

The brute force shares no code with the checker. Times are whole seconds, and a lease ends between two of them.
"""

from __future__ import annotations

import math
import random
from collections.abc import Iterator, Sequence
from functools import cache
from typing import Any, NamedTuple


class Call(NamedTuple):
    f: str
    owner: str
    begin: float
    end: float
    result: Any = True
    type: str = "ok"


def as_events(calls: Sequence[Call], **terms: Any) -> list[dict[str, Any]]:
    events = []
    for process, call in enumerate(calls):
        value = {"owner": call.owner, **terms} if call.f == "acquire" else call.owner
        event = {"process": process, "f": call.f, "key": "l", "value": value}
        result = {"result": call.result} if call.type == "ok" else {}
        events.append({**event, "type": "invoke", "time": round(call.begin * 1e9)})
        events.append({**event, "type": call.type, "time": round(call.end * 1e9), **result})
    return sorted(events, key=lambda event: event["time"])


class _Server(NamedTuple):
    holder: str | None = None
    expiry: float = math.inf
    token: int = 0
    granted: tuple[str, ...] = ()
    last_writer: int = -1


def is_possible(calls: Sequence[Call], lease: float, contention: bool) -> bool:
    """Return whether a server that may expire a lock `lease` seconds after it was requested can give these results."""

    def step(server: _Server, call: Call) -> Iterator[_Server]:
        result = call.result if call.type == "ok" else None
        if call.f == "release":
            if result in (None, server.holder == call.owner):
                yield server._replace(holder=None) if server.holder == call.owner else server
            if result is None:
                yield server
        elif call.f == "write":
            writer = max((n for n, owner in enumerate(server.granted) if owner == call.owner), default=None)
            if result is False or writer is None:
                yield server
            elif writer >= server.last_writer:
                yield server._replace(last_writer=writer)
        elif result is False:
            if server.holder or (contention and any(_may_contend(other, call, calls) for other in calls)):
                yield server
        elif server.holder is None and (type(result) is not int or result > server.token):
            token = result if type(result) is int else server.token
            yield _Server(call.owner, call.begin + lease, token, (*server.granted, call.owner), server.last_writer)

    @cache
    def search(server: _Server, now: float, left: frozenset[Call]) -> bool:
        deadline = min((call.end for call in left if call.type == "ok"), default=None)
        if deadline is None or now > deadline:
            return deadline is None
        if server.holder and search(server._replace(holder=None), max(now, server.expiry), left):
            return True
        return any(
            search(after, max(now, call.begin), left - {call})
            for call in left
            if call.begin < deadline
            for after in step(server, call)
        )

    return search(_Server(), 0, frozenset(call for call in calls if call.type != "fail"))


def _may_contend(rival: Call, refusal: Call, calls: Sequence[Call]) -> bool:
    if rival.f != "acquire" or rival == refusal or rival.begin > refusal.end:
        return False
    if rival.type != "ok" or rival.end > refusal.begin:
        return True
    releases = [call for call in calls if (call.f, call.owner, call.type) == ("release", rival.owner, "ok")]
    return rival.result is not False and not any(
        call.result is not None and rival.end < call.begin and call.end < refusal.begin for call in releases
    )


def random_calls(rng: random.Random, reuses_owners: bool) -> list[Call]:
    """Return the calls of a few clients, each of which acquires, may write, and may release."""
    has_tokens, calls, start = rng.random() < 0.5, [], 0.0
    for number in range(rng.randint(2, 4)):
        owner = rng.choice("ab") if reuses_owners else "abcd"[number]
        time = start = start + rng.uniform(0, 6)
        token = max(1, 2 * number + rng.choice([1, 1, 1, 1, 1, -1, -2])) if has_tokens else True
        result = False if rng.random() < 0.25 else token
        steps = [("acquire", result, _outcome(rng))]
        if result and steps[0][2] == "ok":
            steps += [("write", rng.random() < 0.8, _outcome(rng)) for _ in range(rng.randint(0, 2))]
        if rng.random() < (0.7 if result else 0.1):
            steps.append(("release", rng.choice([True, True, True, False, None]), _outcome(rng)))
        for f, result, outcome in steps:
            end = time + rng.random() * rng.choice([0.3, 0.3, 4])
            calls.append(Call(f, owner, time, end, result, outcome))
            time = end + rng.random() * rng.choice([0.3, 0.3, 8])
    times = sorted(time for call in calls for time in (call.begin, call.end))
    return [call._replace(begin=times.index(call.begin), end=times.index(call.end)) for call in calls]


def _outcome(rng: random.Random) -> str:
    return rng.choices(["ok", "info", "fail"], [16, 3, 1])[0]
