"""Decides which messages of a request get a hold, and how promising each hold is. `races.py` decides when to try them.

The candidates are the messages between services that precede the request's response in every serial trial. A hold delays the
message itself, never its response. `messages.py` leaves out the middle rounds of a loop.

               against another request                         against the request's own workers
    likely     a conflicting write after an earlier conflict;  a commit after a write
               a commit after a conflicting write
    possible   a conflicting read after an earlier conflict    a write after an earlier write
    unlikely   every other message                             every other message after the first write

Two messages conflict if they touch the same table and either writes. Any message without tables is rated like a commit.
"""

from __future__ import annotations

from collections.abc import Collection, Iterator, Sequence
from dataclasses import dataclass
from enum import Enum, auto
from typing import NamedTuple

from rashomon.checking.history.flow_trials import HoldPoint, TrialMessage
from rashomon.harness.clusters.executables.statements import TRANSACTION_ENDS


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
    """What a request has done so far. Against another request its conflicts are relevant, and against workers its writes."""

    has_relevant_message: bool = False
    has_uncommitted_write: bool = False

    def may_be_committed_by(self, message: TrialMessage) -> bool:
        return self.has_uncommitted_write and not message.tables

    def advance(self, message: TrialMessage, is_relevant: bool) -> None:
        if is_relevant:
            self.has_relevant_message = True
        if message.point.text in TRANSACTION_ENDS and not message.tables:
            self.has_uncommitted_write = False
        elif is_relevant and message.writes:
            self.has_uncommitted_write = True


def holds_against_request(messages: Sequence[TrialMessage], competing: Collection[TrialMessage]) -> Iterator[RatedHold]:
    """Rate a hold before every message, for a race with another request that sends the `competing` messages.

    The other request can interfere between two messages that conflict with its own. That is likely to do damage before a
    write or a commit, because everything that the held request has read until then can become stale.
    """
    state = _TransactionState()
    for message in messages:
        conflicts = message.conflicts_with(competing)
        if state.may_be_committed_by(message):
            chance = Chance.LIKELY
        elif conflicts and state.has_relevant_message:
            chance = Chance.LIKELY if message.writes else Chance.POSSIBLE
        else:
            chance = Chance.UNLIKELY
        yield RatedHold(message.point, chance)
        state.advance(message, is_relevant=conflicts)


def holds_against_workers(messages: Sequence[TrialMessage], has_late_work: bool) -> Iterator[RatedHold]:
    """Rate a hold before each message that follows the first write, for a race with the request's own background work.

    A worker can learn of a request only through a write. The usual bug is a job that starts before the request's commit.
    `has_late_work` says whether messages have followed the response.
    """
    links = {(message.point.source, message.point.target) for message in messages}
    may_have_workers = has_late_work or len(links) > 1
    state = _TransactionState()
    for message in messages:
        if may_have_workers and state.may_be_committed_by(message):
            chance = Chance.LIKELY
        elif may_have_workers and message.writes:
            chance = Chance.POSSIBLE
        else:
            chance = Chance.UNLIKELY
        if state.has_relevant_message:
            yield RatedHold(message.point, chance)
        state.advance(message, is_relevant=message.writes)
