"""Lets each key start empty again whenever a store in memory has lost all its data.

A counter or a queue does not show which change an operation has missed. The operations before such a loss therefore get keys
of their own, and both parts are checked as usual:

    x: add 1   x: read -> 1   (all replicas are killed)   x: add 2   x: read -> 2
    x before outage 1: add 1, read -> 1                   x: add 2, read -> 2
"""

from __future__ import annotations

import math
from collections.abc import Sequence
from operator import attrgetter

from rashomon.checking.history.events import Event
from rashomon.checking.history.operations import TRANSACTION
from rashomon.harness.diagnosis.acceptance.disruptions import Disruption


def total_losses(lost_copies: Sequence[Disruption]) -> list[Disruption]:
    """Return the events of `find_lost_copies` that have left no earlier write, in the order of their times."""
    losses: list[Disruption] = []
    since_ns = -math.inf
    for event in sorted(lost_copies, key=attrgetter("settled_ns")):
        if event.first_ns <= since_ns < event.began_ns:
            losses.append(event)
            since_ns = event.settled_ns
    return losses


def with_fresh_keys(history: Sequence[Event], losses: Sequence[Disruption]) -> Sequence[Event]:
    """Return the history with other keys for the operations before each of the `total_losses`."""
    events = list(history)
    call_by_process: dict[object, int] = {}
    for position, event in enumerate(events):
        if "key" not in event:
            continue
        if event["type"] == "invoke":
            call_by_process[event["process"]] = position
        elif (call := call_by_process.pop(event["process"], None)) is not None:
            later = (number for number, loss in enumerate(losses, 1) if _precedes(events[call], event, loss))
            if number := next(later, None):
                events[call] = _renamed(events[call], number)
                events[position] = _renamed(event, number)
    return events


def _precedes(call: Event, completion: Event, loss: Disruption) -> bool:
    is_cut_short = completion["type"] != "ok" and call["time"] < loss.began_ns
    return bool(is_cut_short or completion["time"] < loss.settled_ns)


def _renamed(event: Event, number: int) -> Event:
    suffix = f" before outage {number}"
    if event["f"] != TRANSACTION:
        return {**event, "key": f"{event['key']}{suffix}"}
    names = (name for name in ("value", "result") if event.get(name))
    return event | {name: [[f, f"{key}{suffix}", *rest] for f, key, *rest in event[name]] for name in names}
