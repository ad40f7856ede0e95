"""The options `from` and `to`, which select a fault's links by their two ends and the direction of a fault's data."""

from __future__ import annotations

import random
from collections.abc import Iterable, Sequence
from typing import TYPE_CHECKING, Any, ClassVar

from pydantic import Field, SerializerFunctionWrapHandler, create_model, model_serializer

from rashomon.faults.cluster import CLIENT, Cluster, ClusterError, Link, Streams
from rashomon.faults.context import FaultContext
from rashomon.faults.fault import FaultOptions, Injection, RunContext
from rashomon.faults.services import every_link, services_of
from rashomon.faults.targets import choose_targets, named_containers, target_problem

ONLY_CLIENT_LINKS = (
    "the replicas of {} were not started by Rashomon, so faults can only affect their links with clients"
)
NO_CONNECTIONS = "between simulated replicas, which exchange messages without connections: remove it"
_FROM = (
    "selects links by their sender: `client`, a Compose service (all its instances), or a target such as `n1` or `leader`; "
    "between replicas, the sender is the side that sends the data, and otherwise the side that connects; `from` and `to` "
    "take the place of the other options that select links"
)
_TO = "selects links by their receiver: a Compose service (all its instances), or a target"

if TYPE_CHECKING:

    class _EndFields(FaultOptions):
        to: str = ""

else:  # `from` is a keyword, so a class body cannot declare it
    _EndFields = create_model(
        "_EndFields",
        __base__=FaultOptions,
        **{name: (str, Field(default="", description=text)) for name, text in (("from", _FROM), ("to", _TO))},
    )


StreamsByLink = dict[Link, Streams]


class LinkEnds(_EndFields):
    """The options `from` and `to`. An end that is left out matches every link."""

    omitted_if_empty: ClassVar[tuple[str, ...]] = ("from", "to")
    """The options that `run.yaml` has only if they are set."""

    @property
    def source(self) -> str:
        """The value of the option `from`."""
        return str(getattr(self, "from"))

    @property
    def has_ends(self) -> bool:
        return bool(self.source or self.to)

    @property
    def ends(self) -> str:
        """The given ends as a phrase, such as `from api to db`."""
        return " ".join(f"{word} {end}" for word, end in (("from", self.source), ("to", self.to)) if end)

    @property
    def has_client_end(self) -> bool:
        """Whether `from` and `to` select links from clients."""
        return self.source in ("", CLIENT)

    def replaced_by_ends(self, *options: str) -> dict[str, str]:
        """Return the result of `Fault.ignored_options` for the options that `from` and `to` take the place of."""
        reason = "next to `from` or `to`, which select the links by themselves: remove it"
        return dict.fromkeys(options, reason)

    @model_serializer(mode="wrap")
    def _without_empty_options(self, serialize: SerializerFunctionWrapHandler) -> dict[str, Any]:
        return {name: value for name, value in serialize(self).items() if value or name not in self.omitted_if_empty}


def ends_problem(fault: str, options: LinkEnds, run: RunContext) -> str | None:
    """Return an error message if `from` or `to` is unknown, or if no link has these ends. Otherwise return None."""
    if options.to == CLIENT:
        return f"{fault}: nothing connects to the clients, and a link includes its responses: use `from: client`"
    if run.is_attached and options.source != CLIENT:
        return f"{fault}: {ONLY_CLIENT_LINKS.format(run.system)}: use `from: client`"
    for key, end in (("from", options.source), ("to", options.to)):
        if end not in ("", CLIENT) and (problem := target_problem(end, run)):
            return f"{fault}: `{key}`: {problem}"

    def candidates(end: str) -> Sequence[str] | None:
        if end in (CLIENT, *run.replicas):
            return (end,)
        return (named_containers(end, run.services) or run.replicas) if end else None

    if _between(every_link(run.replicas, run.services), candidates(options.source), candidates(options.to)):
        return None
    if options.source == CLIENT:
        advice = "clients connect only to the services in `replicas`"
    else:
        advice = "choose two different ends"
        if run.services.instances:
            advice += " that share a network in the compose file"
    return f"{fault}: there is no link {options.ends}: {advice}"


def links_between_ends(options: LinkEnds, cluster: Cluster, rng: random.Random) -> tuple[Link, ...]:
    """Return the links that `from` and `to` currently select. Raises `ClusterError` if there are none."""
    services = services_of(cluster)

    def choose(end: str) -> Sequence[str] | None:
        if end == CLIENT:
            return (end,)
        return (services.resolve(end) or choose_targets(end, cluster, rng).replicas) if end else None

    sources, targets = choose(options.source), choose(options.to)
    if links := _between(every_link(cluster.replicas, services), sources, targets):
        return links
    raise ClusterError(f"there is no link {options.ends} at this moment, because both ends are the same replica")


def _between(links: Sequence[Link], sources: Sequence[str] | None, targets: Sequence[str] | None) -> tuple[Link, ...]:
    return tuple(
        link
        for link in links
        if (sources is None or link.source in sources) and (targets is None or link.target in targets)
    )


# Makes a fault affect the data that one side sends to another, whichever side opened the connection.
#
# A link consists of the connections that its source has opened. The data from n1 to n2 therefore uses two links::
#
#     link n1->n2     n1 ---requests---> n2       n1 has connected, like a Raft leader that calls its follower
#     link n2->n1     n1 --responses---> n2       n2 has connected, like a standby that streams its primary's log
#
# A link keeps its plain meaning if it comes from the clients, or if `from` and `to` select it and one of its ends is a
# Compose service other than the replicas. So do all links if `FaultContext.follows_data` is false.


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
