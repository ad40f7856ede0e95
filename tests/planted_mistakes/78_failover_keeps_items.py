"""Interleaving: a cache that is polled in a new term treats the poll as a failover, and always keeps its items.

The previous server may have evicted the cache without being able to tell it. The cache then keeps stale copies.
"""

from __future__ import annotations

from rashomon.node.protocols.cached.cache import Cache
from rashomon.node.protocols.cached.protocol import Cached


class FailoverCache(Cache):
    is_failover = False

    def on_poll(self, server: str, term: int, life: int) -> None:
        self.is_failover = self.channel is not None and term > self.channel.session[0]
        super().on_poll(server, term, life)

    def _lose_items(self) -> None:
        if not self.is_failover:
            super()._lose_items()


class FailoverKeepsItems(Cached):
    cache_class = FailoverCache
