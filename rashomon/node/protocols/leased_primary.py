"""Leased primary: the replicas elect a primary for a limited time, its lease, during which it serves reads locally.

## The idea

Consensus is expensive. Primary-backup replication is cheap, but it depends on a failure detector, and a wrong suspicion
leads to two primaries (split brain). This protocol uses consensus to elect a primary, and only for a limited time.
While the lease lasts, no other primary can be elected, whichever replicas are suspected. The primary alone orders the
writes, and acknowledges a write when a majority has it on disk. The lease lets it serve reads immediately from its own
state, without contacting other replicas.

## Elections

The primary is elected like a leader in Raft (`rashomon.node.protocols.raft`). A term has at most one primary, which
needs the votes of a majority. A replica votes only for a log that is at least as up to date as its own. A new primary
therefore has every acknowledged write, and brings the backups up to date from its log. Backups reject entries from an
earlier term (fencing), so if there were two primaries, only one could get a write acknowledged.

## The lease

Every message from the primary requests a renewal of the lease, and every response grants it. Clocks are never compared.
Each replica measures an interval on its own clock:

- The primary holds the lease for `lease_seconds`, counted from when it *sent* a round of heartbeats that a majority
  acknowledged.
- A backup votes for no other replica for (1 + d) / (1 - d) times as long, counted from when it *responded*. Here d is
  `max_drift`.

```
primary     sent |--------- lease ---------|
backup       responded |--------- votes for no other replica ---------|
```

A backup responds after the primary has sent its request, so the primary's lease starts before the period in which the
backup refuses to vote. The lease also ends first in real time, provided that no clock drifts by more than `max_drift`.
Every majority that could elect another primary includes a replica that granted the lease. A restarted replica does not
remember whether it granted a lease, so it does not vote until any such lease must have expired. A primary resigns if
its lease expires before a majority has responded.

## Messages, log, snapshots and clients

Messages, the log, snapshots and the handling of clients are the same as in Raft. A read that arrives while the primary
has no lease waits until a majority has renewed the lease.

## Membership changes

Membership changes work as in Raft. A lease needs responses from a majority of the latest configuration in the primary's
log. Another primary needs votes from a majority of the same configuration, or of a configuration that differs by one
replica. Either majority includes a replica that granted the lease. A replica that has lost its disk has forgotten which
leases it granted. This is safe, because it counts as a new replica and cannot vote in place of the member that it used
to be.

## Guarantees and limits

The protocol is linearizable under crashes, restarts, pauses, partitions, and lost, duplicated or delayed messages, as
long as clock drift stays within `max_drift`. A clock that drifts more, or jumps, causes stale reads. A backup with a
fast clock helps to elect a new primary while the old primary, which still has a lease by its own clock, returns values
that have been overwritten. Writes remain safe even then.

The protocol makes progress while a majority is running and connected. Leases make failover slower, because no new
primary can be elected until the lease of a crashed primary has expired.

Sources: Gray and Cheriton, "Leases", 1989; Burrows, "The Chubby lock service", 2006; Ongaro's thesis, 2014, section
6.4.1, on leases in Raft. The course covers this topic in docs/course/leases.md.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Sequence
from dataclasses import replace
from typing import NamedTuple, Self

from pydantic import Field, model_validator

from rashomon.node.machine import Machine
from rashomon.node.option_types import MaxDrift, Seconds
from rashomon.node.protocol import Io, Message, Record, Request, Status
from rashomon.node.protocols.raft import Raft, RaftOptions


class LeasedPrimaryOptions(RaftOptions):
    promise_depends_on = frozenset({"max_drift"})

    election_seconds: Seconds = Field(
        default=0.4,
        description="The minimum election timeout, in seconds. A backup that hears no primary starts an election after a "
        "random time between this value and twice this value, but not before the lease that it granted has "
        "expired. Must be larger than `heartbeat_seconds`.",
    )
    lease_seconds: Seconds = Field(
        default=1.0,
        description="The length of the primary's lease, in seconds, during which it serves reads without contacting the "
        "backups. A longer lease makes failover slower. Must be larger than `heartbeat_seconds`.",
    )
    max_drift: MaxDrift = 0.1

    @model_validator(mode="after")
    def _check_lease_length(self) -> Self:
        if self.lease_seconds <= self.heartbeat_seconds:
            raise ValueError(
                "lease_seconds must be larger than heartbeat_seconds, or leases expire before they are renewed"
            )
        return self


class HeartbeatRound(NamedTuple):
    """The number of a round of heartbeats, and the time at which the primary sent it."""

    round: int
    at: float


class LeasedPrimary(Raft):
    """Raft with leader leases: the primary serves reads locally while its lease lasts.

    The protocol is linearizable as long as clocks do not jump and their drift stays within `max_drift`.
    """

    name = "leased-primary"
    promises = (
        "Linearizable under crashes, restarts, pauses, partitions, and lost or delayed messages, as long as clock drift "
        "stays within max_drift. Available while a majority is running and connected, once a failed primary's lease has "
        "expired."
    )
    roles = ("primary", "candidate", "backup")
    leader_role = "primary"
    Options = LeasedPrimaryOptions
    invariants_class = "rashomon.harness.invariants.leased_primary:LeasedPrimaryInvariants"
    traits = replace(Raft.traits, cost_rank=80)

    options: LeasedPrimaryOptions

    def __init__(self, io: Io, machine: Machine, options: LeasedPrimaryOptions) -> None:
        super().__init__(io, machine, options)
        self.granted_at: float | None = None
        """The time at which this replica last granted a lease. After a restart, this is the time of the restart."""
        self.granted_to: str | None = None
        """The primary that received this replica's last grant, or None if that is unknown after a restart."""
        self.misses_primary = False
        """Whether the election timeout has expired since this replica last granted a lease."""
        self.rounds: deque[HeartbeatRound] = deque()
        """On the primary: the rounds of heartbeats that it has sent, starting with the last round that a majority
        confirmed.
        """

    # ---- start, timers and status

    def recover(self, records: Sequence[Record]) -> None:
        super().recover(records)
        if records:
            self.granted_at = self.io.now()

    @property
    def role(self) -> str:
        if self.leading:
            return "primary"
        return "candidate" if self.candidacy else "backup"

    def status(self) -> Status:
        status = super().status()
        remaining = self._lease_ends() - self.io.now() if self.leading else 0.0
        status["details"]["lease_seconds_left"] = max(0.0, round(remaining, 3))
        status["details"]["waits_for_lease"] = self.misses_primary and self._bound_seconds() > 0
        return status

    # ---- the primary's side of the lease

    def _begin_round(self) -> None:
        self._drop_old_rounds()
        self.rounds.append(HeartbeatRound(self.round + 1, self.io.now()))
        super()._begin_round()

    def _become_leader(self) -> None:
        self.rounds.clear()
        super()._become_leader()

    def _lease_ends(self) -> float:
        """Return the time on this replica's clock at which its lease expires, or the current time if it has no lease."""
        self._drop_old_rounds()
        if not self.rounds or self.rounds[0].round > self._confirmed_round():
            return self.io.now()
        return self.rounds[0].at + self.options.lease_seconds

    def _drop_old_rounds(self) -> None:
        """Discard the rounds of heartbeats that precede the last round that a majority has confirmed."""
        confirmed = self._confirmed_round()
        while len(self.rounds) > 1 and self.rounds[1].round <= confirmed:
            self.rounds.popleft()

    def _has_lease(self) -> bool:
        return self.io.now() < self._lease_ends()

    def _read(self, request: Request) -> None:
        """Serve a read locally if the lease is valid, since no other replica can then have acknowledged a write."""
        if self._has_lease() and self.applied >= self._read_index():
            self._reply_from_machine(request)
        else:
            super()._read(request)

    def _resign_after_seconds(self) -> float:
        return self.options.lease_seconds

    # ---- the backups' side of the lease

    def _follow(self, leader: str) -> None:
        super()._follow(leader)
        self.granted_at = self.io.now()
        self.granted_to = leader
        self.misses_primary = False

    def _grant_seconds(self) -> float:
        """Return how long a replica must not vote for other replicas after it grants a lease.

        This is `lease_seconds * (1 + max_drift) / (1 - max_drift)`, which outlasts the lease even if this replica's
        clock runs fast and the primary's clock runs slow.
        """
        drift = self.options.max_drift
        return self.options.lease_seconds * (1 + drift) / (1 - drift)

    def _bound_seconds(self) -> float:
        """Return the number of seconds until this replica may help to elect another primary, or 0 if it may do so now."""
        if self.granted_at is None:
            return 0.0
        return max(0.0, self.granted_at + self._grant_seconds() - self.io.now())

    def _start_pre_vote(self) -> None:
        self.misses_primary = True
        bound_seconds = self._bound_seconds()
        if bound_seconds > 0:  # try again shortly after the lease expires
            self.timeout_began = self.io.now()
            self.election_timeout = bound_seconds + self.io.random.uniform(0.0, 0.2) * self.options.election_seconds
        else:
            super()._start_pre_vote()

    def _must_reject(self, candidate: str) -> bool:
        return self._bound_seconds() > 0 and candidate != self.granted_to

    def _on_prevote(self, sender: str, message: Message) -> None:
        if not self._must_reject(sender):
            super()._on_prevote(sender, message)

    # ---- messages

    def on_message(self, sender: str, message: Message) -> None:
        # Ignore the vote request completely, because its higher term would depose the primary that holds the lease.
        if message["type"] != "vote" or not self._must_reject(sender):
            super().on_message(sender, message)
