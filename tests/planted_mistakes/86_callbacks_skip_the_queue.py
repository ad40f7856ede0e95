"""Interleaving: a cache handles a callback on arrival, even if an earlier message of the session is still missing.

The missing message may grant the item that the callback invalidates. The cache then installs a copy that the server no
longer tracks.
"""

from __future__ import annotations

from rashomon.node.protocol import Message
from rashomon.node.protocols.cached.cache import Cache
from rashomon.node.protocols.cached.protocol import Cached


class UrgentCallbackCache(Cache):
    def on_message(self, message: Message) -> None:
        channel = self.channel
        if channel and message["session"] == channel.session and message["type"] == "callback":
            if message["n"] in channel._early:
                return
            if message["n"] > channel._received + 1:
                self._on_callback(message["items"])
                message = {**message, "items": {}}  # keeps its place in the sequence
        super().on_message(message)


class CallbacksSkipTheQueue(Cached):
    cache_class = UrgentCallbackCache
