"""Predicts the results of a ping from its link's condition, so that a measurement can tell overlapping faults apart."""

from __future__ import annotations

from typing import Literal

from rashomon.faults.claims import strength_of
from rashomon.faults.cluster import STREAMS, Condition, Link, Mode, Ping, Streams

PING_BYTES = 120
"""The minimum combined size of a ping's request and response, in bytes."""

MAX_PING_BYTES = 500
"""The maximum combined size of a ping's request and response, in bytes."""

BUSY_SECONDS = 0.1
"""The extra time that a ping may take on a busy machine, beyond the delay of its link's condition."""

FAILURE_BY_MODE: dict[Mode, Literal["timeout", "refused", "closed"]] = {
    Mode.RESET_RESPONSE: "closed",
    Mode.DROP_RESPONSE: "timeout",
    Mode.RESET: "closed",
    Mode.DROP: "timeout",
    Mode.REFUSE: "refused",
}


def ping_bytes(streams: Streams) -> int:
    """Return the minimum number of a ping's bytes that flow in the given streams."""
    return PING_BYTES if streams == "both" else PING_BYTES // 2


def ping_delay(condition: Condition, busy: bool) -> float:
    """Return the seconds that latency and bandwidth limits add to a ping: at least, or at most if `busy` is true.

    The result for a clear link ignores the delays of a busy machine. Repeated pings deal with those delays.
    """
    directions = [condition.in_stream(stream) for stream in STREAMS]
    seconds = sum(direction.latency_ms for direction in directions) / 1000
    if rates := [direction.rate_bytes_per_second for direction in directions if direction.rate_bytes_per_second]:
        seconds += MAX_PING_BYTES / min(rates) if busy else sum(ping_bytes("requests") / rate for rate in rates)
    return seconds + BUSY_SECONDS if busy and seconds else seconds


def possible_pings(link: Link, condition: Condition, timeout_seconds: float, busy: bool) -> list[Ping]:
    """Return the results that a ping can have. There are several if a fault affects only a share of the requests."""
    seconds = ping_delay(condition, busy)
    timeout = Ping(link, "timeout", seconds, request_arrived=False if condition.weaker else None)
    requests = condition.in_stream("requests")
    pings: list[Ping] = []
    for step in (requests, *condition.response_losses, condition.in_stream("responses")):
        if step is not requests and seconds >= timeout_seconds:
            return [*pings, timeout]
        if outcome := FAILURE_BY_MODE.get(step.mode):
            pings.append(Ping(link, outcome, 0.0, request_arrived=step.affected_streams == "responses"))
            if step.share == 1:
                return pings
    return [*pings, Ping(link, "ok", seconds)]


def dominates(condition: Condition, other: Condition) -> bool:
    """Return whether both conditions make a ping fail, or both delay it, and the first condition is at least as strong."""
    is_alike = (condition.mode in FAILURE_BY_MODE) == (other.mode in FAILURE_BY_MODE)
    return is_alike and strength_of(condition) >= strength_of(other)
