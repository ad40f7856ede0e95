"""Holds one request before one of its messages, while another request or the application's workers run."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from concurrent.futures import Future
from typing import NamedTuple

from rashomon.harness.clusters.networks.exchange_watch import SeenExchange
from rashomon.harness.engine.flow_traffic import POLL_SECONDS, FlowTraffic
from rashomon.harness.history.flow_trials import ActionResponse, FlowTrial, HoldPoint, Overlap

_BLOCKED_SECONDS = 0.15
"""A request counts as blocked if it has waited this long for the response to a message, or has kept retrying."""
_SILENT_SECONDS = 0.5
"""The limit for a request that is merely silent, which may also be due to a busy machine."""
_MAX_HOLD_SECONDS = 2.0
_MIN_QUIET_SECONDS = 0.1
_EXTRA_MESSAGES = 3


class HoldOutcome(NamedTuple):
    overlap: Overlap
    responses: list[ActionResponse]
    released: int | None = None
    first_of_other: int = 0
    """The index of the first message after the held one."""
    first_after_release: int = 0

    def requests_of(self, seen: Sequence[SeenExchange], traffic: FlowTraffic) -> list[int | None]:
        """Return the index of the request that has probably caused each message."""
        held = next((exchange for exchange in seen if exchange.is_held), None)
        requests: list[int | None] = []
        for index, exchange in enumerate(seen):
            if held is None or index < self.first_of_other:
                request = 0
            elif index < self.first_after_release:
                request = 1
            else:
                request = int(self.overlap != "ran" and exchange.connection != held.connection)
            is_pending = request < len(self.responses) and traffic.time_of(exchange) <= self.responses[request].ended
            requests.append(request if is_pending else None)
        return requests


class RequestHolder:
    """Runs schedules with a hold. A hold is kept short, and does not count if it has acted like a fault."""

    def __init__(self, traffic: FlowTraffic, now: Callable[[], int], sleep: Callable[[float], None]) -> None:
        self._traffic = traffic
        self._now = now
        self._sleep = sleep

    def run(
        self,
        point: HoldPoint,
        starts: Sequence[Callable[[], Future[ActionResponse]]],
        usual: FlowTrial | None,
        quiet_seconds: float,
    ) -> HoldOutcome:
        """Hold the first request at `point`. Each of `starts` starts a request, and `usual` begins with the second one."""
        traffic = self._traffic
        traffic.restart(point)
        first = starts[0]()
        if (before := self.wait_until_held(first)) is None:
            return HoldOutcome("missed", [first.result(), *(start().result() for start in starts[1:])])
        usual_seconds = (usual.result.responses[0].ended - usual.result.responses[0].began) / 1e9 if usual else 0.0
        limit = self._now() + round(max(_MAX_HOLD_SECONDS, 3 * usual_seconds, 2 * quiet_seconds) * 1e9)
        deadline = min([limit, *self._expiries(before, share=0.5)])
        others = [start() for start in starts[1:]]
        overlap: Overlap = "ran"
        if others and usual:
            overlap = self._wait_for_other(others[0], len(before), len(usual.messages_of(0)), usual_seconds, deadline)
        if overlap == "ran":
            traffic.wait_for_silence(quiet_seconds if others else max(quiet_seconds, _MIN_QUIET_SECONDS), deadline)
        during, has_ended, released = traffic.seen(), first.done(), self._now()
        traffic.watch.release("deliver")
        responses = [future.result() for future in (first, *others)]
        if has_ended or any(exchange.is_abandoned for exchange in traffic.seen() if exchange.is_held):
            overlap = "abandoned"
        elif any(expiry < responses[0].ended for expiry in self._expiries(during)):
            overlap = "lease expired"
        return HoldOutcome(overlap, responses, released, len(before), len(during))

    def wait_until_held(self, request: Future[ActionResponse]) -> list[SeenExchange] | None:
        """Return the messages up to the held one, or None if the request has ended without being held."""
        while True:
            has_ended = request.done()
            seen = self._traffic.seen(disarm=has_ended)
            if has_ended:
                self._traffic.watch.release("deliver")  # a worker may have sent the message
                return None
            for index, exchange in enumerate(seen):
                if exchange.is_held:
                    return seen[: index + 1]
            self._sleep(POLL_SECONDS)

    def _wait_for_other(
        self, other: Future[ActionResponse], start: int, usual_count: int, usual_seconds: float, deadline: int
    ) -> Overlap:
        """Wait until a request ends or blocks. Its messages begin at the index `start`."""
        progress, progressed = 0, self._now()
        while not other.done():
            sent, now = self._traffic.foreground(self._traffic.seen()[start:]), self._now()
            is_retrying = len(sent) > usual_count + _EXTRA_MESSAGES
            if len(sent) != progress and not is_retrying:
                progress, progressed = len(sent), now
            is_waiting = is_retrying or (bool(sent) and not sent[-1].has_response)
            seconds = (_BLOCKED_SECONDS if is_waiting else _SILENT_SECONDS) + 2 * usual_seconds
            if now > min(deadline, progressed + seconds * 1e9):
                return "blocked" if sent else "never started"
            self._sleep(POLL_SECONDS)
        return "ran"

    def _expiries(self, seen: Sequence[SeenExchange], share: float = 1.0) -> list[int]:
        """Return the times at which this share of each lease is over."""
        leases = ((exchange, exchange.statement.lease_seconds) for exchange in seen if not exchange.is_held)
        return [
            self._traffic.time_of(exchange) + round(seconds * share * 1e9) for exchange, seconds in leases if seconds
        ]
