"""Disks: an acceptor that accepts the same value again doesn't write it again.

With it the new number is missing. After a restart the acceptor reports the value under the old number, and another value wins.
"""

from __future__ import annotations

from rashomon.node.protocols.paxos import Agreement, Command, Number, Paxos


class WritesNoValueTwice(Paxos):
    def _accept(self, key: str, agreement: Agreement, n: Number, value: Command) -> None:
        if value == agreement.v_a:
            agreement.n_h = agreement.n_a = n
        else:
            super()._accept(key, agreement, n, value)
