"""Sends one request of a flow, and injects a fault at one of its steps, or at a step of the worker that finishes it.

    send -- hold the message -- inject -- heal -- resend, if the action uses {request_id}

Unlike in `request_steps.py`, a held message never arrives after its sender was killed, so a kill can precede a commit.
A service that is killed after the acknowledgment delivers nothing to workers until then. An idle worker would otherwise take
its job out of a queue before any kill.
"""

from __future__ import annotations

import threading
from collections.abc import Sequence
from concurrent.futures import Executor, wait
from dataclasses import dataclass
from functools import partial
from itertools import repeat

from rashomon.checking.history.flow_trials import HoldPoint, Schedule, StepFault, TrialResult
from rashomon.checking.history.request_steps import Exchange
from rashomon.common.fault_catalog import fault_traits
from rashomon.faults.cluster import CLIENT
from rashomon.flows.checkers.refusals import is_success
from rashomon.flows.steps import StepSender, TrialSteps
from rashomon.harness.clusters.networks.exchange_watch import SeenExchange
from rashomon.harness.engine.exchanges import between, by_service
from rashomon.harness.engine.runtime import drive
from rashomon.harness.engine.step_injector import StepInjector
from rashomon.harness.engine.traffic import RequestTraffic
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
    traffic: RequestTraffic
    pool: Executor
    stopped: threading.Event

    def choice_for(self, fault: StepFault, point: HoldPoint | None) -> FaultChoice | None:
        """Return the first fault of the campaign that has this name, and whose options allow this step."""
        ends = Exchange(fault.service, point.target if point else "", "", 1)
        for choice in self.choices:
            stated = {name: choice.options[name] for name in choice.stated}
            if choice.fault != fault.name or bool(stated.get("power")) != fault.power:
                continue
            source = self._fixed_target(stated.get("from", stated.get("target")))
            target = self._fixed_target(stated.get("to"))
            if between(self.traffic.services, [ends], source, target):
                hit = {"target": fault.service} if fault_traits(fault.name).kills_target else {}
                return choice.model_copy(update={"options": {**choice.options, **hit}})
        return None

    def _fixed_target(self, name: str | None) -> str | None:
        """Return the name if it means a service, a replica or the client. A target such as `random` allows every step."""
        members = (CLIENT, *self.sender.cluster.replicas)
        return name if name and (self.traffic.services.resolve(name) or name in members) else None

    def run(self, schedule: Schedule, steps: TrialSteps, quiet_seconds: float, resend_seconds: float) -> TrialResult:
        """Send the request of a schedule. After an error, it is sent again unless `resend_seconds` have passed."""
        give_up = self.traffic.now() + resend_seconds * 1e9
        traffic = self.traffic
        fault = schedule.fault
        (request,) = schedule.requests
        assert fault is not None
        result = TrialResult(steps.unique, [], [], {}, "missed")
        if schedule.hold is None:
            traffic.delay_workers(fault.service, request.replica)
        else:
            traffic.restart(schedule.hold, fault.step)
        send = partial(steps.act, request, request_id=self.sender.new_request_id())
        first = self.pool.submit(send)
        if schedule.hold is None:
            if wait([first], _WORKER_SECONDS).not_done:  # the request may need the response of a worker
                traffic.watch.release("deliver")
            seen = traffic.watch.exchanges() if is_success(first.result().status) else []
        else:
            patience = (3 * quiet_seconds + _WORKER_SECONDS) * 1e9
            seen = traffic.wait_until_held(lambda: first.done() and traffic.now() > first.result().ended + patience)
        if seen:
            result.overlap = "interrupted" if self._inject(fault, schedule.hold, seen) else "no effect"
            result.released = self.sender.now()
        elif schedule.hold is None:
            traffic.watch.release("deliver")
        response = first.result()
        for resent in range(_MAX_RESENDS):
            if (response.status is not None and response.status < 500) or self.sender.now() >= give_up:
                break
            traffic.sleep(_RESEND_SECONDS * resent)
            result.earlier_attempts.append(response)
            response = send()
        result.responses = [response]
        result.messages = traffic.messages(traffic.wait_for_silence(quiet_seconds), repeat(0), result.responses)
        return result

    def _inject(self, fault: StepFault, point: HoldPoint | None, seen: Sequence[SeenExchange]) -> bool:
        """Inject and heal a fault, and return whether its effect was measured."""
        choice = self.choice_for(fault, point)
        nemesis = self.injector.nemesis
        assert choice is not None
        exchange = by_service(self.traffic.services, seen)[-1] if point else None
        seen = seen[::-1] if point else seen  # the held message comes first
        drive(self.injector.inject(choice, fault.step, exchange, seen), self.sender.connect, self.stopped)
        return len(nemesis.plan) in nemesis.verified
