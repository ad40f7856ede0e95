"""Handles Paxos messages and timers, and switches between the roles of follower, candidate and leader."""

import asyncio
import random
import time

from .acceptor import Acceptor
from .config import (
    BOOTSTRAP_SECONDS,
    ELECTION_SECONDS,
    ELECTION_STAGGER_SECONDS,
    HEARTBEAT_SECONDS,
    LEADER_ALIVE_SECONDS,
    Bug,
    Config,
)
from .election import Election
from .leader import Leader
from .learner import Learner
from .messages import Message, Vote
from .network import Network


class Replica:
    def __init__(self, config: Config, network: Network, acceptor: Acceptor, learner: Learner) -> None:
        self.config = config
        self.network = network
        self.acceptor = acceptor
        self.learner = learner
        self.leader: Leader | None = None
        self.election: Election | None = None
        self.following: str | None = None
        self.leader_alive_until = 0.0
        self.election_at = 0.0
        self._postpone_election()
        if acceptor.promised == 0 and config.rank > 0:
            # The first replica leads a new cluster, unless it fails to start.
            self.election_at += BOOTSTRAP_SECONDS

    async def run(self) -> None:
        while True:
            await asyncio.sleep(HEARTBEAT_SECONDS)
            if self.leader and self.leader.has_quorum():
                self.leader.heartbeat()
            elif self.leader:
                self._step_down()
            elif time.monotonic() >= self.election_at:
                self._start_election()

    def receive(self, message: Message) -> None:
        match message["kind"]:
            case "prepare":
                self._on_prepare(message)
            case "promise":
                votes = [Vote(*fields) for fields in message["votes"]]
                self._count_promise(message["sender"], message["ballot"], votes)
            case "accept":
                self._on_accept(message)
            case "accepted" if self.leader:
                self.leader.on_accepted(message)
            case "chosen" if self.following:
                self.learner.catch_up(message["first_slot"], message["commands"])
            case "rejected":
                self._observe_ballot(message["ballot"])

    def _postpone_election(self) -> None:
        stagger = self.config.rank + random.uniform(0, 0.5)
        self.election_at = time.monotonic() + ELECTION_SECONDS + stagger * ELECTION_STAGGER_SECONDS

    def _step_down(self) -> None:
        if self.leader:
            print(f"stepped down from ballot {self.leader.ballot}")
            self.leader.abort_requests()
        self.leader = None
        self.election = None
        self.following = None
        self._postpone_election()

    def _observe_ballot(self, ballot: int) -> None:
        if ballot > self.acceptor.promised:
            self.acceptor.promise(ballot)
            self._step_down()

    def _start_election(self) -> None:
        size = len(self.config.replicas)
        next_round = self.acceptor.promised // size + 1
        ballot = next_round * size + self.config.rank
        self._observe_ballot(ballot)
        print(f"started an election with ballot {ballot}")
        first_slot = self.learner.next_slot
        self.election = Election(ballot, first_slot)
        for peer in self.config.peers:
            self.network.send(peer, "prepare", ballot=ballot, first_slot=first_slot)
        self._count_promise(self.config.name, ballot, self.acceptor.votes_from(first_slot))

    def _on_prepare(self, message: Message) -> None:
        has_leader = time.monotonic() < self.leader_alive_until
        if has_leader and Bug.TWO_LEADERS not in self.config.bugs:
            return
        ballot = message["ballot"]
        if ballot < self.acceptor.promised:
            self._reject(message)
            return
        self._observe_ballot(ballot)
        votes = self.acceptor.votes_from(message["first_slot"])
        self.network.send(message["sender"], "promise", ballot=ballot, votes=votes)

    def _count_promise(self, sender: str, ballot: int, votes: list[Vote]) -> None:
        election = self.election
        if election is None or election.ballot != ballot:
            return
        election.votes_by_replica[sender] = votes
        if len(election.votes_by_replica) < self.config.majority:
            return
        print(f"became leader with ballot {ballot}")
        self.election = None
        self.learner.replay()
        self.leader = Leader(self.config, self.network, self.acceptor, self.learner)
        self.leader.recover(election.recovered_commands(self.config.bugs))

    def _on_accept(self, message: Message) -> None:
        ballot = message["ballot"]
        is_follower = self.leader is None and self.election is None
        follows_any_leader = Bug.TWO_LEADERS in self.config.bugs and is_follower
        if ballot < self.acceptor.promised and not follows_any_leader:
            self._reject(message)
            return
        self._observe_ballot(ballot)
        self.learner.replay()
        votes = [Vote(*fields) for fields in message["votes"]]
        self.acceptor.accept(votes)
        self.following = message["sender"]
        self.leader_alive_until = time.monotonic() + LEADER_ALIVE_SECONDS
        self._postpone_election()
        slots = [vote.slot for vote in votes]
        self.network.send(
            message["sender"],
            "accepted",
            ballot=ballot,
            sequence=message["sequence"],
            slots=slots,
            next_slot=self.learner.next_slot,
        )

    def _reject(self, message: Message) -> None:
        self.network.send(message["sender"], "rejected", ballot=self.acceptor.promised)
