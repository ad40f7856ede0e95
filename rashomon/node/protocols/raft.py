"""Raft: the replicas elect a leader, and all of them replicate the leader's log.

## The idea

All replicas start in the same state and execute the same operations in the same order, so their states stay equal. Like
Multi-Paxos, Raft uses majorities to agree on that order. Unlike Multi-Paxos, entries flow only from the leader to the
followers, and a replica whose log might lack a committed entry cannot be elected. A new leader therefore has nothing to
fetch before it starts, and a log never has gaps.

## Terms and votes

Time is divided into numbered terms, each with at most one leader. A replica that learns of a higher term enters it
immediately, and steps down if it was a leader or candidate. A replica votes once per term, for the first candidate
whose log is at least as up to date as its own. This means that the candidate's last entry has a higher term, or has the
same term and at least the same index. A candidate with a majority of the votes becomes the leader. A replica writes its
term and vote to disk before it responds. If it forgot its vote in a restart, it could help to elect two leaders in one
term.

## Log replication

An entry holds a request and the term of the leader that created it. With each batch of entries, the leader sends the
index and term of the preceding entry. A follower that lacks this entry rejects the batch, and the leader retries from
an earlier index until the logs match. From there on, the follower replaces any conflicting entries with the leader's
entries. Two logs that have an entry with the same index and term are therefore equal up to that entry (log matching).
If a batch contains no conflict, the follower keeps all its later entries, because a delayed message must not remove
entries that a newer message delivered.

## Committing entries

An entry of the leader's own term is committed once a majority has it on disk. Every later leader needs a vote from that
majority, and therefore has the entry. An entry of an *earlier* term is not committed just because a majority has it. A
candidate that lacks this old entry could still win an election and overwrite it, if the candidate's last entry has a
higher term than the old entry. The old entry becomes committed only when the leader commits an entry of its own term.
To make this happen quickly, a new leader starts its term with a no-op entry.

## Elections and pre-vote

A follower whose election timeout expires first runs a pre-vote, in which it asks the others whether they *would* vote
for it. The timeout is chosen at random for each election, between one and two times `election_seconds`, so that two
replicas rarely become candidates together. A replica that has heard from a leader within `election_seconds` denies the
pre-vote. A pre-vote is not binding and writes nothing to disk. The follower enters a new term and requests real votes
only if a majority grants the pre-vote.

Without pre-vote, a partitioned replica would keep increasing its term, and would depose a healthy leader when it
returned. A replica that can send messages but cannot hear the leader would do so repeatedly. Pre-vote has a drawback:
followers that still hear a leader never elect a new leader, even if their responses do not reach it. A leader therefore
resigns if no majority has responded to it for `election_seconds`.

## Messages

Every message also carries the sender's `term`.

| message | fields | meaning |
|---|---|---|
| `prevote` | stands, last_index, last_term | a pre-vote request for the term `stands` |
| `prevoted` | stands, granted | the response to `prevote` |
| `vote` | last_index, last_term | a vote request (RequestVote) |
| `voted` | granted | the response to `vote` |
| `append` | prev, prev_term, entries, commit, round | append these entries after entry `prev` (AppendEntries) |
| `appended` | match, round | the sender's log on disk matches the leader's log up to `match` |
| `refused` | prev, hint, round | the sender lacks entry `prev`; retry from `hint` |
| `heartbeat` | commit, round | the sender is the leader; entries up to `commit` may be applied |
| `alive` | round | the response to `heartbeat` |
| `snapshot` | index, index_term, machine, clients, round | the state, if the entries have been discarded (InstallSnapshot) |

## Membership changes

Majorities are counted among the members. A configuration entry in the log lists the members, and each replica uses the
latest such entry in its log, whether or not it is committed. Before the first such entry, all replicas except the
spares are members. Snapshots include the configuration.

The membership changes by one replica at a time. Any majority of the old configuration then overlaps any majority of the
new configuration, so two leaders cannot both commit while replicas disagree about the configuration. A leader starts a
change only after the previous change is committed. It also waits until an entry of its own term is committed. Without
this wait, an earlier leader's uncommitted change could compete with the new change. The two configurations could then
differ by two replicas, and their majorities might not overlap.

- To add a replica (`join`), the leader first sends it the log or a snapshot, without counting it in majorities.
  Catching up proceeds in rounds. When a round takes less than `election_seconds`, the leader appends the new
  configuration. This keeps majorities from waiting for a replica with an empty log.
- To remove a replica (`leave`), the leader appends the new configuration immediately. A leader that removes itself
  keeps leading, without counting itself, until that entry is committed. It then steps down, and the others elect a new
  leader. A removed replica keeps receiving the log until it knows of its removal.

The leader replies `ok` when the configuration entry is committed. It replies `fail` and changes nothing if another
change is in progress, if it cannot reach a majority of the new configuration, or if a joining replica does not catch up
within `answer_seconds`.

A removed replica cannot disrupt the cluster, even if it never learns of its removal. It gets no majority in the
pre-vote, so it never enters a new term. In addition, replicas that hear a leader ignore vote requests from non-members.

A replica that has lost its disk has forgotten its votes and entries, so it counts as a new replica with an old name. It
gives its disk a random number and includes that number in every message. Configurations identify members by name and
disk number. The new replica's responses therefore do not count as responses of the old member with the same name, and
it votes only for candidates that know its new disk number. The old member must be removed from the configuration before
the new replica can join.

## Reads

Reads do not go through the log. When a read arrives, the leader records its commit index (ReadIndex). If the no-op
entry that began its term is not committed yet, it records the index of that entry instead. It then confirms its
leadership with a round of heartbeats, which concurrent reads share. It serves the read from its state when a majority
has responded and the recorded index is applied. A leader that has been deposed without knowing it gets no such
majority, so it serves no stale reads. This does not depend on clocks.

## Clients

Each replica stores the last request of each client and its result. This table is part of the replicated state, so a
request that enters the log twice is executed once and gets the same result both times.

A replica that is not the leader replies `fail` and names the leader. A leader that is deposed with a request in its log
waits until that index is committed. It replies `ok` if the index holds the request, and `fail` if it holds another
entry, because the request can then no longer be committed. After `answer_seconds`, it replies that the outcome is
unknown (`info`).

## Durable state

A replica writes its term, vote and log to disk before any message mentions them. The commit index is not stored,
because the next leader determines it again. Every `snapshot_every` entries, the journal is replaced by a snapshot and
the entries after it. The last `snapshot_every` entries before the snapshot stay in memory, so that they can be sent to
lagging followers. A follower that lags further gets the snapshot.

## Guarantees and limits

Raft is linearizable under any crashes, restarts, pauses, partitions, clock errors, and lost, duplicated, delayed or
reordered messages. It makes progress whenever a majority is running, connected and responsive for long enough, so 2f +
1 replicas tolerate f failures. A replica that loses its disk counts as failed until it has been removed and added
again. Raft does not tolerate Byzantine replicas.

Sources: Ongaro and Ousterhout, "In search of an understandable consensus algorithm", 2014; Ongaro, "Consensus: bridging
theory and practice", 2014, for membership changes (chapter 4), pre-vote (9.6), reads (6.4) and leader resignation
(6.2); Ongaro, "Bug in single-server membership changes", on the raft-dev mailing list, 2015, for the rule that a leader
first commits an entry of its own term.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Iterable, Sequence
from dataclasses import dataclass
from typing import Any, NamedTuple, Self

from pydantic import Field, model_validator

from rashomon.node.machine import Machine
from rashomon.node.observations import Agreed, Observation, is_state_compared
from rashomon.node.option_types import Count, Seconds
from rashomon.node.protocol import Io, Message, ProtocolOptions, Record, Request, Status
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
"""A leader rejects new requests while it has this many uncommitted entries or this many unanswered reads."""


class RaftOptions(ProtocolOptions):
    promise_depends_on = frozenset()

    heartbeat_seconds: Seconds = Field(
        default=0.1, description="The interval at which the leader sends heartbeats, in seconds."
    )
    election_seconds: Seconds = Field(
        default=0.6,
        description="The minimum election timeout, in seconds, which determines the failover time. A follower that hears no "
        "leader starts an election after a random time between this value and twice this value. A leader "
        "resigns if no majority has responded for this long. Must be larger than `heartbeat_seconds`.",
    )
    retry_seconds: Seconds = Field(
        default=0.25,
        description="How long the leader waits for a follower to acknowledge log entries before it retransmits them, in "
        "seconds.",
    )
    answer_seconds: Seconds = Field(
        default=10.0,
        description="The server-side request timeout, in seconds. If a request is not committed by then, the client is told "
        "that its outcome is unknown. The same limit applies to membership changes.",
    )
    snapshot_every: Count = Field(
        default=1_000,
        description="The number of applied log entries after which a replica compacts its journal into a snapshot.",
    )
    batch: int = Field(
        default=256,
        ge=1,
        le=1_000_000,
        description="The maximum number of log entries that the leader sends in one message.",
    )
    window: int = Field(
        default=4,
        ge=1,
        le=1_000_000,
        description="The maximum number of unacknowledged batches in flight to one follower (pipelining). Entries that "
        "arrive while the window is full go into later batches.",
    )

    @model_validator(mode="after")
    def _check_election_length(self) -> Self:
        if self.election_seconds <= self.heartbeat_seconds:
            raise ValueError(
                "election_seconds must be larger than heartbeat_seconds, or followers time out between heartbeats"
            )
        return self


@dataclass
class Candidacy:
    """The votes that this replica has collected for `term`. If `pre` is true, they are pre-votes."""

    term: int
    pre: bool
    votes: set[str]


class PendingRead(NamedTuple):
    """A read that waits until a majority has confirmed heartbeat round `round` and the log is applied up to `entry`."""

    round: int
    entry: int
    request: Request


class Raft(ChangesMembers):
    """Raft consensus with pre-vote, ReadIndex reads, snapshots and single-server membership changes.

    The protocol is linearizable, and is available while a majority of the replicas is running and connected.
    """

    name = "raft"
    promises = (
        "Linearizable under crashes, restarts, pauses, partitions, and lost or delayed messages. Available while a "
        "majority is running and connected."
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
            "append: {entries:entries}, after entry {prev} of term {prev_term}; committed up to {commit}, in term {term}"
        ),
        "appended": "appended: my log matches yours up to entry {match}, in term {term}",
        "refused": "refused: no matching entry {prev}, in term {term}",
        "snapshot": "snapshot up to entry {index}, in term {term}",
        "entries": "from entry {first} on: {entries:entries}",
        "term": "is in term {term}, {voted:vote}",
        "disk": "starts with an empty disk",
    }

    options: RaftOptions

    def __init__(self, io: Io, machine: Machine, options: RaftOptions) -> None:
        super().__init__(io, machine, options)
        # Durable.
        self.term = 0
        self.voted: str | None = None
        """The candidate that this replica has voted for in the current term, if any."""
        self.log = RaftLog()
        # Entries are applied as soon as they are known to be committed, so `applied` is also the commit index.
        self.applied = 0
        self.snapshot_index = 0
        """The last entry that the snapshot on disk contains."""
        # In memory only.
        self.candidacy: Candidacy | None = None
        self.timeout_began = io.now()
        """The start of the current election timeout. A leader's message, a granted vote or a new election resets it."""
        self.election_timeout = self._random_election_timeout()
        self.heard_leader_at: float | None = None
        self.pending = PendingRequests(io, self.clients, lambda: self.leader)
        # Used by the leader only.
        self.noop_index = 0
        """The index of the no-op entry with which this leader started its term."""
        self.round = 0
        """The number of the last round of heartbeats that this leader has sent."""
        self.reads: deque[PendingRead] = deque()
        self.observed_entry = 0
        """The last applied index at the time of the previous call to `observe`."""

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
                self._check_change_progress()
        elif self.change is not None:
            self._check_change_progress()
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
        is_query = self._is_query(request)
        if not is_query and self.clients.reply_if_duplicate(self.io, request):
            return
        if request.id in self.pending:
            self.pending.add(request)
        elif not self.leading:
            self._reply_failure(request, f"not the {self.leader_role}", leader=self.leader)
        elif max(self.log.last_index - self.applied, len(self.reads)) >= UNDECIDED_LIMIT:
            self._reply_failure(request, "too many requests are not decided yet")
        elif is_query:
            self._read(request)
        else:
            self._append_request(request)

    def _append_request(self, request: Request) -> None:
        """Append a request to the log, and send it to the followers."""
        index = self.log.last_index + 1
        self.pending.add(request)
        self.pending.record_index(index, [request.id])
        self._write(index, [[self.term, [request.client, request.sequence, request.operation]]])
        self._replicate()

    # ---- reads

    def _read(self, request: Request) -> None:
        """Queue a read. It is served from the local state once a majority has confirmed that this replica was still the
        leader after the read arrived.
        """
        is_idle = self.round == self._confirmed_round()
        self.reads.append(PendingRead(self.round + 1, self._read_index(), request))
        if is_idle:
            self._begin_round()
        self._serve_reads()

    def _read_index(self) -> int:
        """Return the index that must be applied before a read that arrives now can be served.

        Until a new leader has committed its no-op, it does not know how many entries earlier leaders committed.
        """
        return max(self.applied, self.noop_index)

    def _confirmed_round(self) -> int:
        """Return the last round of heartbeats that a majority has responded to. This replica counts toward the majority
        if it is a member.
        """
        rounds = [progress.round for progress in self.voters]
        if self.is_member:
            rounds.append(self.round)
        return sorted(rounds, reverse=True)[self.quorum - 1]

    def _begin_round(self) -> None:
        """Send a round of heartbeats with the commit index. Each response confirms that this replica is still the leader."""
        self.round += 1
        for peer, progress in self.progress.items():
            # A follower must not apply entries that may differ from the leader's.
            commit = min(self.applied, progress.match_index)
            self._send(peer, {"type": "heartbeat", "commit": commit, "round": self.round})

    def _serve_reads(self) -> None:
        if not self.reads:
            return
        confirmed = self._confirmed_round()
        while self.reads and self.reads[0].round <= confirmed and self.reads[0].entry <= self.applied:
            request = self.reads.popleft().request
            self._reply_from_machine(request)
        if self.reads and self.round == confirmed < self.reads[-1].round:
            self._begin_round()

    # ---- elections

    def _random_election_timeout(self) -> float:
        return self.io.random.uniform(1.0, 2.0) * self.options.election_seconds

    def _check_election_timeout(self) -> None:
        """Start an election if the timeout has expired.

        The timer is not reset for every message. If it expires too early, it is set again for the remaining time.
        """
        remaining = self.timeout_began + self.election_timeout - self.io.now()
        if self.leading:
            remaining = self.election_timeout
        elif remaining <= 0:
            remaining = self.election_timeout = self._random_election_timeout()
            if self._may_stand():
                self._start_pre_vote()
            else:
                self.leader = None
        self.io.set_timer("election", remaining)

    def _start_pre_vote(self) -> None:
        self.leader = None
        self.timeout_began = self.io.now()
        self._request_votes(self.term + 1, {"type": "prevote", "stands": self.term + 1, **self._last_entry()})

    def _start_election(self) -> None:
        self._enter_term(self.term + 1, self.io.id)
        self.io.log(f"starts an election in term {self.term}")
        self._request_votes(self.term, {"type": "vote", **self._last_entry()})

    def _request_votes(self, term: int, request: Message) -> None:
        """Send a vote or pre-vote request to all other members."""
        self.candidacy = Candidacy(term, request["type"] == "prevote", {self.io.id} if self.is_member else set())
        for peer in self.others:
            disk = self.members.disks[peer]
            self._send(peer, {**request, "to_disk": disk} if disk else request)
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
        """Return whether a log that ends with this entry is at least as up to date as this replica's log."""
        return (last_term, last_index) >= (self.log.last_term, self.log.last_index)

    def _on_prevote(self, sender: str, message: Message) -> None:
        up_to_date = self._is_up_to_date(message["last_index"], message["last_term"])
        granted = (
            message["stands"] > self.term
            and up_to_date
            and not self._has_leader()
            and self._is_addressed_to_this_disk(message)
        )
        self._send(sender, {"type": "prevoted", "stands": message["stands"], "granted": granted})

    def _has_leader(self) -> bool:
        """Return whether this replica is the leader or has heard from a leader within the minimum election timeout."""
        return self.leading or (
            self.heard_leader_at is not None and self.io.now() - self.heard_leader_at < self.options.election_seconds
        )

    def _is_addressed_to_this_disk(self, request: Message) -> bool:
        """Return whether a vote request is meant for this replica's current disk, and not for a disk that it has lost."""
        return bool(request.get("to_disk", 0) == self.disk)

    def _on_vote(self, sender: str, message: Message) -> None:
        up_to_date = self._is_up_to_date(message["last_index"], message["last_term"])
        granted = (
            message["term"] == self.term
            and self.voted in (None, sender)
            and up_to_date
            and self._is_addressed_to_this_disk(message)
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
        responding = sum(progress.heard_at >= since for progress in self.voters)
        if responding + self.is_member < self.quorum:
            self._step_down("no majority is responding")

    def _resign_after_seconds(self) -> float:
        """Return how long a leader stays in office without responses from a majority."""
        return self.options.election_seconds

    def _step_down(self, reason: str) -> None:
        """Stop being a leader or candidate. Clients whose requests are already in the log keep waiting for the outcome."""
        if self.leading:
            self.io.log(f"stops leading in term {self.term}: {reason}")
            self.leader = None
            self.timeout_began = self.io.now()
        self.candidacy = None
        self.progress.clear()
        if self.change is not None and self.change.index is None:
            self._give_up_change(f"not the {self.leader_role} any more")
        for read in self.reads:
            self._reply_failure(read.request, f"not the {self.leader_role} any more", leader=self.leader)
        self.reads.clear()

    # ---- the leader's side of the log

    def _write(self, first: int, entries: Sequence[Entry]) -> None:
        self.log.replace_from(first, entries)
        if first <= self.members.index or [entry for entry in entries if type(entry[1]) is dict]:
            self.members.replace_from(first, entries)
            self._count_members()
        self.io.append({"type": "entries", "first": first, "entries": entries})

    def _replicate(self) -> None:
        """Send all followers the entries that they lack, and commit the entries that a majority already has."""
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
        """Retransmit unacknowledged entries, because the network may have lost them."""
        long_ago = self.io.now() - self.options.retry_seconds
        for peer, progress in self.progress.items():
            if progress.in_flight and progress.sent_at <= long_ago and not progress.has_lost_disk:
                progress.next_index = max(progress.in_flight[0].first, progress.match_index + 1)
                progress.in_flight.clear()
                self._replicate_to(peer)

    def _on_response(self, sender: str, message: Message) -> None:
        """Handle any response from a follower. Every response also confirms this replica's leadership."""
        if not self.leading or message["term"] < self.term:
            return
        progress = self.progress.get(sender)
        if progress is None:  # the sender has been removed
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
        self._serve_reads()

    def _on_appended(self, sender: str, progress: Progress, match: int) -> None:
        progress.is_matched = True
        progress.match_index = max(progress.match_index, match)
        progress.next_index = max(progress.next_index, progress.match_index + 1)
        while progress.in_flight and progress.in_flight[0].last <= progress.match_index:
            progress.in_flight.popleft()
        self._commit()
        self._replicate_to(sender)

    def _commit(self) -> None:
        """Commit and apply the entries that a majority has, provided that the last of them is from the leader's own term."""
        matches = [progress.match_index for progress in self.voters]
        if self.is_member:
            matches.append(self.log.last_index)
        index = sorted(matches, reverse=True)[self.quorum - 1]
        if index > self.applied and self._may_commit(index):
            self._apply_to(index)

    def _may_commit(self, index: int) -> bool:
        """Return whether an entry that a majority has may be committed, which requires it to be from the current term."""
        return self.log.term(index) == self.term

    # ---- the follower's side of the log

    def _follow(self, leader: str) -> None:
        """Recognize `leader` as the leader of the current term, and reset the election timeout."""
        if self.leader != leader:
            self.io.log(f"follows {leader} in term {self.term}")
        self.leader = leader
        self.candidacy = None
        self.timeout_began = self.heard_leader_at = self.io.now()

    def _on_append(self, sender: str, message: Message) -> None:
        prev, entries = message["prev"], message["entries"]
        if not self._matches(prev, message["prev_term"]):
            response = {"type": "refused", "prev": prev, "hint": self._next_try(prev), "round": message["round"]}
            self._send(sender, response)
            return
        self._merge_entries(prev + 1, entries)
        match = prev + len(entries)
        self._send(sender, {"type": "appended", "match": match, "round": message["round"]})
        self._apply_to(min(message["commit"], match))

    def _matches(self, index: int, term: int) -> bool:
        """Return whether this replica's log matches the leader's log up to this entry. Committed entries always match."""
        return index <= self.applied or self.log.term(index) == term

    def _next_try(self, prev: int) -> int:
        """Return the index from which the leader should retry after this follower has rejected a batch that follows
        entry `prev`.

        If the log ends before `prev`, this is the index after its last entry. Otherwise it is the first uncommitted
        entry that has the same term as the conflicting entry at `prev`.
        """
        if prev > self.log.last_index:
            return self.log.last_index + 1
        return max(self.applied + 1, self.log.first_of_its_term(prev))

    def _merge_entries(self, first: int, entries: Sequence[Entry]) -> None:
        """Write the leader's entries to the log, starting at the first entry that is missing or conflicts. If the log
        already has all of them, it is left unchanged.
        """
        for offset, (term, _) in enumerate(entries):
            index = first + offset
            if index > self.applied and self.log.term(index) != term:
                self._write(index, entries[offset:])
                return

    def _on_heartbeat(self, sender: str, message: Message) -> None:
        self._send(sender, {"type": "alive", "round": message["round"]})
        self._apply_to(min(message["commit"], self.log.last_index))  # the log can be shorter only after a lost disk

    # ---- the state

    def _apply_to(self, index: int) -> None:
        """Apply the log up to an index that is committed."""
        while self.applied < index:
            self.applied += 1
            command = self.log[self.applied][1]
            if type(command) is list:
                self._apply(*command)
            self.pending.reply_to_committed(self.applied, ANOTHER_ENTRY)
        if self.change is not None:
            self._reply_to_change()
        if self.applied - self.snapshot_index >= self.options.snapshot_every:
            self._compact()

    def _apply(self, client: str, sequence: int, operation: Any) -> None:
        self._apply_once(client, sequence, operation)
        self.pending.reply_to_applied((client, sequence))

    # ---- snapshots

    def _snapshot(self) -> Message:
        snapshot = {
            "type": "snapshot",
            "index": self.applied,
            "index_term": self.log.term(self.applied),
            **self._machine_and_clients(),
        }
        members = self.members.at(self.applied)
        return {**snapshot, "members": dict(members.disks)} if members.named_at else snapshot

    def _restore(self, snapshot: Message) -> None:
        """Install a snapshot. Entries after the snapshot are kept only if the log contains the snapshot's last entry."""
        index, term = snapshot["index"], snapshot["index_term"]
        self.applied = index
        self._restore_machine_and_clients(snapshot)
        keeps_rest = self.log.term(index) == term
        if keeps_rest:
            self.log.remove_up_to(index)
        else:
            self.log.reset(index, term)
        if self.members.begin_after(index, snapshot.get("members"), keeps_rest):
            self._count_members()

    def _compact(self) -> None:
        """Replace the journal with a snapshot, the term and vote, and the entries that are not applied yet.

        Some applied entries stay in memory, so that they can be sent to lagging followers.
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
            self.io.log(f"installs the snapshot from {sender} at entry {index}")
            self._restore(message)
            self._compact()
            self.pending.reply_to_committed_up_to(index, ANOTHER_ENTRY)
            self._reply_to_change()
        # Every entry that this replica has applied is committed, so the leader has it too.
        self._send(sender, {"type": "appended", "match": self.applied, "round": message["round"]})

    # ---- messages

    def _must_ignore(self, candidate: str) -> bool:
        """Return whether to ignore a candidate because it is not a member and the cluster already has a leader."""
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
                self._send(sender, {"type": "alive", "round": 0})  # informs the old leader of the current term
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
                self._on_response(sender, message)

    # ---- observations for the simulator's invariants

    def observe(self) -> Iterable[Observation]:
        """Report state digests at some indexes. `rashomon.harness.invariants.raft` checks everything else externally."""
        if self.applied == self.observed_entry:
            return ()
        self.observed_entry = self.applied
        if not is_state_compared(self.applied):
            return ()
        digests = [self.machine.digest(), self.clients.digest()]
        return (Agreed(SAME_STATE, f"after entry {self.applied}", digests, "state-digest"),)
