"""The state that a single-decree Paxos replica keeps for each undecided key. `paxos.py` explains the algorithm."""

from __future__ import annotations

from dataclasses import dataclass, field
from typing import Any

from rashomon.node.protocol import Request

Number = tuple[int, int]
"""A proposal number: a counter, followed by the number of the proposing replica."""
Command = list[Any]
"""The value that Paxos agrees on: a client's request, as `[client, sequence, operation]`."""

NO_NUMBER: Number = (0, 0)


@dataclass
class Proposal:
    """A proposal that this replica has started and not yet finished."""

    my_n: Number
    readers: set[int]
    """The tokens of the reads that were waiting when the proposal began. Only these reads may be told that no value is
    chosen.
    """
    promises: dict[str, tuple[Number, Command | None]] = field(default_factory=dict)
    value: Command | None = None
    """The proposed value, or None until a majority has responded with `prepare-ok`."""
    accepted_by: set[str] = field(default_factory=set)


@dataclass
class UndecidedRequest:
    """A client's request that is waiting for a value to be chosen for its key."""

    since: float
    request: Request


@dataclass
class Agreement:
    """This replica's acceptor and proposer state for a key that is not decided yet."""

    n_h: Number = NO_NUMBER
    n_a: Number = NO_NUMBER
    v_a: Command | None = None
    # In memory only.
    proposal: Proposal | None = None
    waiting: list[UndecidedRequest] = field(default_factory=list)
    seen: Number = NO_NUMBER
    """The highest proposal number that an acceptor has reported in a rejection."""
    rejections: int = 0
    timeouts: int = 0
    """The number of proposals that have timed out, capped at `MAX_DOUBLINGS`. Each doubles the time limit of later
    proposals. It stays 0 without the option `back_off`.
    """
    is_due: bool = False
    """Whether a timer is set that will start a new proposal for this key."""
