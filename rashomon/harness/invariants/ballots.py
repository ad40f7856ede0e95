"""A global view of one Paxos instance: which acceptors have accepted which value, and under which ballot.

The safety proof of Paxos depends on one invariant, called P2c in Lamport's "Paxos Made Simple" (2001). A value may be
proposed under a ballot only if there is a majority for which one of two things is true. Either its replicas have
accepted nothing under a lower ballot, or the highest-numbered proposal that any of them has accepted under a lower
ballot has this same value. No other value can then be chosen under a lower ballot, now or later. A faulty protocol
violates P2c long before it chooses two values.
"""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass
from typing import Any

Ballot = tuple[int, int]

NO_BALLOT: Ballot = (0, 0)


@dataclass
class Vote:
    """The replicas that have accepted a value under one ballot."""

    value: Any
    voters: set[str]


Votes = dict[Ballot, Vote]


def find_conflicting_ballot(
    votes: Votes, ballot: Ballot, value: Any, promised: Mapping[str, Ballot], majority: int
) -> Ballot | None:
    """Return a lower ballot under which a value other than `value` could still be chosen, or None if the proposal is
    safe.

    `promised` maps each replica to the ballot that it has promised. A majority of them must have promised `ballot` or a
    higher ballot.
    """
    lower = sorted((candidate for candidate in votes if candidate < ballot), reverse=True)
    if not lower:
        return None
    last_accepted = [
        next((candidate for candidate in lower if name in votes[candidate].voters), NO_BALLOT)
        for name, promise in promised.items()
        if promise >= ballot
    ]
    for candidate in (NO_BALLOT, *lower):
        is_safe = candidate == NO_BALLOT or (votes[candidate].value == value and candidate in last_accepted)
        if is_safe and sum(voted <= candidate for voted in last_accepted) >= majority:
            return None
    return next((under for under in lower if votes[under].value != value), None)


def as_ballot(value: Any) -> Ballot:
    return (value[0], value[1])
