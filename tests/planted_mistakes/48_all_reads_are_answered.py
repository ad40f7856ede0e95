"""Interleaving: when a majority has accepted nothing for a key, all reads that wait for it are answered so.

Some may have come after the majority was asked. A value may have been chosen in between.
"""

from __future__ import annotations

from rashomon.node.protocols.paxos import Agreement, Paxos, Proposal


class AnswersAllReads(Paxos):
    def _reply_to_undecided_reads(self, key: str, agreement: Agreement, proposal: Proposal) -> None:
        proposal.readers.update(
            waiting.request.token for waiting in agreement.waiting if self._is_query(waiting.request)
        )
        super()._reply_to_undecided_reads(key, agreement, proposal)
