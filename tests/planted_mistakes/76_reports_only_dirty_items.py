"""Interleaving: a write-back cache omits the versions that it has already released from its report to a new server.

The previous server may have crashed after the release and before it replicated the version, so the write is lost.
"""

from __future__ import annotations

from typing import Any

from rashomon.node.protocol import Message
from rashomon.node.protocols.cached.cache import Cache
from rashomon.node.protocols.cached.protocol import Cached


class ShortReportCache(Cache):
    def __init__(self, *args: Any) -> None:
        super().__init__(*args)
        self.released: dict[str, list[Any]] = {}

    def _send(self, message: Message) -> None:
        if message["type"] == "released":
            self.released.update(message["changes"])
        elif message["type"] == "holds":
            changes = {key: change for key, change in message["changes"].items() if self.released.get(key) != change}
            message = {**message, "changes": changes}
        super()._send(message)


class ReportsOnlyDirtyItems(Cached):
    cache_class = ShortReportCache
