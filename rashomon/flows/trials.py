"""Runs one trial of a flow: `setup` with a new `{unique}`, the actions of a schedule, and then `observe`."""

from __future__ import annotations

import math
import threading
import time
from collections import Counter, defaultdict
from collections.abc import Callable, Collection, Iterable, Iterator, Mapping, Sequence
from concurrent.futures import Executor, Future, wait
from contextlib import suppress
from dataclasses import dataclass
from functools import partial
from itertools import repeat
from typing import NamedTuple

from msgspec.structs import replace

from rashomon.checking.history.flow_trials import (
    TRIAL,
    ActionResponse,
    FlowEnd,
    FlowTrial,
    HoldPoint,
    Overlap,
    PlannedRequest,
    Schedule,
    TrialResult,
    as_json,
)
from rashomon.checking.history.request_steps import name_of
from rashomon.common.text import join_names, shorten
from rashomon.faults.cluster import CLIENT, Link
from rashomon.flows.checkers.causes import are_related
from rashomon.flows.checkers.jobs import job_states
from rashomon.flows.checkers.serial import Deviation, SerialModel
from rashomon.flows.faults import RequestInterrupter
from rashomon.flows.flow_statements import StatementAbbreviator
from rashomon.flows.quiet_period import QuietPeriod
from rashomon.flows.steps import StepFailed, StepSender, TrialSteps, WrittenSteps
from rashomon.harness.clusters.networks.exchange_watch import SeenExchange
from rashomon.harness.engine.exchanges import ends_of
from rashomon.harness.engine.polls import MessageKind
from rashomon.harness.engine.runtime import History
from rashomon.harness.engine.traffic import POLL_SECONDS, RequestTraffic
from rashomon.harness.systems.http.flows import Flow
from rashomon.harness.workloads.outcome_counts import OutcomeCounts
from rashomon.node.protocol import Outcome

_OBSERVE_AGAIN_SECONDS = 0.25
_WORKER_DELAY_SECONDS = 0.1
_MAX_WORKER_DELAY_SECONDS = 1.0
_PENDING_SECONDS = 3.0
"""How long a request that got no response may take to finish or to be rolled back."""
_HEARTBEAT_SECONDS = 4.5
"""Two periods of a heartbeat such as that of Celery."""
_NEW_JOB_SECONDS = 3.0
"""How long a job may take to appear after the response."""
_MAX_JOB_QUIET_SECONDS = 10.0
_REPEATED_DAMAGE_SECONDS = 3.0
"""How long a state is observed if the same fault has already damaged its fields for all of `recovery_seconds`."""

_BLOCKED_SECONDS = 0.15
"""A request counts as blocked if it has waited this long for the response to a message, or has kept retrying."""
_SILENT_SECONDS = 0.5
"""The limit for a request that is merely silent, which may also be due to a busy machine."""
_MAX_HOLD_SECONDS = 2.0
_MIN_QUIET_SECONDS = 0.1
_EXTRA_MESSAGES = 3

_MAX_COINCIDENCE = 0.002
_MIN_REQUESTS = 2
_WITHOUT_TLS = (
    "To name them, switch TLS off for the test: start PostgreSQL with `-c ssl=off`, MySQL with `--tls-version=`, or MariaDB "
    "with `--skip-ssl`, or use the client's option, such as `sslmode=disable` or `ssl_disabled=True`"
)


class TrialsStopped(Exception):
    """The run is ending."""


class OutOfTime(Exception):
    """The time of a flow is up. A message says what was still undecided."""


class SetupFailed(StepFailed):
    """A trial ended before its actions."""


@dataclass
class TrialContext:
    """What the trials of all flows in a run share."""

    sender: StepSender
    traffic: RequestTraffic
    history: History
    outcomes: OutcomeCounts
    pool: Executor
    """Two threads for the actions."""
    interrupter: RequestInterrupter
    recovery_seconds: float
    process: int = 0


@dataclass
class TrialRecipe:
    """What a `TrialRunner` needs of a written flow, or of a pair of recorded requests."""

    new_steps: Callable[[], TrialSteps]
    quiet_by_action: Mapping[str, QuietPeriod]
    resendable: Collection[str]
    """The actions that have a request ID."""
    setup_quiet: QuietPeriod | None = None

    @classmethod
    def of(cls, flow: Flow, context: TrialContext) -> TrialRecipe:
        new_period = partial(QuietPeriod, context.traffic, flow.quiet_seconds)
        return cls(
            new_steps=partial(WrittenSteps, context.sender, flow),
            quiet_by_action={action: new_period() for action in flow.actions},
            resendable={name for name, action in flow.actions.items() if context.sender.http.uses_request_id(action)},
            setup_quiet=new_period() if flow.setup else None,
        )


class _WorkerDelay(NamedTuple):
    links: list[Link]
    seconds: float
    """The limit, because a request may be waiting for its worker."""


class _FinishedTrial(NamedTuple):
    steps: TrialSteps
    ended: float
    """A time of `time.monotonic`."""


class TrialRunner:
    """Runs the trials of one flow, and adds them to the history and to `model`.

    No trial begins or keeps waiting after `deadline`, which is a time of `time.monotonic`.
    """

    def __init__(self, recipe: TrialRecipe, model: SerialModel, context: TrialContext, deadline: float) -> None:
        self.model = model
        self.context = context
        self.client_requests: dict[str, HoldPoint | None] = {}
        """The client's own message, for each action that uses `{request_id}` and can therefore be sent again."""
        self.unrecovered: dict[Schedule, FlowTrial] = {}
        """For each fault, the latest trial whose state was still wrong after `recovery_seconds`."""
        self._deadline = deadline
        self._has_job: dict[str, bool] = {}
        """Whether each action, when sent alone, leads to a final state of `until`."""
        self.quiet_by_action = recipe.quiet_by_action
        self._recipe = recipe
        self._delay_by_action: dict[str, _WorkerDelay] = {}
        self.blind_spots = BlindSpots(context.traffic)
        self._statements = StatementAbbreviator()
        self._finished_by_index: dict[int, _FinishedTrial] = {}

    def run(self, schedule: Schedule, patience_seconds: float = 0.0, gap_seconds: float = 0.0) -> FlowTrial:
        """Run a trial. Raises `StepFailed` if `setup`, an observer or a serial request fails.

        With `patience_seconds`, a serial trial waits that long before it observes. Any other trial repeats its observers for
        that long while the state is not allowed. A serial trial waits for `gap_seconds` before its last request.
        """
        context = self.context
        self.pause(0.0)
        event = {"process": context.process, "f": TRIAL, "key": self.model.plan.flow, "value": as_json(schedule)}
        event["replica"] = context.sender.first_replica
        invoked = context.history.append({"type": "invoke", **event})
        if "time" not in invoked:
            raise TrialsStopped
        try:
            steps = self._recipe.new_steps()
            self._set_up(steps)
            trial = FlowTrial(invoked["index"], schedule, self._send(schedule, steps, gap_seconds))
            trial.result.unix_time = steps.began
            if trial.result.overlap == "interrupted":
                self._observe_recovery(trial, steps)
            else:
                self._observe(trial, steps, patience_seconds)
            steps.finish(trial, partial(self._damage, trial))
        except (StepFailed, TrialsStopped, OutOfTime) as error:
            context.history.append({"type": "info", **event, "error": str(error) or "the run ended"})
            context.process += 1
            raise
        context.history.append({"type": "ok", **event, "result": as_json(self._statements.abbreviate(trial.result))})
        context.outcomes.add(Outcome.ok(None), invoked["time"], context.history.now())
        self.model.add(trial)
        self._finished_by_index[trial.index] = _FinishedTrial(steps, time.monotonic())
        return trial

    def seconds_since(self, trial: FlowTrial) -> float:
        return time.monotonic() - self._finished_by_index[trial.index].ended

    def has_lasted(self, trial: FlowTrial, seconds: float) -> bool:
        """Return whether the observers still see the state of an earlier trial when it is at least `seconds` old."""
        if self.model.noise.depends_on_previous_trial or self.model.plan.databases:  # each trial clears the journal
            return False
        self.pause(seconds - self.seconds_since(trial))
        try:
            result = replace(trial.result, state=self._finished_by_index[trial.index].steps.observe())
        except StepFailed:  # a later setup may have removed the data
            return False
        return self.model.state(FlowTrial(-1, trial.schedule, result)) == self.model.state(trial)

    def pause(self, seconds: float, undecided: str = "") -> None:
        """Wait. Raises `OutOfTime` with the message `undecided` if the deadline passes."""
        with suppress(OutOfTime):
            self.context.traffic.sleep(max(0.0, min(seconds, self._deadline - time.monotonic())))
        if time.monotonic() >= self._deadline:
            raise OutOfTime(undecided)

    @property
    def may_have_missed_polls(self) -> bool:
        """Whether the waits are long, or a worker uses a store without tables, such as a broker that expects heartbeats."""
        services = self.context.traffic.services
        workers = {ends_of(services, link)[0] for delay in self._delay_by_action.values() for link in delay.links}
        messages = (message for trial in self.model.trials for message in trial.result.messages)
        uses_broker = any(message.point.source in workers and message.tables == ("",) for message in messages)
        return uses_broker or any(period.is_long for period in self.quiet_by_action.values())

    def relearn_polls(self) -> None:
        """Look for slow heartbeats, and for the polls of a worker that has started late. Then learn all waits again."""
        self.context.traffic.learn_background(_HEARTBEAT_SECONDS)
        self._has_job.clear()
        for period in filter(None, [self._recipe.setup_quiet, *self.quiet_by_action.values()]):
            period.forget()

    def _set_up(self, steps: TrialSteps) -> None:
        self.context.traffic.restart()
        try:
            steps.set_up()
        except StepFailed as error:
            raise SetupFailed(str(error)) from None
        if self._recipe.setup_quiet:
            self._recipe.setup_quiet.wait(self.context.history.now())

    def _send(self, schedule: Schedule, steps: TrialSteps, gap_seconds: float) -> TrialResult:
        """Send the requests, and wait for the work that follows them."""
        if schedule.kind in ("warm-up", "serial"):
            return self._send_serially(schedule, steps, gap_seconds)
        context = self.context
        traffic = context.traffic
        quiet_seconds = max(self.quiet_by_action[action].seconds for action in schedule.actions)
        if schedule.fault:
            limit = context.recovery_seconds if schedule.actions[0] in self.client_requests else 0.0
            resend_seconds = min(limit, self._deadline - time.monotonic())
            return context.interrupter.run(schedule, steps, quiet_seconds, resend_seconds)
        result = TrialResult(steps.unique, [], [], {})
        if schedule.hold is None:
            traffic.restart()
            barrier = threading.Barrier(len(schedule.requests))
            result.responses = list(context.pool.map(partial(steps.act, barrier=barrier), schedule.requests))
            result.messages = traffic.messages(traffic.wait_for_silence(quiet_seconds), repeat(0), responses=[])
        else:
            starts = [partial(context.pool.submit, steps.act, request) for request in schedule.requests]
            usual = self.model.serial[schedule.requests[::-1]][-1]
            hold_request(traffic, schedule.hold, starts, usual, quiet_seconds, result)
        return result

    def _send_serially(self, schedule: Schedule, steps: TrialSteps, gap_seconds: float) -> TrialResult:
        traffic = self.context.traffic
        result = TrialResult(steps.unique, [], [], {})
        for index, request in enumerate(schedule.requests):
            if gap_seconds and index == len(schedule.requests) - 1:
                self.pause(gap_seconds)
            response = self._act_before_workers(request, steps)
            if response.status is None:
                problem = f"{request.action} got no response although it ran alone ({response.body})"
                raise StepFailed(f"{problem}: fix the action, or raise `clients.timeout_seconds`")
            result.responses.append(response)
            if request.action in self._recipe.resendable:
                self.client_requests[request.action] = traffic.client_request()
            seen = self.quiet_by_action[request.action].wait(response.ended)
            result.messages += traffic.messages(seen, repeat(index), result.responses)
            if schedule.kind == "warm-up" and (links := traffic.links_of_workers(seen, request.replica)):
                seconds = _WORKER_DELAY_SECONDS + 2 * (response.ended - response.began) / 1e9
                self._delay_by_action.setdefault(
                    request.action, _WorkerDelay(links, min(seconds, _MAX_WORKER_DELAY_SECONDS))
                )
            if index == 0:
                self.blind_spots.add_request(request, response, seen)
        return result

    def _act_before_workers(self, request: PlannedRequest, steps: TrialSteps) -> ActionResponse:
        """Send a request, and delay its workers until the response. A race with them would otherwise pass for noise."""
        traffic = self.context.traffic
        delay = self._delay_by_action.get(request.action)
        if delay is None:
            traffic.restart()
            return steps.act(request)
        traffic.delay_responses([link for link in delay.links if link.source != request.replica])
        response = self.context.pool.submit(steps.act, request)
        wait([response], delay.seconds)
        traffic.watch.release("deliver")
        return response.result()

    def _observe(self, trial: FlowTrial, steps: TrialSteps, patience_seconds: float) -> None:
        context = self.context
        if any(response.status is None for response in trial.result.responses):
            patience_seconds = max(patience_seconds, _PENDING_SECONDS)
        deadline = context.history.now() + patience_seconds * 1e9
        if not trial.is_concurrent:
            self.pause(patience_seconds)
        trial.result.state = steps.observe()
        if self.model.plan.until:
            self._wait_for_jobs(trial, steps)
        while context.history.now() < deadline and self._damage(trial):
            context.traffic.sleep(min(_OBSERVE_AGAIN_SECONDS, (deadline - context.history.now()) / 1e9))
            trial.result.state = steps.observe()

    def _wait_for_jobs(self, trial: FlowTrial, steps: TrialSteps) -> None:
        """Repeat the observers until the jobs that the actions have started are in a final state."""
        context = self.context
        schedule = trial.schedule
        done = [kind.action for kind in self.model.kinds.of(trial) if kind.is_success]
        if not any(self._has_job.get(action, True) for action in done):
            return
        began = context.history.now()
        waited = 0.0
        while not (jobs := job_states(self.model.plan, trial)) or not all(job.is_final for job in jobs):
            if waited >= (context.recovery_seconds if jobs else _NEW_JOB_SECONDS):
                break
            self.pause(_OBSERVE_AGAIN_SECONDS)
            trial.result.state = steps.observe()
            waited = (context.history.now() - began) / 1e9
        pending = sorted(job.value for job in jobs if not job.is_final)
        if schedule.kind == "serial" and pending:
            raise StepFailed(
                f"a job was still {shorten(pending[0], 40)} {context.recovery_seconds:g} s after {join_names(done)}, without "
                "any fault: add that state to `until`, or raise `recovery_seconds`"
            )
        if len(done) == 1 and done[0] not in self._has_job:
            self._has_job[done[0]] = bool(jobs) and not pending
            if self._has_job[done[0]]:  # later trials must see all messages of the worker
                self.quiet_by_action[done[0]].seconds += min(waited, _MAX_JOB_QUIET_SECONDS)

    def _observe_recovery(self, trial: FlowTrial, steps: TrialSteps) -> None:
        """Repeat the observers until the state is allowed and stable, or `recovery_seconds` are over."""
        context = self.context
        model = self.model
        result = trial.result
        seconds = max(_OBSERVE_AGAIN_SECONDS, self.quiet_by_action[trial.schedule.actions[0]].seconds)
        deadline = context.history.now() + context.recovery_seconds * 1e9
        previous = None
        while True:
            context.traffic.restart()
            is_last = context.history.now() >= deadline
            try:
                result.state = steps.observe()
            except StepFailed as error:
                if is_last:
                    raise StepFailed(f"after the fault `{trial.schedule.hold_name}`, {error}") from None
                previous = None
            else:
                state = model.state(trial)
                is_stable = state == previous
                previous = state
                if not is_stable:
                    result.settled = context.history.now()
                damage = self._damage(trial)
                if is_last and damage:
                    self.unrecovered[trial.schedule] = trial
                if is_last or (is_stable and (damage is None or self._is_known_to_last(damage))):
                    return
            self.pause(seconds, f"the recovery from `{trial.schedule.hold_name}`")

    def _damage(self, trial: FlowTrial) -> Deviation | None:
        """Return how a trial's state is wrong, or None if it is allowed or accepted."""
        deviation = self.model.compare(trial)
        return deviation if deviation and deviation.anomaly and deviation.fields else None

    def _is_known_to_last(self, damage: Deviation) -> bool:
        """Return whether an earlier trial has already waited in vain for the recovery from such damage."""
        trial = damage.trial
        if earlier := self.unrecovered.get(trial.schedule):
            seconds = (self.context.history.now() - trial.result.settled) / 1e9
            has_same_fields = set(damage.fields) == set(self.model.differences(earlier, damage.closest))
            return seconds >= _REPEATED_DAMAGE_SECONDS and has_same_fields
        if any(known.is_concurrent for known in self.model.trials_with(trial.schedule)):
            return False  # a fault that is repeated may become a proof, which needs one full wait
        lasting = filter(None, map(self._damage, self.unrecovered.values()))
        return any(are_related(self.model, damage, known) for known in lasting)


def hold_request(
    traffic: RequestTraffic,
    point: HoldPoint,
    starts: Sequence[Callable[[], Future[ActionResponse]]],
    usual: FlowTrial,
    quiet_seconds: float,
    result: TrialResult,
) -> None:
    """Hold the first request at `point`, and fill in `result`. A hold is short, and does not count if it acted as a fault.

    Each of `starts` starts a request. `usual` is a serial trial that begins with the last of them.
    """
    traffic.restart(point)
    first = starts[0]()
    before = [exchange for exchange in traffic.wait_until_held(first.done) if exchange.link.source != CLIENT]
    others = [start() for start in starts[1:]]
    if not before:
        result.overlap = "missed"
        result.responses = [future.result() for future in (first, *others)]
        result.messages = traffic.messages(traffic.wait_for_silence(quiet_seconds), repeat(0), result.responses)
        return
    seconds = max(_MAX_HOLD_SECONDS, 3 * _request_seconds(usual) * len(others), 2 * quiet_seconds)
    deadline = min([traffic.now() + round(seconds * 1e9), *_expiries(traffic, before, share=0.5)])
    result.overlap = _wait_for_other(traffic, others[0], len(before), usual, deadline) if others else "ran"
    if result.overlap == "ran":
        seconds = quiet_seconds if others else max(quiet_seconds, _MIN_QUIET_SECONDS)
        traffic.wait_for_silence(seconds, deadline, skipped=range(len(before)))
    during = traffic.seen()
    has_given_up = first.done() and not before[-1].statement.is_one_way
    result.released = traffic.now()
    traffic.watch.release("deliver")
    result.responses = [future.result() for future in (first, *others)]
    seen = traffic.wait_for_silence(quiet_seconds, skipped=range(len(before), len(during)))
    if has_given_up or any(exchange.is_abandoned for exchange in seen if exchange.is_held):
        result.overlap = "abandoned"
    elif any(expiry < result.responses[0].ended for expiry in _expiries(traffic, during)):
        result.overlap = "lease expired"
    requests = [0] * len(before) + [1] * (len(during) - len(before))
    for exchange in seen[len(during) :]:
        # After the release, only the connection tells two unfinished requests apart.
        is_from_other = result.overlap != "ran" and exchange.connection != before[-1].connection
        requests.append(1 if is_from_other else 0)
    result.messages = traffic.messages(seen, requests, result.responses)


def _wait_for_other(
    traffic: RequestTraffic, other: Future[ActionResponse], start: int, usual: FlowTrial, deadline: int
) -> Overlap:
    """Wait until a request ends or blocks. Its messages begin at the index `start`."""
    progress = 0
    progressed = traffic.now()
    while not other.done():
        sent = traffic.foreground(traffic.seen()[start:])
        now = traffic.now()
        is_retrying = len(sent) > len(usual.messages_of(0)) + _EXTRA_MESSAGES
        if len(sent) != progress and not is_retrying:
            progress = len(sent)
            progressed = now
        is_waiting = is_retrying or (bool(sent) and not sent[-1].has_response and not sent[-1].statement.is_one_way)
        seconds = (_BLOCKED_SECONDS if is_waiting else _SILENT_SECONDS) + 2 * _request_seconds(usual)
        if now > min(deadline, progressed + seconds * 1e9):
            return "blocked" if sent else "never started"
        wait([other], POLL_SECONDS)
    return "ran"


def _request_seconds(trial: FlowTrial) -> float:
    return (trial.result.responses[0].ended - trial.result.responses[0].began) / 1e9


def _expiries(traffic: RequestTraffic, seen: Sequence[SeenExchange], share: float = 1.0) -> list[int]:
    """Return the times at which this share of each lease is over."""
    leases = ((exchange, exchange.statement.lease_seconds) for exchange in seen if not exchange.is_held)
    return [traffic.time_of(exchange) + round(seconds * share * 1e9) for exchange, seconds in leases if seconds]


class _WatchedRequest(NamedTuple):
    """What the services that handled a request sent before its response."""

    seconds: float
    polls: Counter[MessageKind]
    listed: set[MessageKind]
    """The messages that were not ignored."""

    def has_message_from(self, sender: str) -> bool:
        return any(link.source == sender for link, _ in self.listed)


class BlindSpots:
    """Collects the notes of one flow, and finds out whether an action's own messages were ignored as polls."""

    def __init__(self, traffic: RequestTraffic) -> None:
        self._traffic = traffic
        self._watched_by_request = defaultdict[PlannedRequest, list[_WatchedRequest]](list)

    def add_request(self, request: PlannedRequest, response: ActionResponse, seen: Sequence[SeenExchange]) -> None:
        """Count the polls during a request that has just run alone on fresh data. `seen` has its other messages."""
        traffic = self._traffic
        if not traffic.background:
            return
        listed = {(sent.link, sent.statement.shape) for sent in seen if traffic.time_of(sent) <= response.ended}
        called = {request.replica, *(link.target for link, _ in listed)}
        polls = Counter(
            (poll.link, poll.statement.shape)
            for poll in traffic.watch.polls()
            if poll.link.source in called and poll.statement.tables and traffic.time_of(poll) <= response.ended
        )
        seconds = (response.ended - traffic.began) / 1e9
        self._watched_by_request[request].append(_WatchedRequest(seconds, polls, listed))

    def added_to(self, end: FlowEnd) -> FlowEnd:
        """Add the notes to the end of the flow, and a problem if all messages of an action were ignored."""
        problem = end.problem
        notes = [*end.notes, *self._general_notes()]
        for request, watched in self._watched_by_request.items():
            own = [kind for kind in self._traffic.background if self._is_sent_by(kind, watched)]
            if not own:
                continue
            reason = (
                f"ignored as polling, because the idle application sends the same ({self._describe(own)}): "
                "switch that polling off for the test, or give it its own connection"
            )
            if not problem and any(not sent.has_message_from(link.source) for link, _ in own for sent in watched):
                problem = f"all messages of {request.action} were {reason}"
            else:
                notes.append(f"some messages of {request.action} were {reason}")
        return replace(end, problem=problem, notes=list(dict.fromkeys(notes)))

    def _is_sent_by(self, kind: MessageKind, watched: Sequence[_WatchedRequest]) -> bool:
        """Return whether a poll came with every request, and too often to be a coincidence (by Markov's inequality)."""
        watched = [request for request in watched if kind not in request.listed]
        if len(watched) < _MIN_REQUESTS or not all(request.polls[kind] for request in watched):
            return False
        per_second = self._traffic.background[kind].per_second
        chances = (min(1.0, per_second * request.seconds / request.polls[kind]) for request in watched)
        return math.prod(chances) < _MAX_COINCIDENCE

    def _general_notes(self) -> Iterator[str]:
        traffic = self._traffic
        if traffic.background:
            yield f"ignored as polling, because the idle application repeats them: {self._describe(traffic.background)}"
        polls = (message.last for message in traffic.background.values())
        if links := traffic.encrypted_links | {poll.link for poll in polls if poll.statement.is_encrypted}:
            routes = join_names(sorted(set(map(self._route, links))))
            yield f"the messages {routes} are encrypted, so they are only numbered. {_WITHOUT_TLS}"

    def _describe(self, kinds: Iterable[MessageKind]) -> str:
        names_by_route = defaultdict[str, set[str]](set)
        for kind in kinds:
            poll = self._traffic.background[kind].last
            names_by_route[self._route(poll.link)].add(f"`{poll.text}`" if poll.text else "unnamed messages")
        return "; ".join(f"{join_names(sorted(names))} {route}" for route, names in sorted(names_by_route.items()))

    def _route(self, link: Link) -> str:
        source, target = ends_of(self._traffic.services, link)
        return f"from {name_of(source)} to {name_of(target)}"
