"""Keeps the credentials of the examples out of the description, which names environment variables instead."""

from __future__ import annotations

import os
import re
from dataclasses import dataclass, field
from typing import Any

from rashomon.harness.systems.redact import MIN_SECRET_LENGTH, is_secret_name

CREDENTIAL = re.compile(r"(?i)auth(?!or(?!iz))|cookie|token|passw|secret|credential|(api|access)[-_]?key")
"""Matches the name of a header, a parameter or a variable with a credential."""


@dataclass
class Credential:
    variable: str
    value: str
    origin: str
    """What the user must set the variable to."""

    @property
    def is_set(self) -> bool:
        return os.environ.get(self.variable) == self.value


@dataclass
class Credentials:
    known: list[Credential] = field(default_factory=list)

    def add(self, name: str, value: str, origin: str) -> bool:
        """Note a credential, with a name for its variable. Return False if it is too short to be told from other text."""
        if any(credential.value in value for credential in self.known):
            return True
        if len(value) < MIN_SECRET_LENGTH:
            return False
        variable = re.sub(r"\W", "_", name if is_secret_name(name) else f"{name}_TOKEN")
        if any(credential.variable == variable for credential in self.known):
            variable = f"{variable}_TOKEN_{len(self.known) + 1}"
        self.known.append(Credential(variable, value, origin))
        return True

    def as_variables(self, request: Any) -> Any:
        """Return a part of a request with a variable in place of each credential."""
        if isinstance(request, dict):
            return {name: self.as_variables(part) for name, part in request.items()}
        if isinstance(request, list):
            return list(map(self.as_variables, request))
        for credential in self.known if isinstance(request, str) else ():
            pattern = rf"(?<!\w){re.escape(escape_variables(credential.value))}(?!\w)"
            request = re.sub(pattern, f"${credential.variable}", request)
        return request


def escape_variables(text: str) -> str:
    """Return a text whose dollar signs a description sends as they are."""
    return re.sub(r"\$(?=\$*(?!\d)[\w{])", "$$", text)
