"""Faults that degrade links by adding delay (`latency`), limiting bandwidth (`slow`) or resetting connections
(`reset`).

`latency`, `slow` and `reset` affect the links of a target: its links with other replicas, its links with clients, or
both. Between replicas, a message to the target is delayed once, and the target's reply is also delayed once, whichever
side opened the connection (see `rashomon.faults.link_ends`). On a client's link, only the request is delayed.
"""

from __future__ import annotations

import random
from abc import abstractmethod
from collections.abc import Sequence
from dataclasses import replace
from typing import Any, ClassVar, Literal

from pydantic import Field, model_validator

from rashomon.faults.cluster import CLIENT, Condition, Link, Mode, Ping, Streams
from rashomon.faults.context import FaultContext
from rashomon.faults.fault import Evidence, Fault, Injection, RunContext
from rashomon.faults.link_ends import (
    ONLY_CLIENT_LINKS,
    LinkEnds,
    affected_streams,
    data_streams,
    ends_problem,
    links_between_ends,
    stream_details,
)
from rashomon.faults.probing import (
    PING_TIMEOUT_SECONDS,
    ExpectedPing,
    expect_failure,
    measure_healed_links,
    measure_links,
    ping_bytes,
)
from rashomon.faults.services import NO_SERVICES, ServiceMap, every_link, services_of
from rashomon.faults.targets import (
    TARGET_DESCRIPTION,
    ChosenTargets,
    TargetOptions,
    choose_targets,
    named_containers,
    target_problem,
    with_roles,
)
from rashomon.faults.traits import EXPLORED_TARGETS, FaultTraits

MEASURABLE_SECONDS = 0.02
"""The shortest injected delay that can be verified. A busy machine can cause shorter delays by itself."""

BUSY_PING_SECONDS = 0.25
"""How long a ping may take on a clear link while the machine is busy with the replicas."""

MAX_PING_WAIT_SECONDS = 3.0
"""The maximum time to wait for a delayed ping. For longer delays, a timeout counts as evidence of the fault."""

EXPLORED_LINKS = ("replicas", "replicas", "both", "clients")
"""The values that `rashomon explore` tries for a fault's option `links`."""


class LinkFaultOptions(LinkEnds, TargetOptions):
    links: Literal["replicas", "clients", "both"] = Field(
        default="replicas",
        description="which of the target's links are affected: `replicas` (links to and from other replicas; if the "
        "target is a Compose service, also those with other services), `clients` (links from clients), or `both`",
    )


class LinkFault(Fault):
    """The base class of faults that put the selected links of a target into one mode, such as delayed or reset."""

    Options = LinkFaultOptions
    options: LinkFaultOptions
    acts_on_data: ClassVar[bool] = True
    """Whether the fault affects data whichever side connected, as latency does. Otherwise it affects only the connections
    that the sender of a link has opened, as a lost response does.
    """

    def unsupported_reason(self, run: RunContext) -> str | None:
        return links_problem(self.name, self.options, run)

    def ignored_options(self, run: RunContext) -> dict[str, str]:
        return ignored_link_options(self.options, run)

    def inject(self, context: FaultContext, number: int, random: random.Random) -> Injection:
        chosen, links, where = select_links(self.options, context, random)
        conditions = {link: self._condition(random) for link in links}
        streams_by_link = data_streams(context, links, self.options.has_ends) if self.acts_on_data else {}
        for link, streams in streams_by_link.items():
            conditions[link] = self._in_streams(conditions.get(link) or conditions[link.reverse], streams)
        context.links.claim(number, conditions)
        description = self._severity() + where
        details = self._details(conditions) | stream_details(streams_by_link)
        return Injection(self.name, number, chosen.replicas, description, tuple(conditions), chosen.roles, details)

    def heal(self, context: FaultContext, injection: Injection) -> None:
        context.links.release(injection.number)

    def verify_healed(self, context: FaultContext, injection: Injection) -> Evidence:
        return measure_healed_links(context, injection).evidence("{} links let pings through again")

    @abstractmethod
    def _condition(self, rng: random.Random) -> Condition:
        """Return the condition to claim for one of the affected links."""

    def _in_streams(self, condition: Condition, streams: Streams) -> Condition:
        """Return a condition that has the same effect on the data in the given streams."""
        return replace(condition, streams=streams)

    @abstractmethod
    def _severity(self) -> str:
        """Return the fault's strength for its description, such as `100 ms +- 50 ms ` with a trailing space, or an
        empty string.
        """

    def _details(self, conditions: dict[Link, Condition]) -> dict[str, Any]:
        return {}


_DEFAULT_JITTER_MS = 50


class LatencyOptions(LinkFaultOptions):
    target: str = Field(default="all", description=TARGET_DESCRIPTION)
    latency_ms: int = Field(
        default=100, ge=1, le=60_000, description="the delay that is added in each affected direction, in milliseconds"
    )
    jitter_ms: int = Field(
        default=_DEFAULT_JITTER_MS,
        ge=0,
        le=60_000,
        description="how much each link's delay may differ from `latency_ms`, in milliseconds; it is chosen at "
        "random once per link and injection, and must be less than `latency_ms`; if `latency_ms` is 50 or less, the "
        "default is half of it",
    )

    @model_validator(mode="before")
    @classmethod
    def _fit_default_jitter(cls, options: Any) -> Any:
        latency_ms = options.get("latency_ms") if isinstance(options, dict) else None
        if isinstance(latency_ms, int) and 0 < latency_ms <= _DEFAULT_JITTER_MS:
            return {"jitter_ms": latency_ms // 2, **options}
        return options

    @model_validator(mode="after")
    def _jitter_is_less_than_latency(self) -> LatencyOptions:
        if self.jitter_ms >= self.latency_ms:
            raise ValueError(f"jitter_ms ({self.jitter_ms}) has to be less than latency_ms ({self.latency_ms})")
        return self


class Latency(LinkFault):
    """Adds network latency. Between replicas, data is delayed in each direction, so a round trip takes twice the latency.
    On a client's link, or with `from` and `to`, a round trip is delayed once.

    Each injection chooses a fixed delay for each link, using the run's seed. The proxies that carry the traffic add no
    random jitter themselves, because a run could then not be reproduced. The fault is verified by timing pings.
    Delays below 20 ms cannot be verified.
    """

    name = "latency"
    summary = "delays the data on a target's links, by a different amount on each link"
    Options = LatencyOptions
    options: LatencyOptions
    traits = FaultTraits(
        category="link",
        option_values={
            "target": ("all", *EXPLORED_TARGETS),
            "links": EXPLORED_LINKS,
            "latency_ms": (10, 50, 200, 600, 1500),
            "jitter_ms": (0, 5, 9),
        },
    )

    def verify(self, context: FaultContext, injection: Injection) -> Evidence:
        added_ms = injection.details["latency_ms"]
        measurable = [link for link in injection.links if added_ms[str(link)] / 1000 >= MEASURABLE_SECONDS]
        if not measurable:
            return Evidence(
                None, f"not measured: a delay below {MEASURABLE_SECONDS * 1000:.0f} ms is too small to measure"
            )

        def expect(link: Link) -> ExpectedPing:
            directions = 2 if affected_streams(injection, link, "requests") == "both" else 1
            return _expect_longer(directions * added_ms[str(link)] / 1000)

        measurements = measure_links(context, measurable, injection.number, expect, faulty=True)
        streams = {affected_streams(injection, link, "requests") for link in measurable}
        if streams == {"requests"}:
            return measurements.evidence("{} links delay a ping as requested")
        if streams == {"both"}:
            return measurements.evidence("{} links delay a ping and its response as requested")
        return measurements.evidence("{} links delay a ping or its response as requested")

    def verify_healed(self, context: FaultContext, injection: Injection) -> Evidence:
        added_ms = injection.details["latency_ms"]

        def expect(link: Link) -> ExpectedPing:
            return _expect_shorter(added_ms[str(link)] / 1000)

        measurements = measure_links(context, injection.links, injection.number, expect, faulty=False)
        return measurements.evidence("{} links no longer delay a ping")

    def _condition(self, rng: random.Random) -> Condition:
        jitter_ms = rng.randint(-self.options.jitter_ms, self.options.jitter_ms)
        return Condition(Mode.LATENCY, "requests", latency_ms=self.options.latency_ms + jitter_ms)

    def _severity(self) -> str:
        jitter = f" +- {self.options.jitter_ms} ms" if self.options.jitter_ms else ""
        return f"{self.options.latency_ms} ms{jitter} "

    def _details(self, conditions: dict[Link, Condition]) -> dict[str, Any]:
        return {"latency_ms": {str(link): condition.latency_ms for link, condition in conditions.items()}}


class SlowOptions(LinkFaultOptions):
    rate_bytes_per_second: int = Field(
        default=2_000,
        ge=1_000,
        le=1_000_000_000,
        multiple_of=1_000,
        description="the bandwidth limit of each link; must be a multiple of 1000",
    )


class Slow(LinkFault):
    """Limits the bandwidth of the affected links, so that messages queue up.

    The fault is verified by timing a ping. A ping has few bytes, so only rates up to 6,000 bytes per second can be
    verified.
    """

    name = "slow"
    summary = "limits the bandwidth of a target's links, so that messages queue up"
    Options = SlowOptions
    options: SlowOptions
    traits = FaultTraits(
        category="link",
        option_values={
            "target": EXPLORED_TARGETS,
            "links": EXPLORED_LINKS,
            "rate_bytes_per_second": (1_000, 5_000, 50_000),
        },
    )

    def verify(self, context: FaultContext, injection: Injection) -> Evidence:
        rate = self.options.rate_bytes_per_second
        limited_bytes = {link: ping_bytes(affected_streams(injection, link, "both")) for link in injection.links}
        if min(limited_bytes.values()) / rate < MEASURABLE_SECONDS:
            max_rate = int(min(limited_bytes.values()) / MEASURABLE_SECONDS)
            return Evidence(
                None, f"not measured: a ping is too small to measure {rate} bytes/s; the maximum is {max_rate} bytes/s"
            )
        measurements = measure_links(
            context,
            injection.links,
            injection.number,
            lambda link: _expect_longer(limited_bytes[link] / rate),
            faulty=True,
        )
        return measurements.evidence("{} links slow a ping down to the bandwidth limit")

    def verify_healed(self, context: FaultContext, injection: Injection) -> Evidence:
        def expect(link: Link) -> ExpectedPing:
            limited_bytes = ping_bytes(affected_streams(injection, link, "both"))
            return _expect_shorter(limited_bytes / self.options.rate_bytes_per_second)

        measurements = measure_links(context, injection.links, injection.number, expect, faulty=False)
        return measurements.evidence("{} links no longer delay a ping")

    def _condition(self, rng: random.Random) -> Condition:
        return Condition(Mode.SLOW, rate_bytes_per_second=self.options.rate_bytes_per_second)

    def _severity(self) -> str:
        return f"{self.options.rate_bytes_per_second} bytes/s "


class ResetOptions(LinkFaultOptions):
    share: float = Field(
        default=1.0,
        ge=0.01,
        le=1,
        description="the fraction of requests whose connection is reset; values below 1 need network namespaces or "
        "virtual time",
    )


class Reset(LinkFault):
    """Resets the connections on the affected links, so that requests fail with a TCP reset (RST).

    A reset is no partition. With network namespaces, and for servers in virtual time, half of the requests still arrive
    although their connection is reset, so the sender cannot know whether a request took effect.

    The fault is verified by checking that the connection of a ping is reset.
    """

    name = "reset"
    summary = "resets the connections on a target's links, so that requests fail with a TCP RST"
    Options = ResetOptions
    options: ResetOptions
    traits = FaultTraits(
        category="link", loses_step="request", option_values={"target": EXPLORED_TARGETS, "links": EXPLORED_LINKS}
    )

    def unsupported_reason(self, run: RunContext) -> str | None:
        if self.options.share < 1 and not run.hits_packets:
            return f"{self.name}: resetting only some requests needs a local cluster with network namespaces: leave out `share`"
        return super().unsupported_reason(run)

    def verify(self, context: FaultContext, injection: Injection) -> Evidence:
        attempts = round(14 / self.options.share)  # the chance that all these pings pass is below one in a million
        expectation = replace(expect_failure("closed"), attempts=attempts if self.options.share < 1 else 1)
        measurements = measure_links(context, injection.links, injection.number, lambda link: expectation, faulty=True)
        return measurements.evidence("{} links reset the connection of a ping")

    def _condition(self, rng: random.Random) -> Condition:
        return Condition(Mode.RESET, share=self.options.share)

    def _in_streams(self, condition: Condition, streams: Streams) -> Condition:
        return replace(condition, streams=streams, resets_any_data=True)

    def _severity(self) -> str:
        return ""


def links_problem(fault: str, options: LinkFaultOptions, run: RunContext) -> str | None:
    """Return an error message if the options select no links that faults can affect in this run, and None otherwise."""
    if options.has_ends:
        return ends_problem(fault, options, run)
    if options.links != "clients" and run.is_attached:
        return f"{fault}: {ONLY_CLIENT_LINKS.format(run.system)}: add `links: clients`"
    if containers := named_containers(options.target, run.services):
        if not links_of(containers, run.replicas, options.links, run.services):
            return f"{fault}: {missing_links(options.target, options.links == 'clients')}"
    elif options.links == "replicas" and len(run.replicas) < 2 and not run.chooses_links:
        if run.services.links:
            return target_problem(options.target, run) or f"{fault}: {one_replica_advice(run)}, or use `links: clients`"
        return f"{fault} on links between replicas needs 2 replicas or more: use `links: clients`"
    return target_problem(options.target, run)


def ignored_link_options(options: LinkFaultOptions, run: RunContext) -> dict[str, str]:
    """Return the options that have no effect on the selection of links. See `Fault.ignored_options`."""
    if options.has_ends:
        return options.replaced_by_ends("target", "links")
    containers = named_containers(options.target, run.services)
    if options.links == "both" and containers and containers[0] not in run.replicas:
        return {"links": f"on clients, because they do not connect to {options.target}: write `links: replicas`"}
    return {}


def missing_links(target: str, are_client_links: bool) -> str:
    """Explain why the service that `target` names has none of the selected links."""
    if are_client_links:
        return f"clients do not connect to {target}: choose a service in `replicas` as the target"
    return (
        f"{target} has no links with other services, because of its `networks` or `network_mode`: choose another target"
    )


def one_replica_advice(run: RunContext) -> str:
    """Advise on a fault between replicas in a Compose project that has one replica and further services."""
    return f"there is only one replica: name a service, as in `target: {run.services.others[0]}`"


def select_links(
    options: LinkFaultOptions, context: FaultContext, rng: random.Random
) -> tuple[ChosenTargets, tuple[Link, ...], str]:
    """Choose the targets and links of one injection. The third result is a phrase such as `on 8 links of n2`."""
    cluster = context.cluster
    if options.has_ends:
        links = links_between_ends(options, cluster, rng)
        ends = [link.target if options.to or link.source == CLIENT else link.source for link in links]
        return with_roles(cluster, ends), links, f"on {len(links)} link{'' if len(links) == 1 else 's'} {options.ends}"
    chosen = choose_targets(options.target, cluster, rng, context.avoided_states)
    services = services_of(cluster) if named_containers(options.target, services_of(cluster)) else NO_SERVICES
    links = links_of(chosen.replicas, cluster.replicas, options.links, services)
    return chosen, links, describe_links(options, links, chosen)


def links_of(
    targets: Sequence[str], replicas: tuple[str, ...], selection: str, services: ServiceMap = NO_SERVICES
) -> tuple[Link, ...]:
    """Return the targets' links with other replicas and `services`, with clients, or both. `selection` is `replicas`,
    `clients` or `both`.
    """
    links = [link for link in every_link(replicas, services) if link.source in targets or link.target in targets]
    if selection == "both":
        return tuple(links)
    return tuple(link for link in links if (link.source == CLIENT) == (selection == "clients"))


def describe_links(options: LinkFaultOptions, links: Sequence[Link], chosen: ChosenTargets) -> str:
    """Describe the affected links with a phrase such as `on 8 links of n2`."""
    qualifier = {"replicas": "", "clients": "client ", "both": "replica and client "}[options.links]
    return f"on {len(links)} {qualifier}link{'' if len(links) == 1 else 's'} of {chosen.description}"


def _expect_longer(seconds: float) -> ExpectedPing:
    """Return the expectation that a ping takes at least `seconds`.

    A short delay is measured three times, because a busy machine can also delay a ping occasionally. For a very long
    delay, a timeout is sufficient evidence.
    """
    if seconds >= MAX_PING_WAIT_SECONDS:
        return expect_failure("timeout", MAX_PING_WAIT_SECONDS)
    min_seconds = seconds * 0.95  # another process's timer may fire slightly early by this clock

    def late(ping: Ping) -> bool:
        return ping.seconds >= min_seconds if ping.outcome == "ok" else ping.outcome == "timeout" and seconds >= 1

    def busy(ping: Ping) -> bool:
        return ping.outcome == "timeout"  # a timeout does not show that the link is too fast

    attempts = 3 if seconds <= MAX_PING_WAIT_SECONDS / 10 else 1
    return ExpectedPing(f"at least {seconds * 1000:.0f} ms", late, seconds + 1.5, attempts, every=True, undecided=busy)


def _expect_shorter(seconds: float) -> ExpectedPing:
    """Return the expectation that at least one of five pings takes less than `seconds` or `MEASURABLE_SECONDS`,
    whichever is longer.

    If all pings are slower and the fault's delay is short, a busy machine could be the cause. The link is then skipped
    instead of being reported as still delayed.
    """
    limit = max(seconds, MEASURABLE_SECONDS)

    def prompt(ping: Ping) -> bool:
        return ping.outcome == "ok" and ping.seconds < limit

    def busy(ping: Ping) -> bool:
        return limit < BUSY_PING_SECONDS and ping.outcome in ("ok", "timeout")

    return ExpectedPing(f"less than {limit * 1000:.0f} ms", prompt, PING_TIMEOUT_SECONDS, attempts=5, undecided=busy)
