"""History events in which a run records observations about a user's client. The `client` checker reads them."""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence

from rashomon.checking.history.events import Event, harness_event, recorded_by_harness

REQUESTS = "requests"
SHARED_STATE = "shared state"
CONTACTED_REPLICAS = "asked replicas"
REPEATED_READS = "repeated reads"
FOUND_APART = "found apart"
MISUNDERSTANDING = "misunderstanding"
POSSIBLE_LEADERS = "possible leaders"
"""The event that lists the replicas that may lead. Only real runs with several replicas of an external system have it."""


def possible_leaders(events: Iterable[Event]) -> list[str]:
    return next((list(event.get("replicas", ())) for event in recorded_by_harness(events, POSSIBLE_LEADERS)), [])


def requests_sent(max_requests_by_replica: Mapping[str, int]) -> Event:
    """Return an event with an upper bound on the number of requests that clients sent to each replica."""
    numbers = ", ".join(f"{count:,} to {replica}" for replica, count in max_requests_by_replica.items())
    text = f"upper bound on the number of requests that clients sent: {numbers}"
    return harness_event(REQUESTS, text, requests=dict(max_requests_by_replica))


def shared_state(names: Sequence[str]) -> Event:
    """Return an event that names the state that all instances of the client class share and that stores data from
    operations.
    """
    text = f"all clients share {' and '.join(names)}"
    return harness_event(SHARED_STATE, text, names=list(names))


def contacted_replicas(f: str, meant_for: str, replicas: Sequence[str]) -> Event:
    """Return an event that lists the replicas that received `f` operations meant for the single replica `meant_for`."""
    text = f"{f} operations meant for {meant_for} were sent to {', '.join(replicas)}"
    return harness_event(CONTACTED_REPLICAS, text, meant_for=meant_for, replicas=list(replicas))


def repeated_reads(f: str, without: int, found: int) -> Event:
    """Return an event that reports that the client retries a read that finds no value.

    `without` is the number of requests that the client sends if the read finds no value, and `found` is the number if
    it finds one.
    """
    text = f"a {f} that finds nothing sends {without} requests instead of {found}"
    return harness_event(REPEATED_READS, text)


def found_apart(writer: str, reader: str, seconds: float) -> Event:
    """Return an event that says that a value written through one replica could not be read through another replica."""
    text = f"a value written through {writer} could not be read through {reader} within {seconds:g} s"
    return harness_event(FOUND_APART, text)


def misunderstanding(text: str) -> Event:
    """Return an event that says which response the client misunderstands, and how to fix that."""
    return harness_event(MISUNDERSTANDING, text)
