"""Checks the environment variables that the HTTP requests of a description refer to."""

from __future__ import annotations

import os

from rashomon.harness.systems.executables.templates import strings_in, variables_in
from rashomon.harness.systems.http.description import HttpDescription
from rashomon.secrets.names import is_secret_name
from rashomon.secrets.redact import learn_variable_names, reread_environment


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
                if problem := problem_of_variable(name, is_secret_name(field) or is_secret_name(name)):
                    return f"{request.request} needs the environment variable {name}, which {problem}"
    return None


def problem_of_variable(name: str, is_secret: bool) -> str | None:
    """Return why a variable cannot be sent, or None. The value of a secret variable is redacted from now on."""
    value = os.environ.get(name)
    if value is None:
        return f"is not set (for a literal dollar sign, write $${name})"
    if not value.isprintable():
        return "contains a line break or another character that is not allowed in a request"
    if is_secret and not value:
        return "is empty"
    if is_secret:
        learn_variable_names([name])
    return None
