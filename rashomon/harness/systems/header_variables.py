"""Checks the environment variables that the HTTP headers of a description refer to."""

from __future__ import annotations

import os

from rashomon.harness.systems.description import (
    Description,
)
from rashomon.harness.systems.executables.templates import variables_in
from rashomon.harness.systems.redact import redact


def problem_of_headers(description: Description) -> str | None:
    """Return an error message if a header refers to a variable that is unset or unusable, otherwise None."""
    http = description.http
    if http is None:
        return None
    for headers in [http.headers, *(operation.headers for operation in http.operations.values())]:
        for header, text in headers.items():
            for name in variables_in(text):
                if problem := _problem_of_variable(name):
                    return f"the header {header} needs the environment variable {name}, which {problem}"
    return None


def _problem_of_variable(name: str) -> str | None:
    value = os.environ.get(name)
    if value is None:
        return "is not set"
    if not value.isprintable():
        return "contains a line break or another character that is not allowed in a header"
    if value in redact(value):
        return (
            "would appear in logs and reports. To be redacted, it needs a value of at least six characters and a name that "
            "marks it as secret, such as API_TOKEN"
        )
    return None
