"""Interleaving: a proposer that begins again counts the promises of its earlier attempts, and needn't wait for them again.

They say nothing of what was accepted since, so it may propose another value than the chosen one.
"""

from __future__ import annotations

from collections import defaultdict

from rashomon.node.machine import Machine
from rashomon.node.protocol import Io, Message
from rashomon.node.protocols.paxos import Agreement, Command, Number, Paxos, PaxosOptions, Proposal


class CountsOldPromises(Paxos):
    def __init__(self, io: Io, machine: Machine, options: PaxosOptions) -> None:
        super().__init__(io, machine, options)
        self.old_promises: dict[str, dict[str, tuple[Number, Command | None]]] = defaultdict(dict)

    def _on_prepare_ok(self, sender: str, message: Message) -> None:
        count, owner = message["n_a"]
        self.old_promises[message["key"]][sender] = ((count, owner), message["v_a"])
        super()._on_prepare_ok(sender, message)

    def _accept_if_promised(self, key: str, agreement: Agreement, proposal: Proposal) -> None:
        proposal.promises = {**self.old_promises[key], **proposal.promises}
        super()._accept_if_promised(key, agreement, proposal)
