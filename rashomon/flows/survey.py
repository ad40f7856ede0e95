"""Finds out, with one wait for all flows, whether an application does all its work before it responds.

Otherwise each setup and each action needs a long wait of its own. The steps run without pauses, first in one order and then in
the reverse order. A late message either follows the last step, or falls into a later step. That step comes earlier in the other
order, so its two runs then differ.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from contextlib import suppress
from typing import NamedTuple

from rashomon.checking.history.flow_trials import FlowPlan, PlannedRequest
from rashomon.flows.quiet_period import FIRST_QUIET_SECONDS
from rashomon.flows.steps import StepFailed, StepSender, WrittenSteps
from rashomon.harness.clusters.executables.exchanges import MAX_EXCHANGES
from rashomon.harness.engine.traffic import RequestTraffic, signature_of


class _SurveyStep(NamedTuple):
    flow: str
    action: str | None
    """None stands for the setup."""


def rules_out_late_work(sender: StepSender, traffic: RequestTraffic, plans: Sequence[FlowPlan]) -> bool:
    """Return whether no message follows a response in any setup or action of these flows."""
    steps: list[_SurveyStep] = []
    for plan in plans:
        flow = sender.http.flows[plan.flow]
        if not traffic.is_silent_when_idle or flow.quiet_seconds or plan.until:
            return False
        if flow.setup:
            steps.append(_SurveyStep(plan.flow, None))
        steps += [_SurveyStep(plan.flow, action) for action in plan.actions]
    deadline = traffic.now() + len(steps) * FIRST_QUIET_SECONDS * 1e9  # separate waits would be faster
    signatures = dict[_SurveyStep, object]()
    count = 0
    is_regular = False
    with suppress(StepFailed):  # the first trial reports it
        if sender.http.login:  # only the first setup has the messages of a login
            WrittenSteps(sender, sender.http.flows[plans[0].flow]).set_up()
        traffic.restart()
        for step in _execute(sender, [*steps, *reversed(steps)]):
            signature = signature_of(traffic.seen(), skipped=range(count))
            count += len(signature)
            if signatures.setdefault(step, signature) != signature or traffic.now() > deadline:
                break
        else:
            is_regular = len(traffic.watch.exchanges()) < MAX_EXCHANGES
    return len(traffic.wait_for_silence(FIRST_QUIET_SECONDS)) == count and is_regular


def _execute(sender: StepSender, steps: Sequence[_SurveyStep]) -> Iterator[_SurveyStep]:
    """Run each step on fresh data, and yield after each setup and each action."""
    for flow, action in steps:
        trial = WrittenSteps(sender, sender.http.flows[flow])
        trial.set_up()
        yield _SurveyStep(flow, None)
        if action is not None:
            trial.act(PlannedRequest(action, sender.first_replica))
            yield _SurveyStep(flow, action)
