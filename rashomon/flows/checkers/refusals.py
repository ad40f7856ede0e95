"""Tells whether a response reports success, and which responses count as the same outcome.

A refusal has a status from 400, GraphQL's `errors`, or a status or a kind of `Location` that no serial order gave. If the
description has `refused`, unusual statuses and redirects below 400 count as successes instead.
"""

from __future__ import annotations

import re
from collections.abc import Sequence
from functools import partial
from typing import Any, NamedTuple

from msgspec.structs import asdict

from rashomon.checking.history.flow_trials import ActionResponse, FlowPlan, FlowTrial, ObservedValue, RefusalPattern
from rashomon.checking.history.response_patterns import as_text, matches
from rashomon.common.text import shorten
from rashomon.flows.checkers.fields import template_of, unordered, varies

DECLARED = "refused"
_TOO_MANY_REQUESTS = 429
_LOCATION_PARTS = (100, 2, 1)
"""How many parts of a `Location` are compared. The first number under which the serial trials agree is used."""


class ResponseKind(NamedTuple):
    """What is compared of the response to an action."""

    action: str
    status: int | None
    location: str
    """The target of a redirect, with `#` for its IDs."""
    refusal: str
    """The result of `refusal_in`."""

    @property
    def is_success(self) -> bool:
        return is_success(self.status) and not self.refusal

    @property
    def is_error(self) -> bool:
        return self.status is None or (self.status >= 500 and self.refusal != DECLARED)

    @property
    def is_rate_limited(self) -> bool:
        return self.status == _TOO_MANY_REQUESTS and self.refusal != DECLARED

    def __str__(self) -> str:
        location = f" to {shorten(self.location, 40)}" if self.location else ""
        refusal = f" ({shorten(self.refusal, 40)})" if self.refusal and is_success(self.status) else ""
        return f"{self.status or 'none'}{location}{refusal}"


class ResponseKinds:
    """Classifies the responses of one flow."""

    def __init__(self, plan: FlowPlan, orders: Sequence[Sequence[FlowTrial]]) -> None:
        self._plan = plan
        self._parts_by_action = {}
        for action in plan.methods:
            agreed = (parts for parts in _LOCATION_PARTS if not varies(orders, partial(_locations, action, parts)))
            self._parts_by_action[action] = next(agreed, 0)

    def of(self, trial: FlowTrial) -> list[ResponseKind]:
        kinds = []
        for action, response in zip(trial.schedule.actions, trial.result.responses, strict=True):
            location = _kind_of_location(response, self._parts_by_action[action])
            kinds.append(ResponseKind(action, response.status, location, refusal_in(response, self._plan)))
        return kinds


def is_success(status: int | None) -> bool:
    return status is not None and status < 400


def refusal_in(response: ActionResponse | ObservedValue, plan: FlowPlan) -> str:
    """Return `DECLARED` or GraphQL's error message if a response is a refusal whatever its status, and otherwise nothing."""
    if any(_matches(pattern, response) for pattern in plan.refused):
        return DECLARED
    if isinstance(response, ActionResponse) and response.is_refusal:
        return DECLARED
    if is_success(response.status) and (message := graphql_error(response.body)):
        return f"errors: {template_of(message)}"
    return ""


def graphql_error(body: Any) -> str | None:
    """Return the first error message of a GraphQL response, which has no keys other than these three."""
    match body:
        case {"errors": [{"message": str(message)}, *_]} if body.keys() <= {"data", "errors", "extensions"}:
            return message
    return None


def describe_response(status: int | None, body: object, location: str = "") -> str:
    text = shorten(" ".join(as_text(body).split()), 120)
    if status is None:
        return text
    if location and status >= 300:
        return f"status {status} to {shorten(location, 120)}"
    return f"status {status}: {text}".removesuffix(": ")


def describe_exchange(response: ActionResponse | ObservedValue) -> str:
    text = describe_response(response.status, response.body, response.location) or "no response"
    request = response.request if isinstance(response, ActionResponse) else ""
    return f"{text}, for {shorten(request, 120)}" if request else text


def _matches(pattern: RefusalPattern, response: ActionResponse | ObservedValue) -> bool:
    if response.status is None:
        return False
    return matches(asdict(pattern), response.status, response.body, response.location)


def _locations(action: str, parts: int, trial: FlowTrial) -> list[str]:
    responses = zip(trial.schedule.actions, trial.result.responses, strict=True)
    return unordered(_kind_of_location(response, parts) for name, response in responses if name == action)


def _kind_of_location(response: ActionResponse, parts: int) -> str:
    if response.status not in range(300, 400):
        return ""
    path = re.sub(r"^(\w+:)?//[^/]*", "", response.location)  # each replica may name itself
    path = re.sub(r"%[0-9A-Fa-f]{2}", "_", path)
    words = re.findall(r"([/?&=#]*)([^/?&=#]*)", path)[:parts]
    return "".join(separator + (word if template_of(word) == word else "#") for separator, word in words)
