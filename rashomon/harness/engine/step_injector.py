"""Injects one fault at a step of a request, while the packet forwarder holds the message of that step back."""

from __future__ import annotations

import random
from collections.abc import Callable, Sequence
from dataclasses import dataclass, replace
from functools import partial

from rashomon.checking.history.request_steps import Exchange, describe_step
from rashomon.common.fault_catalog import fault_traits
from rashomon.faults.cluster import Link
from rashomon.faults.context import FaultContext
from rashomon.faults.fault import Evidence, Fault, FaultOptions, Injection
from rashomon.faults.probing import measure_healed_links
from rashomon.faults.schedule import PlannedInjection, subseed
from rashomon.faults.services import services_of
from rashomon.harness.clusters.cluster import RealCluster
from rashomon.harness.clusters.networks.exchange_watch import ExchangeWatch, SeenExchange
from rashomon.harness.engine.injector import Cause
from rashomon.harness.engine.nemesis import Nemesis
from rashomon.harness.spec.run import FaultChoice
from rashomon.harness.workloads.client_process import Task


@dataclass
class StepInjector:
    cluster: RealCluster
    nemesis: Nemesis
    watch: ExchangeWatch
    now: Callable[[], int]
    seed: int
    delivers: bool = True
    """Whether the held message arrives once a fault such as `kill` is in effect. Otherwise its connection is reset."""

    def inject(
        self, choice: FaultChoice, step: str | None, exchange: Exchange | None, seen: Sequence[SeenExchange]
    ) -> Task[None]:
        """Inject and heal a fault. If its target is a service, it hits the instance that took part in `seen`."""
        options = dict(choice.options)
        now = self.now()
        instances = services_of(self.cluster).resolve(options.get("target", ""))
        if hit := next((end for message in seen for end in message.link if end in instances), None):
            options["target"] = hit
        seed = subseed(self.seed, "step", len(self.nemesis.plan))
        planned = PlannedInjection(now / 1e9, now / 1e9 + choice.for_seconds, choice.fault, options, 0, seed)
        if exchange is not None and fault_traits(choice.fault).loses_step == step:
            hangs = options.get("connection") == "hang"
            description = describe_step(choice.fault, options, step, exchange)
            fault = _LostMessage(choice.fault, self.watch, seen[0].link, description, hangs)
            planned = planned if hangs else replace(planned, until_seconds=planned.at_seconds)
            yield from self.nemesis.inject_after(planned, None, fault)
            return
        event = "the client's acknowledgment" if exchange is None else f"the {step} {exchange} was held back"
        release = partial(self.watch.release, "deliver" if self.delivers else "reset")
        yield from self.nemesis.inject_after(planned, Cause(event, now, self.cluster), when_injected=release)
        release()  # in case the injection has failed


class _LostMessage(Fault):
    """Takes the place of `reset` or `lose-response` at a step, and loses only the message that is held back."""

    def __init__(self, name: str, watch: ExchangeWatch, link: Link, description: str, hangs: bool) -> None:
        super().__init__(FaultOptions())
        self._injection = Injection(name, 0, (), description, (link,))
        self._watch = watch
        self._hangs = hangs
        self._lost_bytes = 0

    def inject(self, context: FaultContext, number: int, random: random.Random) -> Injection:
        self._lost_bytes = self._watch.release("hang" if self._hangs else "reset")
        return replace(self._injection, number=number)

    def verify(self, context: FaultContext, injection: Injection) -> Evidence:
        measurement = {"link": str(injection.links[0]), "lost_bytes": self._lost_bytes}
        return Evidence(self._lost_bytes > 0, f"{self._lost_bytes:,} bytes were not delivered", [measurement])

    def heal(self, context: FaultContext, injection: Injection) -> None:
        self._watch.release("reset")

    def verify_healed(self, context: FaultContext, injection: Injection) -> Evidence:
        return measure_healed_links(context, injection).evidence("{} links let pings through again")
