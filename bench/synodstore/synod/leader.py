"""Phase 2 of Paxos: replicates commands under one ballot, and confirms the leadership for each read."""

import asyncio
import time
from dataclasses import dataclass, field
from itertools import islice

from .acceptor import Acceptor
from .config import MAX_BATCH, PEER_TIMEOUT_SECONDS, Bug, Config
from .learner import Learner
from .messages import NOT_EXECUTED, OUTCOME_UNKNOWN, Command, Message, Reply, Vote
from .network import Network


@dataclass
class Proposal:
    vote: Vote
    voters: set[str]
    reply: asyncio.Future[Reply] = field(default_factory=asyncio.Future)


@dataclass
class PendingRead:
    """A read that waits until a quorum has acknowledged the broadcast with this sequence number, or a later one."""

    key: str
    sequence: int
    reply: asyncio.Future[Reply] = field(default_factory=asyncio.Future)


@dataclass
class Progress:
    """The latest acknowledgment of a follower."""

    next_slot: int
    sequence: int = 0
    received_at: float = field(default_factory=time.monotonic)


class Leader:
    def __init__(self, config: Config, network: Network, acceptor: Acceptor, learner: Learner) -> None:
        self.config = config
        self.network = network
        self.acceptor = acceptor
        self.learner = learner
        self.ballot = acceptor.promised
        self.sequence = 0
        self.recovery_end = 0
        self.deferred: list[Command] = []
        self.proposals_by_slot: dict[int, Proposal] = {}
        self.reads: list[PendingRead] = []
        self.progress_by_peer = {peer: Progress(learner.next_slot) for peer in config.peers}

    def recover(self, commands: list[Command]) -> None:
        """Propose the commands of earlier leaders again. Reads wait until these commands are applied."""
        if Bug.DEFERRED_RECOVERY in self.config.bugs:
            self.deferred = commands
            return
        self.recovery_end = self.learner.next_slot + len(commands)
        self._propose(commands)

    def update(self, command: Command) -> asyncio.Future[Reply]:
        proposals = self._propose([*self.deferred, command])
        self.deferred = []
        return proposals[-1].reply

    def read(self, key: str) -> asyncio.Future[Reply]:
        self._broadcast([])
        read = PendingRead(key, self.sequence)
        self.reads.append(read)
        self._advance()
        return read.reply

    def heartbeat(self) -> None:
        """Resend the pending proposals, and send each follower the chosen commands that it lacks."""
        proposals = islice(self.proposals_by_slot.values(), MAX_BATCH)
        self._broadcast([proposal.vote for proposal in proposals])
        for peer in self._live_peers():
            first_slot = self.progress_by_peer[peer].next_slot
            commands = self.learner.chosen[first_slot : first_slot + MAX_BATCH]
            if commands:
                self.network.send(peer, "chosen", first_slot=first_slot, commands=commands)
        self._advance()

    def on_accepted(self, message: Message) -> None:
        if message["ballot"] != self.ballot:
            return
        peer = message["sender"]
        self.progress_by_peer[peer] = Progress(message["next_slot"], message["sequence"])
        for slot in message["slots"]:
            if slot in self.proposals_by_slot:
                self.proposals_by_slot[slot].voters.add(peer)
        self._advance()

    def has_quorum(self) -> bool:
        return 1 + len(self._live_peers()) >= self._quorum()

    def abort_requests(self) -> None:
        """Reply to all pending requests. The next leader may still choose a pending proposal."""
        outcome = NOT_EXECUTED if Bug.STEP_DOWN_AS_FAILURE in self.config.bugs else OUTCOME_UNKNOWN
        for proposal in self.proposals_by_slot.values():
            proposal.reply.set_result(outcome)
        for read in self.reads:
            read.reply.set_result(NOT_EXECUTED)

    def _live_peers(self) -> list[str]:
        cutoff = time.monotonic() - PEER_TIMEOUT_SECONDS
        return [peer for peer, progress in self.progress_by_peer.items() if progress.received_at > cutoff]

    def _quorum(self) -> int:
        if Bug.SHRINKING_QUORUM in self.config.bugs and not self._live_peers():
            return 1
        return self.config.majority

    def _propose(self, commands: list[Command]) -> list[Proposal]:
        first_slot = self.learner.next_slot + len(self.proposals_by_slot)
        votes = [Vote(slot, self.ballot, command) for slot, command in enumerate(commands, first_slot)]
        self.acceptor.accept(votes)
        proposals = [Proposal(vote, {self.config.name}) for vote in votes]
        for proposal in proposals:
            self.proposals_by_slot[proposal.vote.slot] = proposal
        self._broadcast(votes)
        self._advance()
        return proposals

    def _broadcast(self, votes: list[Vote]) -> None:
        self.sequence += 1
        for peer in self.config.peers:
            self.network.send(peer, "accept", ballot=self.ballot, sequence=self.sequence, votes=votes)

    def _advance(self) -> None:
        self._apply_chosen()
        if self.learner.next_slot < self.recovery_end:
            return
        while self.reads and self._is_confirmed(self.reads[0]):
            read = self.reads.pop(0)
            read.reply.set_result(self.learner.machine.read(read.key))

    def _apply_chosen(self) -> None:
        quorum = 1 if Bug.ASYNC_REPLICATION in self.config.bugs else self._quorum()
        while proposal := self.proposals_by_slot.get(self.learner.next_slot):
            if len(proposal.voters) < quorum:
                return
            del self.proposals_by_slot[proposal.vote.slot]
            reply = self.learner.learn(proposal.vote.command)
            proposal.reply.set_result(reply)

    def _is_confirmed(self, read: PendingRead) -> bool:
        if Bug.LEADER_LOCAL_READS in self.config.bugs:
            return True
        confirmations = sum(progress.sequence >= read.sequence for progress in self.progress_by_peer.values())
        return 1 + confirmations >= self._quorum()
