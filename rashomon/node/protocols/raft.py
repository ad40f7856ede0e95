"""Raft: the replicas elect a leader, and everybody copies the leader's log.

The idea
    All replicas start in the same state and execute the same operations in the same order, so their states stay equal. Like
    Multi-Paxos, Raft agrees on that order with majorities. Unlike Multi-Paxos, it lets entries flow one way only, from the
    leader to the followers, and elects no leader whose log might lack a committed entry. So a new leader has nothing to
    learn before it begins, and a log never has gaps.

Terms and votes
    Time is divided into terms, numbered upwards; each has at most one leader. A replica that hears of a higher term
    enters it at once, and a leader or candidate of a lower term gives up. A replica votes once in a term, for the first
    candidate that asks and whose log is at least as up to date as its own: the candidate's last entry is of a higher term,
    or it is of the same term and the candidate's log is not shorter. A majority of votes makes a leader. Term and vote are
    on disk before the answer leaves: a replica that forgot its vote in a restart could help to elect two leaders in one
    term.

The log
    An entry holds a request and the term of the leader that wrote it. With each batch of entries the leader sends index
    and term of the entry right before them. A follower without exactly that entry refuses the batch, and the leader tries
    further back until the logs match. From there on the follower takes the leader's entries and drops its own that
    differ. So two logs that have an entry of the same index and term are equal up to that entry (log matching). Entries
    that the follower has already stay, and so do all entries after them: a late message must not remove what a newer one
    brought.

When an entry is committed
    An entry of the leader's own term is committed once it is on the disks of a majority: every later leader needs a vote
    from that majority, and so has the entry. An entry of an EARLIER term is not committed by counting disks: a candidate
    that lacks it, but has an entry of a term in between, could still win and overwrite it. It is committed together with
    the first entry of the leader's own term that follows it. To make this happen soon, a new leader begins its term with a
    no-op.

Elections, and why there is a pre-vote
    A follower that hears from no leader until its election timeout expires first asks all others whether they WOULD vote
    for it. The timeout is drawn between one and two times `election_seconds`, anew for each election, so that two replicas
    seldom become candidates together. Replicas that heard from a leader within `election_seconds` say no. Only if a
    majority says yes, which binds nobody and writes nothing, does the follower enter a new term and ask for votes.

    Without the pre-vote, a replica that was cut off would raise its term all the while, and depose a working leader when
    it returns. A replica that is heard by others, but doesn't hear the leader, would do so again and again. The pre-vote
    has a price: followers that hear a leader never elect another one, so a leader that gets no answers from a majority for
    `election_seconds` must resign.

Messages (each carries the sender's `term`)
    prevote    stands, last_index, last_term    would you vote for me in the term `stands`?
    prevoted   stands, granted                  yes, or no
    vote       last_index, last_term            vote for me in this term
    voted      granted                          you have my vote, or not
    append     prev, prev_term, entries, commit, round    put these after the entry `prev` of that term
    appended   match, round                     my log equals yours up to `match`, on my disk
    refused    prev, hint, round                I don't have your entry `prev`; try from `hint` on
    heartbeat  commit, round                    I lead; you may apply everything up to `commit`
    alive      round                            you lead
    snapshot   index, index_term, machine, clients, round    I no longer have the entries; here is the state after them

Members that change
    The members are the replicas of which majorities are counted. They are named by an entry of the log, and each replica goes
    by the last such entry in its log, committed or not. Before the first one, all replicas count that aren't spare. Snapshots
    name the members too.

    Members change by one replica at a time. Then any majority of the old members shares a replica with any majority of the
    new ones, so no two leaders can decide at once while some replicas go by the old entry and some by the new one. For that a
    leader waits with a change until the last one is committed, and also until an entry of its own term is: an earlier leader
    may have begun a change that is on its disk alone, and two changes that know nothing of each other add up to two replicas.

        join     The leader sends the newcomer its log, or a snapshot, and counts it in no majority. When it has got in less
                 than `election_seconds` what was there at the beginning of a round, the entry with the new members follows.
                 So no majority waits for a replica that has an empty log.
        leave    The entry follows at once. A leader that leaves goes on until it is committed, without counting itself; then
                 it stops, and the others elect a new one. Who has left gets the log until it knows that.

    The leader answers `ok` when the entry is committed. It answers `fail` and changes nothing while another change is open, if
    too few of the new members answer it to commit anything, and if a newcomer doesn't catch up within `answer_seconds`.

    Who has left disturbs nobody. It may not know it, and hear of no leader. But it gets no majority for its pre-vote, so it
    enters no new term; and replicas that hear a leader ignore a higher term of a candidate that is no member.

    A replica that has lost its disk has forgotten its votes and entries. It is a new replica with an old name, gives its disk
    a random number, and sends this number with each message. Entries name members with the numbers of their disks. So whatever
    the new replica answers doesn't count for the lost member, and it votes only for candidates that know its number. The lost
    member must leave before the new replica can join.

Reads
    Reads don't go through the log. The leader notes its commit index (or the index of its no-op, if that isn't committed
    yet) and asks all replicas in a round of heartbeats whether it still leads; reads that wait at the same time share a
    round. It answers from its state when a majority has confirmed the round and the noted index is applied. A leader that
    was deposed without knowing it gets no such majority, and so answers nothing stale. No clock is trusted.

Clients
    Each replica remembers the last request of each client and its result. This table is part of the replicated state: a
    request that reaches the log twice is executed once, and gets the same result both times. A replica that doesn't lead
    answers `fail`, and names the leader. A leader that is deposed with a request in its log waits until that index is
    committed: the request is there (`ok`), or another entry is, and the request can't be committed any more (`fail`).
    After `answer_seconds` it answers that the outcome is unknown (`info`).

What is on disk
    Term, vote and log, before any message tells of them. The commit index is not on disk: the next leader finds it out.
    Every `snapshot_every` entries the journal becomes one snapshot and the entries after it. The same number of entries
    stays in memory for followers that lag; a follower that lags more is sent the snapshot.

What it survives, and where it stops
    Raft stays linearizable under any crashes, restarts, pauses, partitions, lost, repeated, late and reordered messages,
    and wrong clocks. It makes progress while some majority is up, connected and timely for a while: of 2f + 1 replicas f
    may fail. A replica that loses its disk counts as failed until it has left and joined again. Raft does not survive a
    replica that lies.

Sources: Ongaro and Ousterhout, "In search of an understandable consensus algorithm", 2014; Ongaro, "Consensus: bridging
theory and practice", 2014, for members (chapter 4), the pre-vote (9.6), reads (6.4) and a leader that resigns (6.2); Ongaro,
"Bug in single-server membership changes", on the mailing list raft-dev, 2015, for the entry of the leader's own term.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Iterable, Sequence
from dataclasses import dataclass
from typing import Any, NamedTuple, Self

from pydantic import Field, model_validator

from rashomon.node.machine import Machine
from rashomon.node.observations import Agreed, Observation, is_state_compared
from rashomon.node.protocol import Io, Message, Outcome, ProtocolOptions, Record, Request, Status
from rashomon.node.protocols.client_table import ClientTable
from rashomon.node.protocols.pending import PendingRequests
from rashomon.node.protocols.raft_log import Entry, RaftLog
from rashomon.node.protocols.raft_members import ChangesMembers, InFlight, Progress
from rashomon.node.traits import ProtocolTraits

# The invariants.
TERM = "a term never goes back"
ONE_LEADER = "a term has one leader, in one incarnation"
MATCHING = "entries of the same index and term follow the same entry"
ONE_ENTRY = "an index holds one entry, which a majority has"
SAME_STATE = "replicas that have applied as much are equal"
NOTHING_LOST = "a new leader knows everything that was acknowledged before it led"

ANOTHER_ENTRY = "another entry was committed in its place"
UNDECIDED_LIMIT = 10_000
"""A leader refuses requests while so many entries of its log are not committed, or so many reads not answered."""


class RaftOptions(ProtocolOptions):
    promise_depends_on = frozenset()

    heartbeat_seconds: float = Field(default=0.1, gt=0, le=86_400, description="how often the leader sends heartbeats")
    election_seconds: float = Field(
        default=0.6,
        gt=0,
        le=86_400,
        description="a follower that hears no leader for between this and twice as long starts an election; "
        "a leader that no majority answers for as long resigns",
    )
    retry_seconds: float = Field(
        default=0.25, gt=0, le=86_400, description="after this long unanswered entries are sent again"
    )
    answer_seconds: float = Field(
        default=10.0, gt=0, le=86_400, description="after this long a client whose request is not decided is told so"
    )
    snapshot_every: int = Field(
        default=1_000, ge=1, le=1_000_000_000, description="entries after which the journal becomes a snapshot"
    )
    batch: int = Field(default=256, ge=1, le=1_000_000, description="entries in one message at most")
    window: int = Field(
        default=4, ge=1, le=1_000_000, description="batches in flight to a follower; later entries share the next"
    )

    @model_validator(mode="after")
    def _outlasts_heartbeats(self) -> Self:
        if self.election_seconds <= self.heartbeat_seconds:
            raise ValueError("election_seconds must be larger than heartbeat_seconds, or nobody leads for long")
        return self


@dataclass
class Candidacy:
    """The votes for this replica in `term`; with `pre`, the answers to its pre-vote."""

    term: int
    pre: bool
    votes: set[str]


class PendingRead(NamedTuple):
    """A read that is answered when this round of heartbeats is confirmed and `entry` is applied."""

    round: int
    entry: int
    request: Request


class Raft(ChangesMembers):
    name = "raft"
    promises = (
        "linearizable under crashes, restarts, pauses, partitions and any delay or loss of messages; "
        "available while a majority is up and connected"
    )
    roles = ("leader", "candidate", "follower")
    leader_role = "leader"
    Options = RaftOptions
    invariants_class = "rashomon.harness.invariants.raft:RaftInvariants"
    background_messages = frozenset({"heartbeat", "alive"})
    traits = ProtocolTraits(
        trigger_messages=("prevote", "prevoted", "vote", "voted", "append", "appended", "heartbeat"),
        trigger_records=("term", "entries"),
        cost_rank=70,
    )
    message_templates = {
        "prevote": "prevote: could I win term {stands}? my log ends with entry {last_index} of term {last_term}",
        "prevoted": "prevoted for term {stands}: {granted:yes-or-no}",
        "vote": "vote for me in term {term}? my log ends with entry {last_index} of term {last_term}",
        "voted": "voted in term {term}: {granted:yes-or-no}",
        "append": (
            "append: {entries:entries}, behind entry {prev} of term {prev_term}; committed up to {commit}, in term {term}"
        ),
        "appended": "appended: my log is yours up to entry {match}, in term {term}",
        "refused": "refused: no such entry {prev} here, in term {term}",
        "snapshot": "snapshot of all up to entry {index}, in term {term}",
        "entries": "from entry {first} on: {entries:entries}",
        "term": "is in term {term}, {voted:vote}",
        "disk": "begins with an empty disk",
    }

    options: RaftOptions

    def __init__(self, io: Io, machine: Machine, options: RaftOptions) -> None:
        super().__init__(io, machine, options)
        # Durable.
        self.term = 0
        self.voted: str | None = None
        """The replica that this one voted for in its term."""
        self.log = RaftLog()
        # The state. Entries are applied as soon as they are known to be committed, so this is the commit index too.
        self.applied = 0
        self.clients = ClientTable()
        """The last request of each client that was not a query: `[sequence, result]`."""
        self.snapshot_index = 0
        """The last entry that the snapshot on disk contains."""
        # In memory only.
        self.candidacy: Candidacy | None = None
        self.timeout_began = io.now()
        """The election timeout counts from here: the last message of a leader, vote given or election begun."""
        self.election_timeout = self._draw_election_timeout()
        self.heard_leader_at: float | None = None
        self.pending = PendingRequests(io, self.clients, lambda: self.leader)
        # Of the leader.
        self.noop_index = 0
        """The index of this leader's no-op."""
        self.round = 0
        """The last round of heartbeats that this leader has sent."""
        self.reads: deque[PendingRead] = deque()
        self.observed_entry = 0
        """The entry after which `observe` was last called."""

    # ---- start, timers and status

    def recover(self, records: Sequence[Record]) -> None:
        for record in records:
            match record["type"]:
                case "snapshot":
                    self._restore(record)
                case "term":
                    self.term, self.voted = record["term"], record["voted"]
                case "entries":
                    self.log.replace_from(record["first"], record["entries"])
                    self.members.replace_from(record["first"], record["entries"])
                case "disk":
                    self._use_disk(record["number"])
        if self.members.index:
            self._count_members()
        if not records and not self.io.first_members:
            self._begin_without_data()
        self.snapshot_index = self.applied
        self.timeout_began = self.io.now()
        self.io.set_timer("tick", self.options.heartbeat_seconds)
        self.io.set_timer("election", self.election_timeout)

    def on_timer(self, name: str) -> None:
        if name == "election":
            self._check_election_timeout()
            return
        self.io.set_timer("tick", self.options.heartbeat_seconds)
        if self.leading:
            self._resign_if_alone()
        if self.leading:
            self._begin_round()
            self._retry()
            if self.change is not None or len(self.progress) > len(self.others) or not self.is_member:
                self._tend_change()
        elif self.change is not None:
            self._tend_change()
        self.pending.expire(self.options.answer_seconds, "in the log, and not yet decided")

    @property
    def role(self) -> str:
        if self.leading:
            return "leader"
        return "candidate" if self.candidacy else "follower"

    def status(self) -> Status:
        return {
            "role": self.role,
            "leader": self.leader,
            "term": self.term,
            "log_index": self.log.last_index,
            "commit_index": self.applied,
            "digest": self.machine.digest(),
            "members": list(self.member_names),
            "details": {
                "voted": self.voted,
                "last_term": self.log.last_term,
                "match": {peer: progress.match_index for peer, progress in self.progress.items()},
                "reads": len(self.reads),
                "waiting": len(self.pending),
                "snapshot_index": self.snapshot_index,
                "clients": len(self.clients),
            },
        }

    # ---- clients

    def on_request(self, request: Request) -> None:
        is_query = self.machine.is_query(request.operation)
        if not is_query and self.clients.answer(self.io, request):
            return
        if (request.client, request.sequence) in self.pending:
            self.pending.add(request)
        elif not self.leading:
            self.io.reply(request, Outcome.fail(f"not the {self.leader_role}", leader=self.leader))
        elif max(self.log.last_index - self.applied, len(self.reads)) >= UNDECIDED_LIMIT:
            self.io.reply(request, Outcome.fail("too many requests are not decided yet"))
        elif is_query:
            self._read(request)
        else:
            self._append_request(request)

    def _append_request(self, request: Request) -> None:
        """Append a request to the log, and send it to the followers."""
        index = self.log.last_index + 1
        self.pending.add(request)
        self.pending.record_index(index, [(request.client, request.sequence)])
        self._write(index, [[self.term, [request.client, request.sequence, request.operation]]])
        self._replicate()

    # ---- reads

    def _read(self, request: Request) -> None:
        """Answer from the own state, once a majority has confirmed that this replica led when the request had arrived."""
        is_idle = self.round == self._confirmed_round()
        self.reads.append(PendingRead(self.round + 1, self._read_index(), request))
        if is_idle:
            self._begin_round()
        self._answer_reads()

    def _read_index(self) -> int:
        """The index that must be applied before a read that comes now is answered.

        Until a new leader has committed its no-op, it doesn't know how much earlier leaders had committed.
        """
        return max(self.applied, self.noop_index)

    def _confirmed_round(self) -> int:
        """The last round of heartbeats that a majority, this replica included, has answered."""
        rounds = [progress.round for progress in self.voters]
        if self.is_member:
            rounds.append(self.round)
        return sorted(rounds, reverse=True)[self.quorum - 1]

    def _begin_round(self) -> None:
        """Send heartbeats with the commit index. Each answer confirms that this replica leads."""
        self.round += 1
        for peer, progress in self.progress.items():
            # A follower must not apply entries that may differ from the leader's.
            commit = min(self.applied, progress.match_index)
            self._send(peer, {"type": "heartbeat", "commit": commit, "round": self.round})

    def _answer_reads(self) -> None:
        if not self.reads:
            return
        confirmed = self._confirmed_round()
        while self.reads and self.reads[0].round <= confirmed and self.reads[0].entry <= self.applied:
            request = self.reads.popleft().request
            self.io.reply(request, Outcome.ok(self.machine.execute(request.operation).result))
        if self.reads and self.round == confirmed < self.reads[-1].round:
            self._begin_round()

    # ---- elections

    def _draw_election_timeout(self) -> float:
        return self.io.random.uniform(1.0, 2.0) * self.options.election_seconds

    def _check_election_timeout(self) -> None:
        """Start an election if the timeout has expired.

        The timer is not reset for every message. If it expires too early, it is set again for the remaining time.
        """
        remaining = self.timeout_began + self.election_timeout - self.io.now()
        if self.leading:
            remaining = self.election_timeout
        elif remaining <= 0:
            remaining = self.election_timeout = self._draw_election_timeout()
            if self._may_stand():
                self._start_pre_vote()
            else:
                self.leader = None
        self.io.set_timer("election", remaining)

    def _start_pre_vote(self) -> None:
        self.leader = None
        self.timeout_began = self.io.now()
        self._stand(self.term + 1, {"type": "prevote", "stands": self.term + 1, **self._last_entry()})

    def _start_election(self) -> None:
        self._enter_term(self.term + 1, self.io.id)
        self.io.log(f"starts an election in term {self.term}")
        self._stand(self.term, {"type": "vote", **self._last_entry()})

    def _stand(self, term: int, question: Message) -> None:
        """Ask all other members for their votes, or whether they would give them."""
        self.candidacy = Candidacy(term, question["type"] == "prevote", {self.io.id} if self.is_member else set())
        for peer in self.others:
            disk = self.members.disks[peer]
            self._send(peer, {**question, "to_disk": disk} if disk else question)
        self._count_votes()

    def _last_entry(self) -> dict[str, int]:
        return {"last_index": self.log.last_index, "last_term": self.log.last_term}

    def _count_votes(self) -> None:
        if self.candidacy is None or len(self.candidacy.votes) < self.quorum:
            return
        if self.candidacy.pre:
            self._start_election()
        else:
            self._become_leader()

    def _enter_term(self, term: int, voted: str | None) -> None:
        self.term, self.voted = term, voted
        self.io.append(self._term_record())

    def _term_record(self) -> Record:
        return {"type": "term", "term": self.term, "voted": self.voted}

    def _is_up_to_date(self, last_index: int, last_term: int) -> bool:
        """Whether a log that ends with this entry is at least as up to date as the own one."""
        return (last_term, last_index) >= (self.log.last_term, self.log.last_index)

    def _on_prevote(self, sender: str, message: Message) -> None:
        up_to_date = self._is_up_to_date(message["last_index"], message["last_term"])
        granted = message["stands"] > self.term and up_to_date and not self._has_leader() and self._is_meant(message)
        self._send(sender, {"type": "prevoted", "stands": message["stands"], "granted": granted})

    def _has_leader(self) -> bool:
        """Whether this replica leads, or has heard from a leader within the shortest election timeout."""
        return self.leading or (
            self.heard_leader_at is not None and self.io.now() - self.heard_leader_at < self.options.election_seconds
        )

    def _is_meant(self, question: Message) -> bool:
        """Whether the candidate knows this replica as a member, and not an earlier one of its name, which lost its disk."""
        return bool(question.get("to_disk", 0) == self.disk)

    def _on_vote(self, sender: str, message: Message) -> None:
        up_to_date = self._is_up_to_date(message["last_index"], message["last_term"])
        granted = (
            message["term"] == self.term and self.voted in (None, sender) and up_to_date and self._is_meant(message)
        )
        if granted:
            self.timeout_began = self.io.now()
            if self.voted is None:
                self._enter_term(self.term, sender)
        self._send(sender, {"type": "voted", "granted": granted})

    def _on_voted(self, sender: str, message: Message, pre: bool) -> None:
        candidacy = self.candidacy
        term = message["stands"] if pre else message["term"]
        if message["granted"] and candidacy and (candidacy.pre, candidacy.term) == (pre, term):
            candidacy.votes.add(sender)
            self._count_votes()

    def _become_leader(self) -> None:
        self.candidacy = None
        self.leader = self.io.id
        self.progress.clear()
        self._count_voters()
        self.noop_index = self._begin_term()
        self.io.log(f"leads in term {self.term} from entry {self.noop_index} on")
        self._begin_round()
        self._replicate()

    def _begin_term(self) -> int:
        """Append the no-op with which a leader begins its term. Returns its index."""
        index = self.log.last_index + 1
        self._write(index, [[self.term, None]])
        return index

    def _resign_if_alone(self) -> None:
        since = self.io.now() - self._resign_after_seconds()
        answering = sum(progress.heard_at >= since for progress in self.voters)
        if answering + self.is_member < self.quorum:
            self._step_down("no majority answers")

    def _resign_after_seconds(self) -> float:
        """How long a leader goes on without answers from a majority."""
        return self.options.election_seconds

    def _step_down(self, reason: str) -> None:
        """Stop being leader or candidate. Clients whose requests are in the log go on waiting."""
        if self.leading:
            self.io.log(f"stops leading in term {self.term}: {reason}")
            self.leader = None
            self.timeout_began = self.io.now()
        self.candidacy = None
        self.progress.clear()
        if self.change is not None and self.change.index is None:
            self._give_up_change(f"not the {self.leader_role} any more")
        for read in self.reads:
            self.io.reply(read.request, Outcome.fail(f"not the {self.leader_role} any more", leader=self.leader))
        self.reads.clear()

    # ---- the leader's side of the log

    def _write(self, first: int, entries: Sequence[Entry]) -> None:
        self.log.replace_from(first, entries)
        if first <= self.members.index or [entry for entry in entries if type(entry[1]) is dict]:
            self.members.replace_from(first, entries)
            self._count_members()
        self.io.append({"type": "entries", "first": first, "entries": entries})

    def _replicate(self) -> None:
        """Send all followers the entries that they lack, and commit what a majority has already."""
        for peer in self.progress:
            self._replicate_to(peer)
        self._commit()

    def _replicate_to(self, peer: str) -> None:
        """Send a follower the entries that it lacks, as many as its window allows."""
        progress = self.progress[peer]
        while progress.next_index <= self.log.last_index and len(progress.in_flight) < (
            self.options.window if progress.is_matched else 1
        ):
            first = progress.next_index
            if first <= self.log.last_removed:
                last = self.applied
                self._send(peer, {**self._snapshot(), "round": self.round})
            else:
                last = min(self.log.last_index, first + self.options.batch - 1)
                self._send_entries(peer, first, last)
            progress.in_flight.append(InFlight(first, last))
            progress.next_index = last + 1
            progress.sent_at = self.io.now()

    def _send_entries(self, peer: str, first: int, last: int) -> None:
        message = {
            "type": "append",
            "prev": first - 1,
            "prev_term": self.log.term(first - 1),
            "entries": self.log.entries(first, last),
            "commit": self.applied,
            "round": self.round,
        }
        self._send(peer, message)

    def _retry(self) -> None:
        """Send unanswered entries again: links lose messages."""
        long_ago = self.io.now() - self.options.retry_seconds
        for peer, progress in self.progress.items():
            if progress.in_flight and progress.sent_at <= long_ago and not progress.has_lost_disk:
                progress.next_index = max(progress.in_flight[0].first, progress.match_index + 1)
                progress.in_flight.clear()
                self._replicate_to(peer)

    def _on_answer(self, sender: str, message: Message) -> None:
        """Handle any answer of a follower. It also confirms that this replica leads."""
        if not self.leading or message["term"] < self.term:
            return
        progress = self.progress.get(sender)
        if progress is None:  # it has left
            return
        if self.change is not None and self._is_newcomer(sender) and message["round"] < self.change.first_round:
            return
        if message.get("disk", 0) != progress.disk:
            self._on_other_disk(sender, message.get("disk", 0))
            return
        progress.heard_at = self.io.now()
        progress.round = max(progress.round, message["round"])
        if message["type"] == "appended":
            self._on_appended(sender, progress, message["match"])
        elif message["type"] == "refused" and message["prev"] > progress.match_index:
            progress.is_matched = False
            progress.in_flight.clear()
            progress.next_index = max(progress.match_index + 1, min(message["hint"], message["prev"]))
            self._replicate_to(sender)
        if self.change is not None and self._is_newcomer(sender):
            self._on_newcomer(self.change, progress)
        self._answer_reads()

    def _on_appended(self, sender: str, progress: Progress, match: int) -> None:
        progress.is_matched = True
        progress.match_index = max(progress.match_index, match)
        progress.next_index = max(progress.next_index, progress.match_index + 1)
        while progress.in_flight and progress.in_flight[0].last <= progress.match_index:
            progress.in_flight.popleft()
        self._commit()
        self._replicate_to(sender)

    def _commit(self) -> None:
        """Apply the entries that a majority has, up to the last one of this leader's own term."""
        matches = [progress.match_index for progress in self.voters]
        if self.is_member:
            matches.append(self.log.last_index)
        index = sorted(matches, reverse=True)[self.quorum - 1]
        if index > self.applied and self._may_commit(index):
            self._apply_to(index)

    def _may_commit(self, index: int) -> bool:
        """Whether an entry that a majority has is committed: only if it is of this leader's own term."""
        return self.log.term(index) == self.term

    # ---- the follower's side of the log

    def _follow(self, leader: str) -> None:
        """Follow the leader of the present term."""
        if self.leader != leader:
            self.io.log(f"follows {leader} in term {self.term}")
        self.leader = leader
        self.candidacy = None
        self.timeout_began = self.heard_leader_at = self.io.now()

    def _on_append(self, sender: str, message: Message) -> None:
        prev, entries = message["prev"], message["entries"]
        if not self._matches(prev, message["prev_term"]):
            answer = {"type": "refused", "prev": prev, "hint": self._next_try(prev), "round": message["round"]}
            self._send(sender, answer)
            return
        self._merge_entries(prev + 1, entries)
        match = prev + len(entries)
        self._send(sender, {"type": "appended", "match": match, "round": message["round"]})
        self._apply_to(min(message["commit"], match))

    def _matches(self, index: int, term: int) -> bool:
        """Whether this entry, and so every entry before it, equals the leader's. Committed entries always do."""
        return index <= self.applied or self.log.term(index) == term

    def _next_try(self, prev: int) -> int:
        """The index that the leader should try next: after the end of a short log, or before all entries of a wrong term."""
        if prev > self.log.last_index:
            return self.log.last_index + 1
        return max(self.applied + 1, self.log.first_of_its_term(prev))

    def _merge_entries(self, first: int, entries: Sequence[Entry]) -> None:
        """Write the leader's entries from the first one that differs. If none differs, leave the log as it is."""
        for offset, (term, _) in enumerate(entries):
            index = first + offset
            if index > self.applied and self.log.term(index) != term:
                self._write(index, entries[offset:])
                return

    def _on_heartbeat(self, sender: str, message: Message) -> None:
        self._send(sender, {"type": "alive", "round": message["round"]})
        self._apply_to(min(message["commit"], self.log.last_index))  # the log is shorter only after a disk was lost

    # ---- the state

    def _apply_to(self, index: int) -> None:
        """Apply the log up to an index that is committed."""
        while self.applied < index:
            self.applied += 1
            command = self.log[self.applied][1]
            if type(command) is list:
                self._apply(*command)
            self.pending.answer_committed(self.applied, ANOTHER_ENTRY)
        if self.change is not None:
            self._answer_change()
        if self.applied - self.snapshot_index >= self.options.snapshot_every:
            self._compact()

    def _apply(self, client: str, sequence: int, operation: Any) -> None:
        if not self._is_repeated(client, sequence):
            result = self.machine.apply(operation)
            self.clients.record(client, sequence, result)
        self.pending.answer_applied((client, sequence))

    def _is_repeated(self, client: str, sequence: int) -> bool:
        return self.clients.covers(client, sequence)

    # ---- snapshots

    def _snapshot(self) -> Message:
        snapshot = {
            "type": "snapshot",
            "index": self.applied,
            "index_term": self.log.term(self.applied),
            "machine": self.machine.snapshot(),
            "clients": dict(self.clients),
        }
        members = self.members.at(self.applied)
        return {**snapshot, "members": dict(members.disks)} if members.named_at else snapshot

    def _restore(self, snapshot: Message) -> None:
        """Replace the state by that of a snapshot. Later entries stay if the log has the last entry of the snapshot."""
        index, term = snapshot["index"], snapshot["index_term"]
        self.applied = index
        self.machine.restore(snapshot["machine"])
        self.clients.restore(snapshot["clients"])
        keeps_rest = self.log.term(index) == term
        if keeps_rest:
            self.log.remove_up_to(index)
        else:
            self.log.reset(index, term)
        if self.members.begin_after(index, snapshot.get("members"), keeps_rest):
            self._count_members()

    def _compact(self) -> None:
        """Replace the journal by a snapshot, term and vote, and the entries that are not applied yet.

        In memory some older entries stay, for followers that lag.
        """
        records = [self._snapshot(), self._term_record()]
        if self.disk:
            records.insert(0, self._disk_record())
        rest = self.log.entries(self.applied + 1, self.log.last_index)
        if rest:
            records.append({"type": "entries", "first": self.applied + 1, "entries": rest})
        self.io.compact(records)
        self.snapshot_index = self.applied
        self.log.remove_up_to(max(self.log.last_removed, self.applied - self.options.snapshot_every))

    def _on_snapshot(self, sender: str, message: Message) -> None:
        index = message["index"]
        if index > self.applied:
            self.io.log(f"takes the snapshot of {sender} at entry {index}")
            self._restore(message)
            self._compact()
            self.pending.answer_committed_up_to(index, ANOTHER_ENTRY)
            self._answer_change()
        # Everything that is applied here is committed, and so the leader has it too.
        self._send(sender, {"type": "appended", "match": self.applied, "round": message["round"]})

    # ---- messages

    def _must_ignore(self, candidate: str) -> bool:
        """Whether this candidate would only disturb: it has left, and the members have a leader."""
        return candidate not in self.others and self._has_leader()

    def _send(self, peer: str, message: Message) -> None:
        message = {**message, "term": self.term}
        if self.disk:
            message["disk"] = self.disk
        self.io.send(peer, message)

    def on_message(self, sender: str, message: Message) -> None:
        kind, term = message["type"], message["term"]
        if term > self.term:
            if kind in ("prevote", "vote") and self._must_ignore(sender):
                return
            self._step_down(f"{sender} is in term {term}")
            self.leader = None
            self._enter_term(term, None)
        if kind in ("append", "heartbeat", "snapshot"):
            if term < self.term:
                self._send(sender, {"type": "alive", "round": 0})  # tells the old leader of this term
                return
            self._follow(sender)
        match kind:
            case "prevote":
                self._on_prevote(sender, message)
            case "prevoted":
                self._on_voted(sender, message, pre=True)
            case "vote":
                self._on_vote(sender, message)
            case "voted":
                self._on_voted(sender, message, pre=False)
            case "append":
                self._on_append(sender, message)
            case "heartbeat":
                self._on_heartbeat(sender, message)
            case "snapshot":
                self._on_snapshot(sender, message)
            case "appended" | "refused" | "alive":
                self._on_answer(sender, message)

    # ---- observations for the simulator's invariants

    def observe(self) -> Iterable[Observation]:
        """The state, now and then. All else is judged from outside: see `rashomon.harness.invariants.raft`."""
        if self.applied == self.observed_entry:
            return ()
        self.observed_entry = self.applied
        if not is_state_compared(self.applied):
            return ()
        digests = [self.machine.digest(), self.clients.digest()]
        return (Agreed(SAME_STATE, f"after entry {self.applied}", digests, "state-digest"),)
