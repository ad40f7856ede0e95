"""Seeded bugs for Multi-Paxos. Each bug shows why one of the protocol's rules is needed."""

from __future__ import annotations

from collections.abc import Iterable

from rashomon.node.bugs import Bug
from rashomon.node.machine import Machine
from rashomon.node.protocol import Io, Message, Request
from rashomon.node.protocols.multi_paxos import (
    AcceptedDecree,
    Ballot,
    Decree,
    MultiPaxos,
    MultiPaxosOptions,
    NumberedDecrees,
)


class PromiseNotPersisted(Bug, MultiPaxos):
    mistake = "An acceptor keeps its promise only in memory, so after a restart it takes part in lower ballots again."
    rule = "A promise must be on disk before it is sent."
    shows_under = ("kill", "partition")

    def _promise(self, ballot: Ballot) -> None:
        self.promised = ballot


class AcceptedNotPersisted(Bug, MultiPaxos):
    mistake = "An acceptor keeps accepted decrees only in memory, and forgets them when it restarts."
    rule = "An accepted decree must be on disk before the acceptor acknowledges it."
    shows_under = ("kill",)

    def _accept(self, ballot: Ballot, slot: int, decree: Decree) -> None:
        self.promised = ballot
        self.accepted[slot] = AcceptedDecree(ballot, decree)


class MajorityOffByOne(Bug, MultiPaxos):
    mistake = "The quorum for electing a leader and choosing a decree is one replica smaller than a majority."
    rule = "Any two quorums must share a replica."
    shows_under = ("partition", "kill")

    def __init__(self, io: Io, machine: Machine, options: MultiPaxosOptions) -> None:
        super().__init__(io, machine, options)
        self.quorum = max(1, self.quorum - 1)


class NewLeaderIgnoresAccepted(Bug, MultiPaxos):
    mistake = "A new leader proposes its own decrees for slots in which acceptors have already accepted decrees."
    rule = "For each slot, a new leader must propose the highest-ballot decree that its majority reported, if there is any."
    shows_under = ("kill", "partition")

    def _decrees_to_propose(self, promises: Iterable[Message]) -> NumberedDecrees:
        return []


class LowestBallotWins(Bug, MultiPaxos):
    mistake = "If several decrees were accepted for a slot, a new leader proposes the decree with the lowest ballot."
    rule = "A new leader must propose the decree with the highest ballot, because no other decree can have been chosen."
    shows_under = ("kill", "partition")

    def _decrees_to_propose(self, promises: Iterable[Message]) -> NumberedDecrees:
        reversed_ballots = [
            {"accepted": [[slot, [-ballot[0], -ballot[1]], decree] for slot, ballot, decree in promise["accepted"]]}
            for promise in promises
        ]
        return super()._decrees_to_propose(reversed_ballots)


class SameBallotTwice(Bug, MultiPaxos):
    mistake = "A ballot number does not include the replica's ID, so two replicas can use the same ballot."
    rule = "Each ballot must belong to exactly one replica."
    shows_under = ("partition", "pause")

    def _new_ballot(self) -> Ballot:
        return super()._new_ballot()[0], 0


class RepliesBeforeCommit(Bug, MultiPaxos):
    mistake = (
        "The leader replies with the expected result as soon as it proposes a request, before the request is chosen."
    )
    rule = "The leader may reply to a request only after its decree has been chosen and executed."
    shows_under = ("kill", "partition")

    def on_request(self, request: Request) -> None:
        if self.leading and not self._is_repeated(request.client, request.sequence):
            self._reply_from_machine(request)
        super().on_request(request)


class LocalReads(Bug, MultiPaxos):
    mistake = "Every replica serves reads from its local state, however stale that state is."
    rule = "A read must go through the log, like any other request."

    def on_request(self, request: Request) -> None:
        if self._is_query(request):
            self._reply_from_machine(request)
        else:
            super().on_request(request)


class LeaderReadsLocally(Bug, MultiPaxos):
    mistake = "A replica that believes it is the leader serves reads from its local state."
    rule = "A leader must not serve stale reads, even if it was deposed without knowing it."
    shows_under = ("partition", "pause")

    def on_request(self, request: Request) -> None:
        if self.leading and self._is_query(request):
            self._reply_from_machine(request)
        else:
            super().on_request(request)


class RetriesAppliedTwice(Bug, MultiPaxos):
    mistake = "A retried request is executed a second time."
    rule = "Each replica must remember each client's last request, so that it executes the request only once."
    shows_under = ("latency", "kill")

    def _is_repeated(self, client: str, sequence: int) -> bool:
        return False


class GapSkipped(Bug, MultiPaxos):
    mistake = "A replica executes a chosen decree although it does not know the decree of an earlier slot."
    rule = "Decrees must be executed in slot order, without gaps."
    shows_under = ("message-loss", "kill")

    def _apply_chosen(self) -> None:
        super()._apply_chosen()
        while self.chosen:
            self.applied = min(self.chosen) - 1
            super()._apply_chosen()


class SnapshotWithoutClients(Bug, MultiPaxos):
    mistake = "A snapshot contains the state machine, but not the table of the clients' last requests."
    rule = "The table of the clients' last requests is part of the replicated state, so snapshots must include it."
    shows_under = ("kill", "partition")

    def _snapshot(self) -> Message:
        return {**super()._snapshot(), "clients": {}}
