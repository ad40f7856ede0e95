"""Sends single requests of an `http` description, with the values and cookies that earlier requests have received.

    saved = SavedValues(http, {"unique": "u1"})
    outcome = yield Send(replica, client, number, saved.operation(step))
    response = saved.record(step, outcome)

The state travels with each operation, so any thread can send any step to any replica.
"""

from __future__ import annotations

import re
import threading
from collections import defaultdict
from collections.abc import Mapping
from typing import Any, NamedTuple
from urllib.parse import unquote

from rashomon.harness.systems.executables.http_operations import STEP
from rashomon.harness.systems.executables.http_requests import HttpUser
from rashomon.harness.systems.executables.templates import as_text, fill_path
from rashomon.harness.systems.hashed_secrets import redact_json
from rashomon.harness.systems.http.description import HttpDescription
from rashomon.harness.systems.http.request import HttpRequest
from rashomon.node.machine import Operation
from rashomon.node.protocol import Outcome
from rashomon.secrets.names import is_secret_field
from rashomon.secrets.redact import learn_issued, redact, replace_known

_PARAMETER = re.compile(r"(?<=[?&#;])([^=?&#;]+)=([^?&#;]+)")
SECRET_PARAMETER = re.compile(
    r"^(code|sig|sid|jwt|otp|pwd?|pass|ticket|auth)$|signature|sess|[cx]srf|saml", re.IGNORECASE
)
_USER_INFO = re.compile(r"(?<=//)[^/?#]*@")


class StepResponse(NamedTuple):
    status: int | None
    """None if there was no response."""
    body: Any
    """The parsed JSON, or else the text, with secrets redacted."""
    error: str = ""
    """Why there was no response, why the request was not executed, or why a value could not be saved."""
    location: str = ""
    """The header `Location`, with secrets redacted."""
    request: str = ""
    """The method and the path that were sent, with secrets redacted."""
    asks_for_login: bool = False
    saved: Mapping[str, Any] = {}
    """The values of the request's `save`. They may be secrets."""


class SavedValues:
    """The values and cookies of one sequence of steps. Its methods are thread-safe.

    A step sees the values that its user has saved, and those of other users except for their credentials.
    """

    def __init__(self, http: HttpDescription, values: Mapping[str, Any]) -> None:
        self.values = dict(values)
        """The latest value of each name. The caller may add values."""
        self._http = http
        self._users: dict[str, HttpUser] = defaultdict(lambda: HttpUser({}, {}))
        self._lock = threading.Lock()

    def operation(self, step: HttpRequest | None, user: str = "", more: Mapping[str, Any] | None = None) -> Operation:
        """Return the operation that sends a step, or that only logs `user` in. It holds secrets, so never record it."""
        name = user if step is None else step.user
        with self._lock:
            values = {**self.values, **(more or {})}
            state = [dict(part) for part in self._users[name]]
            learn_issued(as_text(values[secret]) for secret in self._http.secret_names & values.keys())
            for credential in self._http.credential_names & values.keys():
                if any(other.values.get(credential) == values[credential] for other in self._users.values()):
                    del values[credential]
        request = step and self._http.request_for_client(step)
        return {"f": STEP, "key": "", "value": {"request": request, "name": name, "user": state, "values": values}}

    def record(
        self, step: HttpRequest | None, outcome: Outcome, user: str = "", keeps_saved: bool = True
    ) -> StepResponse:
        """Keep what the outcome of `operation(step, user)` has brought, and return its response.

        Without `keeps_saved`, later steps do not see the values of the step's `save`.
        """
        if outcome.type != "ok":
            line = f"{step.method} {fill_path(step.path, self.values, (), False)}" if step else ""
            return StepResponse(None, None, outcome.error or "", request=redact_url(line))
        result = outcome.result
        changes = HttpUser(*result["changes"])
        for name in () if keeps_saved else result["saved"]:
            changes.values.pop(name, None)
        with self._lock:
            state = self._users[user if step is None else step.user]
            state.cookies.update(changes.cookies)
            state.values.update(changes.values)
            for name in self._http.saved_names & changes.values.keys():
                self.values[name] = changes.values[name]
            self.values.update(result["saved"] if keeps_saved else {})
        body = redact_json(result["body"])
        location = redact_url(result.get("location", ""))
        line = redact_url(result.get("request", ""))
        error = redact(result["error"])
        asks_for_login = result.get("asks_for_login", False)
        return StepResponse(result["status"], body, error, location, line, asks_for_login, result["saved"])


def redact_url(url: str) -> str:
    """Redact the known secrets in a URL, its password, and the value of each parameter such as `access_token`."""

    def replace(parameter: re.Match[str]) -> str:
        name = unquote(parameter[1])
        value = unquote(parameter[2])  # may be another URL, as in `?next=`
        is_secret = is_secret_field(name) or SECRET_PARAMETER.search(name) or redact_url(value) != value
        return f"{parameter[1]}=***" if is_secret else parameter[0]

    return _PARAMETER.sub(replace, _USER_INFO.sub("***@", replace_known(url, lambda _: "***")))
