"""Two flawed approaches to choosing a single value. Neither ever chooses two values, but both can get stuck where Paxos
would not.

**The first value wins.** Every replica accepts the first value that it receives, and never accepts another. A value is
chosen when a majority has accepted it. If three proposers each reach a different one of three acceptors first, no value
can ever get a majority. So an acceptor must be able to change its mind, which is why Paxos has proposal numbers.

**One acceptor.** This is the same protocol with n1 as the only acceptor. Votes cannot be split, but while n1 is down,
no value can be chosen or learned.

The messages are:

    propose  id, key, v    asks an acceptor to accept v if it has no value; a read proposes null, which is never accepted
    holds    id, key, v    reports the value that the acceptor has accepted, or null

`rashomon run one-value` runs the scenario that breaks each approach, and the same scenarios on Paxos.

The course covers this topic in docs/course/paxos.md.
"""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass, field

from rashomon.node.machine import Machine
from rashomon.node.protocol import Io, Message, Outcome, Protocol, ProtocolOptions, Record, Request, Status
from rashomon.node.protocols.paxos import Command

RETRY_SECONDS = 0.25
REPLY_TIMEOUT_SECONDS = 10.0


@dataclass
class Proposal:
    """A client request that is waiting for a majority of the acceptors to report the same value."""

    request: Request
    since: float
    value: Command | None
    held: dict[str, Command | None] = field(default_factory=dict)
    """Maps each acceptor that has replied to the value that it reported."""


class FirstValueWins(Protocol):
    """A flawed consensus protocol in which each replica accepts the first value that it receives. A split vote blocks
    it forever.
    """

    name = "first-value-wins"
    promises = "never chooses two values for one key, but chooses no value if the votes are split"
    tolerates = "none for certain"
    machines = {"write-once": frozenset({"read", "write"})}
    machines_reason = "each key is decided once, and never changes"
    message_templates = {"propose": "propose for {key}: {v:request}", "holds": "holds for {key}: {v:request}"}

    def __init__(self, io: Io, machine: Machine, options: ProtocolOptions) -> None:
        super().__init__(io, machine, options)
        self.accepted: dict[str, Command] = {}
        """Maps each key to the value that this replica has accepted. It is stored in the journal."""
        self.proposals: dict[int, Proposal] = {}
        self.next_id = 0

    @property
    def acceptors(self) -> Sequence[str]:
        return self.io.replicas

    def recover(self, records: Sequence[Record]) -> None:
        self.accepted = {record["key"]: record["v"] for record in records}
        self.next_id = self.io.random.getrandbits(40)  # so that replies to an earlier incarnation match no proposal
        self.io.set_timer("retry", RETRY_SECONDS)

    def status(self) -> Status:
        # Replicas do not learn the chosen value. They ask the acceptors for every request.
        accepted = len(self.accepted)
        digest = self.machine.digest()
        return {
            "role": "replica",
            "leader": None,
            "term": None,
            "log_index": accepted,
            "commit_index": 0,
            "digest": digest,
        }

    def on_request(self, request: Request) -> None:
        value = (
            None if self.machine.is_query(request.operation) else [request.client, request.sequence, request.operation]
        )
        self.next_id += 1
        self.proposals[self.next_id] = Proposal(request, self.io.now(), value)
        self._propose(self.next_id)

    def on_timer(self, name: str) -> None:
        self.io.set_timer("retry", RETRY_SECONDS)
        for id, proposal in list(self.proposals.items()):
            if proposal.since < self.io.now() - REPLY_TIMEOUT_SECONDS:
                self.io.reply(self.proposals.pop(id).request, Outcome.info("no value has a majority of the acceptors"))
            else:
                self._propose(id)

    def on_message(self, sender: str, message: Message) -> None:
        key, value = message["key"], message["v"]
        if message["type"] == "holds":
            self._on_holds(sender, message["id"], value)
            return
        if value is not None and key not in self.accepted:
            self.accepted[key] = value
            self.io.append({"type": "accepted", "key": key, "v": value})
        self._send(sender, {"type": "holds", "id": message["id"], "key": key, "v": self.accepted.get(key)})

    def _propose(self, id: int) -> None:
        proposal = self.proposals[id]
        message = {"type": "propose", "id": id, "key": proposal.request.operation["key"], "v": proposal.value}
        for acceptor in self.acceptors:
            if proposal.held.get(acceptor) is None:
                self._send(acceptor, message)

    def _on_holds(self, acceptor: str, id: int, value: Command | None) -> None:
        proposal = self.proposals.get(id)
        if proposal is None:
            return
        proposal.held[acceptor] = value
        # A read re-proposes any value that it sees, since the proposer may be dead.
        proposal.value = proposal.value or value
        if 2 * list(proposal.held.values()).count(value) <= len(self.acceptors):
            return
        request = self.proposals.pop(id).request
        if self.machine.is_query(request.operation):
            self.io.reply(request, Outcome.ok(None if value is None else value[2]["value"]))
        else:
            self.io.reply(request, Outcome.ok(value is not None and value[:2] == [request.client, request.sequence]))

    def _send(self, replica: str, message: Message) -> None:
        if replica == self.io.id:
            self.on_message(replica, message)
        else:
            self.io.send(replica, message)


class OneAcceptor(FirstValueWins):
    """A flawed consensus protocol in which n1 is the only acceptor. It is unavailable while n1 is down."""

    name = "one-acceptor"
    promises = "never chooses two values for one key, but is unavailable while n1 is down"
    tolerates = "all but n1"

    @property
    def acceptors(self) -> Sequence[str]:
        return self.io.replicas[:1]
