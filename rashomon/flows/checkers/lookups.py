"""Compares the observers that look up what the actions have saved, as `GET /orders/{order}` does.

Such an observer runs once for each distinct value, and its state is the array of these lookups. A request without a usable
response may have created something that cannot be looked up. The other lookups must then be among those of a serial order.
"""

from __future__ import annotations

from collections.abc import Collection, Iterator, Mapping, Sequence
from dataclasses import replace
from itertools import combinations, product
from typing import Any

from rashomon.flows.checkers.fields import LOCATION, STATUS, own_data
from rashomon.flows.checkers.layout import TrialSnapshot, lines_by_template
from rashomon.harness.history.flow_trials import FlowTrial, ObservedValue


def row_of(seen: ObservedValue, unique: str, prefix: str) -> dict[str, Any]:
    """Return one lookup as an element of its observer's array."""
    body = own_data(seen.body, unique, prefix)
    if isinstance(body, str):
        body = lines_by_template(body)
    row = dict(body) if isinstance(body, dict) else {"value": body}
    if seen.status is not None:
        row[STATUS] = seen.status
    if seen.location:
        row[LOCATION] = own_data(seen.location, unique, prefix)
    return row


def incomplete_observers(trial: FlowTrial, aborted: Collection[int]) -> dict[str, list[int]]:
    """Return the observers that may lack a lookup, each with the positions of its reliable lookups.

    A value from an `aborted` request is not reliable: it may be the `Location` of an error page.
    """
    positions_by_observer = {}
    responses = trial.result.responses
    unreliable = {responses[index].began for index in aborted}
    for name, seen in trial.result.state.items():
        saving = {index for index, action in enumerate(trial.schedule.actions) if action in seen.saved_by}
        # The response to a resent request may only say that the request is a duplicate.
        if saving.intersection(aborted) or (saving and trial.result.earlier_attempts and not seen.lookups):
            lookups = enumerate(seen.lookups)
            positions_by_observer[name] = [index for index, lookup in lookups if set(lookup.sources) - unreliable]
    return positions_by_observer


def with_lookups(snapshot: TrialSnapshot, positions_by_observer: Mapping[str, Sequence[int]]) -> TrialSnapshot:
    """Return a snapshot in which these observers have only the lookups at these positions."""
    if not positions_by_observer:
        return snapshot
    data = dict(snapshot.data)
    for name, positions in positions_by_observer.items():
        data[name,] = [data[name,][index] for index in positions]
    return replace(snapshot, data=data, reading=None)


def partial_views(serial: TrialSnapshot, incomplete: Mapping[str, Sequence[int]]) -> Iterator[TrialSnapshot]:
    """Yield each way in which a serial trial would look with no more lookups than the `incomplete` observers have."""
    choices = []
    for name, positions in incomplete.items():
        count = len(serial.data[name,])
        choices.append(combinations(range(count), min(count, len(positions))))
    for chosen in product(*choices):
        yield with_lookups(serial, dict(zip(incomplete, chosen, strict=True)))
