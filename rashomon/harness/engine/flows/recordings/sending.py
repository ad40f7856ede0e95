"""Sends a recorded request as it is. It goes to a replica of the project, whatever host its headers name."""

from __future__ import annotations

from rashomon.harness.engine.flows.steps import StepSender
from rashomon.harness.systems.executables.http_operations import LITERAL
from rashomon.harness.systems.recordings.exchanges import LiteralRequest, LiteralResponse
from rashomon.harness.systems.recordings.secrets import learn_response_secrets


def send_literal(sender: StepSender, replica: str, request: LiteralRequest) -> LiteralResponse:
    """Send a request, and follow no redirect."""
    value = request._asdict() | {"body": request.body.decode("latin-1")}
    outcome = sender.send(replica, {"f": LITERAL, "key": "", "value": value})
    if outcome.type != "ok":
        return LiteralResponse(None, (), outcome.error or "")
    result = outcome.result
    response = LiteralResponse(result["status"], tuple(map(tuple, result["headers"])), result["text"])
    learn_response_secrets(response)
    return response


def is_error(response: LiteralResponse) -> bool:
    return response.status is None or response.status >= 500
