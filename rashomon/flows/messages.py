"""Tells which messages belong to a request, and which of them only repeat a statement in a loop."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterable, Sequence

from msgspec.structs import replace

from rashomon.checking.history.flow_trials import HoldPoint, TrialMessage

MAX_ROUNDS = 4
"""A statement in a loop is tested in this many first rounds, and in the last round."""
IN_LOOP = "the statement is in a loop"
"""The reason that a run records for the other rounds."""


def common_messages(trials: Iterable[Iterable[TrialMessage]]) -> list[TrialMessage]:
    """Return the messages of the first trial that all trials have. The others are unrelated background work."""
    first, *others = trials
    points = [{message.point for message in messages} for messages in others]
    return [message for message in first if all(message.point in known for known in points)]


def middle_rounds(messages: Sequence[TrialMessage], first_rounds: int = MAX_ROUNDS) -> set[HoldPoint]:
    """Return the occurrences of each statement, except for the first `first_rounds` rounds and the last round.

    Unrecognized messages have no text, so they never count as a loop.
    """
    points = [message.point for message in messages if message.point.text]
    totals = Counter(map(_first_occurrence, points))
    return {point for point in points if first_rounds < point.occurrence < totals[_first_occurrence(point)]}


def renumbered(messages: Sequence[TrialMessage]) -> list[TrialMessage]:
    """Number the messages of a request and of its workers together, as the packet forwarder counts them."""
    counts = Counter[HoldPoint]()
    result = []
    for message in messages:
        first = _first_occurrence(message.point)
        counts[first] += 1
        point = replace(first, occurrence=counts[first])
        result.append(replace(message, point=point))
    return result


def _first_occurrence(point: HoldPoint) -> HoldPoint:
    return replace(point, occurrence=1)
