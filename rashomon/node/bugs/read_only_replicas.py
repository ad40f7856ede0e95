"""Seeded bugs for the `read-only-replicas` protocol."""

from __future__ import annotations

from rashomon.node.bugs import Bug
from rashomon.node.protocol import Outcome, Request
from rashomon.node.protocols.read_only_replicas import CachedResponse, ReadOnlyReplicas


class TimeToLiveNeverEnds(Bug, ReadOnlyReplicas):
    mistake = "A read-only replica caches a fetched response forever, ignoring its time to live."
    rule = "A cached response may be used only for its time to live, counted from the request to the origin."
    needs_options = {"spread": "pull"}

    def _is_fresh(self, cached: CachedResponse, at: float | None = None) -> bool:
        return True


class CopiesSkipGaps(Bug, ReadOnlyReplicas):
    mistake = (
        "A read-only replica applies updates as they arrive, and does not notice when an update in between is missing."
    )
    rule = "A read-only replica must apply updates in sequence, without gaps."
    shows_under = ("partition", "latency")

    def _follows(self, number: int) -> bool:
        self.last_update = max(self.last_update, number - 1)
        return super()._follows(number)


class CopiesTakeWrites(Bug, ReadOnlyReplicas):
    mistake = "A read-only replica that receives a write executes it on its own state."
    rule = "Only the origin may execute writes."

    def on_request(self, request: Request) -> None:
        if self._is_query(request):
            super().on_request(request)
        else:
            self.io.reply(request, self._change(request.client, request.sequence, request.operation))


class NoIdempotence(Bug, ReadOnlyReplicas):
    mistake = "A retried write is executed a second time."
    rule = "A request that was already executed must get the stored result."
    shows_under = ("latency",)

    def _remembered(self, client: str, sequence: int) -> Outcome | None:
        return None
