"""The phases of a run of the workload `flows`. Trials take the place of the clients' work."""

from __future__ import annotations

import math
import threading
import time
from collections.abc import Collection, Mapping
from concurrent.futures import ThreadPoolExecutor, wait
from contextlib import closing, suppress
from dataclasses import replace
from functools import partial
from typing import Any, cast

import msgspec

from rashomon.checking.history.flow_trials import (
    AcceptedFinding,
    FlowEnd,
    FlowPlan,
    PairProgress,
    PlannedRequest,
    RefusalPattern,
    Schedule,
    flow_event,
)
from rashomon.checking.history.request_steps import name_of
from rashomon.common.text import join_names
from rashomon.faults.fault import RunContext
from rashomon.flows.checkers.causes import MAX_CHANCE
from rashomon.flows.checkers.refusals import describe_response
from rashomon.flows.checkers.serial import SerialModel
from rashomon.flows.examiner import FlowExaminer
from rashomon.flows.faults import RequestInterrupter
from rashomon.flows.finder import FlowFinder, share_time
from rashomon.flows.half_done import HalfDoneFinder
from rashomon.flows.har.reader import recording_of
from rashomon.flows.progress import FlowProgress
from rashomon.flows.races import RaceFinder
from rashomon.flows.steps import StepFailed, StepRejected, StepSender, WrittenSteps
from rashomon.flows.survey import rules_out_late_work
from rashomon.flows.trials import OutOfTime, TrialContext, TrialRecipe, TrialRunner, TrialsStopped
from rashomon.flows.workload import FlowsOptions
from rashomon.harness.clusters.cluster import RealCluster
from rashomon.harness.clusters.waiting import WaitNotices
from rashomon.harness.engine.exchanges import ends_of
from rashomon.harness.engine.phases import Phases
from rashomon.harness.engine.step_injector import StepInjector
from rashomon.harness.engine.traffic import RequestTraffic
from rashomon.harness.systems.external import ExternalSystem
from rashomon.harness.systems.http.description import HttpDescription
from rashomon.harness.systems.http.flows import Flow

_RETRY_SECONDS = 0.5
_SETTLING_SECONDS = 2.0
"""The time for the workers to connect too, and to finish the jobs of the attempts, which would pass for polls."""


class FlowPhases(Phases):
    """The working phase lasts until all schedules have been tried, or `duration_seconds` are over."""

    _cluster: RealCluster

    def __init__(
        self,
        *arguments: Any,
        deadline: float = math.inf,
        settled: Collection[Schedule] = (),
        progress_by_pair: Mapping[str, PairProgress] = {},
        overtime_seconds: float = 0.0,
        **options: Any,
    ) -> None:
        """Take the arguments of `Phases`. The trials end at `deadline`, which is a time of `time.monotonic`.

        `settled` has the schedules that an earlier run of the same flow has decided, and `progress_by_pair` is its
        counterpart for a recording. A recording may use `overtime_seconds` after the deadline for its promising pairs.
        """
        super().__init__(*arguments, **options)
        # No client could retry a trial for a replay. The checker of flows itself requires that each action has succeeded.
        self.active_run.spec = self._spec.model_copy(
            update={"must_succeed": [], "must_succeed_after": [], "must_read": []}
        )
        self._share_ends = deadline
        self._deadline = deadline + overtime_seconds
        self._stopped = threading.Event()
        self._settled = settled
        self._progress_by_pair = progress_by_pair
        self._news = FlowProgress(self._progress)

    def _adapt_fault_context(self, context: RunContext) -> RunContext:
        return replace(context, chooses_links=True)

    def _tick(self, seconds_left: float) -> bool:
        self._show_news()
        return super()._tick(seconds_left)

    def _work(self) -> None:
        if (http := self._cluster.system.http) and http.recording:
            self._news.set_text("watching the idle application")
        began = time.monotonic()
        self._deadline = min(self._deadline, began + self._spec.duration_seconds)
        with ThreadPoolExecutor(3, "trials") as pool:
            trials = pool.submit(self._run_flows, pool)
            try:
                self._runtime.wait(self._deadline - began, trials.done, self._tick)
            finally:
                self._stopped.set()
                wait([trials])  # the last trial may still submit its requests to the pool
        self._show_news()
        trials.result()

    def _show_news(self) -> None:
        if not self._cluster.network.blocked_connections():  # otherwise a finding may be the effect of the block
            self._news.show()

    def _run_flows(self, pool: ThreadPoolExecutor) -> None:
        options = cast(FlowsOptions, self._workload.options)
        http = self._cluster.system.http
        assert http is not None
        replicas = [self._spec.clients.replica] if self._spec.clients.replica else list(self.serving_replicas)
        sender = StepSender(self._cluster, http, replicas[0], self._spec.clients.timeout_seconds, self._history.now)
        traffic = RequestTraffic(self._cluster, self._history.now, self._sleep)
        spec = self._spec
        history = self._history
        faults = spec.nemesis.choices
        injector = StepInjector(self._cluster, self.nemesis, traffic.watch, history.now, spec.seed, delivers=False)
        interrupter = RequestInterrupter(faults, injector, sender, traffic, pool, self._stopped)
        outcomes = self.clients.outcomes
        context = TrialContext(sender, traffic, history, outcomes, pool, interrupter, spec.recovery_seconds)
        names = [options.flow] if options.flow else http.flow_names
        plans = [_plan(name, http, options, sender, bool(faults)) for name in names]
        for plan in plans:
            history.append(flow_event(plan))
        with suppress(TrialsStopped), closing(sender), closing(traffic.watch):
            with suppress(OutOfTime):  # each flow reports it
                traffic.learn_background()
            if names[-1] not in http.flows:  # the recording comes first, because it needs the initial data
                now = time.monotonic()
                share_ends = min(self._share_ends, now + (self._deadline - now) / len(plans))
                history.append(flow_event(self._search_recording(plans.pop(), options, context, replicas, share_ends)))
            if plans:
                self._search_written_flows(plans, options, context, replicas)

    def _search_recording(
        self, plan: FlowPlan, options: FlowsOptions, context: TrialContext, replicas: list[str], share_ends: float
    ) -> FlowEnd:
        # Importing the package `docker` would slow down every run.
        from rashomon.flows.recordings.search import RecordingSearch

        settings = context.sender.http.recording
        assert settings is not None
        recording = recording_of(cast(ExternalSystem, self._cluster.system))
        search = RecordingSearch(
            recording,
            settings,
            plan,
            options,
            context,
            replicas,
            self._news,
            share_ends,
            self._deadline,
            self._progress_by_pair,
        )
        return search.run()

    def _search_written_flows(
        self, plans: list[FlowPlan], options: FlowsOptions, context: TrialContext, replicas: list[str]
    ) -> None:
        sender = context.sender
        traffic = context.traffic
        flows = sender.http.flows
        has_faults = bool(context.interrupter.choices)
        with suppress(OutOfTime):  # each flow reports it
            traffic.sleep(0)
            if problem := wait_until_ready(sender, traffic, plans[0], self._deadline):
                self._history.append(flow_event(FlowEnd(plans.pop(0).flow, problem)))
            traffic.is_synchronous = bool(plans) and not has_faults and rules_out_late_work(sender, traffic, plans)
        finders: list[FlowFinder] = []
        runners = {
            plan.flow: TrialRunner(
                TrialRecipe.of(flows[plan.flow], context), SerialModel(plan), context, self._deadline
            )
            for plan in plans
        }
        for runner in runners.values():
            on_examined = partial(self._news.collect_findings, runner.model)
            examiner = FlowExaminer(runner, replicas, options.repetitions, on_examined)
            finders.append((HalfDoneFinder if has_faults else RaceFinder)(examiner, options, self._settled))
        for end in share_time(finders, self._deadline, self._news.set_steps):
            runner = runners[end.flow]
            end.notes.extend(sender.databases.notes(flows[end.flow], runner.model.trials))
            self._history.append(flow_event(runner.blind_spots.added_to(end)))

    def _sleep(self, seconds: float) -> None:
        if self._stopped.wait(seconds):
            raise OutOfTime if time.monotonic() >= self._deadline else TrialsStopped


def _plan(name: str, http: HttpDescription, options: FlowsOptions, sender: StepSender, has_faults: bool) -> FlowPlan:
    flow = http.flows.get(name) or http.recording
    assert flow is not None
    plan = FlowPlan(
        name,
        sender.prefix,
        pairs=(),
        methods={},
        ignore=tuple(flow.ignore),
        not_done=tuple(http.not_done),
        refused=msgspec.convert(http.refused, tuple[RefusalPattern, ...], from_attributes=True),
        accept=msgspec.convert(flow.accept, tuple[AcceptedFinding, ...], from_attributes=True),
        fail_on_errors=flow.fail_on_errors,
        max_chance=MAX_CHANCE,
    )
    if not isinstance(flow, Flow):
        return plan
    pairs = (tuple(options.pair),) if options.pair else flow.all_pairs
    methods = {action: request.method for action, request in flow.actions.items()}
    if has_faults:
        pairs = tuple((action,) for action in dict.fromkeys(options.pair or flow.actions))
    until = {observer: step.until for observer, step in flow.observe.items() if step.until}
    databases = tuple(sender.databases.services_of(flow))
    return msgspec.structs.replace(plan, pairs=pairs, methods=methods, until=until, databases=databases)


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
