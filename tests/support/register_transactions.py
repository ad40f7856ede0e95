"""Generates large histories of transactions on registers, from databases whose isolation level is known."""

from __future__ import annotations

import random
from collections.abc import Iterator
from itertools import count
from typing import Any, Literal

Database = Literal["serial", "snapshot", "replicated"]
Event = dict[str, Any]

_WRITES_PER_KEY = 16
"""With rotating keys, a key is replaced after this many writes, as in Maelstrom's workload."""


def register_history(
    database: Database, transactions: int, keys: int, *, seed: int = 1, clients: int = 10, rotates_keys: bool = False
) -> list[Event]:
    """Return the events of transactions with one to four steps, half of which are blind writes.

    serial          each transaction takes effect atomically between its call and its return: strictly serializable
    snapshot        a transaction reads the state at its call, and the first committer wins: strong snapshot isolation
    replicated      two replicas exchange their commits asynchronously, and the last writer wins: causally consistent
    """
    rng, values, new_keys = random.Random(seed), count(1), count(keys)
    active_keys, writes_by_slot = list(range(keys)), [0] * keys
    replicas: list[dict[int, tuple[int, int]]] = [{}, {}]
    """For each replica and key, the commit time and the value."""
    backlogs: list[list[dict[int, tuple[int, int]]]] = [[], []]
    running: dict[int, tuple[list[list[Any]], dict[int, tuple[int, int] | None]]] = {}
    finished: dict[int, tuple[str, list[list[Any]]]] = {}
    events: list[Event] = []

    def plan() -> Iterator[list[Any]]:
        for _ in range(rng.randint(1, 4)):
            slot = rng.randrange(keys)
            if rng.random() < 0.5:
                yield ["r", active_keys[slot], None]
                continue
            yield ["w", active_keys[slot], next(values)]
            writes_by_slot[slot] += 1
            if rotates_keys and not writes_by_slot[slot] % _WRITES_PER_KEY:
                active_keys[slot] = next(new_keys)

    for now in count(1):
        if not (transactions or running or finished):
            break
        client = rng.randrange(clients)
        home = client % 2 if database == "replicated" else 0
        state, event = replicas[home], {"time": now * 1000, "process": client, "f": "txn"}
        while backlogs[home] and rng.random() < 0.3:
            state |= {key: max(version, state.get(key, version)) for key, version in backlogs[home].pop(0).items()}
        if client in finished:
            outcome, steps = finished.pop(client)
            events.append({**event, "type": outcome, "value": steps})
        elif client in running:
            steps, snapshot = running.pop(client)
            written = {key: (now, value) for f, key, value in steps if f == "w"}
            if database == "snapshot" and any(state.get(key) != snapshot[key] for key in written):
                finished[client] = "fail", steps
                continue
            finished[client] = "ok", _execute(steps, snapshot if database == "snapshot" else state)
            state |= written
            if database == "replicated":
                backlogs[1 - home].append(written)
        elif transactions:
            transactions -= 1
            steps = list(plan())
            running[client] = steps, {key: state.get(key) for _, key, _ in steps}
            events.append({**event, "type": "invoke", "value": steps})
    return events


def _execute(steps: list[list[Any]], state: dict[int, Any]) -> list[list[Any]]:
    visible = {key: (state.get(key) or (0, None))[1] for _, key, _ in steps}
    for_client = []
    for f, key, value in steps:
        if f == "w":
            visible[key] = value
        for_client.append([f, key, visible[key]])
    return for_client


def with_stale_read(events: list[Event], age: int = 200) -> list[Event]:
    """Return the history with a new client in its middle that reads a value which was written `age` events earlier."""
    middle = len(events) // 2
    writer = next(event for event in events[middle - age :] if event["type"] == "ok" and event["value"][-1][0] == "w")
    _, key, value = writer["value"][-1]
    return _insert(events, [[["r", key, value]]])


def with_write_skew(events: list[Event]) -> list[Event]:
    """Return the history with two concurrent transactions in its middle, each of which reads a key that the other writes."""
    return _insert(events, [[["r", "a", None], ["w", "b", 1]], [["r", "b", None], ["w", "a", 1]]])


def _insert(events: list[Event], transactions: list[list[list[Any]]]) -> list[Event]:
    middle = len(events) // 2
    added = [
        {"time": events[middle - 1]["time"] + delay, "process": 1000 + number, "f": "txn", "type": kind, "value": steps}
        for delay, kind in ((1, "invoke"), (2, "ok"))
        for number, steps in enumerate(transactions)
    ]
    return [*events[:middle], *added, *events[middle:]]
