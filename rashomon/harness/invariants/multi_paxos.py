"""The invariants of Multi-Paxos (Lamport, "Paxos Made Simple", 2001), for each slot of the log.

- P1: an acceptor never takes part in a ballot below the one that it has promised, even after a restart.
- P2: a decree is proposed under a ballot only if no other decree can be chosen under a lower ballot, now or later. That
  is, some majority has promised the ballot. If any replica in that majority has accepted a decree under a lower ballot,
  the proposal repeats the decree with the highest such ballot.
- P3: a replica treats a decree as chosen only if a majority has accepted it under a single ballot.
- Durability: an acceptor's responses report exactly the promises and decrees that are on its disk.

The safety proof depends on P2. A faulty protocol violates P2 long before two replicas execute different decrees.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterable, Sequence
from dataclasses import dataclass, field
from typing import Any

from rashomon.harness.invariants.ballots import NO_BALLOT, Ballot, Vote, Votes, as_ballot, find_conflicting_ballot
from rashomon.harness.invariants.replicated_log import LogInvariants, describe
from rashomon.node.observations import Agreed
from rashomon.node.protocol import Message, Record
from rashomon.node.protocols.multi_paxos import (
    ONE_DECREE,
    OWNER,
    PROMISE,
    SAME_CLIENTS,
    SAME_STATE,
)

SAFE = "a decree is proposed only if no other can be chosen under a lower ballot"
ON_DISK = "what an acceptor tells is what it has on disk"

Decree = list[Any]
"""The requests in one slot, each `[client, sequence, operation]`."""


@dataclass
class Acceptor:
    """The state of a Multi-Paxos acceptor, as reconstructed from its journal."""

    promised: Ballot = NO_BALLOT
    accepted: dict[int, tuple[Ballot, Decree]] = field(default_factory=dict)
    applied: int = 0
    """The last slot that the acceptor's snapshot covers."""


class MultiPaxosInvariants(LogInvariants):
    messages = frozenset({"prepare", "promise", "accept", "accepted", "commit", "decrees", "snapshot"})
    catches_up = True
    broadcasts = frozenset({"prepare", "accept", "commit"})
    reads_in_log = True
    index_name = "slot"

    def setup(self) -> None:
        super().setup()
        self.acceptors = {replica: Acceptor() for replica in self.replicas}
        self.lost_promises = dict.fromkeys(self.replicas, NO_BALLOT)
        """The ballot that each replica had promised when it lost its disk.

        The replica can never break that promise, so it still counts. With a new disk, the replica is a different member
        and has no vote in the slots that the old membership decides.
        """
        self.votes: dict[int, Votes] = defaultdict(dict)
        """The acceptors that have accepted a decree, by slot and ballot."""
        self.chosen: dict[int, Decree] = {}
        self.decided = 0
        """The highest slot such that this slot and all earlier slots are chosen."""
        self.owners: dict[Ballot, tuple[str, int]] = {}
        """The replica that uses each ballot as leader or candidate, with the replica's incarnation number."""
        self.incarnations = dict.fromkeys(self.replicas, 0)
        self.proposed: dict[Ballot, set[int]] = defaultdict(set)
        """The slots whose proposal has already been checked, for each ballot."""
        self._first_members = frozenset(self.first_members)
        self.later_members: list[tuple[int, frozenset[str]]] = []
        """The chosen membership changes, as pairs of a slot and the members that decide the slots after it."""

    # ---- the journal

    def on_start(self, replica: str, records: Sequence[Record]) -> None:
        self.incarnations[replica] += 1
        self._read_journal(replica, records)

    def on_wipe(self, replica: str) -> None:
        self.lost_promises[replica] = max(self.lost_promises[replica], self.acceptors[replica].promised)

    def on_compact(self, replica: str, records: Sequence[Record]) -> None:
        before = self.acceptors[replica]
        after = self._read_journal(replica, records)
        if after.promised < before.promised:
            self.violated(
                PROMISE,
                f"{replica} forgot a promise when it compacted its journal.\n"
                f"Its promise went back from {ballot_name(before.promised)} to {ballot_name(after.promised)}.",
                replica,
            )
        known = {record["slot"] for record in records if record["type"] == "chosen"}
        for slot, (ballot, _) in before.accepted.items():
            if slot > after.applied and slot not in known and after.accepted.get(slot, (NO_BALLOT,))[0] < ballot:
                self.violated(
                    ON_DISK,
                    f"{replica} lost an accepted decree when it compacted its journal.\n"
                    f"It had accepted slot {slot} under {ballot_name(ballot)}, which the new journal lacks.",
                    replica,
                )
                return

    def _read_journal(self, replica: str, records: Sequence[Record]) -> Acceptor:
        acceptor = self.acceptors[replica] = Acceptor()
        for record in records:
            if record["type"] == "snapshot":
                acceptor.applied = record["applied"]
                self._check_snapshot(replica, record)
            elif record["type"] in ("promise", "accepted"):
                acceptor.promised = max(acceptor.promised, as_ballot(record["ballot"]))
            if record["type"] == "accepted":
                self._accept(replica, record)
        return acceptor

    def on_record(self, replica: str, record: Record) -> None:
        kind = record["type"]
        acceptor = self.acceptors[replica]
        if kind == "chosen":
            self._check_chosen(replica, record["slot"], record["decree"])
        if kind not in ("promise", "accepted"):
            return
        ballot = as_ballot(record["ballot"])
        if ballot < acceptor.promised:
            self.violated(
                PROMISE,
                f"{replica} broke its promise by taking part in a lower ballot.\n"
                f"It went back from {ballot_name(acceptor.promised)} to {ballot_name(ballot)}.",
                replica,
            )
        else:
            acceptor.promised = ballot
        if kind == "accepted":
            self._accept(replica, record)

    def _accept(self, replica: str, record: Record) -> None:
        ballot = as_ballot(record["ballot"])
        slot = record["slot"]
        decree = record["decree"]
        self.acceptors[replica].accepted[slot] = (ballot, decree)
        ballots = self.votes[slot]
        vote = ballots.get(ballot)
        if vote is None:
            vote = ballots[ballot] = Vote(decree, {replica})
        elif vote.value != decree:
            self._report_conflict(
                f"slot {slot} under {ballot_name(ballot)}", min(vote.voters), vote.value, replica, decree
            )
            return
        else:
            vote.voters.add(replica)
        members = self._members_at(slot)
        majority = len(members) // 2 + 1
        if len(vote.voters) >= majority and replica in members and len(vote.voters & members) == majority:
            if slot in self.chosen:
                self._check_chosen(replica, slot, decree)
                return
            self.chosen[slot] = decree
            while self.decided + 1 in self.chosen:
                self.decided += 1
                for client, sequence, operation in self.chosen[self.decided]:
                    if client is None:
                        self.later_members.append((self.decided, frozenset(operation)))
                    else:
                        self.execute(self.decided, client, sequence, operation)
                self.finish_index(self.decided)

    def _members_at(self, slot: int) -> frozenset[str]:
        """Return the members of the configuration that decides this slot."""
        for after, members in reversed(self.later_members):
            if after < slot:
                return members
        return self._first_members

    # ---- messages

    def on_message(self, replica: str, peer: str, kind: str, message: Message) -> None:
        match kind:
            case "accept":
                self._on_accept(replica, message)
            case "accepted":
                self._on_accepted(replica, message)
            case "commit":
                self._check_decided(replica, message["commit"])
            case "prepare":
                self._check_owner(replica, as_ballot(message["ballot"]))
            case "promise":
                self._on_promise(replica, message)
            case "snapshot":
                self._check_snapshot(replica, message)
            case "decrees":
                for slot, decree in enumerate(message["decrees"], message["first"]):
                    self._check_chosen(replica, slot, decree)

    def _check_snapshot(self, replica: str, snapshot: Message) -> None:
        if self._check_decided(replica, snapshot["applied"]):
            self.check_snapshot(replica, snapshot["applied"], snapshot["machine"], snapshot["clients"])

    def _on_promise(self, replica: str, message: Message) -> None:
        ballot = as_ballot(message["ballot"])
        acceptor = self.acceptors[replica]
        if acceptor.promised < ballot:
            self.violated(
                ON_DISK,
                f"{replica} sent a promise that was not on its disk.\n"
                f"It promised {ballot_name(ballot)}, but had only {ballot_name(acceptor.promised)} on disk.",
                replica,
            )
        self._check_decided(replica, message["applied"])
        reported = {slot: (as_ballot(accepted_ballot), decree) for slot, accepted_ballot, decree in message["accepted"]}
        for slot, accepted in acceptor.accepted.items():
            if slot > message["applied"] and reported.get(slot) != accepted:
                self.violated(
                    ON_DISK,
                    f"{replica} left an accepted decree out of its promise.\n"
                    f"It had accepted slot {slot} under {ballot_name(accepted[0])}, but did not report that when it "
                    f"promised {ballot_name(ballot)}.",
                    replica,
                )
                return

    def _check_owner(self, replica: str, ballot: Ballot) -> None:
        owner = (replica, self.incarnations[replica])
        first = self.owners.setdefault(ballot, owner)
        if first[0] != replica:
            self.violated(OWNER, f"{first[0]} and {replica} both used {ballot_name(ballot)}.", first[0], replica)
        elif first != owner:
            self.violated(OWNER, f"{replica} reused {ballot_name(ballot)} after a restart.", replica)

    def _on_accept(self, replica: str, message: Message) -> None:
        self._check_decided(replica, message["commit"])
        ballot = as_ballot(message["ballot"])
        if ballot not in self.proposed:
            self._check_owner(replica, ballot)
        checked_slots = self.proposed[ballot]
        for slot, decree in message["entries"]:
            if slot not in checked_slots:
                checked_slots.add(slot)
                self._check_proposal(replica, ballot, slot, decree, len(checked_slots) == 1)

    def _check_proposal(self, replica: str, ballot: Ballot, slot: int, decree: Decree, is_first: bool) -> None:
        """Check that no other decree can be chosen in the slot under a lower ballot (P2)."""
        ballots = self.votes[slot]
        own = ballots.get(ballot)
        if own is not None and own.value != decree:
            self._report_conflict(
                f"slot {slot} under {ballot_name(ballot)}", min(own.voters), own.value, replica, decree
            )
        has_no_conflict = len(ballots) <= (own is not None) or self.chosen.get(slot) == decree
        if has_no_conflict and not is_first:
            return
        members = self._members_at(slot)
        promised = {name: max(self.acceptors[name].promised, self.lost_promises[name]) for name in members}
        majority = len(members) // 2 + 1
        if is_first:
            voters = [name for name, promise in promised.items() if promise >= ballot]
            if len(voters) < majority:
                self.violated(
                    SAFE,
                    f"{replica} proposed a decree without promises from a majority.\n"
                    f"It proposed slot {slot} under {ballot_name(ballot)}.\n"
                    f"Replicas that had promised this ballot: {', '.join(sorted(voters)) or 'none'}.",
                    replica,
                )
                return
        if has_no_conflict:
            return
        rival = find_conflicting_ballot(ballots, ballot, decree, promised, majority)
        if rival is not None:
            self.violated(
                SAFE,
                f"{replica} proposed a decree for slot {slot} although a different decree may already be chosen.\n"
                f"{describe(ballots[rival].value, 'decree')} was accepted under {ballot_name(rival)}.\n"
                f"{replica} proposed {describe(decree, 'decree')} under {ballot_name(ballot)}.",
                replica,
                min(ballots[rival].voters),
            )

    def _on_accepted(self, replica: str, message: Message) -> None:
        ballot = as_ballot(message["ballot"])
        for slot in message["slots"]:
            vote = self.votes[slot].get(ballot)
            if (vote is None or replica not in vote.voters) and slot not in self.chosen:
                self.violated(
                    ON_DISK,
                    f"{replica} acknowledged a decree that was not on its disk.\n"
                    f"It reported that it had accepted slot {slot} under {ballot_name(ballot)}.",
                    replica,
                )

    # ---- chosen decrees

    def states_at(self, slot: int) -> Iterable[Agreed]:
        yield Agreed(SAME_STATE, f"after slot {slot}", self.state.digest(), "state-digest")
        yield Agreed(SAME_CLIENTS, f"after slot {slot}", self.clients.digest(), "clients-digest")

    def _check_chosen(self, replica: str, slot: int, decree: Decree) -> None:
        chosen = self.chosen.get(slot)
        if chosen is None:
            self._report_undecided(replica, slot)
        elif chosen != decree:
            voters = next((min(vote.voters) for vote in self.votes[slot].values() if vote.value == chosen), replica)
            self._report_conflict(f"slot {slot}", voters, chosen, replica, decree)

    def _check_decided(self, replica: str, last: int) -> bool:
        """Check that all slots up to `last` are chosen, and return whether they are."""
        if last > self.decided:
            self._report_undecided(replica, last)
        return last <= self.decided

    def _report_undecided(self, replica: str, last: int) -> None:
        slot = self.decided + 1
        majority = len(self._members_at(slot)) // 2 + 1
        votes = [f"{' and '.join(sorted(v.voters))} under {ballot_name(b)}" for b, v in self.votes[slot].items()]
        self.violated(
            ONE_DECREE,
            f"{replica} treated a slot as chosen before a majority had accepted it.\n"
            f"It treated all slots up to {last} as chosen.\n"
            f"Slot {slot} needs {majority} replicas that accept the same decree under one ballot.\n"
            f"It was accepted by {'; '.join(votes) or 'no replica'}.",
            replica,
        )

    def _report_conflict(
        self, where: str, first: str, first_decree: Decree, second: str, second_decree: Decree
    ) -> None:
        self.violated(
            ONE_DECREE,
            f"{first} and {second} had different decrees in {where}.\n"
            f"{first} had {describe(first_decree, 'decree')}.\n{second} had {describe(second_decree, 'decree')}.",
            first,
            second,
        )


def ballot_name(ballot: Ballot) -> str:
    return f"ballot {ballot[0]}.{ballot[1]}"
