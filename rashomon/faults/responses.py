"""The fault `lose-response`, which lets a request take effect and then loses its response."""

from __future__ import annotations

import math
import random
from dataclasses import replace
from typing import Literal

from pydantic import Field

from rashomon.faults.cluster import Condition, Mode
from rashomon.faults.context import FaultContext
from rashomon.faults.fault import Evidence, Injection, RunContext
from rashomon.faults.link_ends import NO_CONNECTIONS
from rashomon.faults.links import EXPLORED_LINKS, LinkFault, LinkFaultOptions
from rashomon.faults.probing import BLOCKED_SECONDS, ExpectedPing, expect_failure, measure_links
from rashomon.faults.targets import TARGET_DESCRIPTION
from rashomon.faults.traits import EXPLORED_TARGETS, FaultTraits

_DEFAULT_SHARE = 0.25
"""If every response were lost, a caller would never get beyond the first message of a transaction."""
_OVERTAKEN = "overtaken"


class LoseResponseOptions(LinkFaultOptions):
    target: str = Field(default="all", description=TARGET_DESCRIPTION)
    links: Literal["replicas", "clients", "both"] = Field(
        default="clients", description=LinkFaultOptions.model_fields["links"].description
    )
    connection: Literal["reset", "hang"] = Field(
        default="reset",
        description="what the caller notices: the connection is `reset` in place of the response, or it is left to "
        "`hang` until the caller gives up or the fault is healed",
    )
    share: float | None = Field(
        default=None,
        ge=0.01,
        le=1,
        description=f"the fraction of responses that are lost; by default {_DEFAULT_SHARE}, except on links that are "
        "proxies, which can only lose every response",
    )
    late: bool = Field(
        default=False,
        description="hold the affected requests back until the fault is healed, so that they arrive after newer requests "
        "on other connections; this needs network namespaces",
    )
    omitted_if_empty = (*LinkFaultOptions.omitted_if_empty, "late")


class LoseResponse(LinkFault):
    """Delivers requests, but loses their responses. The caller cannot know that its request took effect, so a retry may
    repeat the effect.

    The fault works with any protocol over TCP, including TLS: a response is the data that follows data from the side
    that opened the connection. Between simulated replicas, a response is the next message in the opposite direction.
    The fault is verified with pings, and by counting the lost responses if the cluster has network namespaces. With
    `late`, it takes effect only if a newer request has overtaken a held one.
    """

    name = "lose-response"
    summary = "delivers requests but loses their responses, so that callers do not know the outcome"
    Options = LoseResponseOptions
    options: LoseResponseOptions
    acts_on_data = False
    traits = FaultTraits(
        category="link",
        loses_step="response",
        option_values={"target": ("all", *EXPLORED_TARGETS), "links": EXPLORED_LINKS, "connection": ("reset", "hang")},
    )

    def unsupported_reason(self, run: RunContext) -> str | None:
        if self.options.share not in (None, 1) and not (run.hits_packets or run.cluster_kind.controls_messages):
            return f"{self.name}: the links of this cluster are proxies, which lose every response: leave out `share`"
        if self.options.late and (run.cluster_kind.is_simulated or not run.hits_packets):
            return f"{self.name}: holding requests back needs a local cluster with network namespaces: leave out `late`"
        if self.options.late and self.options.share == 1:
            return f"{self.name}: no request can overtake a `late` one if all are held back: lower `share`"
        return super().unsupported_reason(run)

    def ignored_options(self, run: RunContext) -> dict[str, str]:
        ignored = super().ignored_options(run)
        hits_clients = self.options.has_client_end if self.options.has_ends else self.options.links != "replicas"
        if self.options.connection == "reset" and run.cluster_kind.runs_programs:
            ignored["connection"] = "in Maelstrom's protocol, where a caller can only time out: remove it"
        elif self.options.connection == "reset" and run.cluster_kind.controls_messages and not hits_clients:
            ignored["connection"] = NO_CONNECTIONS
        return ignored

    def verify(self, context: FaultContext, injection: Injection) -> Evidence:
        # The chance that all these pings pass is below one in a million.
        attempts = 1 if self._share == 1 else math.ceil(math.log(1e-6) / math.log(1 - self._share))
        expectation = replace(expect_failure("closed"), attempts=attempts)
        if self.options.connection == "hang":  # a proxy lets the caller see that the target has closed the connection
            expectation = ExpectedPing(
                "no response", lambda ping: ping.outcome in ("timeout", "closed"), BLOCKED_SECONDS, attempts
            )
        measurements = measure_links(context, injection.links, injection.number, lambda link: expectation, faulty=True)
        return measurements.evidence("{} links lose the response to a ping")

    def inject(self, context: FaultContext, number: int, random: random.Random) -> Injection:
        injection = super().inject(context, number, random)
        if self.options.late:
            injection.details[_OVERTAKEN] = _count_overtaken(context, injection)
        return injection

    def verify_overall(self, context: FaultContext, injection: Injection) -> Evidence | None:
        if not self.options.late:
            return None
        count = _count_overtaken(context, injection) - injection.details[_OVERTAKEN]
        return Evidence(count > 0, f"newer requests overtook {count} of the requests that were held back")

    @property
    def _share(self) -> float:
        return self.options.share or _DEFAULT_SHARE

    def _condition(self, rng: random.Random) -> Condition:
        mode = Mode.RESET_RESPONSE if self.options.connection == "reset" else Mode.DROP_RESPONSE
        return Condition(mode, share=self._share, holds_requests=self.options.late)

    def _severity(self) -> str:
        return f"with a {self.options.connection} {'and late requests ' if self.options.late else ''}"


def _count_overtaken(context: FaultContext, injection: Injection) -> int:
    hit = context.cluster.packets_hit() or {}
    return sum(hit.get(str(link), {}).get(_OVERTAKEN, 0) for link in injection.links)
