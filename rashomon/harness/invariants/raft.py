"""The invariants of Raft (Ongaro and Ousterhout, "In search of an understandable consensus algorithm", 2014, figure 3).

- Votes: a replica votes once per term, even across restarts, and only for a log that is at least as up to date as its
  own.
- Election safety: a term has one leader, and a majority has its vote for that leader on disk.
- Log matching: two entries with the same index and term are equal, and so are the entries before them.
- Commitment: an entry is committed only if a majority stored it during the entry's own term, or if it precedes such an
  entry.
- Leader completeness: a new leader has every entry that was committed before its term.
- Durability: everything that a replica reports about its log is on its disk.
- Reads: a leader serves a read only after a majority has confirmed its term since the read arrived.

Majorities are counted in the latest configuration in the log of the leader or candidate. Membership changes follow
chapter 4 of Ongaro, "Consensus: bridging theory and practice" (2014), and his correction of 2015:

- A new configuration differs from the previous configuration by one replica. The previous configuration and an entry of
  the leader's own term must be committed first.
- A replica joins only after it has an entry of the leader's term. A replica that has lost its disk counts as a new
  replica.
- A removed replica starts an election only if a majority of the members that it knows would vote for it.
"""

from __future__ import annotations

import math
from collections.abc import Iterable, Sequence
from typing import Any

from rashomon.harness.invariants.replicated_log import SNAPSHOT, LogInvariants, describe
from rashomon.node.observations import Agreed
from rashomon.node.protocol import Message, Outcome, Record, Request
from rashomon.node.protocols.raft import MATCHING, NOTHING_LOST, ONE_ENTRY, ONE_LEADER, SAME_STATE, TERM

ONE_VOTE = "a replica has one vote in a term"
ELECTED = "a leader has the votes of a majority"
UP_TO_DATE = "a vote is given only to a log that is at least as up to date"
NO_READS_AFTER_ELECTION = "a replica answers no read after another one was elected"
CONFIRMED = "a read is answered only by a leader that a majority has just answered"
ON_DISK = "what a replica tells of its log is on its disk"
ONE_CHANGE = "members change one at a time, each time after a commit in the leader's own term"
CAUGHT_UP = "a replica becomes a member when it has caught up"
REMOVED_REPLICA = "a replica that has left disturbs no leader"
NEW_REPLICA = "a replica without its disk is a new one"

ROUNDING_SECONDS = 1e-6  # the tolerance for floating-point error when times are compared

Entry = list[Any]
"""A Raft log entry, `[term, payload]`. The payload is a client's request, `{"members": ...}`, or null for a no-op."""

Disks = dict[str, int]
"""A Raft configuration. Maps each member to the number of its disk, which changes when the replica is wiped."""

UNKNOWN_DISK = -1  # the disk number of a wiped replica until it records its new number


class RaftInvariants(LogInvariants):
    messages = frozenset({"prevoted", "vote", "voted", "append", "appended", "snapshot"})
    received_messages = frozenset({"alive", "appended", "refused"})
    catches_up = True
    broadcasts = frozenset({"vote", "append"})

    def setup(self) -> None:
        super().setup()
        self.journals = {replica: JournalState(replica) for replica in self.replicas}
        self.incarnations = dict.fromkeys(self.replicas, 0)
        self.last_wiped_incarnations = dict.fromkeys(self.replicas, 0)
        """For each replica, the number of the incarnation that ran last before its most recent disk loss, or 0 if it
        has never lost a disk.
        """
        self.lost_disks: set[str] = set()
        self.votes: dict[tuple[int, str], str] = {}
        """The candidate that each replica voted for, by term and voter."""
        self.supporters: dict[tuple[int, str], set[str]] = {}
        """The replicas that granted a pre-vote, by term and candidate."""
        self.candidates: dict[tuple[int, str], tuple[int, int]] = {}
        """The term and index of the last log entry that each candidate reported, by election term and candidate."""
        self.leaders: dict[int, tuple[str, int]] = {}
        """The leader of each term, with its incarnation number."""
        self.newest_term = 0
        """The highest term that had a leader."""
        self.last_led_terms = dict.fromkeys(self.replicas, 0)
        """The last term in which each replica was the leader."""
        self._reads: dict[int, tuple[int, float | None]] = {}
        """The highest term that had a leader when a read arrived, and that time on the serving replica's clock, by the
        token of the read request.
        """
        self.lease_seconds = 0.0
        """How long a leader may serve reads after a majority has responded, on its own clock. It is 0 for plain Raft."""
        self._responded_at: dict[tuple[str, int], dict[str, float]] = {}
        """When each follower sent the latest response that its leader has received, on the leader's clock. The keys are
        `(leader, term)` and then the follower.
        """
        self.entries: dict[tuple[int, int], tuple[Entry, int | None, str]] = {}
        """Each log entry, with the term of the preceding entry and the first replica that stored it, by index and term."""
        self.held: dict[int, dict[str, int]] = {}
        """For each term, the index of the last entry of that term that each replica stored while it was in the term."""
        self.members: dict[int, tuple[int, list[str]]] = {}
        """For each term, the index and the members of the latest configuration in the leader's log."""
        self.committed_members: dict[int, Disks] = {}
        """The committed configurations, by log index in increasing order. The initial configuration is not included."""
        self.committed: list[Entry] = [[0, None]]
        self.committed_in = {0: 0}
        """The index of the last entry that was committed during each term."""

    # ---- the journal

    def on_wipe(self, replica: str) -> None:
        self.lost_disks.add(self.journals[replica].owner)
        self.journals[replica] = JournalState(replica, UNKNOWN_DISK)
        self.last_wiped_incarnations[replica] = self.incarnations[replica]

    def on_start(self, replica: str, records: Sequence[Record]) -> None:
        self.incarnations[replica] += 1
        self.journals[replica] = JournalState(replica, self.journals[replica].disk)
        self._replay(replica, records)

    def on_compact(self, replica: str, records: Sequence[Record]) -> None:
        before = self.journals[replica]
        after = self.journals[replica] = JournalState(replica, before.disk)
        self._replay(replica, records)
        if after.term < before.term or (after.term == before.term and before.voted not in (None, after.voted)):
            invariant = TERM if after.term < before.term else ONE_VOTE
            self.violated(
                invariant,
                f"{replica} forgot its term or its vote when it compacted its journal.\n"
                f"It had term {before.term} and a vote for {before.voted or 'nobody'} on disk, which the new journal lacks.",
                replica,
            )
        index = before.log.last_index
        if after.log.last_index < index and before.log.last_term == after.log.last_term:
            self.violated(
                ON_DISK,
                f"{replica} lost log entries when it compacted its journal.\n"
                f"It had entry {index} on disk, but the new journal ends at entry {after.log.last_index}.",
                replica,
            )

    def on_record(self, replica: str, record: Record) -> None:
        journal = self.journals[replica]
        match record["type"]:
            case "entries":
                self._on_entries(replica, journal, record["first"], record["entries"])
            case "term":
                term, voted = record["term"], record["voted"]
                if term < journal.term:
                    self.violated(TERM, f"{replica} went back from term {journal.term} to term {term}.", replica)
                journal.term, journal.voted = term, voted
                if voted is not None:
                    first = self.votes.setdefault((term, journal.owner), voted)
                    if first != voted:
                        sentence = f"{replica} voted twice in term {term}.\nIt voted for {first}, and then for {voted}."
                        self.violated(ONE_VOTE, sentence, replica)
            case "snapshot":
                index, term = record["index"], record["index_term"]
                self._check_snapshot(replica, record)
                journal.log.begin_after(index, term, record.get("members"))
            case "disk":
                journal.use_disk(record["number"])
                if journal.owner in self.lost_disks:
                    self.violated(
                        NEW_REPLICA,
                        f"{replica} returned under its old identity after it had lost its disk.\n"
                        f"It reused the lost disk's ID, {journal.disk}, for the new disk.",
                        replica,
                    )

    def _on_entries(self, replica: str, journal: JournalState, first: int, entries: Sequence[Entry]) -> None:
        log = journal.log
        if first <= log.last_removed or first > log.last_index + 1:
            self.violated(
                ON_DISK,
                f"{replica} left a gap in its log.\nIt wrote entry {first} when its log ended at {log.last_index}.",
                replica,
            )
            return
        if first < len(self.committed) and log.last_index >= first:
            committed = self.committed[first]
            if log[first] == committed and entries and entries[0] != committed:
                sentence = f"{replica} overwrote a committed entry.\nEntry {first} was {describe(committed, 'entry')}."
                self.violated(ONE_ENTRY, sentence, replica)
        previous = log.term(first - 1)
        log.replace_from(first, entries)
        for index, entry in enumerate(entries, first):
            known = self.entries.get((index, entry[0]))
            if known is None:
                self.entries[index, entry[0]] = (entry, previous, replica)
                if isinstance(entry[1], dict):
                    self._check_change(replica, journal, index, entry)
            elif known[0] != entry:
                self.violated(
                    ONE_ENTRY,
                    f"{known[2]} and {replica} had different entries with the same index and term.\n"
                    f"{known[2]} had {describe(known[0], 'entry')} at index {index}.\n"
                    f"{replica} had {describe(entry, 'entry')}.",
                    known[2],
                    replica,
                )
            elif known[1] != previous and None not in (known[1], previous):
                self.violated(
                    MATCHING,
                    f"{known[2]} and {replica} had the same entry after different predecessors.\n"
                    f"On {known[2]}, entry {index} of term {entry[0]} follows an entry of term {known[1]}.\n"
                    f"On {replica}, it follows an entry of term {previous}.",
                    known[2],
                    replica,
                )
            previous = entry[0]
        term = journal.term
        if previous == term:
            self._commit(replica, journal, term, log.last_index)

    def _commit(self, replica: str, journal: JournalState, term: int, index: int) -> None:
        """Record that the replica has the log of `term` up to `index`, and commit the entries that a majority now has."""
        held = self.held.setdefault(term, {})
        owner = journal.owner
        if index <= held.get(owner, 0):
            return
        held[owner] = index
        if term not in self.members or journal.log.members:
            # Every log in this term is a prefix of the leader's log, so the configuration with the highest index is the
            # leader's.
            configured_at = max(journal.log.members, default=0)
            if configured_at >= self.members.get(term, (0,))[0]:
                self.members[term] = (configured_at, self._members_of(journal))
        members = self.members[term][1]
        # A sole member sends no message that would reveal its election.
        if len(members) == 1 and term not in self.leaders:
            self._on_leader(replica, term)
        last = sorted([held.get(member, 0) for member in members], reverse=True)[len(members) // 2]
        if last < len(self.committed):
            return
        holders = (
            other.log
            for other in (journal, *self.journals.values())
            if other.log.last_removed < len(self.committed) and other.log.term(last) == term
        )
        log = next(holders, None)
        if log is None:  # a faulty replica has lost the entry; replies that depend on it are checked later
            return
        for position in range(len(self.committed), last + 1):
            entry = log[position]
            self.committed.append(entry)
            if isinstance(entry[1], dict):
                self.committed_members[position] = entry[1]["members"]
            elif entry[1] is not None:
                client, sequence, operation = entry[1]
                self.execute(position, client, sequence, operation)
            self.finish_index(position)
        self.committed_in[term] = last

    # ---- members

    def _members_of(self, journal: JournalState) -> list[str]:
        """Return the members of the latest configuration in a replica's log."""
        if journal.log.members:
            return [name_with_disk(*member) for member in journal.log.members[max(journal.log.members)].items()]
        return [] if journal.disk else list(self.first_members)

    def _committed_members_at(self, index: int) -> Disks | None:
        """Return the latest committed configuration at or before `index`, or None if no membership change precedes it."""
        return self.committed_members.get(
            max((position for position in self.committed_members if position <= index), default=0)
        )

    def _check_change(self, leader: str, journal: JournalState, index: int, entry: Entry) -> None:
        """Check a membership change at the time when the leader appends it to its log."""
        term = entry[0]
        earlier = [position for position in journal.log.members if position < index]
        last = journal.log.members[max(earlier)] if earlier else dict.fromkeys(self.first_members, 0)
        members = entry[1]["members"]
        started = f"{leader} started a membership change"
        if earlier and max(earlier) >= len(self.committed):
            self.violated(
                ONE_CHANGE,
                f"{started} before the previous change was committed.\n"
                f"The previous change is entry {max(earlier)}, and the new change is entry {index}.",
                leader,
            )
        elif term not in self.committed_in:
            self.violated(
                ONE_CHANGE,
                f"{started} before it had committed an entry of its term.\nThe change is entry {index} in term {term}.",
                leader,
            )
        elif len(set(members.items()) ^ set(last.items())) > 1:
            self.violated(
                ONE_CHANGE,
                f"{started} that affects more than one replica.\n"
                f"Entry {index} changes the members from {' '.join(last)} to {' '.join(members)}.",
                leader,
            )
        for newcomer in members.keys() - last.keys():
            theirs = self.journals[newcomer]
            if theirs.disk == members[newcomer] and theirs.log.last_term < term:
                self.violated(
                    CAUGHT_UP,
                    f"{leader} added {newcomer} as a member before {newcomer} had caught up.\n"
                    f"The change is entry {index}, but the log of {newcomer} ended at entry {theirs.log.last_index}.",
                    leader,
                    newcomer,
                )

    def _check_candidate(self, replica: str, journal: JournalState, term: int) -> None:
        """Check that a removed replica starts an election only with pre-votes from a majority of the members it knows."""
        owner = journal.owner
        known = self._members_of(journal)
        members = self._committed_members_at(len(self.committed)) or dict.fromkeys(self.first_members, 0)
        if members.get(replica) == journal.disk:
            return
        supporters = {owner, *self.supporters.get((term, replica), ())}
        if 2 * len(supporters.intersection(known)) <= len(known):
            self.violated(
                REMOVED_REPLICA,
                f"{replica} is not a member, but started an election without pre-votes from a majority.\n"
                f"Replicas that granted it a pre-vote for term {term}: {', '.join(sorted(supporters - {owner})) or 'none'}.",
                replica,
            )

    # ---- messages

    def on_message(self, replica: str, peer: str, kind: str, message: Message) -> None:
        journal = self.journals[replica]
        term = message["term"]
        match kind:
            case "append":
                if message["commit"] >= len(self.committed):
                    self._report_uncommitted(replica, message["commit"])
                if self.leaders.get(term) != (replica, self.incarnations[replica]):
                    self._on_leader(replica, term)
            case "appended":
                self._on_appended(replica, journal, term, message["match"])
            case "prevoted" if message["granted"]:
                self.supporters.setdefault((message["stands"], peer), set()).add(journal.owner)
            case "voted" if message["granted"]:
                self._on_vote(replica, peer, journal, term)
            case "vote":
                reported = (message["last_term"], message["last_index"])
                self.candidates[term, replica] = reported
                if reported != (journal.log.last_term, journal.log.last_index):
                    self._report_log(replica, f"its log ends at entry {reported[1]} of term {reported[0]}")
                self._check_candidate(replica, journal, term)
            case "snapshot":
                self._check_snapshot(replica, message)

    def _check_snapshot(self, replica: str, snapshot: Message) -> None:
        index, term = snapshot["index"], snapshot["index_term"]
        if index >= len(self.committed):
            self._report_uncommitted(replica, index)
        elif self.committed[index][0] != term:
            self._report_log(replica, f"entry {index} has term {term}")
        elif (listed := snapshot.get("members")) != (committed := self._committed_members_at(index)):
            in_snapshot, in_log = (" ".join(members or ["nobody"]) for members in (listed, committed))
            self.violated(
                SNAPSHOT,
                f"{replica} had a snapshot with the wrong members.\n"
                f"The snapshot after entry {index} lists {in_snapshot}, but the log lists {in_log}.",
                replica,
            )
        else:
            self.check_snapshot(replica, index, snapshot["machine"], snapshot["clients"])

    def _on_vote(self, replica: str, candidate: str, journal: JournalState, term: int) -> None:
        if self.votes.get((term, journal.owner)) != candidate:
            sentence = f"{replica} sent a vote that was not on its disk.\nIt voted for {candidate} in term {term}."
            self.violated(ONE_VOTE, sentence, replica)
        reported = self.candidates.get((term, candidate))
        own = (journal.log.last_term, journal.log.last_index)
        if reported is not None and journal.term == term and reported < own:
            self.violated(
                UP_TO_DATE,
                f"{replica} voted for {candidate} in term {term} although its own log was more up to date.\n"
                f"The log of {candidate} ended at entry {reported[1]} of term {reported[0]}.\n"
                f"The log of {replica} ended at entry {own[1]} of term {own[0]}.",
                replica,
                candidate,
            )

    def _on_leader(self, replica: str, term: int) -> None:
        """Check a replica that acts as the leader of a term for the first time."""
        leader = (replica, self.incarnations[replica])
        first = self.leaders.setdefault(term, leader)
        if first != leader:
            if first[0] == replica:
                sentence = f"{replica} led term {term} both before and after a restart."
            else:
                sentence = f"{first[0]} and {replica} were both leaders in term {term}."
            self.violated(ONE_LEADER, sentence, *dict.fromkeys((first[0], replica)))
            return
        self.newest_term = max(self.newest_term, term)
        self.last_led_terms[replica] = term
        members = self._members_of(self.journals[replica])
        voters = [member for member in members if self.votes.get((term, member)) == replica]
        if 2 * len(voters) <= len(members):
            self.violated(
                ELECTED,
                f"{replica} became the leader of term {term} without votes from a majority.\n"
                f"Replicas with a vote for it on disk: {', '.join(voters) or 'none'}.",
                replica,
            )
        log = self.journals[replica].log
        earlier, index = max((entry for entry in self.committed_in.items() if entry[0] < term), default=(0, 0))
        if index > log.last_removed and log.term(index) != self.committed[index][0]:
            self.violated(
                NOTHING_LOST,
                f"{replica} became the leader of term {term} although it lacked a committed entry.\n"
                f"The missing entry {index} was committed in term {earlier}: {describe(self.committed[index], 'entry')}.",
                replica,
            )

    def _on_appended(self, replica: str, journal: JournalState, term: int, match: int) -> None:
        """Check a follower's claim that its log matches the leader's log up to index `match`."""
        own = journal.log
        if match > own.last_index:
            self._report_log(replica, f"it has entry {match}")
            return
        leader = self.leaders.get(term)
        if leader is None or match <= own.last_removed or leader[1] <= self.last_wiped_incarnations[leader[0]]:
            return
        theirs = self.journals[leader[0]]
        if theirs.term == term and match > theirs.log.last_removed and own.term(match) != theirs.log.term(match):
            self.violated(
                MATCHING,
                f"{replica} wrongly reported that its log matches the log of {leader[0]} in term {term}.\n"
                f"Entry {match} has term {own.term(match)} on {replica}, and term {theirs.log.term(match) or 'none'} on "
                f"{leader[0]}.",
                replica,
                leader[0],
            )

    def states_at(self, index: int) -> Iterable[Agreed]:
        state = [self.state.digest(), self.clients.digest()]
        yield Agreed(SAME_STATE, f"after entry {index}", state, "state-digest")

    # ---- reads

    def on_request(self, replica: str, request: Request) -> None:
        super().on_request(replica, request)
        if self.machine.is_query(request.operation):
            self._reads[request.token] = self.newest_term, self.clocks.read(replica) if self.clocks.read else None

    def on_receive(self, replica: str, sender: str, message: Message, sent_at: float) -> None:
        if message["round"]:  # a response without a round only informs an old leader of a later term
            response_times = self._responded_at.setdefault((replica, message["term"]), {})
            if "disk" in message:
                sender = name_with_disk(sender, message["disk"])
            response_times[sender] = max(sent_at, response_times.get(sender, sent_at))

    def on_reply(self, replica: str, request: Request, outcome: Outcome, position: int | None) -> None:
        super().on_reply(replica, request, outcome, position)
        newest, arrived_at = self._reads.pop(request.token, (0, None))
        if arrived_at is not None and outcome.type == "ok":
            self.check_confirmed(replica, request, arrived_at)
        if outcome.type == "ok" and newest > self.last_led_terms[replica] and self.trusts_reads():
            self.violated(
                NO_READS_AFTER_ELECTION,
                f"{replica} served a read after another replica had been elected.\n"
                f"{self.leaders[newest][0]} was the leader of term {newest} before the read of {request.client} arrived.",
                self.leaders[newest][0],
                replica,
            )

    def check_confirmed(self, replica: str, request: Request, arrived_at: float) -> None:
        """Check that a majority has responded to the leader since the read arrived, or within the leader's lease."""
        responded_at = self.majority_responded_at(replica)
        if responded_at < min(arrived_at, self.clocks.acted_at - self.lease_seconds) - ROUNDING_SECONDS:
            last = f"{self.clocks.acted_at - responded_at:.3f} s earlier" if responded_at > -math.inf else "never"
            self.violated(
                CONFIRMED,
                f"{replica} served a read without confirming that it was still the leader.\n"
                f"No majority had responded since the read of {request.client} arrived.\n"
                f"Last response from a majority, on the clock of {replica}: {last}.",
                replica,
            )

    def majority_responded_at(self, leader: str) -> float:
        """Return the latest time since which a majority has responded to the leader in its term, on the leader's clock."""
        term = self.last_led_terms[leader]
        response_times = self._responded_at.get((leader, term), {})
        members = self.members[term][1] if term in self.members else self._members_of(self.journals[leader])
        owner = self.journals[leader].owner
        times = [math.inf if member == owner else response_times.get(member, -math.inf) for member in members]
        return sorted(times, reverse=True)[len(members) // 2]

    def trusts_reads(self) -> bool:
        return not self.clocks.are_faulty

    def _report_log(self, replica: str, claim: str) -> None:
        log = self.journals[replica].log
        self.violated(
            ON_DISK,
            f"{replica} misreported the log on its disk.\nIt claimed that {claim}.\n"
            f"The log on its disk ended at entry {log.last_index} of term {log.last_term}.",
            replica,
        )

    def _report_uncommitted(self, replica: str, index: int) -> None:
        self.violated(
            ONE_ENTRY,
            f"{replica} treated an uncommitted entry as committed.\n"
            f"It treated entry {index} as committed, but the last committed entry was {len(self.committed) - 1}.\n"
            "An entry is committed when a majority has stored it, or a later entry, during that entry's own term.",
            replica,
        )


class JournalLog:
    """A Raft log whose indexes start at 1. Entries up to `last_removed` have been replaced by a snapshot."""

    def __init__(self) -> None:
        self.last_removed = self.last_index = 0
        self._removed_term = 0
        """The term of the last entry that a snapshot has replaced, or 0 if there is no snapshot."""
        self._entries: dict[int, Entry] = {}
        self.members: dict[int, Disks] = {}
        """The configurations in the log and its snapshot, by index in increasing order. The last configuration is in
        effect.
        """

    @property
    def last_term(self) -> int:
        return self._entries[self.last_index][0] if self._entries else self._removed_term

    def term(self, index: int) -> int | None:
        """Return the term of the entry at `index`, or None if the log does not contain that entry."""
        if index == self.last_removed:
            return self._removed_term
        entry = self._entries.get(index)
        return None if entry is None else entry[0]

    def __getitem__(self, index: int) -> Entry:
        return self._entries[index]

    def replace_from(self, first: int, entries: Sequence[Entry]) -> None:
        """Replace all entries from index `first` on. `first` must not exceed `last_index + 1`."""
        for index in range(first, self.last_index + 1):
            del self._entries[index]
        self._entries.update(enumerate(entries, first))
        self.last_index = first + len(entries) - 1
        if self.members:
            self.members = {index: disks for index, disks in self.members.items() if index < first}
        for index, entry in enumerate(entries, first):
            if type(entry[1]) is dict:
                self.members[index] = entry[1]["members"]

    def begin_after(self, index: int, term: int, members: Disks | None = None) -> None:
        """Install a snapshot that ends with the entry at `index` in `term`, and remove the entries that it covers.

        If the log does not contain that entry, the later entries are removed too. `members` is the snapshot's
        configuration, or None if the initial configuration is still in effect.
        """
        keeps_rest = self.term(index) == term
        self._entries = {
            position: entry for position, entry in self._entries.items() if keeps_rest and position > index
        }
        self.last_removed, self._removed_term = index, term
        self.last_index = max(self._entries, default=self.last_removed)
        later = {position: disks for position, disks in self.members.items() if keeps_rest and position > index}
        self.members = later if members is None else {index: members, **later}


def name_with_disk(replica: str, disk: int) -> str:
    """Return the replica's name, followed by its disk number if the replica has lost an earlier disk.

    A replica with a new disk counts as a different replica, because it has forgotten its votes and its log.
    """
    return f"{replica} with disk {disk}" if disk else replica


class JournalState:
    """The term, vote and log of a Raft replica, as reconstructed from its journal."""

    def __init__(self, replica: str, disk: int = 0) -> None:
        self.replica = replica
        self.term = 0
        self.voted: str | None = None
        self.use_disk(disk)
        self.log = JournalLog()

    def use_disk(self, number: int) -> None:
        self.disk, self.owner = number, name_with_disk(self.replica, number)
