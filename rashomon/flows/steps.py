"""Executes the steps of a flow: HTTP requests, and commands in a service."""

from __future__ import annotations

import itertools
import json
import secrets
import threading
import time
from abc import ABC, abstractmethod
from collections import defaultdict
from collections.abc import Callable, Iterator, Mapping
from contextlib import contextmanager, suppress
from dataclasses import dataclass
from typing import Any, NamedTuple

from msgspec.structs import replace

from rashomon.checking.history.flow_trials import ActionResponse, FlowTrial, Lookup, ObservedValue, PlannedRequest
from rashomon.flows.checkers.fields import json_or_text
from rashomon.flows.checkers.refusals import describe_response, is_success
from rashomon.flows.database.client import SqlError
from rashomon.flows.database.observers import DatabaseObservers
from rashomon.harness.clusters.cluster import RealCluster
from rashomon.harness.engine.assertions import run_command
from rashomon.harness.systems.assertion import place_of
from rashomon.harness.systems.client import Connections, RequestId
from rashomon.harness.systems.executables.http_requests import NotDone
from rashomon.harness.systems.executables.templates import as_text
from rashomon.harness.systems.hashed_secrets import redact_json
from rashomon.harness.systems.http.description import HttpDescription
from rashomon.harness.systems.http.flows import CommandStep, Flow
from rashomon.harness.systems.http.request import HttpRequest
from rashomon.harness.systems.http.steps import SavedValues, StepResponse
from rashomon.node.machine import Operation
from rashomon.node.protocol import Outcome
from rashomon.secrets.redact import redact

_COMMAND_SECONDS = 60.0
_OBSERVER_ATTEMPTS = 2


class StepFailed(Exception):
    """A step of `setup` or `observe` did not work. The message says which step, and why."""


class DataRenewed(StepFailed):
    """A trial must be repeated, because the data from which it began has been created again, with other random values."""


class _SessionExpired(Exception):
    """A step of `setup` was turned away, probably because its user's login is too old."""


class StepRejected(StepFailed):
    """A step failed in a way that waiting is unlikely to change, such as a 404."""


@contextmanager
def failing_step_on(kind: type[Exception]) -> Iterator[None]:
    """Turn the errors of a store into `StepFailed`."""
    try:
        yield
    except kind as error:
        raise StepFailed(str(error)) from None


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
        self.leads_to_login: dict[int, bool] = {}
        """Whether a request redirects to the login page when it succeeds, as a logout does, by the `id` of its step."""
        self._requests = itertools.count()
        self._trials = itertools.count()
        self._connections = defaultdict[int, Connections](self.connect)
        self.databases = DatabaseObservers(self.cluster, self.http.flows.values())

    def connect(self) -> Connections:
        return self.cluster.connect(self.timeout_seconds)

    def send(self, replica: str, operation: Operation, request_id: RequestId | None = None) -> Outcome:
        """Send a step through this thread's client, which opens a new connection to the replica for each step."""
        return self._connections[threading.get_ident()].send(replica, operation, request_id or self.new_request_id())

    def close(self) -> None:
        self.databases.close()
        for connections in list(self._connections.values()):  # an action may still be running
            connections.close()

    def new_request_id(self) -> RequestId:
        return RequestId("flows", next(self._requests))

    def new_unique(self) -> str:
        return f"{self.prefix}{next(self._trials):05}"


class TrialSteps(ABC):
    """The steps of one trial. All methods except `act` can raise `StepFailed`."""

    def __init__(self, sender: StepSender) -> None:
        self.unique = sender.new_unique()
        self.began = time.time()
        self._sender = sender

    @abstractmethod
    def set_up(self) -> None: ...

    @abstractmethod
    def act(
        self, request: PlannedRequest, barrier: threading.Barrier | None = None, request_id: RequestId | None = None
    ) -> ActionResponse:
        """Send an action. Requests with the same `barrier` are sent together. Only a trial with a fault sets `request_id`."""

    @abstractmethod
    def observe(self) -> dict[str, ObservedValue]: ...

    def finish(self, trial: FlowTrial, is_damaged: Callable[[], object]) -> None:  # noqa: B027 (it is optional)
        """Complete a trial's responses, or reject the trial if it must not count. This follows the last observation."""


class _SentAction(NamedTuple):
    action: str
    began: int
    response: StepResponse


class WrittenSteps(TrialSteps):
    """Executes the steps of a written flow, and keeps the values that they save."""

    def __init__(self, sender: StepSender, flow: Flow) -> None:
        super().__init__(sender)
        self._flow = flow
        self._saved = SavedValues(sender.http, {"unique": self.unique})
        self._sent: list[_SentAction] = []
        """Two requests of one action save their values under the same names."""
        self._renewed_users: set[str] = set()

    def set_up(self) -> None:
        """Run `setup`. If a session has expired, start again, because saved values such as a CSRF token belong to it."""
        while True:
            with suppress(_SessionExpired):  # at most once for each user
                self._set_up_once()
                return
            self.unique = self._sender.new_unique()
            self._saved = SavedValues(self._sender.http, {"unique": self.unique})

    def _set_up_once(self) -> None:
        """Run `setup`, and log in the users of the actions, so that no login happens inside an action."""
        with failing_step_on(SqlError):
            self._sender.databases.begin_trial(self._flow, self.unique)
        for number, step in enumerate(self._flow.setup, 1):
            name = f"step {number} of `setup`"
            if isinstance(step, CommandStep):
                self._run_command(name, step)
            else:
                self._send_setup(name, step)
        users = {action.user for action in self._flow.actions.values()}
        for user in sorted(users.intersection(self._sender.http.users_with_login)):
            if error := _error_of(self._send(None, user)):
                raise StepFailed(error)
        with failing_step_on(SqlError):
            self._sender.databases.end_setup(self._flow)

    def act(
        self, request: PlannedRequest, barrier: threading.Barrier | None = None, request_id: RequestId | None = None
    ) -> ActionResponse:
        step = self._flow.actions[request.action]
        operation = self._saved.operation(step)
        if barrier is not None:
            barrier.wait()
        began = self._sender.now()
        outcome = self._sender.send(request.replica, operation, request_id)
        ended = self._sender.now()
        response = self._saved.record(step, outcome, keeps_saved=False)
        # After a fault, the redirect may follow the action's effect.
        if request_id is None and self._is_sent_to_login(step, response):
            outcome = self._sender.send(request.replica, self._saved.operation(step))
            ended = self._sender.now()
            response = self._saved.record(step, outcome, keeps_saved=False)
        self._sent.append(_SentAction(request.action, began, response))
        body = _error_of(response) if response.status is None else response.body
        return ActionResponse(response.status, body, began, ended, response.location, response.request)

    def observe(self) -> dict[str, ObservedValue]:
        """Run the observers. Databases come last, so that they show all rows of a job that another observer saw finished."""
        written = self._flow.written_observers
        state = {name: self._observe(f"the observer {name}", step) for name, step in written.items()}
        with failing_step_on(SqlError):
            state |= self._sender.databases.observe(self._flow, self.unique)
        return {name: replace(seen, unix_time=time.time()) for name, seen in state.items()}

    def _observe(self, title: str, step: HttpRequest | CommandStep) -> ObservedValue:
        """Run an observer with each distinct set of the actions' values that it uses, or once if it uses none."""
        names = step.placeholders & self._flow.saved_by_actions
        if not names:
            return self._run_observer(title, step, {})
        actions = tuple(name for name, action in self._flow.actions.items() if names & action.save.keys())
        requests = [sent for sent in self._sent if sent.action in actions]
        of_all = {name: value for sent in requests for name, value in sent.response.saved.items()}
        sources_by_values = defaultdict[str, list[int]](list)
        for sent in requests:
            if sent.response.saved and names <= of_all.keys():
                values = {name: sent.response.saved.get(name, of_all[name]) for name in sorted(names)}
                sources_by_values[json.dumps(values)].append(sent.began)
        lookups = tuple(
            Lookup(self._run_observer(title, step, json.loads(text)), tuple(sources))
            for text, sources in sources_by_values.items()
        )
        errors = [f"{sent.action}: {sent.response.error}" for sent in requests if sent.response.error]
        return ObservedValue(None, errors, saved_by=actions, lookups=lookups)

    def _run_observer(self, name: str, step: HttpRequest | CommandStep, values: Mapping[str, Any]) -> ObservedValue:
        if isinstance(step, CommandStep):
            return ObservedValue(None, redact_json(json_or_text(self._run_command(name, step, values))))
        for _ in range(_OBSERVER_ATTEMPTS):
            response = self._send(step, values=values)
            if response.status is not None and not (response.asks_for_login and response.location):
                break
        if response.status is None:
            raise StepFailed(f"{name} ({step.request}) got no response: {_error_of(response)}")
        return ObservedValue(response.status, response.body, response.location)

    def _send_setup(self, name: str, step: HttpRequest) -> None:
        response = self._send(step)
        leads_to_login = self._sender.leads_to_login
        has_failed = bool(response.error) or not is_success(response.status)
        is_logged_out = response.asks_for_login and (has_failed or not leads_to_login.get(id(step)))
        may_renew = step.user in self._sender.http.users_with_login and step.user not in self._renewed_users
        if may_renew and (is_logged_out or response.status in (403, 419)):
            self._renewed_users.add(step.user)
            raise _SessionExpired
        if has_failed or self._is_sent_to_login(step, response):
            failure = StepRejected if response.status and response.status < 500 else StepFailed
            raise failure(f"{name} ({response.request}) failed: {_describe_failure(response)}")

    def _is_sent_to_login(self, step: HttpRequest, response: StepResponse) -> bool:
        """Return whether a response redirects to the login page, whereas the step's first success did not."""
        if not is_success(response.status):
            return False
        is_redirected = response.asks_for_login and bool(response.location)
        return not self._sender.leads_to_login.setdefault(id(step), is_redirected) and is_redirected

    def _send(self, step: HttpRequest | None, user: str = "", values: Mapping[str, Any] | None = None) -> StepResponse:
        """Send a step to the first replica, or only log `user` in."""
        outcome = self._sender.send(self._sender.first_replica, self._saved.operation(step, user, values))
        return self._saved.record(step, outcome, user)

    def _run_command(self, name: str, step: CommandStep, values: Mapping[str, Any] | None = None) -> str:
        """Run a command with the saved values as environment variables, and return its output."""
        cluster = self._sender.cluster
        saved = {**self._saved.values, **(values or {})}
        place = place_of(step, cluster.replicas, cluster.services)
        variables = {key: as_text(value).replace("\0", "") for key, value in saved.items()}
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


def _describe_failure(response: StepResponse) -> str:
    """Say why a step of `setup` failed. The body of a success is left out, because it may have a token that was not saved."""
    parts = []
    if response.status is not None and response.status >= 300:
        parts.append(describe_response(response.status, response.body, response.location))
    if response.asks_for_login:
        parts.append("the user is not logged in, even after a new login: check `login` and its credentials")
    elif response.error:
        parts.append(_error_of(response))
    return "; ".join(parts)


def _error_of(response: StepResponse) -> str:
    return " ".join(response.error.removeprefix(f"{NotDone.__name__}: ").split())
