"""Messages: a replica that hears a decision takes the value that it has accepted itself, which spares it the other one.

It may have accepted the value of a proposer that was overtaken.
"""

from __future__ import annotations

from rashomon.node.protocols.paxos import Command, Paxos


class DecidesItsOwnValue(Paxos):
    def _learn(self, key: str, value: Command | None) -> None:
        agreement = self.agreements.get(key)
        super()._learn(key, agreement.v_a if agreement and agreement.v_a else value)
