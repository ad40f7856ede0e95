"""Seeded bugs for the `read-only-replicas` protocol."""

from __future__ import annotations

from rashomon.node.bugs import Bug
from rashomon.node.protocol import Outcome, Request
from rashomon.node.protocols.read_only_replicas import CachedResponse, ReadOnlyReplicas


class TimeToLiveNeverEnds(Bug, ReadOnlyReplicas):
    mistake = "A copy uses an answer that it has fetched for ever, however old it is."
    rule = "A fetched answer is used for its time to live, counted from when the origin was asked."
    shows_under = ()
    needs_options = {"spread": "pull"}

    def _is_fresh(self, cached: CachedResponse, at: float | None = None) -> bool:
        return True


class CopiesSkipGaps(Bug, ReadOnlyReplicas):
    mistake = "A copy installs the updates that reach it, and never notices that one between them is missing."
    rule = "A copy installs updates in the order of their numbers, without a gap."
    shows_under = ("partition", "latency")

    def _follows(self, number: int) -> bool:
        self.last_update = max(self.last_update, number - 1)
        return super()._follows(number)


class CopiesTakeWrites(Bug, ReadOnlyReplicas):
    mistake = "A copy that is asked for a change executes it on its own state."
    rule = "Only the origin executes changes."
    shows_under = ()

    def on_request(self, request: Request) -> None:
        if self.machine.is_query(request.operation):
            super().on_request(request)
        else:
            self.io.reply(request, self._change(request.client, request.sequence, request.operation))


class NoIdempotence(Bug, ReadOnlyReplicas):
    mistake = "A change that is sent again is executed again."
    rule = "A request that was executed already is answered with the remembered result."
    shows_under = ("latency",)

    def _remembered(self, client: str, sequence: int) -> Outcome | None:
        return None
