"""Decides which messages of a request get a hold, and how promising each hold is. `races.py` decides when to try them.

The candidates are the messages between services that precede the request's response in every serial trial. A hold delays the
message itself, never its response. `messages.py` leaves out the middle rounds of a loop.

A message that touches no data, such as `COMMIT`, is taken for the end of a transaction.
"""

from __future__ import annotations

from collections.abc import Collection, Iterator, Sequence
from dataclasses import dataclass
from enum import Enum, auto
from typing import NamedTuple

from rashomon.harness.history.flow_trials import HoldPoint, TrialMessage


class Chance(Enum):
    """The chance that a hold shows a race."""

    LIKELY = auto()
    POSSIBLE = auto()
    UNLIKELY = auto()


class RatedHold(NamedTuple):
    point: HoldPoint
    chance: Chance


@dataclass
class _TransactionState:
    """Follows a request's messages, and remembers what the request has done to the data that matters for a race."""

    has_touched_data: bool = False
    has_uncommitted_write: bool = False

    def is_committed_by(self, message: TrialMessage) -> bool:
        return self.has_uncommitted_write and not message.tables

    def advance(self, message: TrialMessage, matters: bool) -> None:
        if matters:
            self.has_touched_data = True
        if not message.tables:
            self.has_uncommitted_write = False
        elif matters and message.writes:
            self.has_uncommitted_write = True


def holds_against_request(messages: Sequence[TrialMessage], competing: Collection[TrialMessage]) -> Iterator[RatedHold]:
    """Rate a hold before every message, for a race with another request that sends the `competing` messages.

    The other request can interfere between two messages that conflict with its own. That is likely to do damage before a
    write or a commit, because everything that the held request has read until then can become stale.
    """
    state = _TransactionState()
    for message in messages:
        conflicts = message.conflicts_with(competing)
        if state.is_committed_by(message):
            chance = Chance.LIKELY
        elif conflicts and state.has_touched_data:
            chance = Chance.LIKELY if message.writes else Chance.POSSIBLE
        else:
            chance = Chance.UNLIKELY
        yield RatedHold(message.point, chance)
        state.advance(message, matters=conflicts)


def holds_against_workers(messages: Sequence[TrialMessage], has_late_work: bool) -> Iterator[RatedHold]:
    """Rate a hold before each message that follows the first write, for a race with the request's own background work.

    A worker can learn of a request only through a write. The usual bug is a job that starts before the request's commit.
    `has_late_work` says whether messages have followed the response.
    """
    links = {(message.point.source, message.point.target) for message in messages}
    may_have_workers = has_late_work or len(links) > 1
    state = _TransactionState()
    for message in messages:
        if may_have_workers and state.is_committed_by(message):
            chance = Chance.LIKELY
        elif may_have_workers and message.writes:
            chance = Chance.POSSIBLE
        else:
            chance = Chance.UNLIKELY
        if state.has_touched_data:
            yield RatedHold(message.point, chance)
        state.advance(message, matters=message.writes)
