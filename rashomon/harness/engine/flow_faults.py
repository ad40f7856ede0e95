"""Sends one request of a flow, and injects a fault at one of its steps, or at a step of the worker that finishes it.

    send -- hold the message -- inject -- heal -- resend, if the action uses {request_id}

Unlike in `request_steps.py`, a held message never arrives after its sender was killed, so a kill can precede a commit.
"""

from __future__ import annotations

import threading
from collections.abc import Callable, Sequence
from concurrent.futures import Executor, Future
from dataclasses import dataclass
from functools import partial

from rashomon.faults.cluster import CLIENT, Link
from rashomon.faults.services import services_of
from rashomon.harness.clusters.networks.exchange_watch import SeenExchange
from rashomon.harness.engine.exchanges import between, by_service, ends_of
from rashomon.harness.engine.flow_steps import StepSender, TrialSteps
from rashomon.harness.engine.flow_traffic import POLL_SECONDS, FlowTraffic
from rashomon.harness.engine.runtime import drive
from rashomon.harness.engine.step_injector import StepInjector
from rashomon.harness.fault_catalog import fault_traits
from rashomon.harness.history.flow_trials import ActionResponse, HoldPoint, Schedule, StepFault, TrialResult
from rashomon.harness.history.request_steps import Exchange
from rashomon.harness.spec.run import FaultChoice

_WORKER_SECONDS = 1.0
"""How much longer than usual a worker may take to send the message that is to be held."""
_RESEND_SECONDS = 0.25
_MAX_RESENDS = 4


@dataclass
class RequestInterrupter:
    """Runs the schedules with a fault. `choices` are the faults of the campaign."""

    choices: Sequence[FaultChoice]
    injector: StepInjector
    sender: StepSender
    traffic: FlowTraffic
    pool: Executor
    stopped: threading.Event
    sleep: Callable[[float], None]

    def service_of(self, replica: str) -> str:
        return ends_of(services_of(self.sender.cluster), Link(CLIENT, replica))[1]

    def choice_for(self, fault: StepFault, point: HoldPoint | None) -> FaultChoice | None:
        """Return the first fault of the campaign that has this name, and whose options allow this step."""
        cluster, services = self.sender.cluster, services_of(self.sender.cluster)
        ends = Exchange(fault.service, point.target if point else "", "", 1)
        for choice in self.choices:
            stated = {name: choice.options[name] for name in choice.stated}
            source, target = stated.get("from", stated.get("target")), stated.get("to")
            source, target = (
                name if name and (services.resolve(name) or name in (CLIENT, *cluster.replicas)) else None
                for name in (source, target)
            )
            if (choice.fault, bool(stated.get("power"))) == (fault.name, fault.power) and between(
                services, [ends], source, target
            ):
                hit = {"target": fault.service} if fault_traits(fault.name).kills_target else {}
                return choice.model_copy(update={"options": {**choice.options, **hit}})
        return None

    def run(
        self, schedule: Schedule, steps: TrialSteps, quiet_seconds: float, is_resendable: bool, give_up: int
    ) -> TrialResult:
        """Send the request of a schedule. It is not sent again after the time `give_up`."""
        traffic, fault, (request,) = self.traffic, schedule.fault, schedule.requests
        assert fault is not None
        result = TrialResult(steps.unique, [], [], {}, "missed")
        traffic.restart(schedule.hold, fault.step)
        send = partial(steps.act, request, request_id=self.sender.new_request_id())
        first = self.pool.submit(send)
        if schedule.hold is None:
            status = first.result().status
            seen = traffic.watch.exchanges() if status is not None and status < 400 else []
        else:
            seen = self._wait_until_held(first, quiet_seconds)
        if seen:
            result.overlap = "interrupted" if self._inject(fault, schedule.hold, seen) else "no effect"
            result.released = self.sender.now()
        response = first.result()
        for resent in range(_MAX_RESENDS if is_resendable else 0):
            if (response.status is not None and response.status < 500) or self.sender.now() >= give_up:
                break
            self.sleep(_RESEND_SECONDS * resent)
            result.earlier_attempts.append(response)
            response = send()
        result.responses = [response]
        seen = traffic.wait_for_silence(quiet_seconds)
        result.messages = traffic.messages(
            seen, [0 if traffic.time_of(sent) <= response.ended else None for sent in seen]
        )
        return result

    def _wait_until_held(self, request: Future[ActionResponse], quiet_seconds: float) -> list[SeenExchange]:
        """Return the messages up to the held one, the last first, or none if the work has ended without it."""
        traffic, now = self.traffic, self.sender.now
        while True:
            is_over = request.done() and now() > request.result().ended + (3 * quiet_seconds + _WORKER_SECONDS) * 1e9
            seen = traffic.watch.exchanges(disarm=is_over)
            for index, exchange in enumerate(seen):
                if exchange.is_held:
                    return seen[index::-1]
            if is_over:
                return []
            self.sleep(POLL_SECONDS)

    def _inject(self, fault: StepFault, point: HoldPoint | None, seen: Sequence[SeenExchange]) -> bool:
        """Inject and heal a fault, and return whether its effect was measured."""
        choice, nemesis = self.choice_for(fault, point), self.injector.nemesis
        assert choice is not None
        exchange = by_service(services_of(self.sender.cluster), seen[::-1])[-1] if point else None
        drive(self.injector.inject(choice, fault.step, exchange, seen), self.sender.connect, self.stopped)
        return len(nemesis.plan) in nemesis.verified
