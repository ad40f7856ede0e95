"""Interleaving: the server frees the items of a write-back cache on the first message after that cache has restarted.

The restarted cache is empty, but its log has committed versions. If a lease renewal overtakes the report that carries
those versions, the server grants stale items.
"""

from __future__ import annotations

from rashomon.node.protocol import Message
from rashomon.node.protocols.cached.protocol import Cached
from rashomon.node.protocols.cached.server import CacheServer


class ForgetfulServer(CacheServer):
    def on_message(self, sender: str, message: Message) -> None:
        holder, session = self.holders[sender], message["session"]
        if holder.channel and session[:2] == holder.channel.session[:2] and session > holder.channel.session:
            holder.holds.clear()
        super().on_message(sender, message)


class RestartFreesItems(Cached):
    server_class = ForgetfulServer
