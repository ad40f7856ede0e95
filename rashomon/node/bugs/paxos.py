"""Seeded bugs for single-decree Paxos."""

from __future__ import annotations

from collections.abc import Sequence

from rashomon.node.bugs import Bug
from rashomon.node.protocol import Record, Request
from rashomon.node.protocols.paxos import Agreement, Command, Number, Paxos, Proposal


class PromiseNotPersisted(Bug, Paxos):
    mistake = (
        "An acceptor does not write the highest proposal number that it has seen to disk, and forgets it when it "
        "restarts."
    )
    rule = (
        "The highest proposal number (n_h) must be on disk before the promise is sent, so that the promise survives "
        "a restart."
    )
    shows_under = ("kill",)

    def _promise(self, key: str, agreement: Agreement, n: Number) -> None:
        agreement.n_h = n


class AcceptedNotPersisted(Bug, Paxos):
    mistake = "An acceptor does not write the value that it accepted to disk, and forgets it when it restarts."
    rule = "The accepted number and value (n_a and v_a) must be on disk before the reply. Otherwise a chosen value can be lost."
    shows_under = ("kill", "partition")

    def _accept(self, key: str, agreement: Agreement, n: Number, value: Command) -> None:
        agreement.n_h = agreement.n_a = n
        agreement.v_a = value


class MajorityOffByOne(Bug, Paxos):
    mistake = "The quorum for both phases is one replica smaller than a majority."
    rule = "Any two quorums must share a replica."
    shows_under = ("partition",)

    def recover(self, records: Sequence[Record]) -> None:
        self.quorum = max(1, self.io.majority - 1)
        super().recover(records)


class IgnoresAccepted(Bug, Paxos):
    mistake = "A proposer always proposes its own value, and ignores the values that acceptors have already accepted."
    rule = (
        "A proposer must propose the value of the highest-numbered accepted proposal, since it may already be chosen."
    )

    def _accepted_value(self, proposal: Proposal) -> Command | None:
        return None


class LowestAcceptedWins(Bug, Paxos):
    mistake = (
        "If acceptors report several accepted values, the proposer takes the value with the lowest proposal number."
    )
    rule = (
        "A proposer must take the value with the highest proposal number, because no other value can have been chosen."
    )
    shows_under = ("partition", "kill")

    def _accepted_value(self, proposal: Proposal) -> Command | None:
        accepted = [(n, value) for n, value in proposal.promises.values() if value is not None]
        return min(accepted, key=lambda promise: promise[0])[1] if accepted else None


class SameNumberTwice(Bug, Paxos):
    mistake = "A proposal number is only a counter, so two replicas can use the same number."
    rule = "Proposal numbers must be unique, so each must include the ID of the proposing replica."

    def _new_number(self, agreement: Agreement) -> Number:
        return super()._new_number(agreement)[0], 0


class AcceptsBelowPromise(Bug, Paxos):
    mistake = "An acceptor accepts every proposal, even if it has promised to accept only higher-numbered proposals."
    rule = (
        "An acceptor must check its promise (n_h) again in the accept phase, because another proposer may have "
        "prepared a higher number since."
    )

    def _may_accept(self, agreement: Agreement, n: Number) -> bool:
        return True


class AnswersBeforeMajority(Bug, Paxos):
    mistake = "A proposer reports success to its client as soon as it has proposed the value."
    rule = "A value is chosen only when a majority has accepted it."
    shows_under = ("partition",)

    def _decide_if_accepted(self, key: str, proposal: Proposal) -> None:
        for waiting in self.agreements[key].waiting:
            request = waiting.request
            if proposal.value is not None and proposal.value[:2] == [request.client, request.sequence]:
                self._reply_from_machine(request)
        super()._decide_if_accepted(key, proposal)


class LocalReads(Bug, Paxos):
    mistake = "A replica serves reads from its local state, without asking other replicas."
    rule = "A read must consult other replicas, because a value may have been chosen without this replica knowing it."

    def on_request(self, request: Request) -> None:
        if self._is_query(request):
            self._reply_from_machine(request)
        else:
            super().on_request(request)
