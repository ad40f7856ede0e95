"""Interleaving: a cache keeps its copies of the written items when its session ends during a commit.

The commit may have succeeded. The server sends no callback to the writer, so the cache keeps the previous versions.
"""

from __future__ import annotations

from rashomon.node.protocol import Outcome
from rashomon.node.protocols.cached.cache import Cache
from rashomon.node.protocols.cached.concurrency import Transaction
from rashomon.node.protocols.cached.protocol import Cached


class RetainingCache(Cache):
    def _give_up_commit(self, transaction: Transaction) -> None:
        self._reply(transaction, Outcome.info("the session with the server has ended during the commit"))
        self._finish(transaction)


class UnknownCommitKeepsCopies(Cached):
    cache_class = RetainingCache
