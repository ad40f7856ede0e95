"""Seeded bugs for single-decree Paxos."""

from __future__ import annotations

from collections.abc import Sequence

from rashomon.node.bugs import Bug
from rashomon.node.protocol import Outcome, Record, Request
from rashomon.node.protocols.paxos import Agreement, Command, Number, Paxos, Proposal


class PromiseNotPersisted(Bug, Paxos):
    mistake = "A replica doesn't write the highest number that it has seen to disk, and forgets it in a restart."
    rule = "n_h is on disk before the promise is sent: a promise holds after a restart, too."
    shows_under = ("kill",)

    def _promise(self, key: str, agreement: Agreement, n: Number) -> None:
        real_append, self._append = self._append, _discard_record  # type: ignore[method-assign]
        super()._promise(key, agreement, n)
        self._append = real_append  # type: ignore[method-assign]


class AcceptedNotPersisted(Bug, Paxos):
    mistake = "A replica doesn't write the value that it accepted to disk, and forgets it in a restart."
    rule = "n_a and v_a are on disk before the answer: a majority that forgets has chosen nothing."
    shows_under = ("kill", "partition")

    def _accept(self, key: str, agreement: Agreement, n: Number, value: Command) -> None:
        real_append, self._append = self._append, _discard_record  # type: ignore[method-assign]
        super()._accept(key, agreement, n, value)
        self._append = real_append  # type: ignore[method-assign]


class MajorityOffByOne(Bug, Paxos):
    mistake = "One replica less than a majority is enough for a proposal, and for choosing a value."
    rule = "Any two groups that decide must share a replica."
    shows_under = ("partition",)

    def recover(self, records: Sequence[Record]) -> None:
        self.quorum = max(1, self.io.majority - 1)
        super().recover(records)


class IgnoresAccepted(Bug, Paxos):
    mistake = "A proposer proposes its own value, whatever values the acceptors have accepted."
    rule = "The value accepted under the highest number may be chosen already: it must be proposed again."

    def _accepted_value(self, proposal: Proposal) -> Command | None:
        return None


class LowestAcceptedWins(Bug, Paxos):
    mistake = "Of several accepted values a proposer takes the one with the lowest number."
    rule = "Only the value with the highest number can have been chosen."
    shows_under = ("partition", "kill")

    def _accepted_value(self, proposal: Proposal) -> Command | None:
        accepted = [(n, value) for n, value in proposal.promises.values() if value is not None]
        return min(accepted, key=lambda promise: promise[0])[1] if accepted else None


class SameNumberTwice(Bug, Paxos):
    mistake = "Proposal numbers are mere counts, so that two replicas may use the same one."
    rule = "A proposal number is unique: the number of its replica is part of it."

    def _new_number(self, agreement: Agreement) -> Number:
        return super()._new_number(agreement)[0], 0


class AcceptsBelowPromise(Bug, Paxos):
    mistake = "A replica accepts every value that it is sent, also under a lower number than it has promised."
    rule = "n_h is checked again when a value comes: another proposer may have been faster since the prepare."

    def _may_accept(self, agreement: Agreement, n: Number) -> bool:
        return True


class AnswersBeforeMajority(Bug, Paxos):
    mistake = "A proposer tells its client that the value is chosen when it has only proposed it."
    rule = "A value is chosen when a majority has accepted it, and not before."
    shows_under = ("partition",)

    def _decide_if_accepted(self, key: str, proposal: Proposal) -> None:
        for waiting in self.agreements[key].waiting:
            request = waiting.request
            if proposal.value is not None and proposal.value[:2] == [request.client, request.sequence]:
                self.io.reply(request, Outcome.ok(self.machine.execute(request.operation).result))
        super()._decide_if_accepted(key, proposal)


class LocalReads(Bug, Paxos):
    mistake = "A replica answers a read from its own state, without asking others."
    rule = "A decision may exist although this replica doesn't know it."

    def on_request(self, request: Request) -> None:
        if self._is_query(request):
            self.io.reply(request, Outcome.ok(self.machine.execute(request.operation).result))
        else:
            super().on_request(request)


def _discard_record(record: Record) -> None:
    """Do nothing. A seeded bug calls this instead of appending the record to the journal."""
