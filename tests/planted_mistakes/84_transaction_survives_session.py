"""Interleaving: a locking transaction resends its lock request in a new session instead of restarting.

If the cache was evicted in the meantime, the transaction has lost its locks but keeps the values that it read under
them. Its commit overwrites newer versions.
"""

from __future__ import annotations

from rashomon.node.protocols.cached.cache import Cache
from rashomon.node.protocols.cached.concurrency import Transaction
from rashomon.node.protocols.cached.protocol import Cached


class ResumingCache(Cache):
    is_polled = False

    def on_poll(self, server: str, term: int, life: int) -> None:
        self.is_polled = True
        super().on_poll(server, term, life)
        self.is_polled = False

    def _restart(self, transaction: Transaction, reason: str) -> None:
        if self.is_polled and self.options.concurrency == "locking":
            transaction.pending_request = 0
        else:
            super()._restart(transaction, reason)


class TransactionSurvivesSession(Cached):
    cache_class = ResumingCache
