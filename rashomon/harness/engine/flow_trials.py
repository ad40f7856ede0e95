"""Runs one trial of a flow: `setup` with a new `{unique}`, the actions of a schedule, and then `observe`."""

from __future__ import annotations

import threading
from collections import defaultdict
from collections.abc import Callable
from concurrent.futures import Executor, Future
from dataclasses import dataclass, field
from functools import partial
from itertools import count

from rashomon.harness.checkers.flows.serial import SerialModel
from rashomon.harness.engine.flow_holds import RequestHolder
from rashomon.harness.engine.flow_steps import StepFailed, StepSender, TrialSteps
from rashomon.harness.engine.flow_traffic import FlowTraffic, QuietPeriod
from rashomon.harness.engine.runtime import History
from rashomon.harness.history.flow_trials import TRIAL, ActionResponse, FlowTrial, Schedule, TrialResult, as_json
from rashomon.harness.systems.flow_description import Flow
from rashomon.harness.workloads.outcome_counts import OutcomeCounts
from rashomon.node.protocol import Outcome

_OBSERVE_AGAIN_SECONDS = 0.25
_PENDING_SECONDS = 3.0
"""How long a request that got no response may take to finish or to be rolled back."""


class TrialsStopped(Exception):
    """The run is ending."""


@dataclass
class TrialContext:
    """What the trials of all flows in a run share."""

    sender: StepSender
    traffic: FlowTraffic
    history: History
    outcomes: OutcomeCounts
    pool: Executor
    """Two threads for the actions."""
    sleep: Callable[[float], None]
    """Waits, and raises `TrialsStopped` if the run is ending."""
    prefix: str
    numbers: count[int] = field(default_factory=count)
    process: int = 0


class TrialRunner:
    """Runs the trials of one flow, and adds them to the history and to `model`."""

    def __init__(self, flow: Flow, model: SerialModel, context: TrialContext) -> None:
        self.model = model
        self.quiet_by_action = defaultdict[str, QuietPeriod](lambda: QuietPeriod(context.traffic, flow.quiet_seconds))
        self._setup_quiet = QuietPeriod(context.traffic, flow.quiet_seconds)
        self._flow = flow
        self._context = context
        self._holder = RequestHolder(context.traffic, context.history.now, context.sleep)

    def run(self, schedule: Schedule, patience_seconds: float = 0.0) -> FlowTrial:
        """Run a trial. Raises `StepFailed` if `setup`, an observer or a serial request fails.

        With `patience_seconds`, a serial trial waits that long before it observes. Any other trial repeats its observers for
        that long while the state is not allowed.
        """
        context = self._context
        context.sleep(0.0)
        event = {"process": context.process, "f": TRIAL, "key": self.model.plan.flow, "value": as_json(schedule)}
        event["replica"] = context.sender.first_replica
        invoked = context.history.append({"type": "invoke", **event})
        if "time" not in invoked:
            raise TrialsStopped
        try:
            steps = context.sender.begin(self._flow, f"{context.prefix}{next(context.numbers):05}")
            self._set_up(steps)
            trial = FlowTrial(invoked["index"], schedule, self._send(schedule, steps))
            self._observe(trial, steps, patience_seconds)
        except (StepFailed, TrialsStopped) as error:
            context.history.append({"type": "info", **event, "error": str(error) or "the run ended"})
            context.process += 1
            raise
        context.history.append({"type": "ok", **event, "result": as_json(trial.result)})
        context.outcomes.add(Outcome.ok(None), invoked["time"], context.history.now())
        self.model.add(trial)
        return trial

    def _set_up(self, steps: TrialSteps) -> None:
        self._context.traffic.restart()
        steps.set_up()
        if self._flow.setup:
            self._setup_quiet.wait(self._context.history.now())

    def _send(self, schedule: Schedule, steps: TrialSteps) -> TrialResult:
        """Send the requests, and wait for the work that follows them."""
        context, traffic, result = self._context, self._context.traffic, TrialResult(steps.unique, [], [], {})
        if schedule.kind in ("warm-up", "serial"):
            for index, request in enumerate(schedule.requests):
                traffic.restart()
                result.responses.append(response := steps.act(request))
                if response.status is None:
                    advice = "fix the action, or raise `clients.timeout_seconds`"
                    raise StepFailed(
                        f"{request.action} got no response although it ran alone ({response.body}): {advice}"
                    )
                seen = self.quiet_by_action[request.action].wait(response.ended)
                causes = [index if traffic.time_of(exchange) <= response.ended else None for exchange in seen]
                result.messages += traffic.messages(seen, causes)
            return result
        quiet_seconds = max(self.quiet_by_action[action].seconds for action in schedule.actions)
        if schedule.hold is None:
            traffic.restart()
            barrier = threading.Barrier(len(schedule.requests))
            result.responses = list(context.pool.map(partial(steps.act, barrier=barrier), schedule.requests))
            seen = traffic.wait_for_silence(quiet_seconds)
            result.messages = traffic.messages(seen, [None] * len(seen))
            return result
        starts: list[Callable[[], Future[ActionResponse]]] = [
            partial(context.pool.submit, steps.act, request) for request in schedule.requests
        ]
        usual = self.model.serial[schedule.requests[::-1]][-1] if len(starts) > 1 else None
        outcome = self._holder.run(schedule.hold, starts, usual, quiet_seconds)
        result.responses, result.overlap, result.released = outcome.responses, outcome.overlap, outcome.released
        seen = traffic.wait_for_silence(quiet_seconds)
        result.messages = traffic.messages(seen, outcome.requests_of(seen, traffic))
        return result

    def _observe(self, trial: FlowTrial, steps: TrialSteps, patience_seconds: float) -> None:
        context = self._context
        context.traffic.restart()
        if any(response.status is None for response in trial.result.responses):
            patience_seconds = max(patience_seconds, _PENDING_SECONDS)
        deadline = context.history.now() + patience_seconds * 1e9
        if not trial.is_concurrent:
            context.sleep(patience_seconds)
        trial.result.state = steps.observe()
        while context.history.now() < deadline and (deviation := self.model.compare(trial)) and deviation.fields:
            context.sleep(_OBSERVE_AGAIN_SECONDS)
            trial.result.state = steps.observe()
