"""The invariants of single-decree Paxos, checked for each key. The central invariant, P2c, is explained in `ballots.py`."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Sequence
from typing import Any

from rashomon.harness.invariants.ballots import NO_BALLOT, Ballot, Vote, Votes, as_ballot, find_conflicting_ballot
from rashomon.harness.invariants.invariants import Invariants
from rashomon.harness.invariants.replicated_log import describe
from rashomon.node.protocol import Message, Record
from rashomon.node.protocols.paxos import NEVER_BACK, ONE_VALUE

SAFE = "a value is proposed only if no other can be chosen under a lower number"
ON_DISK = "what an acceptor tells is what it has on disk"


class PaxosInvariants(Invariants):
    messages = frozenset({"prepare-ok", "accept", "accept-ok", "decide"})
    broadcasts = frozenset({"accept", "decide"})

    def setup(self) -> None:
        self.promised: dict[str, dict[str, Ballot]] = {}
        """The highest proposal number in each replica's journal, by key and replica."""
        self.accepted: dict[tuple[str, str], Ballot] = {}
        """The proposal number of the value that each replica last accepted, by key and replica."""
        self.votes: dict[str, Votes] = {}
        self.chosen: dict[str, Any] = {}

    def on_start(self, replica: str, records: Sequence[Record]) -> None:
        for record in records:
            if record["type"] in ("promise", "accepted"):
                self._store(replica, record)

    def on_compact(self, replica: str, records: Sequence[Record]) -> None:
        kept: dict[str, Ballot] = defaultdict(lambda: NO_BALLOT)
        for record in records:
            if record["type"] in ("promise", "accepted"):
                kept[record["key"]] = max(kept[record["key"]], as_ballot(record["n"]))
        for key, promised in self.promised.items():
            before = promised.get(replica, NO_BALLOT)
            after = kept[key]
            if key not in self.chosen and after < before:
                self.violated(
                    NEVER_BACK,
                    f"{replica} forgot a promise for {key} when it compacted its journal.\n"
                    f"Its promise went back from {describe_number(before)} to {describe_number(after)}.",
                    replica,
                )
                return

    def on_record(self, replica: str, record: Record) -> None:
        kind = record["type"]
        if kind == "decided":
            self._check_chosen(replica, record["key"], record["v"])
        elif kind in ("promise", "accepted"):
            key = record["key"]
            number = as_ballot(record["n"])
            if number < (promised := self.promised.get(key, {}).get(replica, NO_BALLOT)):
                self.violated(
                    NEVER_BACK,
                    f"{replica} broke its promise for {key} by taking part in a lower-numbered proposal.\n"
                    f"It went back from {describe_number(promised)} to {describe_number(number)}.",
                    replica,
                )
            self._store(replica, record)

    def _store(self, replica: str, record: Record) -> None:
        """Record a promise or an accepted value that the replica has on disk."""
        key = record["key"]
        number = as_ballot(record["n"])
        promised = self.promised.setdefault(key, {})
        promised[replica] = max(number, promised.get(replica, NO_BALLOT))
        if record["type"] == "promise":
            return
        value = record["v"]
        self.accepted[key, replica] = number
        vote = self.votes.setdefault(key, {}).setdefault(number, Vote(value, set()))
        if vote.value != value:
            self._report_conflict(
                f"{key} under {describe_number(number)}", min(vote.voters), vote.value, replica, value
            )
            return
        vote.voters.add(replica)
        if len(vote.voters) >= self.majority and self.chosen.setdefault(key, value) != value:
            self._report_conflict(key, "A majority", self.chosen[key], "Another majority", value)

    def on_message(self, replica: str, peer: str, kind: str, message: Message) -> None:
        key = message["key"]
        if kind == "decide":
            self._check_chosen(replica, key, message["v"])
            return
        number = as_ballot(message["n"])
        if kind == "accept":
            self._check_proposal(replica, key, number, message["v"])
        elif kind == "accept-ok":
            vote = self.votes.get(key, {}).get(number)
            if vote is None or replica not in vote.voters:
                self.violated(
                    ON_DISK,
                    f"{replica} acknowledged a proposal that was not on its disk.\n"
                    f"It reported that it had accepted {describe_number(number)} for {key}.",
                    replica,
                )
        elif self.promised.get(key, {}).get(replica, NO_BALLOT) < number:
            self.violated(
                ON_DISK,
                f"{replica} sent a promise that was not on its disk.\nIt promised {describe_number(number)} for {key}.",
                replica,
            )
        elif (reported := as_ballot(message["n_a"])) != (accepted := self.accepted.get((key, replica), NO_BALLOT)):
            self.violated(
                ON_DISK,
                f"{replica} misreported the last proposal that it had accepted for {key}.\n"
                f"It reported {describe_number(reported)}, but had {describe_number(accepted)} on disk.",
                replica,
            )

    def _check_proposal(self, replica: str, key: str, number: Ballot, value: Any) -> None:
        votes = self.votes.get(key, {})
        promised = self.promised.get(key, {})
        promisers = [voter for voter, promise in promised.items() if promise >= number]
        if len(promisers) < self.majority:
            self.violated(
                SAFE,
                f"{replica} proposed a value for {key} without promises from a majority.\n"
                f"Replicas that had promised {describe_number(number)}: {', '.join(promisers) or 'none'}.",
                replica,
            )
        elif self.chosen.get(key) != value:
            rival = find_conflicting_ballot(votes, number, value, promised, self.majority)
            if rival is not None:
                self.violated(
                    SAFE,
                    f"{replica} proposed a value for {key} although a different value may already be chosen.\n"
                    f"{describe(votes[rival].value, 'request')} was accepted under {describe_number(rival)}.\n"
                    f"{replica} proposed {describe(value, 'request')} under {describe_number(number)}.",
                    replica,
                )

    def _check_chosen(self, replica: str, key: str, value: Any) -> None:
        if key not in self.chosen:
            self.violated(
                ONE_VALUE,
                f"{replica} treated a value for {key} as chosen before a majority had accepted it.\n"
                f"No majority had accepted {describe(value, 'request')} under a single proposal number.",
                replica,
            )
        elif self.chosen[key] != value:
            self._report_conflict(key, "A majority", self.chosen[key], replica, value)

    def _report_conflict(self, where: str, first: str, first_value: Any, second: str, second_value: Any) -> None:
        self.violated(
            ONE_VALUE,
            f"Replicas disagreed about the value of {where}.\n"
            f"{first} had {describe(first_value, 'request')}.\n{second} had {describe(second_value, 'request')}.",
            second,
        )


def describe_number(number: Ballot) -> str:
    return f"number {number[0]}.{number[1]}"
