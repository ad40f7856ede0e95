"""Multi-Paxos: the replicas agree on a log of requests, slot by slot, and every replica executes that log.

## The idea

All replicas start in the same state and execute the same operations in the same order, so their states stay equal. The
order is a log of numbered slots. Each slot holds a list of client requests, which Lamport calls a decree. The replicas
agree on each decree with the Paxos consensus algorithm. A decree is chosen once a majority has accepted it under the
same ballot. Any two majorities share a replica, which reports what it has accepted to later leaders. A chosen decree
therefore stays chosen.

## Ballots

A ballot is a pair `(round, replica number)`, so each ballot belongs to one replica and all ballots are totally ordered.
A replica writes its ballot to disk before sending it, and uses a higher round after a restart. No ballot is ever used
twice.

## Messages

The first five messages are those of Paxos. Slots and decrees are sent as lists of `[slot, decree]`.

| message | fields | meaning |
|---|---|---|
| `prepare` | ballot | a candidate requests promises and the accepted decrees |
| `promise` | ballot, applied, accepted | no lower ballot will be accepted; lists the decrees accepted after `applied` |
| `accept` | ballot, entries, commit | the leader proposes these decrees |
| `accepted` | ballot, slots | the sender has accepted the decrees and has them on disk |
| `commit` | ballot, commit | all slots up to `commit` are chosen |
| `nack` | ballot | the sender has promised this higher ballot |
| `heartbeat` | leading, applied, hears, ... | the sender's progress, its leader, and the peers that it hears |
| `fetch` | first | a request for the chosen decrees from this slot on |
| `decrees` | first, decrees | the response to `fetch` |
| `snapshot` | applied, machine, clients | the response to `fetch` if the decrees have been discarded |
| `ask_disk` | question | the leader requests the disk number of a joining replica |
| `has_disk` | question, disk | the response to `ask_disk` |

## Leader election

A replica becomes the leader when a majority has promised its ballot. The promises cover all slots, so a stable leader
needs only one round trip per decree (`accept`, `accepted`), and can have several slots in flight.

All replicas expect the same leader: the lowest-numbered replica that appears alive, is connected to a majority in both
directions, and is not far behind. Two competing candidates cost time but do not affect safety. Acceptors reject the
lower ballot with a `nack`, and the rejected replica steps down and retries after a random delay. A replica that
receives no messages from the leader does not try to take over if a majority of the replicas report that they still
follow that leader, and the leader has the lower replica number.

## Recovery by a new leader

A new leader has promises from a majority of the replicas. It first learns every decree that any of these replicas knows
to be chosen. In later slots, these replicas may have accepted decrees that are not known to be chosen. For each such
slot, the leader proposes the accepted decree with the highest ballot, because no other decree can have been chosen. It
fills the gaps between those slots with no-ops. New requests go into the following slots.

## Clients

Each replica stores the last request of each client and its result. This table is part of the replicated state, so a
request that enters the log twice is executed once and gets the same result both times.

A replica that is not the leader replies `fail`, unless it proposed the request while it was the leader. In that case it
waits until the slot is decided. It replies `ok` if the slot holds the request, and `fail` if it holds another decree,
because the request can then no longer be chosen. After `answer_seconds`, it replies that the outcome is unknown
(`info`). Reads go through the log like writes, so a leader that has been deposed without knowing it serves no stale
reads.

## Membership changes

The membership is stored in the log. A membership change is a decree that lists the members for all later slots. The
leader therefore cannot know which replicas form a majority for those slots until the change and all slots before it are
decided. After proposing a membership change, the leader proposes nothing more until the change is applied. It then
requests promises from the new members under a new ballot. A new leader that finds a pending membership change does the
same.

All replicas receive heartbeats and learn the chosen decrees, so a new replica catches up before it joins. Only members
promise and accept. A replica that has lost its disk has forgotten its promises, so it must not count as the member that
it used to be. Each new disk therefore gets a random number, and the log identifies members by name and disk number. The
leader asks a joining replica for its disk number instead of taking the number from a heartbeat. The heartbeat might
have been sent before the disk was lost, and adding a member with the old number would create a member that never votes.

## Durable state

An acceptor writes its promised ballot and every accepted decree to disk before it responds. The record of an accepted
decree also holds the number of the last slot that the replica has applied. If this number is out of date after a
restart, the replica learns from its peers which later slots were chosen. Every `snapshot_every` decrees, and after each
membership change, the journal is replaced by a snapshot and the decrees that are not applied yet.

## Guarantees and limits

Multi-Paxos is linearizable under any crashes, restarts, pauses, partitions, clock errors, and lost, duplicated, delayed
or reordered messages. It makes progress whenever a majority is running, connected and responsive for long enough. No
algorithm can guarantee more in a network with unbounded delays (Fischer, Lynch and Paterson). It does not tolerate
Byzantine replicas, or a replica that loses its disk and continues as the same member.

Sources: Lamport, "The Part-Time Parliament", 1998, and "Paxos Made Simple", 2001; Chandra, Griesemer and Redstone,
"Paxos Made Live", 2007. tests/node/test_multi_paxos.py runs these scenarios: a proposer crashes after prepare or after
accept, an acceptor crashes, and two proposers compete. The course covers this topic in
docs/course/multi-paxos-and-raft.md.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Collection, Iterable, Sequence
from dataclasses import dataclass
from typing import Any, NamedTuple

from pydantic import Field

from rashomon.node.machine import Machine
from rashomon.node.observations import Agreed, Observation, is_state_compared
from rashomon.node.option_types import Count, Seconds
from rashomon.node.protocol import Io, Message, Outcome, Record, Request, Status, replica_number
from rashomon.node.protocols.client_table import ClientTableProtocol
from rashomon.node.protocols.detector import Detector, DetectorOptions
from rashomon.node.protocols.member_change import PendingMemberChange
from rashomon.node.protocols.pending import PendingRequests
from rashomon.node.traits import ProtocolTraits

Ballot = tuple[int, int]
"""A Paxos ballot: the round number, followed by the number of the replica that owns the ballot."""
Command = list[Any]
"""A request in a decree, `[client, sequence, operation]`. A membership change has no client: `[None, 0, {"n1": 0}]`."""
Decree = list[Command]
"""The content of a slot: the requests to be executed, in order. An empty decree is a no-op."""
NumberedDecrees = list[tuple[int, Decree]]

NO_BALLOT: Ballot = (0, 0)
REQUESTS_PER_DECREE = 64
ENTRIES_PER_MESSAGE = 64
SLOTS_AHEAD_PER_WINDOW = 8
"""The number of slots by which an acceptor may lag, as a multiple of the option `window`. The acceptor ignores
proposals for later slots until it has caught up.
"""
QUEUE_LIMIT = 10_000
ANOTHER_DECREE = "another decree was chosen in its place"
_NOT_IN_TIME = "the newcomer has not caught up in time"

# The invariants.
PROMISE = "a promise never goes back"
OWNER = "a ballot belongs to one incarnation of one replica"
ONE_DECREE = "a slot holds one decree, which a majority has accepted under one ballot"
SAME_STATE = "replicas that have applied as much are equal"
SAME_CLIENTS = "replicas that have applied as much remember the same of their clients"


class MultiPaxosOptions(DetectorOptions):
    promise_depends_on = frozenset()

    retry_seconds: Seconds = Field(
        default=0.25,
        description="How long a replica waits for a response before it retransmits a message, in seconds. It also scales "
        "the random backoff between competing leaders.",
    )
    answer_seconds: Seconds = Field(
        default=10.0,
        description="The server-side request timeout, in seconds. If a request is not committed by then, the client is told "
        "that its outcome is unknown. The same limit applies to membership changes.",
    )
    snapshot_every: Count = Field(
        default=1_000,
        description="The number of applied slots after which a replica compacts its journal into a snapshot.",
    )
    window: int = Field(
        default=4,
        ge=1,
        le=1_000_000,
        description="The maximum number of slots that the leader has in flight (pipelining). Requests that arrive while the "
        "window is full are batched into later slots.",
    )


class AcceptedDecree(NamedTuple):
    ballot: Ballot
    decree: Decree


@dataclass
class Proposal:
    """A decree that this leader has proposed and that is not known to be chosen yet."""

    decree: Decree
    accepted_by: set[str]
    sent_at: float


@dataclass
class Candidacy:
    """The promises that this replica has received for its ballot."""

    promises: dict[str, Message]
    began: float
    sent_at: float


@dataclass
class PeerState:
    """The state that a peer reported in its latest heartbeat."""

    ballot: Ballot
    leading: bool
    leader: str | None
    fit: bool
    """Whether the peer is eligible to lead: it is a member, is connected to a majority, and is not far behind."""
    applied: int
    hears: list[str]
    disk: int


class MultiPaxos(ClientTableProtocol):
    """Multi-Paxos: a replicated log with a stable leader, snapshots and membership changes.

    The protocol is linearizable, and is available while a majority of the replicas is running and connected.
    """

    name = "multi-paxos"
    promises = (
        "Linearizable under crashes, restarts, pauses, partitions, and lost or delayed messages. Available while a "
        "majority is running and connected."
    )
    roles = ("leader", "candidate", "follower")
    leader_role = "leader"
    changes_members = True
    Options = MultiPaxosOptions
    invariants_class = "rashomon.harness.invariants.multi_paxos:MultiPaxosInvariants"
    background_messages = frozenset({"heartbeat"})
    traits = ProtocolTraits(
        trigger_messages=("prepare", "promise", "accept", "accepted", "commit", "fetch", "decrees", "heartbeat"),
        trigger_records=("promise", "accepted", "chosen"),
        cost_rank=60,
    )
    message_templates = {
        "prepare": "prepare ballot {ballot:pair}",
        "promise": (
            "promise ballot {ballot:pair}; applied up to slot {applied}; accepted after that: {accepted:slots}",
            "promise ballot {ballot:pair}",
        ),
        "nack": "nack: already promised ballot {ballot:pair}",
        "accept": "accept: {entries:slots} (ballot {ballot:pair})",
        "accepted": (
            "accepted: {slots:slots} (ballot {ballot:pair})",
            "accepted: slot {slot} is {decree:decree} (ballot {ballot:pair})",
        ),
        "commit": "commit: chosen up to slot {commit}",
        "chosen": "chosen: slot {slot} is {decree:decree}",
        "fetch": "fetch the chosen decrees, starting at slot {first}",
        "decrees": "decrees from slot {first} on: {decrees:decrees}",
        "snapshot": "snapshot up to slot {applied}",
        "ask_disk": "what is your disk number?",
        "has_disk": "my disk number is {disk}",
    }

    options: MultiPaxosOptions

    def __init__(self, io: Io, machine: Machine, options: MultiPaxosOptions) -> None:
        super().__init__(io, machine, options)
        self.members: dict[str, int] = dict.fromkeys(io.first_members, 0)
        """The members whose votes count for the next slot, each mapped to the number of its disk."""
        self.disk = 0
        """The number of this replica's disk. It is 0 for the original disks of the initial members, and random for
        later disks.
        """
        self.other_members = io.peers if len(self.members) == len(io.replicas) else self._find_other_members()
        self.quorum = _majority(self.members)
        self.number = replica_number(io.id)
        # The acceptor's state: durable.
        self.promised = NO_BALLOT
        self.accepted: dict[int, AcceptedDecree] = {}
        """The decree that this acceptor has accepted in each slot that is not applied yet."""
        # The learner's state: durable, except for the latest decrees, which can be learned again from other replicas.
        self.applied = 0
        self.chosen: dict[int, Decree] = {}
        """The decrees that are known to be chosen but cannot be applied yet because an earlier slot is missing, by slot."""
        self.snapshot_slot = 0
        """The last slot that the snapshot on disk contains."""
        self.log: dict[int, Decree] = {}
        """The recently applied decrees by slot, kept in memory so that lagging replicas can fetch them."""
        # The proposer's state: in memory only.
        self.ballot = NO_BALLOT
        """The ballot under which this replica leads, or under which it last tried to become the leader."""
        self.leading = False
        self.candidacy: Candidacy | None = None
        self.proposals: dict[int, Proposal] = {}
        self.next_slot = 1
        self.last_inherited = 0
        """The last slot that may have been decided before this replica became the leader."""
        self.queue: deque[Command] = deque()
        self.pending = PendingRequests(io, self.clients, self._leader)
        self.change = PendingMemberChange(io)
        self.disk_question = 0
        """A random id in the current `ask_disk` request, which distinguishes its response from responses to earlier
        requests.
        """
        self.newcomer_disk: int | None = None
        self.has_new_members = False
        """Whether the membership has changed since this replica last requested promises."""
        self.awaits_members = False
        """Whether a membership change is in flight. No later slot is proposed until the change is applied."""
        # The other replicas.
        self.detector = Detector(io, options)
        self.peer_states: dict[str, PeerState] = {}
        self.highest_ballot = NO_BALLOT
        self.expected_last_tick: str | None = None
        """The replica that was expected to be the leader at the previous timer tick."""
        self.rejections = 0
        """The number of consecutive times that this replica has stepped down for a higher ballot. It sets the backoff
        delay.
        """
        self.may_lead_after = 0.0
        self.fetched_at = -options.retry_seconds
        """The time at which this replica last sent a `fetch` request."""
        self.applied_last_tick = 0
        self.observed_slot = 0
        """The last applied slot at the time of the previous call to `observe`."""

    # ---- start, timers and status

    def recover(self, records: Sequence[Record]) -> None:
        known = 0
        chosen: dict[int, Decree] = {}
        for record in records:
            match record["type"]:
                case "snapshot":
                    self._restore(record)
                case "promise":
                    self.promised = max(self.promised, _ballot(record["ballot"]))
                case "accepted":
                    ballot = _ballot(record["ballot"])
                    self.promised = max(self.promised, ballot)
                    self.accepted[record["slot"]] = AcceptedDecree(ballot, record["decree"])
                    known = max(known, record["applied"])
                case "chosen":
                    chosen[record["slot"]] = record["decree"]
                case "disk":
                    self.disk = record["disk"]
        if not records and self.io.id not in self.members:
            self.disk = self.io.random.getrandbits(32) + 1
            self.io.append(self._disk_record())
        for slot in range(self.applied + 1, known + 1):
            if slot not in chosen:
                chosen[slot] = self.accepted[slot].decree
        self.chosen = {slot: decree for slot, decree in chosen.items() if slot > self.applied}
        self.snapshot_slot = self.applied
        self._apply_chosen()
        self.highest_ballot = self.promised
        self._heartbeat()
        self.io.set_timer("tick", self.options.heartbeat_seconds)
        self.io.set_timer("retry", self.options.retry_seconds)

    def on_timer(self, name: str) -> None:
        if name == "retry":
            self.io.set_timer("retry", self.options.retry_seconds)
            self._retry()
            return
        self.io.set_timer("tick", self.options.heartbeat_seconds)
        self.detector.tick()
        if self.leading and not self._is_connected():
            self._step_down("no majority is connected")
        self._consider_leading()
        self._heartbeat()
        self._fetch_if_behind()
        self.pending.expire(self.options.answer_seconds, "proposed, and not yet decided")
        self._follow_members()

    @property
    def role(self) -> str:
        if self.leading:
            return "leader"
        return "candidate" if self.candidacy else "follower"

    def status(self) -> Status:
        return {
            "role": self.role,
            "leader": self._leader(),
            "term": _ballot_name(self.promised),
            "log_index": max(self.accepted, default=self.applied),
            "commit_index": self.applied,
            "digest": self.machine.digest(),
            "members": [replica for replica in self.io.replicas if replica in self.members],
            "details": {
                "promised": list(self.promised),
                "ballot": list(self.ballot),
                "in_flight": len(self.proposals),
                "queued": len(self.queue),
                "waiting": len(self.pending),
                "chosen_ahead": len(self.chosen),
                "snapshot_index": self.snapshot_slot,
                "clients": len(self.clients),
                "alive": self.detector.alive(),
            },
        }

    # ---- clients

    def on_request(self, request: Request) -> None:
        if self._is_repeated(request.client, request.sequence):
            self.clients.reply_if_duplicate(self.io, request)
        elif request.id in self.pending:
            self.pending.add(request)
        elif not (self.leading or self.candidacy):
            self._reply_failure(request, "not the leader", leader=self._leader())
        elif len(self.queue) >= QUEUE_LIMIT:
            self._reply_failure(request, "too many requests are queued")
        else:
            self.pending.add(request)
            self.queue.append([request.client, request.sequence, request.operation])
            self._propose_queued()

    # ---- members

    @property
    def _is_member(self) -> bool:
        return self.members.get(self.io.id) == self.disk

    def on_change(self, request: Request) -> None:
        f, replica = request.operation["f"], request.operation["key"]
        peer = self.peer_states.get(replica)
        if not self.leading:
            self._reply_failure(request, "not the leader", leader=self._leader())
        elif f == "join" and replica != self.io.id and (peer is None or not self.detector.is_alive(replica)):
            self._reply_failure(request, f"{replica} can't join: {self.io.id} doesn't hear it")
        elif f == "join" and peer is not None and self.members.get(replica, peer.disk) != peer.disk:
            self._reply_failure(request, f"{replica} has lost its disk: it has to leave before it joins again")
        elif f == "leave" and (problem := self._problem_with_leaving(replica)):
            self._reply_failure(request, problem)
        elif self.change.begin(request, self.options.answer_seconds):
            if f == "join" and replica not in self.members:
                self.disk_question = self.io.random.getrandbits(32)
                self.newcomer_disk = None
                self._request_disk_number()
            self._follow_members()

    def _problem_with_leaving(self, replica: str) -> str | None:
        if self._is_connected({name for name in self.members if name != replica}):
            return None
        return f"{replica} can't leave: {self.io.id} hears no majority of the others"

    def _request_disk_number(self) -> None:
        if self.change.f == "join" and self.newcomer_disk is None and self.change.replica not in self.members:
            self.io.send(self.change.replica, {"type": "ask_disk", "question": self.disk_question})

    def _advance_change(self) -> None:
        """Propose the pending membership change once any joining replica has caught up, and reply when the change ends."""
        change = self.change
        if not change.replica:
            return
        if (change.f == "join") == (change.replica in self.members):
            if self._is_known_to_a_member(change):
                change.end(Outcome.ok(None))
            elif change.is_late:
                change.end(Outcome.info("the new members are chosen, and none of them has said that it knows"))
        elif change.is_late:
            change.end(Outcome.info("the new members are proposed") if change.index else Outcome.fail(_NOT_IN_TIME))
        elif self.leading and not change.index and not self.awaits_members and self._has_caught_up(change):
            # Check again, because a decree inherited from an earlier leader may have changed the membership in the
            # meantime.
            if change.f == "leave" and (problem := self._problem_with_leaving(change.replica)):
                change.end(Outcome.fail(problem))
                return
            disks = {name: disk for name, disk in self.members.items() if name != change.replica}
            if change.f == "join":
                disks[change.replica] = self.peer_states[change.replica].disk
            change.index, self.next_slot = self.next_slot, self.next_slot + 1
            self.awaits_members = True
            self._propose([(change.index, [[None, 0, disks]])])

    def _is_known_to_a_member(self, change: PendingMemberChange) -> bool:
        """Return whether a member of the new configuration has applied the change.

        A removed leader may be shut down as soon as its removal is confirmed, so it must not be the only replica that
        knows the change was chosen.
        """
        peers = (self.peer_states[peer] for peer in self.other_members if peer in self.peer_states)
        return self._is_member or any(peer.applied >= (change.index or self.applied) for peer in peers)

    def _has_caught_up(self, change: PendingMemberChange) -> bool:
        """Return whether a joining replica has nearly all slots on its current disk. Always true for a leaving replica."""
        newcomer = self.peer_states.get(change.replica)
        if change.f == "leave" or newcomer is None:
            return change.f == "leave"
        return newcomer.disk == self.newcomer_disk and newcomer.applied + self._slots_ahead() >= self.applied

    def _find_other_members(self) -> tuple[str, ...]:
        return tuple(peer for peer in self.io.peers if peer in self.members)

    def _set_members(self, members: dict[str, int]) -> None:
        if members != self.members:
            self.quorum += _majority(members) - _majority(self.members)
            self.members = members
            self.other_members = self._find_other_members()
            self.has_new_members = True

    def _follow_members(self) -> None:
        """Advance the pending membership change. If the members have changed, a leader or candidate requests new promises."""
        self._advance_change()
        if not self.has_new_members:
            return
        self.has_new_members = False
        if not (self.leading or self.candidacy):
            return
        if not self._is_member:
            self._step_down("it is no longer a member")
            self._heartbeat()
            return
        self.leading = False
        self.proposals.clear()
        self._start_election()

    # ---- proposer: phase 1

    def _consider_leading(self) -> None:
        expected = self._expected_leader()
        if self.candidacy:
            if expected != self.io.id:
                self._step_down(f"{expected or 'no replica'} is expected to lead")
            elif self.io.now() - self.candidacy.began > 2 * self.options.failure_timeout_seconds:
                self._step_down("timed out waiting for promises or missing decrees")
            return
        # Wait for a second tick, because a lower-numbered replica may be eligible without having announced it yet.
        steady = expected == self.expected_last_tick
        self.expected_last_tick = expected
        may_lead = expected == self.io.id and steady and not self.leading and self.io.now() >= self.may_lead_after
        if may_lead and not self._majority_is_led():
            self._start_election()

    def _start_election(self) -> None:
        self.ballot = self._new_ballot()
        self.io.log(f"starts an election with ballot {_ballot_name(self.ballot)}")
        self._promise(self.ballot)
        own = {"applied": self.applied, "accepted": self._accepted_as_json()}
        self.candidacy = Candidacy({self.io.id: own}, self.io.now(), self.io.now())
        for peer in self.other_members:
            self.io.send(peer, {"type": "prepare", "ballot": self.ballot})
        self._lead_if_promised()

    def _new_ballot(self) -> Ballot:
        """Return a ballot that is higher than any this replica has seen, and that no other replica or incarnation uses."""
        return max(self.highest_ballot, self.promised)[0] + 1, self.number

    def _on_promise(self, sender: str, message: Message) -> None:
        if self.candidacy and _ballot(message["ballot"]) == self.ballot and sender in self.members:
            self.candidacy.promises.setdefault(sender, message)
            self._lead_if_promised()

    def _lead_if_promised(self) -> None:
        """Become the leader once a majority has promised and this replica has every decree that they know to be chosen."""
        candidacy = self.candidacy
        if candidacy is None or len(candidacy.promises) < self.quorum or self.has_new_members:
            return
        most_advanced = max(candidacy.promises, key=lambda peer: candidacy.promises[peer]["applied"])
        if candidacy.promises[most_advanced]["applied"] > self.applied:
            self._fetch(most_advanced)
            return
        self.candidacy = None
        self.leading = True
        self.rejections = 0
        entries = self._decrees_to_propose(candidacy.promises.values())
        self.awaits_members = bool(entries) and _is_membership_change(entries[-1][1])
        self.last_inherited = self.applied + len(entries)
        self.next_slot = self.last_inherited + 1
        self.io.log(f"leads with ballot {_ballot_name(self.ballot)}; {len(entries)} slots to resolve")
        self._propose(entries)
        self._heartbeat()
        self._propose_queued()

    def _decrees_to_propose(self, promises: Iterable[Message]) -> NumberedDecrees:
        """Return the proposal for each slot that may already be decided: the decree with the highest ballot, or a no-op."""
        highest: dict[int, AcceptedDecree] = {}
        for promise in promises:
            for slot, ballot, decree in promise["accepted"]:
                accepted = AcceptedDecree(_ballot(ballot), decree)
                if slot not in highest or accepted.ballot > highest[slot].ballot:
                    highest[slot] = accepted
        decrees = {slot: accepted.decree for slot, accepted in highest.items()} | self.chosen
        last = max(decrees, default=self.applied)
        entries = [(slot, decrees.get(slot, [])) for slot in range(self.applied + 1, last + 1)]
        # Stop at the first membership change, because the slots after it are decided by different members.
        change = next(
            (number for number, (_, decree) in enumerate(entries) if _is_membership_change(decree)), len(entries)
        )
        return entries[: change + 1]

    # ---- proposer: phase 2

    def _propose_queued(self) -> bool:
        """Propose the queued requests, as far as the window allows. Returns whether anything was sent."""
        entries: NumberedDecrees = []
        while (
            self.leading
            and self.queue
            and not self.awaits_members
            and len(self.proposals) + len(entries) < self.options.window
        ):
            count = min(len(self.queue), REQUESTS_PER_DECREE)
            decree = [self.queue.popleft() for _ in range(count)]
            # Some of these requests may have been executed since they were queued. The client table prevents a second
            # execution.
            self.pending.record_index(self.next_slot, [(client, sequence) for client, sequence, _ in decree])
            entries.append((self.next_slot, decree))
            self.next_slot += 1
        self._propose(entries)
        return bool(entries)

    def _propose(self, entries: NumberedDecrees) -> None:
        if not entries:
            return
        for slot, decree in entries:
            self.proposals[slot] = Proposal(decree, {self.io.id}, self.io.now())
            self._accept(self.ballot, slot, decree)
        for peer in self.other_members:
            self._send_accept(peer, entries)
        self._decide_accepted(slot for slot, _ in entries)

    def _send_accept(self, peer: str, entries: NumberedDecrees) -> None:
        for first in range(0, len(entries), ENTRIES_PER_MESSAGE):
            part = entries[first : first + ENTRIES_PER_MESSAGE]
            message = {"type": "accept", "ballot": self.ballot, "entries": part, "commit": self.applied}
            self.io.send(peer, message)

    def _on_accepted(self, sender: str, message: Message) -> None:
        if not self.leading or _ballot(message["ballot"]) != self.ballot:
            return
        for slot in message["slots"]:
            if slot in self.proposals:
                self.proposals[slot].accepted_by.add(sender)
        self._decide_accepted(message["slots"])

    def _decide_accepted(self, slots: Iterable[int]) -> None:
        """Apply the decrees that a majority has accepted, and tell all replicas that they are chosen."""
        before = self.applied
        for slot in slots:
            proposal = self.proposals.get(slot)
            if proposal and len(proposal.accepted_by) >= self.quorum:
                del self.proposals[slot]
                if slot > self.applied:
                    self.chosen[slot] = proposal.decree
        self._apply_chosen()
        if self.applied == before:
            return
        if self._propose_queued():
            return  # the accept messages carry the commit index
        self._send_all({"type": "commit", "ballot": self.ballot, "commit": self.applied})

    def _retry(self) -> None:
        """Retransmit the requests that have no response yet, because the network may have lost them."""
        self._request_disk_number()
        long_ago = self.io.now() - self.options.retry_seconds
        if self.candidacy and self.candidacy.sent_at <= long_ago:
            self.candidacy.sent_at = self.io.now()
            for peer in self.other_members:
                if peer not in self.candidacy.promises:
                    self.io.send(peer, {"type": "prepare", "ballot": self.ballot})
            self._lead_if_promised()
        overdue = [slot for slot, proposal in self.proposals.items() if proposal.sent_at <= long_ago]
        for slot in overdue:
            self.proposals[slot].sent_at = self.io.now()
        for peer in self.other_members:
            missing = [slot for slot in overdue if peer not in self.proposals[slot].accepted_by]
            self._send_accept(peer, [(slot, self.proposals[slot].decree) for slot in missing])

    def _step_down(self, reason: str) -> None:
        """Stop leading. Requests that were not proposed yet fail; the others wait until their slots are decided."""
        self.io.log(f"steps down: {reason}")
        self.leading = False
        self.candidacy = None
        self.proposals.clear()
        for client, sequence, _ in self.queue:
            self.pending.fail((client, sequence), "not the leader")
        self.queue.clear()
        if self._is_member or self.change.replica != self.io.id:  # otherwise `_advance_change` confirms its removal
            self.change.end(
                Outcome.info("the new members are proposed") if self.change.index else Outcome.fail("not the leader")
            )

    def _yield_to(self, ballot: Ballot) -> None:
        """Step down if `ballot` is higher, and delay the next attempt to lead with randomized exponential backoff."""
        if (self.leading or self.candidacy) and ballot > self.ballot:
            delay = self.io.random.uniform(0.2, 1.0) * self.options.retry_seconds * 2**self.rejections
            self.rejections = min(self.rejections + 1, 4)
            self.may_lead_after = self.io.now() + delay
            self._step_down(f"ballot {_ballot_name(ballot)} is higher")

    # ---- acceptor

    def _promise(self, ballot: Ballot) -> None:
        """Durably promise not to take part in any ballot below `ballot`."""
        self.promised = ballot
        self.io.append({"type": "promise", "ballot": ballot})

    def _accept(self, ballot: Ballot, slot: int, decree: Decree) -> None:
        self.promised = ballot
        self.accepted[slot] = AcceptedDecree(ballot, decree)
        self.io.append({"type": "accepted", "ballot": ballot, "slot": slot, "decree": decree, "applied": self.applied})

    def _accepted_as_json(self) -> list[list[Any]]:
        return [[slot, *self.accepted[slot]] for slot in sorted(self.accepted)]

    def _on_prepare(self, sender: str, message: Message) -> None:
        ballot = _ballot(message["ballot"])
        if not self._is_member:
            return
        if ballot < self.promised:
            self.io.send(sender, {"type": "nack", "ballot": self.promised})
            return
        if ballot > self.promised:
            self._yield_to(ballot)
            self._promise(ballot)
        accepted = self._accepted_as_json()
        self.io.send(sender, {"type": "promise", "ballot": ballot, "applied": self.applied, "accepted": accepted})

    def _on_accept(self, sender: str, message: Message) -> None:
        ballot = _ballot(message["ballot"])
        if not self._is_member:
            return
        if ballot < self.promised:
            self.io.send(sender, {"type": "nack", "ballot": self.promised})
            return
        self._yield_to(ballot)
        slots = []
        horizon = self.applied + self._slots_ahead()
        for slot, decree in message["entries"]:
            if slot > horizon:
                continue
            # An applied slot is already chosen. Any proposal for it has the same decree, so it need not be written
            # again.
            if slot > self.applied and (slot not in self.accepted or self.accepted[slot].ballot < ballot):
                self._accept(ballot, slot, decree)
            slots.append(slot)
        if slots:
            self.io.send(sender, {"type": "accepted", "ballot": ballot, "slots": slots})
        self._on_commit(sender, message)

    def _slots_ahead(self) -> int:
        """Return the number of slots by which a replica may lag and still accept proposals or become the leader."""
        return SLOTS_AHEAD_PER_WINDOW * self.options.window

    # ---- learner

    def _on_commit(self, sender: str, message: Message) -> None:
        """Apply the slots up to `commit`.

        The sender knows that these slots are chosen, so any decree accepted in them under the sender's ballot is the
        chosen decree. Other decrees are fetched.
        """
        ballot = _ballot(message["ballot"])
        commit = message["commit"]
        for slot in range(self.applied + 1, commit + 1):
            if slot not in self.chosen:
                if slot not in self.accepted or self.accepted[slot].ballot != ballot:
                    break
                self.chosen[slot] = self.accepted[slot].decree
        self._apply_chosen()
        if self.applied < commit:
            self._fetch(sender)

    def _apply_chosen(self) -> None:
        """Apply the chosen decrees in the order of their slots, up to the first gap."""
        members = self.members
        while self.applied + 1 in self.chosen:
            self.applied += 1
            decree = self.chosen.pop(self.applied)
            self.accepted.pop(self.applied, None)
            self.log[self.applied] = decree
            for command in decree:
                self._apply(command)
            self.pending.reply_to_committed(self.applied, ANOTHER_DECREE)
        # Persist a membership change immediately. After a restart, too few of the old members may remain to report that
        # it was chosen.
        if self.members is not members or self.applied - self.snapshot_slot >= self.options.snapshot_every:
            self._compact()

    def _apply(self, command: Command) -> None:
        client, sequence, operation = command
        if client is None:
            self._set_members(operation)
            return
        self._apply_once(client, sequence, operation)
        self.pending.reply_to_applied((client, sequence))

    # ---- snapshots and catching up

    def _snapshot(self) -> Message:
        return {
            "type": "snapshot",
            "applied": self.applied,
            **self._machine_and_clients(),
            "members": self.members,
        }

    def _restore(self, snapshot: Message) -> None:
        self.applied = snapshot["applied"]
        self._restore_machine_and_clients(snapshot)
        self._set_members(snapshot["members"])
        for slots in (self.accepted, self.chosen):
            for slot in [slot for slot in slots if slot <= self.applied]:
                del slots[slot]
        self.log.clear()

    def _compact(self) -> None:
        """Replace the journal with a snapshot, the promised ballot, and the decrees that are not applied yet.

        Some applied decrees stay in memory, so that lagging replicas can fetch them.
        """
        records: list[Record] = [self._snapshot(), {"type": "promise", "ballot": self.promised}]
        if self.disk:
            records.append(self._disk_record())
        for slot, (ballot, decree) in sorted(self.accepted.items()):
            records.append(
                {"type": "accepted", "ballot": ballot, "slot": slot, "decree": decree, "applied": self.applied}
            )
        for slot, decree in sorted(self.chosen.items()):
            records.append({"type": "chosen", "slot": slot, "decree": decree})
        self.io.compact(records)
        self.snapshot_slot = self.applied
        for slot in [slot for slot in self.log if slot <= self.applied - self.options.snapshot_every]:
            del self.log[slot]

    def _disk_record(self) -> Record:
        return {"type": "disk", "disk": self.disk}

    def _fetch_if_behind(self) -> None:
        """Fetch the decrees that a peer has already applied, if this replica has made no progress since the last tick."""
        most_advanced = max(self._known_alive(), key=lambda peer: self.peer_states[peer].applied, default=None)
        if most_advanced and self.peer_states[most_advanced].applied > self.applied == self.applied_last_tick:
            self._fetch(most_advanced)
        self.applied_last_tick = self.applied

    def _fetch(self, peer: str) -> None:
        if self.io.now() - self.fetched_at >= self.options.retry_seconds:
            self.fetched_at = self.io.now()
            self.io.send(peer, {"type": "fetch", "first": self.applied + 1})

    def _on_fetch(self, sender: str, message: Message) -> None:
        first = message["first"]
        if first > self.applied:
            return
        if first not in self.log:
            self.io.send(sender, self._snapshot())
            return
        last = min(self.applied, first + ENTRIES_PER_MESSAGE - 1)
        decrees = [self.log[slot] for slot in range(first, last + 1)]
        message = {"type": "decrees", "first": first, "decrees": decrees, "applied": self.applied}
        self.io.send(sender, message)

    def _on_decrees(self, sender: str, message: Message) -> None:
        is_new = False
        for slot, decree in enumerate(message["decrees"], message["first"]):
            if slot > self.applied and slot not in self.chosen:
                is_new = True
                self.chosen[slot] = decree
                self.io.append({"type": "chosen", "slot": slot, "decree": decree})
        self._after_catching_up(sender, message, is_new)

    def _on_snapshot(self, sender: str, message: Message) -> None:
        is_new = message["applied"] > self.applied
        if is_new:
            self.io.log(f"installs the snapshot from {sender} at slot {message['applied']}")
            self._restore(message)
            self._compact()
            self.pending.reply_to_committed_up_to(self.applied, ANOTHER_DECREE)
        self._after_catching_up(sender, message, is_new)

    def _after_catching_up(self, sender: str, message: Message, is_new: bool) -> None:
        if self.leading and is_new:
            # Another leader has taken over. If this replica kept leading, followers would wrongly treat the decrees of
            # its ballot as chosen.
            self._step_down(f"{sender} has decrees that were chosen under another leader")
        self._apply_chosen()
        self.fetched_at = self.io.now() - self.options.retry_seconds
        if self.applied < message["applied"]:
            self._fetch(sender)
        self._lead_if_promised()

    # ---- heartbeats and leader selection

    def _heartbeat(self, only_to: str | None = None) -> None:
        message = {
            "type": "heartbeat",
            "ballot": self.ballot if self.leading else self.promised,
            "leading": self.leading,
            "leader": self._heard_leader(),
            "fit": self._is_eligible(),
            "applied": self.applied,
            "hears": self.detector.alive(),
        }
        if self.disk:
            message["disk"] = self.disk
        for peer in [only_to] if only_to else self.io.peers:
            self.io.send(peer, message)

    def _on_heartbeat(self, sender: str, message: Message) -> None:
        if sender not in self.peer_states and self.io.id not in message["hears"]:
            self._heartbeat(sender)  # this replica or the sender has just started, so respond immediately
        ballot = _ballot(message["ballot"])
        applied = message["applied"]
        self.peer_states[sender] = PeerState(
            ballot,
            message["leading"],
            message["leader"],
            message["fit"],
            applied,
            message["hears"],
            message.get("disk", 0),
        )
        if message["leading"]:
            self._on_commit(sender, {"ballot": ballot, "commit": applied})

    def _is_connected(self, members: Collection[str] | None = None) -> bool:
        """Return whether this replica and the peers with working links in both directions form a majority of the members."""
        members = self.members if members is None else members
        linked = [
            peer
            for peer in self._known_alive()
            if peer in members
            and self.io.id in (state := self.peer_states[peer]).hears
            and state.disk == self.members[peer]
        ]
        return len(linked) + (self.io.id in members) >= _majority(members)

    def _is_eligible(self) -> bool:
        """Return whether this replica is eligible to lead: it is a member, is connected to a majority, and is not far
        behind.
        """
        if not (self._is_member and self._is_connected()):
            return False
        newest = max([self.peer_states[peer].applied for peer in self._known_alive()], default=0)
        return self.applied + self._slots_ahead() >= newest

    def _known_alive(self) -> list[str]:
        return [peer for peer in self.detector.alive() if peer in self.peer_states]

    def _expected_leader(self) -> str | None:
        """Return the replica that should lead: the lowest-numbered live replica that is eligible."""
        fit = [peer for peer in self._known_alive() if self.peer_states[peer].fit]
        if self._is_eligible():
            fit.append(self.io.id)
        return min(fit, key=replica_number, default=None)

    def _heard_leader(self) -> str | None:
        """Return the leader if this replica is the leader or receives its heartbeats directly, otherwise None."""
        if self.leading:
            return self.io.id
        leaders = [peer for peer in self._known_alive() if self.peer_states[peer].leading]
        return max(leaders, key=lambda peer: self.peer_states[peer].ballot, default=None)

    def _leader(self) -> str | None:
        """Return the replica to redirect clients to.

        This is the leader that this replica or one of its peers hears. If no leader is known, it is the peer that is
        expected to lead next, or None if there is no such peer.
        """
        heard = self._heard_leader()
        if heard is not None:
            return heard
        reported = [self.peer_states[peer].leader for peer in self._known_alive()]
        known = next((leader for leader in reported if leader not in (None, self.io.id)), None)
        if known is not None:
            return known
        expected = self._expected_leader()
        return expected if expected != self.io.id else None

    def _majority_is_led(self) -> bool:
        """Return whether a majority follows a leader with a lower replica number, even if this replica cannot hear it."""
        leaders = [self.peer_states[peer].leader for peer in self._known_alive() if peer in self.members]
        for leader in leaders:
            if leader is None or replica_number(leader) >= self.number:
                continue
            followers = leaders.count(leader) + (0 if self.detector.is_alive(leader) else 1)
            if followers >= _majority(self.members):
                return True
        return False

    # ---- messages

    def on_message(self, sender: str, message: Message) -> None:
        self.detector.hear(sender)
        if "ballot" in message:
            self.highest_ballot = max(self.highest_ballot, _ballot(message["ballot"]))
        match message["type"]:
            case "prepare":
                self._on_prepare(sender, message)
            case "promise":
                self._on_promise(sender, message)
            case "accept":
                self._on_accept(sender, message)
            case "accepted":
                self._on_accepted(sender, message)
            case "commit":
                self._on_commit(sender, message)
            case "nack":
                self._yield_to(_ballot(message["ballot"]))
            case "heartbeat":
                self._on_heartbeat(sender, message)
            case "fetch":
                self._on_fetch(sender, message)
            case "decrees":
                self._on_decrees(sender, message)
            case "snapshot":
                self._on_snapshot(sender, message)
            case "ask_disk":
                self.io.send(sender, {"type": "has_disk", "question": message["question"], "disk": self.disk})
            case "has_disk" if message["question"] == self.disk_question:
                self.newcomer_disk = message["disk"]
        if self.has_new_members or self.change.replica:
            self._follow_members()

    # ---- observations for the simulator's invariants

    def observe(self) -> Iterable[Observation]:
        """Report state digests at some slots. `rashomon.harness.invariants.multi_paxos` checks everything else externally."""
        if self.applied == self.observed_slot:
            return ()
        self.observed_slot = self.applied
        if not is_state_compared(self.applied):
            return ()
        position = f"after slot {self.applied}"
        return (
            Agreed(SAME_STATE, position, self.machine.digest(), "state-digest"),
            Agreed(SAME_CLIENTS, position, self.clients.digest(), "clients-digest"),
        )


def _majority(members: Collection[str]) -> int:
    return len(members) // 2 + 1


def _is_membership_change(decree: Decree) -> bool:
    return bool(decree) and decree[0][0] is None


def _ballot(value: Any) -> Ballot:
    number, owner = value
    return number, owner


def _ballot_name(ballot: Ballot) -> str:
    return f"{ballot[0]}.{ballot[1]}"
