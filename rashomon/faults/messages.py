"""Faults of single messages: loss (`message-loss`), duplication (`duplicate`) and delay (`reorder`).

Every protocol must tolerate them, since links may lose messages at any time. They need a simulated cluster, which carries
messages one by one: a proxy carries a stream of bytes, in which no single message can be lost or overtaken.
"""

from __future__ import annotations

import math
import random
from abc import abstractmethod
from collections.abc import Callable
from typing import Literal

from pydantic import Field

from rashomon.faults.cluster import DeliveryStats, PacketFaults
from rashomon.faults.context import FaultContext
from rashomon.faults.fault import Evidence, Fault, Injection, RunContext
from rashomon.faults.links import EXPLORED_LINKS, LinkFaultOptions, describe_links, links_of, links_problem
from rashomon.faults.probing import Measurements
from rashomon.faults.targets import TARGET_DESCRIPTION, choose_targets, target_problem
from rashomon.faults.traits import EXPLORED_TARGETS, FaultTraits

MOST_MEASURED_LINKS = 4
"""Of more links a sample is measured."""

MOST_TEST_MESSAGES = 2_000
"""For each link."""

LEAST_TEST_MESSAGES = 10

SIGMAS = 5.0
"""The distance between two shares in standard deviations, with which less than one measurement in a million is wrong."""


class MessageFaultOptions(LinkFaultOptions):
    target: str = Field(default="all", description=TARGET_DESCRIPTION)
    share: float = Field(default=0.2, ge=0.01, le=1, description="the share of all messages, from 0.01 to 1")


class MessageFault(Fault):
    """The base of the faults of this module: sets the packet faults of a target's links.

    Verified by the share of affected test messages. The cluster may lose, duplicate or delay messages without a fault too:
    then the share must be closer to that with the fault than to that without, and the reverse after healing.
    """

    Options = MessageFaultOptions
    options: MessageFaultOptions
    kind: Literal["lost", "duplicated", "late"]
    """The field of `PacketFaults` and `DeliveryStats` that the fault changes."""
    noun = "messages"
    effect: str
    """The effect on a message, to follow a share: `10% of messages lost`."""

    def unsupported_reason(self, run: RunContext) -> str | None:
        if not run.cluster_kind.controls_messages:
            return (
                f"{self.name}: the proxies of a {run.cluster} cluster carry bytes and can't single out messages: "
                f"use {'`cluster: simulated`, or ' * run.can_be_simulated}the fault partition, latency or reset"
            )
        return links_problem(self.name, self.options, run) or target_problem(self.options.target, run)

    def inject(self, context: FaultContext, number: int, random: random.Random) -> Injection:
        chosen = choose_targets(self.options.target, context.cluster, random)
        links = links_of(chosen.replicas, context.cluster.replicas, self.options.links)
        context.packets.claim(number, dict.fromkeys(links, self._packet_faults()))
        description = (
            f"{self.options.share * 100:g}% of {self.noun} {self.effect}{self._severity()} "
            f"{describe_links(self.options, links, chosen)}"
        )
        return Injection(self.name, number, chosen.replicas, description, links, chosen.roles)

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
        """Return details of the effect in words, with a space in front. May be empty."""
        return ""

    def _measure(
        self, context: FaultContext, injection: Injection, as_expected: Callable[[float, float], bool]
    ) -> Measurements:
        """Compare the share of affected test messages with the middle between the shares without and with the fault."""
        measurements = Measurements()
        usual: float = getattr(context.cluster.baseline_packet_faults, self.kind)
        faulty = 1 - (1 - usual) * (1 - self.options.share)
        limit = (usual + faulty) / 2 if usual else 0.0
        messages = messages_to_distinguish(usual, faulty)
        if messages > MOST_TEST_MESSAGES:
            measurements.left_out.append(f"{faulty * 100:.3g}% can't be told from the usual {usual * 100:.3g}%")
            return measurements
        rng = random.Random(injection.number)
        for link in sorted(rng.sample(injection.links, min(MOST_MEASURED_LINKS, len(injection.links)))):
            before = context.packets.activity(link)
            claims = context.packets.claims_on(link)
            if any(getattr(faults, self.kind) for number, faults in claims.items() if number != injection.number):
                measurements.left_out.append(f"another fault has {self.noun} {self.effect} on {link} too")
                continue
            stats = context.cluster.probe_delivery(link, messages)
            if before.changing or context.packets.activity(link) != before:
                measurements.left_out.append(f"another fault changed {link} meanwhile")
                continue
            share = self._share(stats)
            if share is None:
                measurements.left_out.append(f"no test message arrived over {link}")
                continue
            measurement = {"link": str(link), "messages": messages, self.kind: round(share, 3)}
            measurements.add({**measurement, "limit": round(limit, 3)}, as_expected(share, limit))
        return measurements

    def _share(self, stats: DeliveryStats) -> float | None:
        """Return the share of affected messages: of all messages for loss, else of the messages that arrived."""
        total = stats.sent - (0 if self.kind == "lost" else stats.lost)
        affected: int = getattr(stats, self.kind)
        return affected / total if total else None


class MessageLoss(MessageFault):
    name = "message-loss"
    summary = "messages get lost, each by a draw of its own (simulated clusters only)"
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
    within_ms: int = Field(default=200, ge=1, le=60_000, description="how long after the first copy the second arrives")


class Duplicate(MessageFault):
    name = "duplicate"
    summary = "messages arrive twice, the second time a little later (simulated clusters only)"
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
    late_ms: int = Field(default=200, ge=1, le=60_000, description="the longest delay of a late message, evenly drawn")


class Reorder(MessageFault):
    name = "reorder"
    summary = "messages are late, so that later messages overtake them (simulated clusters only)"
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
    """Return how many messages are needed to tell two probabilities apart.

    If `usual` is 0: so many that at least one message is affected with the probability `faulty`.
    """
    if usual:
        spread = max(math.sqrt(share * (1 - share)) for share in (usual, faulty))
        needed = (SIGMAS * spread / ((faulty - usual) / 2)) ** 2
    else:
        needed = math.log(1e-6) / math.log(1 - faulty) if faulty < 1 else 1.0
    return max(LEAST_TEST_MESSAGES, math.ceil(needed))
