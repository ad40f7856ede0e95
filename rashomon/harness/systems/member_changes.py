"""How a cluster is asked that a replica joins or leaves: which replica is asked, and when. No I/O, no clock.

    Ask("n1", 0.0)      ->  Outcome.fail("not the leader", leader="n3")
    Ask("n3", 0.0)      ->  Outcome.info("no answer within 2 s")
    Ask("n1", 0.1)      ->  ...

Repeating a request is safe, since a replica also confirms a change that has happened already. It may do so only with the
agreement of a majority, never from its own copy of the member list.
"""

from __future__ import annotations

from collections.abc import Generator, Sequence
from typing import Literal, NamedTuple

from rashomon.faults.cluster import MemberChange
from rashomon.node.machine import Operation
from rashomon.node.protocol import Outcome

ASK_SECONDS = 2.0
"""How long one replica may take to answer."""
_BACKOFF_SECONDS = 0.1


class SendChangeRequest(NamedTuple):
    """Ask `replica` once, after a delay."""

    replica: str
    delay_seconds: float


def change_operation(f: Literal["join", "leave"], replica: str) -> Operation:
    return Operation(f=f, key=replica, value=None)


def ask_until_confirmed(change: MemberChange, replicas: Sequence[str]) -> Generator[SendChangeRequest, Outcome, None]:
    """Ask one replica after the other, those that they name as leader first, and complete the change when one confirms it."""
    index, delay_seconds = 0, 0.0
    while True:
        outcome = yield SendChangeRequest(replicas[index], delay_seconds)
        if outcome.type == "ok":
            change.outcome = "confirmed"
            return
        change.reason = f"{replicas[index]}: {outcome.error}"
        if outcome.leader in replicas and outcome.leader != replicas[index]:
            index, delay_seconds = replicas.index(outcome.leader), 0.0 if delay_seconds == 0.0 else _BACKOFF_SECONDS
        else:
            index, delay_seconds = (index + 1) % len(replicas), _BACKOFF_SECONDS
