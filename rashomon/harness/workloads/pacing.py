"""Decides when a client may start its next operation, and which process number it has in the history. This module does
no I/O.

**Process numbers.** With C clients, the clients start as processes 0 to C - 1. After an operation with an unknown
outcome, the process ends and its client continues as process + C. So `process % C` identifies the client (`client_of`),
and `process // C` counts the client's earlier processes (`generation`). With three clients::

    client 0    process 0 ---------- 3 ------------------
    client 1    process 1 -------------------------------
    client 2    process 2 ---- 5 ------- 8 --------------

**Rate limit.** `Pace` gives each client one turn to start an operation every C / rate seconds. The clients' turns are
spread evenly, with some jitter. A client that is still busy skips its turn, because catching up would cause a flood of
requests after every outage. A `spread` below 1 moves the turns of all clients close together.

**Bursts.** At configured times, two of every three clients take their turns of the next three seconds within half a
second. A leader that is partitioned at that time then has many requests that it cannot complete::

    client 0    | | | | | | | | | | | |
    client 1    | | | |||||       | | |
    client 2    | | | |||||       | | |
"""

from __future__ import annotations

from bisect import bisect_right
from collections.abc import Sequence
from typing import NamedTuple

from rashomon.faults.randomness import random_share_for

_JITTER = 0.25
"""The maximum random shift of an operation's scheduled start, as a fraction of the interval between a client's operations."""

_BURST_SECONDS = 0.5
BURST_PERIOD_SECONDS = 3.0
"""A burst compresses the operations of this many seconds into `_BURST_SECONDS`."""


def client_of(process: int, clients: int) -> int:
    return process % clients


def generation(process: int, clients: int) -> int:
    """Return how many process numbers the client has had before `process`."""
    return process // clients


def next_process(process: int, clients: int) -> int:
    """Return the process number under which a client continues after `process` has ended."""
    return process + clients


def first_unused_process(processes: int, clients: int) -> int:
    """Return the first process number for a new set of clients, given that all numbers below `processes` may be in use."""
    return -(-processes // clients) * clients


class Turn(NamedTuple):
    number: int
    seconds: float
    """The time at which the client may start the operation, in seconds since the clients started."""


class Pace:
    """Schedules the times ("turns") at which clients may start operations. `rate_per_second` is the total of all
    clients, or 0 for no limit.
    """

    def __init__(
        self, seed: int, clients: int, rate_per_second: float, bursts_at: Sequence[float] = (), spread: float = 1.0
    ) -> None:
        self._seed = seed
        self._clients = clients
        self._interval = clients / rate_per_second if rate_per_second else 0.0
        self._bursts_at = sorted(bursts_at)
        self._spread = spread

    def turn(self, client: int, number: int) -> Turn:
        """Return a client's turn `number` (0, 1, ...). A turn is a scheduled time at which the client may start an
        operation.
        """
        jitter = _JITTER * (2.0 * random_share_for(self._seed, "pace", client, number) - 1.0)
        intervals = number + self._spread * client / self._clients + self._spread * jitter
        seconds = max(0.0, intervals * self._interval)
        if (began := self.burst(client, seconds)) is not None:
            seconds = began + (seconds - began) * _BURST_SECONDS / BURST_PERIOD_SECONDS
        return Turn(number, seconds)

    def burst(self, client: int, now: float) -> float | None:
        """Return the start time of the burst period that the client is in at time `now`, or None if it is not in a
        burst period.
        """
        if not self._bursts_at or client % 3 == 0:
            return None
        index = bisect_right(self._bursts_at, now)
        began = self._bursts_at[index - 1] if index else -BURST_PERIOD_SECONDS
        return began if now < began + BURST_PERIOD_SECONDS else None

    def next_turn(self, client: int, last: int, now: float) -> Turn:
        """Return the next time ("turn") at which the client may start an operation. It is never earlier than `now`.

        `last` is the number of the client's previous turn, or -1 at the start.
        """
        if not self._interval:
            return Turn(last + 1, now)
        evenly = now
        if (began := self.burst(client, now)) is not None:
            evenly = began + min(1.0, (now - began) / _BURST_SECONDS) * BURST_PERIOD_SECONDS
        # All turns before this number are in the past, even with the maximum jitter.
        number = max(last + 1, int(evenly / self._interval - client / self._clients - _JITTER))
        while (turn := self.turn(client, number)).seconds < now:
            number += 1
        return turn
