"""Raft membership changes. The configuration is stored in the log, and the leader changes it by one replica at a time.

`rashomon.node.protocols.raft` explains the rules and the reasons for them.
"""

from __future__ import annotations

import math
from abc import abstractmethod
from collections import deque
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass, field
from typing import Any, NamedTuple

from rashomon.node.machine import Machine
from rashomon.node.members import Members
from rashomon.node.protocol import Io, Outcome, ProtocolOptions, Record, Request
from rashomon.node.protocols.client_table import ClientTableProtocol
from rashomon.node.protocols.pending import PendingRequests
from rashomon.node.protocols.raft_log import Entry, RaftLog

Disks = Mapping[str, int]
"""A configuration, which maps each member to the number of its disk.

A replica that has lost its disk has forgotten its votes and its log, so it must not count as its former self. Its new
disk gets a random number. The original disks of the initial members have the number 0.
"""


class InFlight(NamedTuple):
    """The index range of a batch of entries, or of a snapshot, that a follower has not acknowledged yet."""

    first: int
    last: int


@dataclass
class Progress:
    """The leader's record of how far replication has progressed to one follower, or to a replica that is joining."""

    next_index: int
    """The index of the next entry to send to the follower."""
    heard_at: float
    """The time of the follower's latest response in this term."""
    match_index: int = 0
    """The index up to which the follower's log is known to match the leader's log."""
    round: int = 0
    """The last round of heartbeats that the follower has responded to."""
    is_matched: bool = False
    """Whether the leader has found where the follower's log matches its own. Until then it sends one batch at a time."""
    in_flight: deque[InFlight] = field(default_factory=deque)
    sent_at: float = 0.0
    disk: int = 0
    """The number of the follower's disk that this record describes."""
    other_disk_at: float = -math.inf
    """The last time at which a replica with this name responded with a different disk number."""
    notified_in_round: int = 0
    """For a removed follower, the round of heartbeats that informed it that its removal is committed. Otherwise 0."""

    @property
    def has_lost_disk(self) -> bool:
        """Whether this member has lost its disk. That is the case if the latest response under its name had a different
        disk number.
        """
        return self.other_disk_at > self.heard_at


class MemberList(NamedTuple):
    """A configuration and the index of the log entry that contains it. The initial configuration has the index 0."""

    named_at: int
    disks: Disks


class MembersInLog:
    """Tracks the configurations in a Raft log. The latest configuration is in effect, whether or not it is committed."""

    def __init__(self, first: Iterable[str]) -> None:
        self._lists = [MemberList(0, dict.fromkeys(first, 0))]

    @property
    def index(self) -> int:
        """The index of the latest configuration entry, or 0 if the log has none."""
        return self._lists[-1].named_at

    @property
    def disks(self) -> Disks:
        """The configuration that is currently in effect, as a mapping from members to disk numbers."""
        return self._lists[-1].disks

    def at(self, index: int) -> MemberList:
        """Return the configuration in effect after the entry at `index`, which must not precede the last snapshot."""
        return next(members for members in reversed(self._lists) if members.named_at <= index)

    def replace_from(self, first: int, entries: Sequence[Entry]) -> None:
        """Update the configurations after the log from index `first` on has been replaced by `entries`."""
        self._lists = [members for members in self._lists if members.named_at < first]
        for index, (_, command) in enumerate(entries, first):
            if type(command) is dict:
                self._lists.append(MemberList(index, command["members"]))

    def begin_after(self, index: int, disks: Disks | None, keeps_later_entries: bool) -> bool:
        """Update the configurations after a snapshot that ends at `index` has been installed. Returns whether the
        current members changed.

        `disks` is the snapshot's configuration, or None if the initial configuration was still in effect.
        """
        first = self._lists[0] if disks is None else MemberList(index, disks)
        before = self.disks
        self._lists = [first, *(members for members in self._lists if keeps_later_entries and members.named_at > index)]
        return self.disks != before


@dataclass
class MembershipChange:
    """The leader's record of a membership change in progress, in which one replica joins or leaves."""

    f: str
    """The kind of membership change: `join` or `leave`."""
    replica: str
    requests: list[Request]
    since: float
    round_end: int
    """While a joining replica catches up, the index of the leader's last entry when the current catch-up round began."""
    round_since: float
    first_round: int = 0
    """The first round of heartbeats whose responses from the joining replica count. Earlier responses are ignored."""
    index: int | None = None
    """The index of the new configuration entry, or None while the joining replica is still catching up."""
    term: int = 0
    """The term of the new configuration entry."""

    def __str__(self) -> str:
        return f"{self.replica} {'joins' if self.f == 'join' else 'leaves'}"


class ChangesMembers(ClientTableProtocol):
    """The base class of `Raft` that tracks the current members and, on the leader, carries out membership changes."""

    changes_members = True

    options: Any
    log: RaftLog
    term: int
    applied: int
    noop_index: int
    round: int
    pending: PendingRequests

    def __init__(self, io: Io, machine: Machine, options: ProtocolOptions) -> None:
        super().__init__(io, machine, options)
        self.leader: str | None = None
        self.disk = 0
        """The number of this replica's disk: 0 for an original disk, or a random number for a new disk."""
        self.members = MembersInLog(io.first_members)
        self.progress: dict[str, Progress] = {}
        """On the leader: the replication progress of each replica that receives the log."""
        self.voters: list[Progress] = []
        """On the leader: the replication progress of the other members, which are the replicas that count in majorities."""
        self.change: MembershipChange | None = None
        """The membership change that this replica is carrying out, or started before it was deposed."""
        self._count_members()

    @property
    def leading(self) -> bool:
        return self.leader == self.io.id

    @abstractmethod
    def _write(self, first: int, entries: Sequence[Entry]) -> None: ...

    @abstractmethod
    def _replicate(self) -> None: ...

    @abstractmethod
    def _replicate_to(self, peer: str) -> None: ...

    @abstractmethod
    def _begin_round(self) -> None: ...

    @abstractmethod
    def _resign_after_seconds(self) -> float: ...

    @abstractmethod
    def _step_down(self, reason: str) -> None: ...

    # ---- the current configuration

    def _count_members(self) -> None:
        """Recompute the members and the quorum size from the latest configuration in the log."""
        disks = self.members.disks
        self.is_member = disks.get(self.io.id) == self.disk
        self.others = tuple(peer for peer in self.io.peers if peer in disks)
        """The members of the current configuration, except for this replica."""
        self.member_names = [replica for replica in self.io.replicas if replica in disks]
        self.quorum = Members(disks).majority
        if self.leading:
            self._count_voters()

    def _count_voters(self) -> None:
        for peer in self.others:
            if peer not in self.progress:
                self.progress[peer] = Progress(self.log.last_index + 1, self.io.now(), disk=self.members.disks[peer])
        self.voters = [self.progress[peer] for peer in self.others]

    def _send_log(self, newcomer: str, disk: int) -> None:
        """Start replicating to a joining replica by sending it the last entry. Its response shows how much of the log
        it lacks.

        Responses to earlier rounds of heartbeats are ignored, because the replica may have lost its disk in the
        meantime.
        """
        assert self.change is not None
        self.progress[newcomer] = Progress(self.log.last_index, self.io.now(), disk=disk)
        self._begin_round()
        self.change.first_round = self.round
        self._replicate_to(newcomer)

    def _may_stand(self) -> bool:
        """Return whether this replica may be a candidate: it is a member, or does not yet know that its removal is
        committed.

        The entry that removes this replica may exist only in its own log. In that case the others may be unable to
        elect a leader without it.
        """
        # Only the latest change can be uncommitted. After a restart, `applied` may lie before the entry that added this
        # replica.
        committed = self.members.at(max(self.applied, self.members.index - 1))
        return self.is_member or committed.disks.get(self.io.id) == self.disk

    # ---- starting with an empty disk

    def _begin_without_data(self) -> None:
        """Start with an empty disk in an existing cluster. The replica knows no members until it receives a configuration."""
        self._use_disk(self._draw_disk_number())
        self.io.append(self._disk_record())

    def _draw_disk_number(self) -> int:
        return self.io.random.randrange(1, 1 << 32)

    def _disk_record(self) -> Record:
        return {"type": "disk", "number": self.disk}

    def _use_disk(self, number: int) -> None:
        self.disk = number
        self.members = MembersInLog(())
        self._count_members()

    # ---- starting a membership change

    def on_change(self, request: Request) -> None:
        f, replica = request.operation["f"], request.operation["key"]
        if self.change is not None and (self.change.f, self.change.replica) == (f, replica):
            self.change.requests.append(request)
            return
        problem = self._problem_with_change(f, replica)
        if problem is not None:
            self._reply_failure(request, problem, leader=self.leader)
            return
        now = self.io.now()
        disks = self.members.disks
        self.change = MembershipChange(f, replica, [request], now, self.log.last_index, now)
        if f == "leave":
            self._write_members({member: disk for member, disk in disks.items() if member != replica})
        elif replica in disks:  # already a member; committing an entry confirms that, and this replica's leadership
            self._write_members(disks)
        else:
            self.io.log(f"sends the log to {replica}, so that it can join")
            self._send_log(replica, 0)

    def _problem_with_change(self, f: str, replica: str) -> str | None:
        """Return the reason why this replica cannot start the membership change, or None if it can."""
        if not self.leading:
            return f"not the {self.leader_role}"
        if not self.is_member:
            return f"{self.io.id} has left, and leads only until the others know it"
        if f not in ("join", "leave"):
            return f"a replica can join or leave, not {f!r}"
        if replica not in self.io.replicas:
            return f"there is no replica {replica!r}"
        if not self._may_begin_change():
            return "this leader has not committed an entry of its own term yet"
        if self._is_change_open():
            return f"one change at a time, and {self.change or 'an earlier one'} is not committed yet"
        if f == "leave":
            return self._problem_with_members([member for member in self.members.disks if member != replica])
        if replica in self.others and self.progress[replica].has_lost_disk:
            return f"{replica} has lost its disk: it must leave before it can join"
        return None

    def _problem_with_members(self, members: Sequence[str]) -> str | None:
        """Return the reason why these replicas cannot form the next configuration, or None if they can."""
        if not members:
            return "nobody would be left"
        since = self.io.now() - self._resign_after_seconds()
        reachable = [
            member
            for member in members
            if member == self.io.id or (member in self.progress and self.progress[member].heard_at >= since)
        ]
        if Members(members).agree(reachable):
            return None
        responding = " and ".join(reachable) or "nobody"
        return f"only {responding} would answer of {' '.join(members)}, and that is no majority"

    def _may_begin_change(self) -> bool:
        """Return whether the leader has committed an entry of its own term, which settles any change by an earlier leader."""
        return self.applied >= self.noop_index

    def _is_change_open(self) -> bool:
        return self.change is not None or self.members.index > self.applied

    def _write_members(self, disks: Disks) -> None:
        """Append a configuration entry with these members to the log, and replicate it."""
        assert self.change is not None
        self.change.index, self.change.term = self.log.last_index + 1, self.term
        self.io.log(f"{self.change}: the members are {' '.join(disks)} from entry {self.change.index} on")
        self._write(self.change.index, [[self.term, {"members": dict(disks)}]])
        self._replicate()

    # ---- catching up a joining replica

    def _on_newcomer(self, change: MembershipChange, progress: Progress) -> None:
        """Handle a response from the joining replica, and make it a member if it has caught up."""
        if not self._has_caught_up(change, progress):
            return
        disks = {**self.members.disks, change.replica: progress.disk}
        problem = self._problem_with_members(list(disks))
        if problem is None:
            self._write_members(disks)
        else:
            self._give_up_change(problem)

    def _has_caught_up(self, change: MembershipChange, progress: Progress) -> bool:
        """Return whether the joining replica has completed the current catch-up round within `election_seconds`.

        A round is complete when the replica has all entries that existed at its start. If the round took too long, a
        new round begins. It should be shorter, because it covers only the entries that were added in the meantime.
        """
        if progress.match_index < change.round_end:
            return False
        now = self.io.now()
        if now - change.round_since <= self.options.election_seconds:
            return True
        change.round_end = self.log.last_index
        change.round_since = now
        return False

    def _on_other_disk(self, peer: str, disk: int) -> None:
        """Handle a response with an unexpected disk number, from a joining replica or from a member that has lost its
        disk.
        """
        if self._is_newcomer(peer):
            self._send_log(peer, disk)
        else:
            self.progress[peer].other_disk_at = self.io.now()

    def _is_newcomer(self, peer: str) -> bool:
        return self.change is not None and self.change.index is None and self.change.replica == peer

    # ---- finishing a membership change

    def _check_change_progress(self) -> None:
        """Periodically time out a slow membership change, and stop replicating to removed replicas."""
        change = self.change
        now = self.io.now()
        if change is not None and change.index is None:
            if self.progress[change.replica].heard_at < now - self._resign_after_seconds():
                self._give_up_change(f"{change.replica} does not answer")
            elif change.since < now - self.options.answer_seconds:
                self._give_up_change(f"{change.replica} has not caught up in {self.options.answer_seconds:g} s")
        elif change is not None and change.since < now - self.options.answer_seconds:
            self._end_change(Outcome.info("the new members are in the log, and not yet committed", leader=self.leader))
        if len(self.progress) > len(self.voters):
            self._drop_removed_followers()
        if self.leading and not self.is_member and self.members.index <= self.applied:
            self._step_down("it was removed from the cluster")
            self.pending.expire(0.0, "this replica has left, and does not learn whether it is executed")

    def _drop_removed_followers(self) -> None:
        """Stop replicating to each removed replica once it knows of its removal or has stopped responding."""
        silent_since = self.io.now() - self._resign_after_seconds()
        for peer in [peer for peer in self.progress if peer not in self.others and not self._is_newcomer(peer)]:
            progress = self.progress[peer]
            if 0 < progress.notified_in_round <= progress.round or progress.heard_at < silent_since:
                del self.progress[peer]
            elif not progress.notified_in_round and min(self.applied, progress.match_index) >= self.members.index:
                progress.notified_in_round = self.round  # this round's heartbeats report the removal as committed

    def _give_up_change(self, reason: str) -> None:
        """Abort a membership change whose configuration entry was never appended to the log."""
        assert self.change is not None
        if self.change.f == "join":
            self.progress.pop(self.change.replica, None)
        self._end_change(Outcome.fail(reason, leader=self.leader))

    def _reply_to_change(self) -> None:
        """Reply to the requests for the membership change once an entry at its log index has been committed."""
        change = self.change
        if change is None or change.index is None or change.index > self.applied:
            return
        term = self.log.term(change.index)
        if term == change.term:
            self._end_change(Outcome.ok(None))
        elif term is None:
            self._end_change(Outcome.info("a snapshot has replaced the entry", leader=self.leader))
        else:
            self._end_change(Outcome.fail("another entry was committed in its place", leader=self.leader))

    def _end_change(self, outcome: Outcome) -> None:
        change, self.change = self.change, None
        for request in change.requests if change else ():
            self.io.reply(request, outcome)
