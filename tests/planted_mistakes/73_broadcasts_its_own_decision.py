"""Interleaving: once its `decide` entry is committed, a coordinator broadcasts the decision that it proposed.

The first decision in the log wins. A new leader may propose its decision before it has applied the opposite decision of
its predecessor, and the groups then disagree about the transaction.
"""

from __future__ import annotations

from rashomon.node.protocol import Outcome
from rashomon.node.protocols.partitioned.coordinator import TransactionCoordinator
from rashomon.node.protocols.partitioned.group_state import Result
from rashomon.node.protocols.partitioned.protocol import Partitioned


class Coordinator(TransactionCoordinator):
    def decide(self, commit: bool, outcome: Result) -> None:
        self.decision = commit, outcome
        super().decide(commit, outcome)

    def on_decided(self, outcome: Outcome) -> None:
        if outcome.type == "ok" and outcome.result[0] == "decided":
            self.broadcast_decision(*self.decision)
        else:
            self.is_stuck = True


class BroadcastsItsOwnDecision(Partitioned):
    coordinator_class = Coordinator
