"""The invariants of `read-only-replicas`, where one origin executes all writes and the others install them in order.

- All replicas install the same update under the same update number.
- A replica keeps all of its updates when it compacts its journal.
- A request is executed once. It is acknowledged only after its execution, and with the result of that execution.
"""

from __future__ import annotations

from collections.abc import Collection, Sequence
from typing import Any

from rashomon.harness.invariants.invariants import Invariants, RequestId
from rashomon.harness.invariants.replicated_log import CORRECT_REPLIES, describe_wrong_reply
from rashomon.node.observations import Agreed
from rashomon.node.protocol import Outcome, Record, Request
from rashomon.node.protocols.read_only_replicas import NEVER_BACK, ONCE, ONE_UPDATE


class ReadOnlyReplicasInvariants(Invariants):
    def setup(self) -> None:
        self.numbers = dict.fromkeys(self.replicas, 0)
        """The number of the last update on each replica's disk."""
        self.results: dict[RequestId, tuple[int, Any]] = {}
        """The update number and the result of each executed request, by `(client, sequence)`."""

    def on_start(self, replica: str, records: Sequence[Record]) -> None:
        self.numbers[replica] = 0
        self._replay(replica, records)

    def on_compact(self, replica: str, records: Sequence[Record]) -> None:
        before = self.numbers[replica]
        self.on_start(replica, records)
        if self.numbers[replica] < before:
            self.violated(
                NEVER_BACK,
                f"{replica} lost updates when it compacted its journal.\n"
                f"It had {before} updates before the compaction, and {self.numbers[replica]} afterward.",
                replica,
            )

    def on_record(self, replica: str, record: Record) -> None:
        if record["type"] == "state":
            self.numbers[replica] = record["number"]
            return
        self.numbers[replica] += 1
        number = self.numbers[replica]
        self.context.on_expected_state(replica, Agreed(ONE_UPDATE, f"update {number}", record["effect"], "effect"))
        if record["request"] is not None:
            client, sequence, result = record["request"]
            first, _ = self.results.setdefault((client, sequence), (number, result))
            if first != number:
                self.violated(
                    ONCE,
                    f"{replica} executed a request twice.\n"
                    f"Request {sequence} of {client} became update {first}, and then update {number}.",
                    replica,
                )

    def executed(self) -> Collection[RequestId]:
        return self.results

    def on_reply(self, replica: str, request: Request, outcome: Outcome, position: int | None) -> None:
        if outcome.type != "ok" or self.machine.is_query(request.operation):
            return
        known = self.results.get(request.id)
        if known is None or known[1] != outcome.result:
            sentence = describe_wrong_reply(replica, request, outcome, known is not None, known and known[1])
            self.violated(CORRECT_REPLIES, sentence, replica)
