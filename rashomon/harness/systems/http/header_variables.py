"""Checks the environment variables that the HTTP requests of a description refer to."""

from __future__ import annotations

import os
import re

from rashomon.harness.systems.executables.templates import strings_in, variables_in
from rashomon.harness.systems.http.description import HttpDescription
from rashomon.secrets.redact import redact, reread_environment

_CREDENTIAL = re.compile(r"pass|pw|secret|token|key|credential", re.IGNORECASE)
"""Matches the name of a field or variable whose value must be redacted, unlike the name of a user."""


def problem_of_headers(http: HttpDescription) -> str | None:
    """Return an error message if a request refers to a variable that is unset or unusable, otherwise None."""
    reread_environment()
    for headers in [http.headers, *(request.headers for request in http.requests())]:
        for header, text in headers.items():
            for name in variables_in(text):
                if problem := problem_of_variable(name, is_secret=True):
                    return f"the header {header} needs the environment variable {name}, which {problem}"
    for request in http.requests():
        has_variables = request in http.login or (http.learned and request in http.operation_requests)
        templates = [request.form, *([request.request, request.body] if has_variables else [])]
        for field, text in (pair for template in templates for pair in strings_in(template)):
            for name in variables_in(text):
                if problem := problem_of_variable(name, bool(_CREDENTIAL.search(f"{field} {name}"))):
                    return f"{request.request} needs the environment variable {name}, which {problem}"
    return None


def problem_of_variable(name: str, is_secret: bool) -> str | None:
    value = os.environ.get(name)
    if value is None:
        return f"is not set (for a literal dollar sign, write $${name})"
    if not value.isprintable():
        return "contains a line break or another character that is not allowed in a request"
    if is_secret and value in redact(value):
        return (
            "would appear in logs and reports. To be redacted, it needs a value of at least six characters and a name that "
            "marks it as secret, such as API_TOKEN"
        )
    return None
