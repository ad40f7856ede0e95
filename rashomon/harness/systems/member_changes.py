"""The retry logic for a membership change: which replica gets the next request, and when. This module does no I/O.

    SendChangeRequest("n1", 0.0)  ->  Outcome.fail("not the leader", leader="n3")
    SendChangeRequest("n3", 0.0)  ->  Outcome.info("no answer within 2 s")
    SendChangeRequest("n1", 0.1)  ->  ...

Retrying is safe, because a replica also confirms a change that has already happened. The replica must base that
confirmation on the agreement of a majority, never on its local copy of the member list.
"""

from __future__ import annotations

from collections.abc import Generator, Sequence
from typing import Literal, NamedTuple

from rashomon.faults.cluster import MemberChange
from rashomon.node.machine import Operation
from rashomon.node.protocol import Outcome

CHANGE_REQUEST_TIMEOUT_SECONDS = 2.0
"""The timeout of a single membership change request to one replica."""
_BACKOFF_SECONDS = 0.1


class SendChangeRequest(NamedTuple):
    """Instructs the caller to wait for `delay_seconds` and then send one membership change request to `replica`."""

    replica: str
    delay_seconds: float


def change_operation(f: Literal["join", "leave"], replica: str) -> Operation:
    return Operation(f=f, key=replica, value=None)


def request_until_confirmed(
    change: MemberChange, replicas: Sequence[str]
) -> Generator[SendChangeRequest, Outcome, None]:
    """Send a membership change to each replica in turn until a replica confirms it, and record the result in `change`.

    If a response names the leader, the next request goes to that leader.
    """
    index = 0
    delay_seconds = 0.0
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
