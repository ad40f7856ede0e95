"""Leased primary: the replicas elect a primary for a limited time, its lease, in which it answers reads by itself.

The idea
    Agreement by majorities is expensive. A primary with backups is cheap, but depends on a failure detector: where that is
    wrong, there are two primaries. So this protocol uses agreement for one purpose, to elect the primary, and only for a
    limited time, its lease. While the lease lasts no other primary is elected, whatever the replicas believe about who is
    dead. The primary alone decides the order of writes, and acknowledges a write when a majority has it on disk. It answers
    reads at once from its own state, without asking anybody. That is what the lease is for.

How the primary is elected
    As a leader in `rashomon.node.protocols.raft`: a term has at most one primary, elected by a majority of votes, and a replica
    votes only for a log that is at least as up to date as its own. So a new primary has every acknowledged write, and its
    log brings the backups up to date. Backups refuse entries of an earlier term (fencing), so of two primaries only one
    could get a write acknowledged.

The lease
    Every message of the primary asks to renew the lease, and every answer grants it. No clocks are compared; each replica
    measures a time span on its own clock:

    - the primary has the lease for `lease_seconds` from when it SENT a round of heartbeats that a majority answered;
    - a replica that answered votes for nobody else for (1 + d) / (1 - d) times as long from when it ANSWERED, d being
      `max_drift`.

        primary     sent |--------- lease ---------|
        backup        answered |------------ votes for nobody else ------------|

    An answer comes after its question, so the primary's span begins first. It also ends first in true time, if no clock runs
    faster or slower than true time by more than the share d. And no majority can elect another primary without a replica
    that granted the lease. A replica that was restarted doesn't remember what it granted, so it votes for nobody until such
    a span is over. A primary that gets no majority until its lease is over resigns.

Messages, log, snapshots and clients
    As in `rashomon.node.protocols.raft`. A read that comes when there is no lease waits until a majority has renewed it.

Members that change
    As in `rashomon.node.protocols.raft`. A lease needs the answers of a majority of the members that the primary's log names
    last. Another primary needs the votes of a majority of these members, or of members that differ from them by one replica.
    Both share a replica that granted the lease. A replica that lost its disk has forgotten what it granted, and doesn't vote
    as the member that it was.

What it survives, and where it fails
    It stays linearizable under crashes, restarts, pauses, partitions, lost, repeated and late messages, as long as clocks
    keep within `max_drift`. A clock that drifts more, or jumps, breaks it: a backup whose clock runs ahead helps to elect a
    new primary, while the old one still has a lease by its own clock, and answers reads with values that have been
    overwritten. Writes stay safe even then. It makes progress while a majority is up and connected. The lease has a price:
    after a primary's death no other is elected before the lease is over.

Sources: the lectures on Paxos naming a primary for a lease; Gray and Cheriton, "Leases", 1989; Burrows, "The Chubby lock
service", 2006; Ongaro's thesis, 2014, 6.4.1, on leases in Raft.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Sequence
from typing import NamedTuple, Self

from pydantic import Field, model_validator

from rashomon.node.machine import Machine
from rashomon.node.protocol import Io, Message, Outcome, Record, Request, Status
from rashomon.node.protocols.raft import Raft, RaftOptions
from rashomon.node.traits import ProtocolTraits


class LeasedPrimaryOptions(RaftOptions):
    promise_depends_on = frozenset({"max_drift"})

    election_seconds: float = Field(
        default=0.4,
        gt=0,
        le=86_400,
        description="a backup that hears no primary for between this and twice as long starts an election",
    )
    lease_seconds: float = Field(
        default=1.0,
        gt=0,
        le=86_400,
        description="how long a primary may answer reads by itself after it asked for the lease",
    )
    max_drift: float = Field(
        default=0.1, ge=0, lt=1, description="the share by which a clock may run faster or slower than true time"
    )

    @model_validator(mode="after")
    def _can_be_renewed(self) -> Self:
        if self.lease_seconds <= self.heartbeat_seconds:
            raise ValueError(
                "lease_seconds must be larger than heartbeat_seconds, or a lease ends before it is renewed"
            )
        return self


class HeartbeatRound(NamedTuple):
    """A round of heartbeats, and when it was sent."""

    round: int
    at: float


class LeasedPrimary(Raft):
    name = "leased-primary"
    promises = (
        "linearizable under crashes, restarts, pauses, partitions and any delay or loss of messages, as long as clocks "
        "drift no more than max_drift; available while a majority is up and connected, after a lease has ended"
    )
    roles = ("primary", "candidate", "backup")
    leader_role = "primary"
    Options = LeasedPrimaryOptions
    invariants_class = "rashomon.harness.invariants.leased_primary:LeasedPrimaryInvariants"
    traits = ProtocolTraits(
        trigger_messages=("prevote", "prevoted", "vote", "voted", "append", "appended", "heartbeat"),
        trigger_records=("term", "entries"),
        cost_rank=80,
    )

    options: LeasedPrimaryOptions

    def __init__(self, io: Io, machine: Machine, options: LeasedPrimaryOptions) -> None:
        super().__init__(io, machine, options)
        self.granted_at: float | None = None
        """When this replica last granted a lease, or may have done so in an earlier incarnation."""
        self.granted_to: str | None = None
        """The primary that got the last lease; None if it isn't known any more."""
        self.misses_primary = False
        """Whether the election timeout has expired since this replica last granted a lease."""
        self.rounds: deque[HeartbeatRound] = deque()
        """Of the primary: its rounds of heartbeats, from the last confirmed one on."""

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
        """When the lease ends, on this replica's clock; the present time if there is none."""
        self._drop_old_rounds()
        if not self.rounds or self.rounds[0].round > self._confirmed_round():
            return self.io.now()
        return self.rounds[0].at + self.options.lease_seconds

    def _drop_old_rounds(self) -> None:
        """Forget all rounds before the last confirmed one."""
        confirmed = self._confirmed_round()
        while len(self.rounds) > 1 and self.rounds[1].round <= confirmed:
            self.rounds.popleft()

    def _has_lease(self) -> bool:
        return self.io.now() < self._lease_ends()

    def _read(self, request: Request) -> None:
        """Answer at once if there is a lease: no other replica can have acknowledged a write."""
        if self._has_lease() and self.applied >= self._read_index():
            self.io.reply(request, Outcome.ok(self.machine.execute(request.operation).result))
        else:
            super()._read(request)

    def _resign_after_seconds(self) -> float:
        return self.options.lease_seconds

    # ---- the backups' side of the lease

    def _follow(self, leader: str) -> None:
        super()._follow(leader)
        self.granted_at, self.granted_to = self.io.now(), leader
        self.misses_primary = False

    def _grant_seconds(self) -> float:
        """How long a replica votes for nobody else after it granted a lease: longer than the lease, by the clocks' drift."""
        drift = self.options.max_drift
        return self.options.lease_seconds * (1 + drift) / (1 - drift)

    def _bound_seconds(self) -> float:
        """For how many seconds this replica must not help to elect another primary; 0 if it may."""
        if self.granted_at is None:
            return 0.0
        return max(0.0, self.granted_at + self._grant_seconds() - self.io.now())

    def _start_pre_vote(self) -> None:
        self.misses_primary = True
        bound_seconds = self._bound_seconds()
        if bound_seconds > 0:  # try again soon after the lease
            self.timeout_began = self.io.now()
            self.election_timeout = bound_seconds + self.io.random.uniform(0.0, 0.2) * self.options.election_seconds
        else:
            super()._start_pre_vote()

    def _must_refuse(self, candidate: str) -> bool:
        return self._bound_seconds() > 0 and candidate != self.granted_to

    def _on_prevote(self, sender: str, message: Message) -> None:
        if not self._must_refuse(sender):
            super()._on_prevote(sender, message)

    # ---- messages

    def on_message(self, sender: str, message: Message) -> None:
        # The vote is ignored completely: its higher term would depose the primary that has the lease.
        if message["type"] != "vote" or not self._must_refuse(sender):
            super().on_message(sender, message)
