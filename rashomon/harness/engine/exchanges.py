"""Relates the messages that the packet forwarder has seen to services, and to the exchanges of a usual request."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterable, Sequence

from rashomon.checking.history.request_steps import Exchange
from rashomon.faults.cluster import CLIENT, Link
from rashomon.faults.services import SERVICE_PREFIX, ServiceMap
from rashomon.harness.clusters.networks.exchange_watch import SeenExchange


def by_service(services: ServiceMap, seen: Iterable[SeenExchange]) -> list[Exchange]:
    """Name the ends of each message by their services, and number the messages between each two services."""
    exchanges = list[Exchange]()
    counts = Counter[tuple[str, str]]()
    for message in seen:
        ends = ends_of(services, message.link)
        counts[ends] += 1
        exchanges.append(Exchange(*ends, message.text, counts[ends], message.has_response))
    return exchanges


def ends_of(services: ServiceMap, link: Link) -> tuple[str, str]:
    """Return the targets that select the services at the ends of a link."""

    def name(end: str) -> str:
        service = services.service_of(end)
        if service is None:
            return end
        return SERVICE_PREFIX + service if service in services.reserved else service

    return name(link.source), name(link.target)


def between(
    services: ServiceMap, exchanges: Iterable[Exchange], source: str | None, target: str | None
) -> list[Exchange]:
    """Return the exchanges between the services or containers that a trigger's `from` and `to` name, if they are set."""

    def matches(name: str, wanted: str | None) -> bool:
        return not wanted or name == wanted or bool({*services.resolve(name)} & {wanted, *services.resolve(wanted)})

    return [exchange for exchange in exchanges if matches(exchange.source, source) and matches(exchange.target, target)]


def retried_by(exchange: Exchange, usual: Sequence[Exchange], seen: Sequence[Exchange]) -> list[str]:
    """Return who sent a message again: the caller in `exchange`, the client, or both."""
    requests = [number for number, message in enumerate(seen) if message.source == CLIENT]
    usual_requests = sum(message.source == CLIENT for message in usual)
    end = requests[usual_requests] if len(requests) > usual_requests else len(seen)
    expected = Counter(message.text for message in usual if message.ends == exchange.ends)
    sent = Counter(message.text for message in seen[:end] if message.ends == exchange.ends)
    senders = []
    if any(sent[text] > count for text, count in expected.items()):
        senders.append(exchange.source)
    if end < len(seen):
        senders.append(CLIENT)
    return senders
