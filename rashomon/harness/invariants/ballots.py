"""The agreement of Paxos on one value, as everybody together sees it: who has accepted what, under which ballot.

The proof rests on one invariant, called P2c in Lamport's "Paxos Made Simple" (2001): a value is proposed under a ballot only if
some majority has accepted nothing under a lower one, or has last accepted this value. Then no other value can have been chosen,
or ever will be, under a lower ballot. It fails long before two values are chosen.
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


def ballot_of_rival(
    votes: Votes, ballot: Ballot, value: Any, promised: Mapping[str, Ballot], majority: int
) -> Ballot | None:
    """Return a lower ballot under which another value may be chosen although `value` is proposed; None if there is none.

    `promised` has the ballot that each replica has promised. At least a majority of them is not below `ballot`.
    """
    lower = sorted((under for under in votes if under < ballot), reverse=True)
    if not lower:
        return None
    last = [
        next((under for under in lower if name in votes[under].voters), NO_BALLOT)
        for name, promise in promised.items()
        if promise >= ballot
    ]
    for under in (NO_BALLOT, *lower):
        is_safe = under == NO_BALLOT or (votes[under].value == value and under in last)
        if is_safe and sum(voted <= under for voted in last) >= majority:
            return None
    return next((under for under in lower if votes[under].value != value), None)


def as_ballot(value: Any) -> Ballot:
    return (value[0], value[1])
