"""Faults that impair links: delays (`latency`), little bandwidth (`slow`) or resets (`reset`).

Each hits links of a target: its links with other replicas, its links with clients, or both. Links are directed, and a message
between replicas is a request over one link. So a message to the target is delayed once, and the answer, which is a message
back, is delayed once too.
"""

from __future__ import annotations

import random
from abc import abstractmethod
from collections.abc import Sequence
from dataclasses import replace
from typing import Any, Literal

from pydantic import Field, model_validator

from rashomon.faults.cluster import CLIENT, Condition, Link, Mode, Ping, all_links
from rashomon.faults.context import FaultContext
from rashomon.faults.fault import Evidence, Fault, Injection, RunContext
from rashomon.faults.probing import (
    PATIENCE_SECONDS,
    PING_BYTES,
    ExpectedPing,
    expect_failure,
    expect_ok,
    measure_links,
)
from rashomon.faults.targets import TARGET_DESCRIPTION, ChosenTargets, TargetOptions, choose_targets, target_problem
from rashomon.faults.traits import EXPLORED_TARGETS, FaultTraits

ONLY_CLIENT_LINKS = "the replicas of {} run already, so only their links with clients can be impaired"
MEASURABLE_SECONDS = 0.02
"""Shorter delays can't be distinguished from the delays of a busy machine."""

BUSY_PING_SECONDS = 0.25
"""How long a ping may take on a clear link while the machine is busy with the replicas."""

LONGEST_WAIT_SECONDS = 3.0
"""How long to wait for a ping that is delayed longer than this."""

EXPLORED_LINKS = ("replicas", "replicas", "both", "clients")
"""The values of the option `links` that faults are explored with."""


class LinkFaultOptions(TargetOptions):
    links: Literal["replicas", "clients", "both"] = Field(
        default="replicas", description="which links of the target: to and from other replicas, from clients, or both"
    )


class LinkFault(Fault):
    """The base of the faults of this module: puts every link of a target into one mode."""

    Options = LinkFaultOptions
    options: LinkFaultOptions

    def unsupported_reason(self, run: RunContext) -> str | None:
        return links_problem(self.name, self.options, run) or target_problem(self.options.target, run)

    def inject(self, context: FaultContext, number: int, random: random.Random) -> Injection:
        chosen = choose_targets(self.options.target, context.cluster, random)
        links = links_of(chosen.replicas, context.cluster.replicas, self.options.links)
        conditions = {link: self._condition(random) for link in links}
        context.links.claim(number, conditions)
        description = self._severity() + describe_links(self.options, links, chosen)
        details = self._details(conditions)
        return Injection(self.name, number, chosen.replicas, description, links, chosen.roles, details)

    def heal(self, context: FaultContext, injection: Injection) -> None:
        context.links.release(injection.number)

    def verify_healed(self, context: FaultContext, injection: Injection) -> Evidence:
        measurements = measure_links(context, injection.links, injection.number, lambda link: expect_ok(), faulty=False)
        return measurements.evidence("{} links let pings through again")

    @abstractmethod
    def _condition(self, rng: random.Random) -> Condition:
        """Return the condition of one link."""

    @abstractmethod
    def _severity(self) -> str:
        """Return how strong the fault is, with a space at the end: `100 ms +- 50 ms `. May be empty."""

    def _details(self, conditions: dict[Link, Condition]) -> dict[str, Any]:
        return {}


class LatencyOptions(LinkFaultOptions):
    target: str = Field(default="all", description=TARGET_DESCRIPTION)
    latency_ms: int = Field(default=100, ge=1, le=60_000, description="how much longer every request takes")
    jitter_ms: int = Field(
        default=50, ge=0, le=60_000, description="how much the latency varies, drawn by the seed for each link"
    )

    @model_validator(mode="after")
    def _jitter_is_less_than_latency(self) -> LatencyOptions:
        if self.jitter_ms >= self.latency_ms:
            raise ValueError(f"jitter_ms ({self.jitter_ms}) has to be less than latency_ms ({self.latency_ms})")
        return self


class Latency(LinkFault):
    """The latency of each link is drawn once for each injection: what the proxies would draw doesn't follow from the seed."""

    name = "latency"
    summary = "requests take longer to arrive, on every link by another amount"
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
            return Evidence(None, f"not measured: less than {MEASURABLE_SECONDS * 1000:.0f} ms can't be told from none")

        def expect(link: Link) -> ExpectedPing:
            return _expect_longer(added_ms[str(link)] / 1000)

        measurements = measure_links(context, measurable, injection.number, expect, faulty=True)
        return measurements.evidence("{} links delay a ping by what was added")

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
        description="how many bytes a second pass, in whole thousands",
    )


class Slow(LinkFault):
    """Verified by how long the few bytes of a ping take, which is measurable at low rates only."""

    name = "slow"
    summary = "links let only so many bytes a second through, so that messages queue up"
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
        seconds = PING_BYTES / rate
        if seconds < MEASURABLE_SECONDS:
            most = int(PING_BYTES / MEASURABLE_SECONDS)
            return Evidence(None, f"not measured: a ping is too small for {rate} bytes/s; up to {most} are measurable")
        measurements = measure_links(
            context, injection.links, injection.number, lambda link: _expect_longer(seconds), faulty=True
        )
        return measurements.evidence("{} links take as long for a ping as its bytes need")

    def verify_healed(self, context: FaultContext, injection: Injection) -> Evidence:
        seconds = PING_BYTES / self.options.rate_bytes_per_second
        measurements = measure_links(
            context, injection.links, injection.number, lambda link: _expect_shorter(seconds), faulty=False
        )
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
        description="how many of the requests are reset; less than all only where replicas have networks of their own",
    )


class Reset(LinkFault):
    name = "reset"
    summary = "connections are reset: every request ends with an RST"
    Options = ResetOptions
    options: ResetOptions
    traits = FaultTraits(category="link", option_values={"target": EXPLORED_TARGETS, "links": EXPLORED_LINKS})

    def unsupported_reason(self, run: RunContext) -> str | None:
        if self.options.share < 1 and not run.hits_packets:
            return f"{self.name}: the proxies of {run.system} reset all requests or none: leave out `share`"
        return super().unsupported_reason(run)

    def verify(self, context: FaultContext, injection: Injection) -> Evidence:
        attempts = round(14 / self.options.share)  # so many pings all pass less than once in a million trials
        expectation = replace(expect_failure("closed"), attempts=attempts if self.options.share < 1 else 1)
        measurements = measure_links(context, injection.links, injection.number, lambda link: expectation, faulty=True)
        return measurements.evidence("{} links reset the connection of a ping")

    def _condition(self, rng: random.Random) -> Condition:
        return Condition(Mode.RESET, share=self.options.share)

    def _severity(self) -> str:
        return ""


def links_problem(fault: str, options: LinkFaultOptions, run: RunContext) -> str | None:
    """Return a sentence if the fault needs links between replicas, and the run has none that can be impaired."""
    if options.links != "clients" and run.is_attached:
        return f"{fault}: {ONLY_CLIENT_LINKS.format(run.system)}: add `links: clients`"
    if options.links == "replicas" and len(run.replicas) < 2:
        return f"{fault} on links between replicas needs 2 replicas or more: use `links: clients`"
    return None


def links_of(targets: Sequence[str], replicas: tuple[str, ...], which: str) -> tuple[Link, ...]:
    """Return the links of the targets, depending on `which`: with other `replicas`, with `clients`, or `both`."""
    links = [link for link in all_links(replicas) if link.source in targets or link.target in targets]
    if which == "both":
        return tuple(links)
    return tuple(link for link in links if (link.source == CLIENT) == (which == "clients"))


def describe_links(options: LinkFaultOptions, links: Sequence[Link], chosen: ChosenTargets) -> str:
    """Return the links in words: `on 8 links of n2`."""
    which = {"replicas": "", "clients": "client ", "both": "replica and client "}[options.links]
    return f"on {len(links)} {which}link{'' if len(links) == 1 else 's'} of {chosen.description}"


def _expect_longer(seconds: float) -> ExpectedPing:
    """Expect that a ping takes at least this long.

    A short delay is measured three times, since a busy machine may delay a ping now and then. For a very long delay a
    timeout is enough.
    """
    if seconds >= LONGEST_WAIT_SECONDS:
        return expect_failure("timeout", LONGEST_WAIT_SECONDS)
    least = seconds * 0.95  # a timer of another process may fire a little early by this clock

    def late(ping: Ping) -> bool:
        # Where packets are delayed, a ping is late twice: when it connects, and when it sends.
        return ping.seconds >= least if ping.outcome == "ok" else ping.outcome == "timeout" and seconds >= 1

    def busy(ping: Ping) -> bool:
        return ping.outcome == "timeout"  # it doesn't show that the link is too fast

    attempts = 3 if seconds <= LONGEST_WAIT_SECONDS / 10 else 1
    return ExpectedPing(f"at least {seconds * 1000:.0f} ms", late, seconds + 1.5, attempts, every=True, undecided=busy)


def _expect_shorter(seconds: float) -> ExpectedPing:
    """Expect that one of several pings takes less than this.

    If all are slower, the link is left out where a busy machine explains that as well as the fault: if the fault's delay is
    short, a ping that takes far longer says nothing about it.
    """
    limit = max(seconds, MEASURABLE_SECONDS)

    def prompt(ping: Ping) -> bool:
        return ping.outcome == "ok" and ping.seconds < limit

    def busy(ping: Ping) -> bool:
        return limit < BUSY_PING_SECONDS and ping.outcome in ("ok", "timeout")

    return ExpectedPing(f"less than {limit * 1000:.0f} ms", prompt, PATIENCE_SECONDS, attempts=5, undecided=busy)
