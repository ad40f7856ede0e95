"""Simple: the server frees the items of a write-back cache as soon as the lease of that cache expires.

The newest versions are still in the cache's log. Until the server has recovered that log, it grants stale versions.
"""

from __future__ import annotations

from rashomon.node.protocols.cached.protocol import Cached
from rashomon.node.protocols.cached.server import CacheServer, Holder


class EagerServer(CacheServer):
    def _evict(self, holder: Holder) -> None:
        holder.holds.clear()
        super()._evict(holder)


class FreesItemsBeforeRecovery(Cached):
    server_class = EagerServer
