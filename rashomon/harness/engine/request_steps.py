"""Injects faults at the steps of a request, for the faults whose trigger has a `step`. One client sends one request at a time.

    watch a few requests    for each fault:  warm up -- hold the message -- inject -- heal -- let the client resend

The packet forwarder holds the message back until the fault is in effect, so no timing is involved. `reset` and
`lose-response` then lose only that message. The warm-up refills connection pools, whose handshakes would change the
numbers of the messages. Afterwards, the run continues like any other (see `phases.py`).

Saved findings depend on two differences from flows: background messages count in the numbering, and a held message is
delivered after its sender was killed. Add new abilities to flows only.
"""

from __future__ import annotations

import threading
import time
from collections.abc import Callable, Sequence
from contextlib import closing
from functools import partial

from rashomon.checking.checkers.run.fault_evidence import never_triggered
from rashomon.checking.history.flow_trials import HoldPoint
from rashomon.checking.history.request_steps import Exchange, TriedStep, describe_step, describe_target, watched_request
from rashomon.faults.cluster import ClusterError, NetworkError
from rashomon.harness.clusters.cluster import RealCluster
from rashomon.harness.clusters.networks.exchange_watch import SeenExchange
from rashomon.harness.engine.clients import Clients
from rashomon.harness.engine.exchanges import between, by_service, retried_by
from rashomon.harness.engine.phases import Phases
from rashomon.harness.engine.script_steps import failing_assertions
from rashomon.harness.engine.step_injector import StepInjector
from rashomon.harness.engine.traffic import RequestTraffic
from rashomon.harness.spec.run import FaultChoice, FaultStream, Trigger
from rashomon.harness.workloads.client_process import ClientProcess, Task, Wait, never_retry
from rashomon.node.machine import Operation

_WATCHED_REQUESTS = 10
"""The first half of them only warms up: many drivers prepare a statement when they execute it for the fifth time."""
_MAX_WARM_UPS = 12
_MAX_TRIES = 3
_MAX_READS = 100
_POLL_SECONDS = 0.005
_RETRY_SECONDS = 0.2
_QUIET_SECONDS = 0.06
"""A request is over when no exchange has begun for this long. A worker may still be handling it after the response."""
_MAX_BUSY_SECONDS = 0.2
_FILL_SECONDS = 20.0
"""How long the clients may work after the steps, in order to reach `minimum_operations`."""
_KEEP_SENDING_SECONDS = 1.5
"""Killing a container takes a while. The client keeps sending meanwhile, so that an acknowledgment just precedes the kill."""


class _Stopped(Exception):
    """No more steps can be tried, because the run is ending or the system no longer serves requests."""


class _SteppedClients(Clients):
    """Clients that start only after the first of them has taken part in the steps."""

    def start(self) -> None:
        """Do nothing, because `start_after` starts the clients."""

    def start_after(self, steps: Callable[[ClientProcess], Task[None]]) -> None:
        def run() -> Task[None]:
            yield from steps(self._clients[0])
            if not (yield Wait(0.0)):
                Clients.start(self)

        self.context.delays_retries = False
        self._tasks.start("request steps", run())


class _WatchedRequests:
    """Chooses the operations to watch: those of the workload that have the first function that changes data."""

    def __init__(self, client: ClientProcess, is_read: Callable[[Operation], bool]) -> None:
        self.function = ""
        self._client = client
        self._is_read = is_read

    def next(self) -> Task[Operation]:
        """Return the next operation to watch. The workload's other operations are simply sent."""
        for _ in range(_MAX_READS):
            yield from _wait(0.0)
            operation = self._client.next_operation()
            if not (self.function or self._is_read(operation)):
                self.function = operation["f"]
            if operation["f"] == self.function:
                return operation
            yield from self._client.perform(operation)
        raise _Stopped("the workload does not change any data")


class RequestStepPhases(Phases):
    """The phases of a run whose working phase lasts until each fault has been injected at its step."""

    clients_class = _SteppedClients
    clients: _SteppedClients
    _cluster: RealCluster

    def _work(self) -> None:
        spec = self._spec
        is_done = threading.Event()
        self._faults = self._runtime.tasks()
        self._usual: list[Exchange] = []
        """The exchanges of an undisturbed request."""

        def steps(client: ClientProcess) -> Task[None]:
            try:
                self._traffic = RequestTraffic(self._cluster, self._history.now, time.sleep)
                with closing(self._traffic.watch):
                    yield from self._try_steps(client, _WatchedRequests(client, self._workload.is_read))
            except (_Stopped, ClusterError, NetworkError) as error:
                if str(error):
                    self._history.append(never_triggered(f"not every message of the request was tried: {error}"))
            finally:
                is_done.set()

        self.clients.start_after(steps)
        while not (self._runtime.wait(spec.duration_seconds, is_done.is_set, self._tick) or self._must_end()):
            pass
        self._faults.stop()
        self._faults.join(self._healing_seconds)
        outcomes = self.clients.outcomes
        self._runtime.wait(_FILL_SECONDS, lambda: outcomes.counts()["ok"] >= spec.minimum_operations, self._tick)

    def _try_steps(self, client: ClientProcess, requests: _WatchedRequests) -> Task[None]:
        self._requests = requests
        watched = []
        for _ in range(_WATCHED_REQUESTS):
            watched.append((yield from self._watch_request(client)))
        # Background traffic, such as health checks, only adds exchanges.
        self._usual = min(reversed(watched[_WATCHED_REQUESTS // 2 :]), key=len)
        self._history.append(watched_request(self._usual))
        for number, stream in enumerate(self._spec.nemesis.streams):
            yield from self._try_step(client, number, stream)

    def _watch_request(self, client: ClientProcess) -> Task[list[Exchange]]:
        """Send requests until one succeeds, and return its exchanges."""
        deadline = self._runtime.now() + self._spec.recovery_seconds
        while self._runtime.now() < deadline:
            operation = yield from self._requests.next()
            self._traffic.restart()
            outcome = yield from client.perform(operation)
            if outcome is not None and outcome.type == "ok":
                return self._wait_until_quiet()
            yield from _wait(_RETRY_SECONDS)
        raise _Stopped(f"no {self._requests.function} succeeded for {self._spec.recovery_seconds:g} s")

    def _wait_until_quiet(self) -> list[Exchange]:
        """Wait briefly for the end of a request's messages. Returns all of them, including those of the client."""
        deadline = self._history.now() + round(_MAX_BUSY_SECONDS * 1e9)
        self._traffic.wait_for_silence(_QUIET_SECONDS, deadline)
        return by_service(self._traffic.services, self._traffic.watch.exchanges())

    def _try_step(self, client: ClientProcess, number: int, stream: FaultStream) -> Task[None]:
        trigger = stream.trigger
        choice = stream.choices[0]
        assert trigger is not None
        exchange = None
        if trigger.step != "acknowledgment":
            source = trigger.from_ or choice.options.get("from")
            target = trigger.to or choice.options.get("to")
            matching = between(self._traffic.services, self._usual, source, target)
            if len(matching) < trigger.message:
                problem = f"a request has only {len(matching)} such messages, not {trigger.message}"
                self._history.append(never_triggered(f"{choice.fault} was never triggered: {problem}"))
                return
            exchange = matching[trigger.message - 1]
        for _ in range(_MAX_TRIES):
            for _ in range(_MAX_WARM_UPS):
                if (yield from self._watch_request(client)) == self._usual:
                    break
            if (yield from self._disturb_request(client, number, choice, trigger, exchange)):
                return
        missed = f"{_MAX_TRIES} requests did not reach the {trigger.step} {exchange or ''}".rstrip()
        self._history.append(never_triggered(f"{choice.fault} was never triggered: {missed}"))

    def _disturb_request(
        self, client: ClientProcess, number: int, choice: FaultChoice, trigger: Trigger, exchange: Exchange | None
    ) -> Task[bool]:
        """Send a request, and inject the fault at its step. Returns whether the request reached that step."""
        operation = yield from self._requests.next()
        began = self._history.now()
        injections = len(self.nemesis.plan)
        if exchange is None:
            yield from self._disturb_after_acknowledgment(client, operation, choice, trigger)
            senders = []
        else:
            senders = yield from self._disturb_message(client, operation, choice, trigger, exchange)
        if len(self.nemesis.plan) == injections:
            return False
        description = describe_step(choice.fault, choice.options, trigger.step, exchange)
        failed = failing_assertions(self.active_run)
        target = describe_target(choice.options)
        tried = TriedStep(number, description, began, senders, failed, choice.fault, target, trigger.step)
        self._history.append(tried.as_event())
        return True

    def _disturb_after_acknowledgment(
        self, client: ClientProcess, operation: Operation, choice: FaultChoice, trigger: Trigger
    ) -> Task[None]:
        self._traffic.restart()
        outcome = yield from client.perform(operation)
        if outcome is None or outcome.type != "ok":
            return
        self._faults.start(choice.fault, self._inject(choice, trigger, None, self._traffic.watch.exchanges()))
        deadline = self._runtime.now() + _KEEP_SENDING_SECONDS
        while outcome and outcome.type == "ok" and self._runtime.now() < deadline and self._faults.running():
            outcome = yield from client.perform((yield from self._requests.next()), before_retry=never_retry)
        yield from self._wait_for_healing()

    def _disturb_message(
        self, client: ClientProcess, operation: Operation, choice: FaultChoice, trigger: Trigger, exchange: Exchange
    ) -> Task[list[str]]:
        """Send an operation, and inject the fault while `exchange` is held. Returns who then sent a message again."""
        same = [usual for usual in self._usual if usual.ends == exchange.ends and usual.text == exchange.text]
        point = HoldPoint(exchange.source, exchange.target, exchange.text, same.index(exchange) + 1)
        self._traffic.restart(point, trigger.step)
        is_over = threading.Event()
        self._faults.start(choice.fault, self._inject_when_held(choice, trigger, exchange, is_over))
        try:
            yield from client.perform(operation, before_retry=partial(self._retry_after_healing, is_over))
            self._wait_until_quiet()
        finally:
            is_over.set()
        yield from self._wait_for_healing()
        return retried_by(exchange, self._usual, self._wait_until_quiet())

    def _retry_after_healing(self, is_over: threading.Event, seconds: float) -> Task[bool]:
        is_over.set()
        try:
            yield from self._wait_for_healing()
        except _Stopped:
            return True  # the operation still has to record its outcome
        return bool((yield Wait(seconds)))

    def _wait_for_healing(self) -> Task[None]:
        while self._faults.running():
            yield from _wait(_POLL_SECONDS)

    def _inject_when_held(
        self, choice: FaultChoice, trigger: Trigger, exchange: Exchange, is_over: threading.Event
    ) -> Task[None]:
        while not (yield Wait(_POLL_SECONDS)):
            is_last = is_over.is_set()
            if held := self._traffic.up_to_held(disarm=is_last)[-1:]:
                yield from self._inject(choice, trigger, exchange, held)
            if held or is_last:
                return

    def _inject(
        self, choice: FaultChoice, trigger: Trigger, exchange: Exchange | None, seen: Sequence[SeenExchange]
    ) -> Task[None]:
        injector = StepInjector(self._cluster, self.nemesis, self._traffic.watch, self._history.now, self._spec.seed)
        return injector.inject(choice, trigger.step, exchange, seen)


def _wait(seconds: float) -> Task[None]:
    if (yield Wait(seconds)):
        raise _Stopped
