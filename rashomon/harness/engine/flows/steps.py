"""Executes the steps of a flow: HTTP requests, and commands in a service."""

from __future__ import annotations

import itertools
import json
import secrets
import threading
import time
from collections import defaultdict
from collections.abc import Callable
from contextlib import suppress
from dataclasses import dataclass
from typing import Any

from msgspec.structs import replace

from rashomon.harness.checkers.flows.refusals import describe_response, is_success
from rashomon.harness.clusters.cluster import RealCluster
from rashomon.harness.engine.assertions import run_command
from rashomon.harness.history.flow_trials import ActionResponse, ObservedValue, PlannedRequest
from rashomon.harness.systems.assertion import place_of
from rashomon.harness.systems.client import Connections, RequestId
from rashomon.harness.systems.executables.http_requests import NotDone
from rashomon.harness.systems.executables.templates import as_text
from rashomon.harness.systems.http.description import HttpDescription
from rashomon.harness.systems.http.flows import CommandStep, Flow
from rashomon.harness.systems.http.request import HttpRequest
from rashomon.harness.systems.http.steps import SavedValues, StepResponse
from rashomon.harness.systems.redact import redact, redact_json
from rashomon.node.machine import Operation
from rashomon.node.protocol import Outcome

_COMMAND_SECONDS = 60.0
_OBSERVER_ATTEMPTS = 2


class StepFailed(Exception):
    """A step of `setup` or `observe` did not work. The message says which step, and why."""


class StepRejected(StepFailed):
    """A step failed in a way that waiting is unlikely to change, such as a 404."""


@dataclass
class StepSender:
    """What the steps of all trials share. `setup` and `observe` go to `first_replica`."""

    cluster: RealCluster
    http: HttpDescription
    first_replica: str
    timeout_seconds: float
    now: Callable[[], int]

    def __post_init__(self) -> None:
        self.prefix = f"u{secrets.randbelow(10)}{secrets.token_hex(3)}"
        self._requests = itertools.count()
        self._trials = itertools.count()
        self._connections = defaultdict[int, Connections](self.connect)

    def connect(self) -> Connections:
        return self.cluster.connect(self.timeout_seconds)

    def send(self, replica: str, operation: Operation, request_id: RequestId | None = None) -> Outcome:
        """Send a step through this thread's client, which opens a new connection to the replica for each step."""
        return self._connections[threading.get_ident()].send(replica, operation, request_id or self.new_request_id())

    def close(self) -> None:
        for connections in list(self._connections.values()):  # an action may still be running
            connections.close()

    def new_request_id(self) -> RequestId:
        return RequestId("flows", next(self._requests))

    def new_unique(self) -> str:
        return f"{self.prefix}{next(self._trials):05}"


class TrialSteps:
    """Executes the steps of one trial, and keeps the values that they save."""

    def __init__(self, sender: StepSender, flow: Flow) -> None:
        self.unique = sender.new_unique()
        self.began = time.time()
        self._sender = sender
        self._flow = flow
        self._saved = SavedValues(sender.http, {"unique": self.unique})

    def set_up(self) -> None:
        """Run `setup`, and log in the users of the actions, so that no login happens inside an action."""
        for number, step in enumerate(self._flow.setup, 1):
            name = f"step {number} of `setup`"
            if isinstance(step, CommandStep):
                self._run_command(name, step)
            elif (response := self._send(step)).error or not is_success(response.status):
                problem = _error_of(response) or describe_response(response.status, response.body)
                failure = StepRejected if response.status and response.status < 500 else StepFailed
                raise failure(f"{name} ({step.request}) failed: {problem}")
        users = {action.user for action in self._flow.actions.values()}
        for user in sorted(users.intersection(self._sender.http.users_with_login)):
            if error := _error_of(self._send(None, user)):
                raise StepFailed(error)

    def act(
        self, request: PlannedRequest, barrier: threading.Barrier | None = None, request_id: RequestId | None = None
    ) -> ActionResponse:
        """Send an action. Requests with the same `barrier` are sent together."""
        step = self._flow.actions[request.action]
        operation = self._saved.operation(step)
        if barrier is not None:
            barrier.wait()
        began = self._sender.now()
        outcome = self._sender.send(request.replica, operation, request_id)
        ended = self._sender.now()
        response = self._saved.record(step, outcome)
        body = _error_of(response) if response.status is None else response.body
        return ActionResponse(response.status, body, began, ended)

    def observe(self) -> dict[str, ObservedValue]:
        state = {name: self._observe(f"the observer {name}", step) for name, step in self._flow.observe.items()}
        return {name: replace(seen, unix_time=time.time()) for name, seen in state.items()}

    def _observe(self, name: str, step: HttpRequest | CommandStep) -> ObservedValue:
        if isinstance(step, CommandStep):
            return ObservedValue(None, redact_json(_parsed(self._run_command(name, step))))
        for _ in range(_OBSERVER_ATTEMPTS):
            if (response := self._send(step)).status is not None:
                return ObservedValue(response.status, response.body)
        raise StepFailed(f"{name} ({step.request}) got no response: {_error_of(response)}")

    def _send(self, step: HttpRequest | None, user: str = "") -> StepResponse:
        """Send a step to the first replica, or only log `user` in."""
        outcome = self._sender.send(self._sender.first_replica, self._saved.operation(step, user))
        return self._saved.record(step, outcome, user)

    def _run_command(self, name: str, step: CommandStep) -> str:
        """Run a command with the saved values as environment variables, and return its output."""
        cluster = self._sender.cluster
        place = place_of(step, cluster.replicas, cluster.services)
        variables = {key: as_text(value).replace("\0", "") for key, value in self._saved.values.items()}
        command = step.model_copy(update={"service": place})
        output, problem = run_command(command, cluster.scripts, _COMMAND_SECONDS, variables)
        if problem:
            raise StepFailed(f"{name} failed: its command in {place} {problem}")
        for key in step.save:
            if (value := step.select(key, output)) is None:
                raise StepRejected(
                    f"{name} cannot save {{{key}}} from the output {describe_response(None, redact(output))!r}"
                )
            self._saved.values[key] = value
        return output


def _error_of(response: StepResponse) -> str:
    return " ".join(response.error.removeprefix(f"{NotDone.__name__}: ").split())


def _parsed(output: str) -> Any:
    with suppress(ValueError, RecursionError):
        return json.loads(output, parse_constant=str)
    return output
