"""The members of a Raft cluster: who they are is in the log, and the leader changes it by one replica at a time.

`rashomon.node.protocols.raft` explains the rules, and why they are needed.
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
from rashomon.node.protocol import Io, Outcome, Protocol, ProtocolOptions, Record, Request
from rashomon.node.protocols.pending import PendingRequests
from rashomon.node.protocols.raft_log import Entry, RaftLog

Disks = Mapping[str, int]
"""By member: the number of its disk.

A replica that has lost its disk has forgotten its votes and its log, so it isn't the member whose name it has. Its new disk
gets a random number. The disks with which the replicas began have the number 0.
"""


class InFlight(NamedTuple):
    """Entries on their way to a follower, or a snapshot in place of them."""

    first: int
    last: int


@dataclass
class Progress:
    """What the leader knows of one follower, or of a newcomer that isn't a member yet."""

    next_index: int
    """The entry to be sent next."""
    heard_at: float
    """When it last answered in this term."""
    match_index: int = 0
    """Its log is known to equal the leader's up to this entry."""
    round: int = 0
    """The last round of heartbeats that it answered."""
    is_matched: bool = False
    """Whether its log is known to match the leader's at some entry; until then one batch at a time is tried."""
    in_flight: deque[InFlight] = field(default_factory=deque)
    sent_at: float = 0.0
    disk: int = 0
    """The disk that this is about."""
    other_disk_at: float = -math.inf
    """When a replica of this name last answered with another disk."""
    told_in_round: int = 0
    """Of a follower that is no member any more: the round of heartbeats that told it so."""

    @property
    def has_lost_disk(self) -> bool:
        """Whether this replica is gone: another one answers under its name."""
        return self.other_disk_at > self.heard_at


class MemberList(NamedTuple):
    """Members, and the index of the entry that names them; 0 for the first ones, which no entry names."""

    named_at: int
    disks: Disks


class MembersInLog:
    """The members that the entries of a log name. The last of these entries counts, committed or not."""

    def __init__(self, first: Iterable[str]) -> None:
        self._lists = [MemberList(0, dict.fromkeys(first, 0))]

    @property
    def index(self) -> int:
        """The last entry that names members; 0 if there is none."""
        return self._lists[-1].named_at

    @property
    def disks(self) -> Disks:
        """The members that count now."""
        return self._lists[-1].disks

    def at(self, index: int) -> MemberList:
        """The members after this entry, which is not older than the last snapshot."""
        return next(members for members in reversed(self._lists) if members.named_at <= index)

    def replace_from(self, first: int, entries: Sequence[Entry]) -> bool:
        """Follow the log, in which these replace everything from `first` on. Returns whether that changes the members."""
        before, self._lists = self._lists, [members for members in self._lists if members.named_at < first]
        for index, (_, command) in enumerate(entries, first):
            if type(command) is dict:
                self._lists.append(MemberList(index, command["members"]))
        return self._lists != before

    def begin_after(self, index: int, disks: Disks | None, keeps_rest: bool) -> bool:
        """Follow the log, which goes on after a snapshot. Returns whether that changes the members.

        Without `disks` the first members have not changed up to there.
        """
        first, before = self._lists[0] if disks is None else MemberList(index, disks), self.disks
        self._lists = [first, *(members for members in self._lists if keeps_rest and members.named_at > index)]
        return self.disks != before


@dataclass
class MembershipChange:
    """A replica that joins or leaves, as the leader sees it."""

    f: str
    """`join` or `leave`."""
    replica: str
    requests: list[Request]
    since: float
    round_end: int
    """While a newcomer catches up: the last entry when the present round began."""
    round_since: float
    first_round: int = 0
    """Of a newcomer count answers to this round of heartbeats and later ones."""
    index: int | None = None
    """The index of the entry that names the new members; None while a newcomer catches up."""
    term: int = 0
    """The term of that entry."""

    def __str__(self) -> str:
        return f"{self.replica} {'joins' if self.f == 'join' else 'leaves'}"


class ChangesMembers(Protocol):
    """The part of a Raft replica that knows who the members are, and changes that while it leads."""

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
        """The number of this replica's disk: see `Disks`."""
        self.members = MembersInLog(io.first_members)
        self.progress: dict[str, Progress] = {}
        """Of the leader: what it knows of the replicas that it sends the log."""
        self.voters: list[Progress] = []
        """Those of the other members."""
        self.change: MembershipChange | None = None
        """The change that this replica makes, or made and was deposed."""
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

    # ---- who counts

    def _count_members(self) -> None:
        """Go by the members that the log names last."""
        disks = self.members.disks
        self.is_member = disks.get(self.io.id) == self.disk
        self.others = tuple(peer for peer in self.io.peers if peer in disks)
        """The other members."""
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
        """Begin to send a newcomer the log, with its last entry: the answer says how much of the log is missing.

        Answers to earlier rounds of heartbeats may be those of a replica of this name that has lost its disk since.
        """
        assert self.change is not None
        self.progress[newcomer] = Progress(self.log.last_index, self.io.now(), disk=disk)
        self._begin_round()
        self.change.first_round = self.round
        self._replicate_to(newcomer)

    def _may_stand(self) -> bool:
        """Whether this replica may be elected: it is a member, or doesn't know yet that its leaving is committed.

        The entry with which it leaves may be in its log alone. Then the others can't elect anybody without it.
        """
        # Only the last change can be open. After a restart `applied` may be from before this replica has joined.
        committed = self.members.at(max(self.applied, self.members.index - 1))
        return self.is_member or committed.disks.get(self.io.id) == self.disk

    # ---- a replica without its data

    def _begin_without_data(self) -> None:
        """Begin as a new replica, in a cluster that has begun. It has no members until its log names some."""
        self._use_disk(self._draw_disk_number())
        self.io.append(self._disk_record())

    def _draw_disk_number(self) -> int:
        return self.io.random.randrange(1, 1 << 32)

    def _disk_record(self) -> Record:
        return {"type": "disk", "number": self.disk}

    def _use_disk(self, number: int) -> None:
        self.disk, self.members = number, MembersInLog(())
        self._count_members()

    # ---- a change begins

    def on_change(self, request: Request) -> None:
        f, replica = request.operation["f"], request.operation["key"]
        if self.change is not None and (self.change.f, self.change.replica) == (f, replica):
            self.change.requests.append(request)
            return
        problem = self._problem_with_change(f, replica)
        if problem is not None:
            self.io.reply(request, Outcome.fail(problem, leader=self.leader))
            return
        now, disks = self.io.now(), self.members.disks
        self.change = MembershipChange(f, replica, [request], now, self.log.last_index, now)
        if f == "leave":
            self._write_members({member: disk for member, disk in disks.items() if member != replica})
        elif replica in disks:  # the entry proves that it is so, and that this replica still leads
            self._write_members(disks)
        else:
            self.io.log(f"sends {replica} the log, so that it can join")
            self._send_log(replica, 0)

    def _problem_with_change(self, f: str, replica: str) -> str | None:
        """Say why this replica can't begin the change; None if it can."""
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
        """Say why these can't be the members; None if they can."""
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
        answering = " and ".join(reachable) or "nobody"
        return f"only {answering} would answer of {' '.join(members)}, and that is no majority"

    def _may_begin_change(self) -> bool:
        """Whether an entry of this leader's own term is committed: only then is a change of an earlier leader decided."""
        return self.applied >= self.noop_index

    def _is_change_open(self) -> bool:
        return self.change is not None or self.members.index > self.applied

    def _write_members(self, disks: Disks) -> None:
        """Write the entry from which on these are the members."""
        assert self.change is not None
        self.change.index, self.change.term = self.log.last_index + 1, self.term
        self.io.log(f"{self.change}: the members are {' '.join(disks)} from entry {self.change.index} on")
        self._write(self.change.index, [[self.term, {"members": dict(disks)}]])
        self._replicate()

    # ---- a newcomer catches up

    def _on_newcomer(self, change: MembershipChange, progress: Progress) -> None:
        """The newcomer has answered. Make it a member, if it has caught up."""
        if not self._has_caught_up(change, progress):
            return
        disks = {**self.members.disks, change.replica: progress.disk}
        problem = self._problem_with_members(list(disks))
        if problem is None:
            self._write_members(disks)
        else:
            self._give_up_change(problem)

    def _has_caught_up(self, change: MembershipChange, progress: Progress) -> bool:
        """Whether the newcomer got all entries that were there when the round began, and in less time than an election takes.

        If it took longer, the next round begins: it is shorter, since only the entries that came meanwhile are missing.
        """
        if progress.match_index < change.round_end:
            return False
        now = self.io.now()
        if now - change.round_since <= self.options.election_seconds:
            return True
        change.round_end, change.round_since = self.log.last_index, now
        return False

    def _on_other_disk(self, peer: str, disk: int) -> None:
        """An answer comes from another disk than expected: a newcomer tells its number, or a member has lost its own."""
        if self._is_newcomer(peer):
            self._send_log(peer, disk)
        else:
            self.progress[peer].other_disk_at = self.io.now()

    def _is_newcomer(self, peer: str) -> bool:
        return self.change is not None and self.change.index is None and self.change.replica == peer

    # ---- a change ends

    def _tend_change(self) -> None:
        """Now and then: give up a change that takes too long, and let go of replicas that have left."""
        change, now = self.change, self.io.now()
        if change is not None and change.index is None:
            if self.progress[change.replica].heard_at < now - self._resign_after_seconds():
                self._give_up_change(f"{change.replica} does not answer")
            elif change.since < now - self.options.answer_seconds:
                self._give_up_change(f"{change.replica} has not caught up in {self.options.answer_seconds:g} s")
        elif change is not None and change.since < now - self.options.answer_seconds:
            self._end_change(Outcome.info("the new members are in the log, and not yet committed", leader=self.leader))
        if len(self.progress) > len(self.voters):
            self._dismiss_who_left()
        if self.leading and not self.is_member and self.members.index <= self.applied:
            self._step_down("it has left")
            self.pending.expire(0.0, "this replica has left, and does not learn whether it is executed")

    def _dismiss_who_left(self) -> None:
        """Send nothing more to replicas that have left, once they know it or don't answer."""
        silent_since = self.io.now() - self._resign_after_seconds()
        for peer in [peer for peer in self.progress if peer not in self.others and not self._is_newcomer(peer)]:
            progress = self.progress[peer]
            if 0 < progress.told_in_round <= progress.round or progress.heard_at < silent_since:
                del self.progress[peer]
            elif not progress.told_in_round and min(self.applied, progress.match_index) >= self.members.index:
                progress.told_in_round = self.round  # the heartbeats of this round say that the entry is committed

    def _give_up_change(self, reason: str) -> None:
        """End a change whose entry was never written."""
        assert self.change is not None
        if self.change.f == "join":
            self.progress.pop(self.change.replica, None)
        self._end_change(Outcome.fail(reason, leader=self.leader))

    def _answer_change(self) -> None:
        """Answer who asked for the change, if its index is committed by now."""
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
