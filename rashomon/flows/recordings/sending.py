"""Sends a recorded request as it is. It goes to a replica of the project, whatever host its headers name."""

from __future__ import annotations

from rashomon.flows.har.exchanges import LiteralRequest, LiteralResponse
from rashomon.flows.har.secrets import learn_response_secrets
from rashomon.flows.steps import StepSender
from rashomon.harness.systems.executables.http_operations import LITERAL

_MAX_TEXT_LENGTH = 300


def send_literal(sender: StepSender, replica: str, request: LiteralRequest) -> LiteralResponse:
    """Send a request, and follow no redirect."""
    value = request._asdict() | {"body": request.body.decode("latin-1")}
    outcome = sender.send(replica, {"f": LITERAL, "key": "", "value": value})
    if outcome.type != "ok":
        return LiteralResponse(None, (), outcome.error or "")
    result = outcome.result
    return LiteralResponse(result["status"], tuple(map(tuple, result["headers"])), result["text"])


def send_outside_trial(sender: StepSender, request: LiteralRequest) -> LiteralResponse:
    """Send a request to the first replica, and redact the secrets of its response from now on."""
    response = send_literal(sender, sender.first_replica, request)
    learn_trial_secrets(response)
    return response


def is_page(response: LiteralResponse) -> bool:
    """Return whether a body is a long text, which is never stored."""
    text = response.text or ""
    return response.status is not None and len(text) > _MAX_TEXT_LENGTH and not text.lstrip().startswith(("{", "["))


def learn_trial_secrets(response: LiteralResponse) -> None:
    """Redact a response's new cookies and tokens from now on. Searching a page would take longer than its request."""
    learn_response_secrets(response._replace(text="") if is_page(response) else response)


def declared_refusals(sender: StepSender, response: LiteralResponse) -> list[str]:
    """Return the texts of `refused` that a body contains."""
    return [pattern.text for pattern in sender.http.refused if pattern.text and pattern.text in (response.text or "")]


def is_error(response: LiteralResponse) -> bool:
    return response.status is None or response.status >= 500
