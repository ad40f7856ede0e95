"""Holds one request before one of its messages, while another request or the application's workers run."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from concurrent.futures import Future, wait
from itertools import repeat

from rashomon.faults.cluster import CLIENT
from rashomon.harness.clusters.networks.exchange_watch import SeenExchange
from rashomon.harness.engine.traffic import POLL_SECONDS, RequestTraffic
from rashomon.harness.history.flow_trials import ActionResponse, FlowTrial, HoldPoint, Overlap, TrialResult

_BLOCKED_SECONDS = 0.15
"""A request counts as blocked if it has waited this long for the response to a message, or has kept retrying."""
_SILENT_SECONDS = 0.5
"""The limit for a request that is merely silent, which may also be due to a busy machine."""
_MAX_HOLD_SECONDS = 2.0
_MIN_QUIET_SECONDS = 0.1
_EXTRA_MESSAGES = 3


def hold_request(
    traffic: RequestTraffic,
    point: HoldPoint,
    starts: Sequence[Callable[[], Future[ActionResponse]]],
    usual: FlowTrial,
    quiet_seconds: float,
    result: TrialResult,
) -> None:
    """Hold the first request at `point`, and fill in `result`. A hold is short, and does not count if it acted as a fault.

    Each of `starts` starts a request. `usual` is a serial trial that begins with the last of them.
    """
    traffic.restart(point)
    first = starts[0]()
    before = [exchange for exchange in traffic.wait_until_held(first.done) if exchange.link.source != CLIENT]
    others = [start() for start in starts[1:]]
    if not before:
        result.overlap = "missed"
        result.responses = [future.result() for future in (first, *others)]
        result.messages = traffic.messages(traffic.wait_for_silence(quiet_seconds), repeat(0), result.responses)
        return
    seconds = max(_MAX_HOLD_SECONDS, 3 * _request_seconds(usual) * len(others), 2 * quiet_seconds)
    deadline = min([traffic.now() + round(seconds * 1e9), *_expiries(traffic, before, share=0.5)])
    result.overlap = _wait_for_other(traffic, others[0], len(before), usual, deadline) if others else "ran"
    if result.overlap == "ran":
        seconds = quiet_seconds if others else max(quiet_seconds, _MIN_QUIET_SECONDS)
        traffic.wait_for_silence(seconds, deadline, skipped=range(len(before)))
    during = traffic.seen()
    has_given_up = first.done() and not before[-1].statement.is_one_way
    result.released = traffic.now()
    traffic.watch.release("deliver")
    result.responses = [future.result() for future in (first, *others)]
    seen = traffic.wait_for_silence(quiet_seconds, skipped=range(len(before), len(during)))
    if has_given_up or any(exchange.is_abandoned for exchange in seen if exchange.is_held):
        result.overlap = "abandoned"
    elif any(expiry < result.responses[0].ended for expiry in _expiries(traffic, during)):
        result.overlap = "lease expired"
    requests = [0] * len(before) + [1] * (len(during) - len(before))
    for exchange in seen[len(during) :]:
        # After the release, only the connection tells two unfinished requests apart.
        is_from_other = result.overlap != "ran" and exchange.connection != before[-1].connection
        requests.append(1 if is_from_other else 0)
    result.messages = traffic.messages(seen, requests, result.responses)


def _wait_for_other(
    traffic: RequestTraffic, other: Future[ActionResponse], start: int, usual: FlowTrial, deadline: int
) -> Overlap:
    """Wait until a request ends or blocks. Its messages begin at the index `start`."""
    progress = 0
    progressed = traffic.now()
    while not other.done():
        sent = traffic.foreground(traffic.seen()[start:])
        now = traffic.now()
        is_retrying = len(sent) > len(usual.messages_of(0)) + _EXTRA_MESSAGES
        if len(sent) != progress and not is_retrying:
            progress = len(sent)
            progressed = now
        is_waiting = is_retrying or (bool(sent) and not sent[-1].has_response and not sent[-1].statement.is_one_way)
        seconds = (_BLOCKED_SECONDS if is_waiting else _SILENT_SECONDS) + 2 * _request_seconds(usual)
        if now > min(deadline, progressed + seconds * 1e9):
            return "blocked" if sent else "never started"
        wait([other], POLL_SECONDS)
    return "ran"


def _request_seconds(trial: FlowTrial) -> float:
    return (trial.result.responses[0].ended - trial.result.responses[0].began) / 1e9


def _expiries(traffic: RequestTraffic, seen: Sequence[SeenExchange], share: float = 1.0) -> list[int]:
    """Return the times at which this share of each lease is over."""
    leases = ((exchange, exchange.statement.lease_seconds) for exchange in seen if not exchange.is_held)
    return [traffic.time_of(exchange) + round(seconds * share * 1e9) for exchange, seconds in leases if seconds]
