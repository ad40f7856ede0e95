"""Interleaving: a proposer promises nothing to itself, since it can't refuse itself anyway.

So it still accepts the value of a lower number, after it has counted itself among those that had accepted nothing.
"""

from __future__ import annotations

from rashomon.node.protocols.paxos import Agreement, Number, Paxos


class PromisesNothingToItself(Paxos):
    def _promise(self, key: str, agreement: Agreement, n: Number) -> None:
        if n[1] == self.number:
            agreement.seen = max(agreement.seen, n)  # so that the next number is higher
        else:
            super()._promise(key, agreement, n)
