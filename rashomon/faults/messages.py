"""Faults that affect individual messages: loss (`message-loss`), duplication (`duplicate`) and delay (`reorder`).

Every protocol must tolerate lost, duplicated and reordered messages, because the network does not guarantee delivery or
order. `message-loss`, `duplicate` and `reorder` need a simulated cluster, which delivers messages individually. A real
cluster's network sees only packets or byte streams, and not message boundaries.
"""

from __future__ import annotations

import math
import random
from abc import abstractmethod
from collections.abc import Callable
from dataclasses import replace
from typing import Literal

from pydantic import Field

from rashomon.faults.cluster import NO_PACKET_FAULTS, DeliveryStats, Link, PacketFaults
from rashomon.faults.context import FaultContext
from rashomon.faults.fault import Evidence, Fault, Injection, RunContext
from rashomon.faults.link_ends import data_streams
from rashomon.faults.links import EXPLORED_LINKS, LinkFaultOptions, ignored_link_options, links_problem, select_links
from rashomon.faults.probing import Measurements
from rashomon.faults.targets import TARGET_DESCRIPTION
from rashomon.faults.traits import EXPLORED_TARGETS, FaultTraits

MAX_MEASURED_LINKS = 4
"""The maximum number of links that are measured. If a fault affects more links, a random sample is measured."""

MAX_TEST_MESSAGES = 2_000
"""The maximum number of test messages to send over each link."""

MIN_TEST_MESSAGES = 10

SIGMAS = 5.0
"""The required margin, in standard deviations, between an expected rate and the decision threshold. With it, fewer than
one in a million measurements are wrong.
"""

_PACKET_FAULTS = {"lost": "packet-loss", "duplicated": "packet-duplicate", "late": "packet-reorder"}
"""Maps each effect to the fault that has this effect on the packets of a local cluster."""


class MessageFaultOptions(LinkFaultOptions):
    target: str = Field(default="all", description=TARGET_DESCRIPTION)
    share: float = Field(
        default=0.2,
        ge=0.01,
        le=1,
        description="the probability that each message (or packet) is affected",
    )


class MessageFault(Fault):
    """The base class of faults that lose, duplicate or delay individual messages on a target's links.

    They are verified by measuring the fraction of test messages that are affected. A cluster may also lose, duplicate
    or delay messages without any fault. In that case, the measured fraction must be closer to the rate with the fault
    than to the baseline rate. After healing, it must be closer to the baseline rate.
    """

    Options = MessageFaultOptions
    options: MessageFaultOptions
    kind: Literal["lost", "duplicated", "late"]
    """The field of `PacketFaults` and `DeliveryStats` that the fault changes."""
    noun = "messages"
    effect: str
    """The words for the fault's effect in descriptions, such as `lost` in `10% of messages lost`."""

    def unsupported_reason(self, run: RunContext) -> str | None:
        if not run.cluster_kind.controls_messages:
            has_packets = run.cluster_kind.has_local_processes and run.hits_packets
            simulation = "`cluster: simulated`, or " if run.can_be_simulated else ""
            packet_fault = f"{_PACKET_FAULTS[self.kind]}, " if has_packets else ""
            if run.cluster_kind.runs_servers:
                return (
                    f"{self.name}: {run.system} sends packets, not messages: use the fault {_PACKET_FAULTS[self.kind]}"
                )
            return (
                f"{self.name}: only a simulated cluster can affect single messages, and this is a {run.cluster} cluster: "
                f"use {simulation}the fault {packet_fault}partition, latency or reset"
            )
        return links_problem(self.name, self.options, run)

    def ignored_options(self, run: RunContext) -> dict[str, str]:
        return ignored_link_options(self.options, run)

    def inject(self, context: FaultContext, number: int, random: random.Random) -> Injection:
        chosen, links, where = select_links(self.options, context, random)
        faults_by_link = dict.fromkeys(links, self._packet_faults())
        for link, streams in data_streams(context, links, self.options.has_ends).items():
            faults_by_link[link] = replace(self._packet_faults(), streams=streams)
        context.packets.claim(number, faults_by_link)
        description = f"{self.options.share * 100:g}% of {self.noun} {self.effect}{self._severity()} {where}"
        return Injection(self.name, number, chosen.replicas, description, tuple(faults_by_link), chosen.roles)

    def heal(self, context: FaultContext, injection: Injection) -> None:
        context.packets.release(injection.number)

    def verify(self, context: FaultContext, injection: Injection) -> Evidence:
        measurements = self._measure(context, injection, lambda share, limit: share > limit)
        return measurements.evidence(f"{{}} links have {self.noun} {self.effect}")

    def verify_healed(self, context: FaultContext, injection: Injection) -> Evidence:
        measurements = self._measure(context, injection, lambda share, limit: share <= limit)
        return measurements.evidence(f"{{}} links have no more {self.noun} {self.effect} than usual")

    @abstractmethod
    def _packet_faults(self) -> PacketFaults: ...

    def _severity(self) -> str:
        """Return a suffix for the fault's description, such as ` within 200 ms` with a leading space, or an empty string."""
        return ""

    def _measure(
        self, context: FaultContext, injection: Injection, as_expected: Callable[[float, float], bool]
    ) -> Measurements:
        """Measure the fraction of affected test messages on a sample of the links, and compare it with a threshold.

        The threshold is the midpoint of the rates with and without the fault, or 0 if the rate without the fault is 0.
        """
        measurements = Measurements()
        usual: float = getattr(context.cluster.baseline_packet_faults, self.kind)
        faulty = 1 - (1 - usual) * (1 - self.options.share)
        limit = (usual + faulty) / 2 if usual else 0.0
        messages = messages_to_distinguish(usual, faulty)
        if messages > MAX_TEST_MESSAGES:
            measurements.skipped.append(f"{faulty * 100:.3g}% is too close to the usual {usual * 100:.3g}% to measure")
            return measurements
        rng = random.Random(injection.number)
        for link in sorted(rng.sample(injection.links, min(MAX_MEASURED_LINKS, len(injection.links)))):
            before = context.packets.activity(link)
            if reason := self._obstacle(context, injection, link):
                measurements.skipped.append(reason)
                continue
            stats = context.cluster.probe_delivery(link, messages)
            if before.changing or context.packets.activity(link) != before:
                measurements.skipped.append(f"another fault changed {link} during the measurement")
                continue
            share = self._share(stats)
            if share is None:
                measurements.skipped.append(f"no test message arrived over {link}")
                continue
            is_shared = before.claimants > {injection.number}
            if is_shared and self.kind != "lost" and not as_expected(share, limit):
                measurements.skipped.append(f"another fault may have affected the test messages on {link} first")
                continue
            measurement = {"link": str(link), "messages": messages, self.kind: round(share, 3)}
            measurements.add({**measurement, "limit": round(limit, 3)}, as_expected(share, limit))
        return measurements

    def _obstacle(self, context: FaultContext, injection: Injection, link: Link) -> str | None:
        """Return the reason why the test messages on a link would measure another fault, or None."""
        stream = context.packets.state(link).probed_stream
        claims = {number: faults.in_stream(stream) for number, faults in context.packets.claims_on(link).items()}
        own_share = getattr(claims.get(injection.number, NO_PACKET_FAULTS), self.kind)
        if injection.number in claims and not own_share:
            return f"another fault affects the opposite direction of {link}"
        claims.pop(injection.number, None)
        if any(getattr(faults, self.kind) > own_share for faults in claims.values()):
            return f"another fault also causes {self.noun} to be {self.effect} on {link}"
        return None

    def _share(self, stats: DeliveryStats) -> float | None:
        """Return the fraction of affected messages. Loss is relative to all sent messages, and other effects to the
        messages that arrived.
        """
        total = stats.sent - (0 if self.kind == "lost" else stats.lost)
        affected: int = getattr(stats, self.kind)
        return affected / total if total else None


class MessageLoss(MessageFault):
    """Drops messages at random, each independently with the probability `share`.

    This fault needs a simulated protocol or a Maelstrom program. On a local cluster, and for servers in virtual time,
    use `packet-loss`. The fault is verified by counting lost test messages.
    """

    name = "message-loss"
    summary = "drops individual messages at random (simulated clusters only)"
    kind = "lost"
    effect = "lost"
    traits = FaultTraits(
        category="message",
        option_values={
            "target": ("all", "all", *EXPLORED_TARGETS),
            "links": EXPLORED_LINKS,
            "share": (0.05, 0.2, 0.5, 0.9),
        },
        trigger_seconds=(0.005, 1.0),
    )

    def _packet_faults(self) -> PacketFaults:
        return PacketFaults(lost=self.options.share)


class DuplicateOptions(MessageFaultOptions):
    within_ms: int = Field(
        default=200,
        ge=1,
        le=60_000,
        description="the maximum delay between the original and its duplicate, in milliseconds",
    )


class Duplicate(MessageFault):
    """Delivers messages twice, each independently with the probability `share`. The duplicate arrives a little later.

    This fault needs a simulated protocol or a Maelstrom program. On a local cluster, and for servers in virtual time,
    use `packet-duplicate`. The fault is verified by counting duplicated test messages.
    """

    name = "duplicate"
    summary = "delivers some messages twice, the second time a little later (simulated clusters only)"
    Options = DuplicateOptions
    options: DuplicateOptions
    kind = "duplicated"
    effect = "delivered twice"
    traits = FaultTraits(
        category="message",
        option_values={
            "target": ("all", "all", *EXPLORED_TARGETS),
            "share": (0.1, 0.5, 1.0),
            "within_ms": (5, 50, 1000, 5000),
        },
        trigger_seconds=(0.005, 1.0),
    )

    def _packet_faults(self) -> PacketFaults:
        return PacketFaults(duplicated=self.options.share, late_ms=self.options.within_ms)

    def _severity(self) -> str:
        return f" within {self.options.within_ms} ms"


class ReorderOptions(MessageFaultOptions):
    late_ms: int = Field(
        default=200,
        ge=1,
        le=60_000,
        description="the maximum delay of a late message (or packet), in milliseconds; each delay is chosen at "
        "random up to this value",
    )


class Reorder(MessageFault):
    """Reorders messages by delaying some of them, so that later messages overtake them.

    This fault needs a simulated protocol or a Maelstrom program. On a local cluster, and for servers in virtual time,
    use `packet-reorder`. The fault is verified by counting late test messages.
    """

    name = "reorder"
    summary = "delays some messages, so that later messages overtake them (simulated clusters only)"
    Options = ReorderOptions
    options: ReorderOptions
    kind = "late"
    effect = "late"
    traits = FaultTraits(
        category="message",
        option_values={
            "target": ("all", "all", *EXPLORED_TARGETS),
            "links": EXPLORED_LINKS,
            "share": (0.05, 0.2, 0.5, 1.0),
            "late_ms": (20, 200, 1000, 5000),
        },
    )

    def _packet_faults(self) -> PacketFaults:
        return PacketFaults(late=self.options.share, late_ms=self.options.late_ms)

    def _severity(self) -> str:
        return f" by up to {self.options.late_ms} ms"


def messages_to_distinguish(usual: float, faulty: float) -> int:
    """Return the number of test messages needed to distinguish the probabilities `usual` and `faulty`.

    If `usual` is 0, the number is large enough that the probability `faulty` almost certainly affects at least one
    message.
    """
    if usual:
        spread = max(math.sqrt(share * (1 - share)) for share in (usual, faulty))
        needed = (SIGMAS * spread / ((faulty - usual) / 2)) ** 2
    else:
        needed = math.log(1e-6) / math.log(1 - faulty) if faulty < 1 else 1.0
    return max(MIN_TEST_MESSAGES, math.ceil(needed))
