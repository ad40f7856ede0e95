"""Seeded bugs for Multi-Paxos. Each bug shows why one of the protocol's rules is needed."""

from __future__ import annotations

from collections.abc import Iterable

from rashomon.node.bugs import Bug
from rashomon.node.machine import Machine
from rashomon.node.protocol import Io, Message, Outcome, Request
from rashomon.node.protocols.multi_paxos import AcceptedDecree, Ballot, Decree, MultiPaxos, MultiPaxosOptions


class PromiseNotPersisted(Bug, MultiPaxos):
    mistake = "An acceptor keeps its promise in memory only: after a restart it takes part in lower ballots again."
    rule = "A promise is on disk before it is sent to any replica."
    shows_under = ("kill", "partition")

    def _promise(self, ballot: Ballot) -> None:
        self.promised = ballot


class AcceptedNotPersisted(Bug, MultiPaxos):
    mistake = "An acceptor says that it has accepted a decree, and has forgotten it after a restart."
    rule = "An accepted decree is on disk before the answer that tells of it."
    shows_under = ("kill",)

    def _accept(self, ballot: Ballot, slot: int, decree: Decree) -> None:
        self.promised = ballot
        self.accepted[slot] = AcceptedDecree(ballot, decree)


class MajorityOffByOne(Bug, MultiPaxos):
    mistake = "One replica less than a majority is enough, to lead and to decide."
    rule = "Any two quorums share a replica."
    shows_under = ("partition", "kill")

    def __init__(self, io: Io, machine: Machine, options: MultiPaxosOptions) -> None:
        super().__init__(io, machine, options)
        self.quorum = max(1, self.quorum - 1)


class NewLeaderIgnoresAccepted(Bug, MultiPaxos):
    mistake = "A new leader proposes its own decrees in slots in which others have accepted decrees already."
    rule = "In each slot a new leader proposes the accepted decree of the highest ballot, if its majority has one."
    shows_under = ("kill", "partition")

    def _decrees_to_propose(self, promises: Iterable[Message]) -> list[tuple[int, Decree]]:
        return []


class LowestBallotWins(Bug, MultiPaxos):
    mistake = "Of several decrees that were accepted in a slot, a new leader proposes the one of the lowest ballot."
    rule = "Of the decrees that were accepted in a slot, only the one of the highest ballot can have been chosen."
    shows_under = ("kill", "partition")

    def _decrees_to_propose(self, promises: Iterable[Message]) -> list[tuple[int, Decree]]:
        reversed_ballots = [
            {"accepted": [[slot, [-ballot[0], -ballot[1]], decree] for slot, ballot, decree in promise["accepted"]]}
            for promise in promises
        ]
        return super()._decrees_to_propose(reversed_ballots)


class SameBallotTwice(Bug, MultiPaxos):
    mistake = "A ballot is a round without the replica's number, so that two replicas may use the same one."
    rule = "A ballot belongs to one replica alone."
    shows_under = ("partition", "pause")

    def _new_ballot(self) -> Ballot:
        return super()._new_ballot()[0], 0


class RepliesBeforeCommit(Bug, MultiPaxos):
    mistake = "The leader answers as soon as it has proposed a request, with what it believes the result will be."
    rule = "A request is answered after its decree was chosen and executed."
    shows_under = ("kill", "partition")

    def on_request(self, request: Request) -> None:
        if self.leading and not self._is_repeated(request.client, request.sequence):
            self.io.reply(request, Outcome.ok(self.machine.execute(request.operation).result))
        super().on_request(request)


class LocalReads(Bug, MultiPaxos):
    mistake = "Every replica answers reads from its own copy, however old that is."
    rule = "A read goes through the log like every other request."

    def on_request(self, request: Request) -> None:
        if self.machine.is_query(request.operation):
            self.io.reply(request, Outcome.ok(self.machine.execute(request.operation).result))
        else:
            super().on_request(request)


class LeaderReadsLocally(Bug, MultiPaxos):
    mistake = "A replica that believes it is the leader answers reads from its own copy."
    rule = "A leader that was deposed without knowing it answers nothing stale."
    shows_under = ("partition", "pause")

    def on_request(self, request: Request) -> None:
        if self.leading and self.machine.is_query(request.operation):
            self.io.reply(request, Outcome.ok(self.machine.execute(request.operation).result))
        else:
            super().on_request(request)


class RetriesAppliedTwice(Bug, MultiPaxos):
    mistake = "A request that is sent again is executed again."
    rule = "Each replica remembers the last request of each client, and executes it once."
    shows_under = ("latency", "kill")

    def _is_repeated(self, client: str, sequence: int) -> bool:
        return False


class GapSkipped(Bug, MultiPaxos):
    mistake = "A replica executes a chosen decree although it doesn't know the one before."
    rule = "Decrees are executed in the order of their slots, without a gap."
    shows_under = ("message-loss", "kill")

    def _apply_chosen(self) -> None:
        super()._apply_chosen()
        while self.chosen:
            self.applied = min(self.chosen) - 1
            super()._apply_chosen()


class SnapshotWithoutClients(Bug, MultiPaxos):
    mistake = "A snapshot contains the machine's state, but not the table of the clients' last requests."
    rule = "The client table is part of the replicated state."
    shows_under = ("kill", "partition")

    def _snapshot(self) -> Message:
        return {**super()._snapshot(), "clients": {}}
