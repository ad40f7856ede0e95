"""Waits for an application that already responds, but whose database is still initializing."""

from __future__ import annotations

import time

from rashomon.flows.checkers.refusals import describe_response
from rashomon.flows.steps import StepFailed, StepRejected, StepSender, WrittenSteps
from rashomon.harness.clusters.waiting import WaitNotices
from rashomon.harness.engine.exchanges import ends_of
from rashomon.harness.engine.traffic import RequestTraffic
from rashomon.harness.history.flow_trials import FlowPlan, PlannedRequest
from rashomon.harness.history.request_steps import name_of
from rashomon.harness.text import join_names

_RETRY_SECONDS = 0.5
_SETTLING_SECONDS = 2.0
"""The time for the workers to connect too, and to finish the jobs of the attempts, which would pass for polls."""


def wait_until_ready(sender: StepSender, traffic: RequestTraffic, plan: FlowPlan, deadline: float) -> str:
    """Repeat the beginning of a flow for up to `ready_seconds`. Returns why it still fails, or an empty string.

    The polls are learned again after a wait. `deadline` is the end of the run, as a time of `time.monotonic`.
    """
    began = time.monotonic()
    deadline = min(deadline - 2 * _RETRY_SECONDS, began + sender.cluster.ready_seconds)
    notices = WaitNotices()
    has_waited = False
    while problem := _attempt(sender, traffic, plan):
        if time.monotonic() >= deadline:
            return (
                f"{problem}; this lasted for {time.monotonic() - began:.0f} s: if a service needs longer to start, "
                "give it a health check, or raise `ready_seconds`"
            )
        notices.report(lambda: problem)
        traffic.sleep(_RETRY_SECONDS)
        has_waited = True
    if has_waited:
        traffic.sleep(_SETTLING_SECONDS)
        traffic.learn_background()
    return ""


def _attempt(sender: StepSender, traffic: RequestTraffic, plan: FlowPlan) -> str:
    """Run `setup` and an action. Describe a failure that a starting service could explain."""
    steps = WrittenSteps(sender, sender.http.flows[plan.flow])
    traffic.watch.take_refusals()
    try:
        steps.set_up()
        response = steps.act(PlannedRequest(plan.actions[0], sender.first_replica))
        if response.status is None or response.status >= 500:  # the action may also need another one before it
            raise StepRejected(f"{plan.actions[0]} got {describe_response(response.status, response.body)}")
    except StepFailed as error:
        if services := {name_of(ends_of(traffic.services, link)[1]) for link in traffic.watch.take_refusals()}:
            return f"{error}; {join_names(sorted(services))} refused connections"
        if not isinstance(error, StepRejected):  # otherwise the first trial reports it
            return str(error)
    return ""
