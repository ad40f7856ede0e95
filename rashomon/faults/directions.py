"""Makes a fault affect the data that one side sends to another, whichever side opened the connection.

A link consists of the connections that its source has opened. The data from n1 to n2 therefore uses two links::

    link n1->n2     n1 ---requests---> n2       n1 has connected, like a Raft leader that calls its follower
    link n2->n1     n1 --responses---> n2       n2 has connected, like a standby that streams its primary's log

A link keeps its plain meaning if it comes from the clients, or if `from` and `to` select it and one of its ends is a
Compose service other than the replicas. So do all links if `FaultContext.follows_data` is false.
"""

from __future__ import annotations

from collections.abc import Iterable

from rashomon.faults.cluster import CLIENT, Link, Streams
from rashomon.faults.context import FaultContext
from rashomon.faults.fault import Injection

StreamsByLink = dict[Link, Streams]


def data_streams(context: FaultContext, links: Iterable[Link], has_ends: bool) -> StreamsByLink:
    """Return the streams that carry data from each link's source to its target. Links that keep their plain meaning are
    left out. `has_ends` says whether `from` and `to` have selected the links.
    """
    if not context.follows_data:
        return {}
    replicas = context.cluster.replicas
    streams_by_link: StreamsByLink = {}
    for link in links:
        if link.source == CLIENT or (has_ends and not set(link).issubset(replicas)):
            continue
        has_reverse = link in streams_by_link
        streams_by_link[link] = "both" if has_reverse else "requests"
        streams_by_link[link.reverse] = "both" if has_reverse else "responses"
    return streams_by_link


def stream_details(streams_by_link: StreamsByLink) -> dict[str, dict[str, Streams]]:
    """Return the entry of `Injection.details` that `affected_streams` reads."""
    return {"streams": {str(link): streams for link, streams in streams_by_link.items()}} if streams_by_link else {}


def affected_streams(injection: Injection, link: Link, default: Streams) -> Streams:
    """Return the streams that an injection affects on one of its links. `default` is for a link with its plain meaning."""
    streams: Streams = injection.details.get("streams", {}).get(str(link), default)
    return streams
