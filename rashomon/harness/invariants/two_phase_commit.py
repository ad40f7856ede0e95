"""The invariants of two-phase commit (Gray, "Notes on data base operating systems", 1978).

- A transaction number identifies the same operation on every replica.
- A transaction commits only after every replica has prepared it on disk.
- All replicas reach the same decision on a transaction, and a replica that has voted yes does not proceed without the
  decision.
"""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from typing import Any

from rashomon.harness.invariants.replicated_log import LogInvariants, describe
from rashomon.node.observations import Agreed
from rashomon.node.protocol import Message, Record
from rashomon.node.protocols.two_phase_commit import ALL_PREPARED, ONE_OPERATION, ONE_OUTCOME, SAME_STATE

ONCE = "a request is executed once"
IN_DOUBT = "a replica that has voted goes on only with the decision"


class TwoPhaseCommitInvariants(LogInvariants):
    messages = frozenset({"vote", "decide"})
    index_name = "transaction"

    def setup(self) -> None:
        super().setup()
        self.requests: dict[int, Any] = {}
        self.decisions: dict[int, tuple[bool, str]] = {}
        self.stored = dict.fromkeys(self.replicas, 0)
        """The number of the last transaction on each replica's disk."""
        self.in_doubt: dict[str, int | None] = dict.fromkeys(self.replicas)
        """The transaction that each replica has prepared without having its decision on disk, or None."""

    def on_start(self, replica: str, records: Sequence[Record]) -> None:
        self.stored[replica] = 0
        self.in_doubt[replica] = None
        self._replay(replica, records)

    def on_compact(self, replica: str, records: Sequence[Record]) -> None:
        before = self.in_doubt[replica]
        self.on_start(replica, records)
        if before is not None and self.in_doubt[replica] != before and self.stored[replica] <= before:
            sentence = f"{replica} lost prepared transaction {before} when it compacted its journal."
            self.violated(IN_DOUBT, sentence, replica)

    def on_record(self, replica: str, record: Record) -> None:
        match record["type"]:
            case "state":
                self.stored[replica] = record["number"]
                self.check_snapshot(replica, record["last"], record["machine"], record["clients"])
            case "prepared":
                self._on_prepared(replica, record["number"], record["request"])
            case "decision":
                self.in_doubt[replica] = None
                self._on_decision(replica, record["number"], record["commit"])

    def _on_prepared(self, replica: str, number: int, request: Any) -> None:
        undecided = self.in_doubt[replica]
        if undecided not in (None, number):
            sentence = f"{replica} prepared transaction {number} while transaction {undecided} was still undecided."
            self.violated(IN_DOUBT, sentence, replica)
        first = self.requests.setdefault(number, request)
        if first != request:
            self.violated(
                ONE_OPERATION,
                f"Two different requests were prepared as transaction {number}.\n"
                f"The first was {describe(first, 'request')}.\n{replica} prepared {describe(request, 'request')}.",
                replica,
            )
        self.in_doubt[replica] = self.stored[replica] = number

    def _on_decision(self, replica: str, number: int, commit: bool) -> None:
        if number not in self.decisions:
            self.decisions[number] = (commit, replica)
            if not commit:
                return
            missing = next((name for name in self.replicas if self.stored[name] < number), None)
            if missing is not None:
                self.violated(
                    ALL_PREPARED,
                    f"{replica} committed transaction {number} before {missing} had prepared it.\n"
                    f"{missing} had prepared only the transactions up to {self.stored[missing]}.",
                    replica,
                    missing,
                )
            client, sequence, operation = self.requests[number]
            if self.clients.has_executed(client, sequence):
                self.violated(
                    ONCE,
                    f"Request {sequence} of {client} was executed twice.\nThe second execution is transaction {number}.",
                    replica,
                )
            self.execute(number, client, sequence, operation)
            self.finish_index(number)
        elif self.decisions[number][0] != commit:
            first, by = self.decisions[number]
            outcomes = {True: "committed", False: "aborted"}
            sentence = f"{by} {outcomes[first]} transaction {number}, but {replica} {outcomes[commit]} it."
            self.violated(ONE_OUTCOME, sentence, by, replica)

    def on_message(self, replica: str, peer: str, kind: str, message: Message) -> None:
        number = message["number"]
        if kind == "vote":
            if self.stored[replica] < number:
                sentence = f"{replica} voted for transaction {number} before it had the transaction on disk."
                self.violated(ALL_PREPARED, sentence, replica)
        elif self.in_doubt[peer] == number:  # the reply to an outdated query is arbitrary and is ignored
            if number in self.decisions:
                self._on_decision(replica, number, message["commit"])
            else:
                sentence = f"{replica} announced a decision on transaction {number} before any decision was on disk."
                self.violated(ONE_OUTCOME, sentence, replica)

    def states_at(self, number: int) -> Iterable[Agreed]:
        yield Agreed(SAME_STATE, f"after transaction {number}", self.state.digest(), "state-digest")
