"""Keeps the credentials of the examples out of the description, which names environment variables instead."""

from __future__ import annotations

import os
import re
from collections.abc import Sequence
from dataclasses import dataclass, field
from typing import Any
from urllib.parse import quote

from rashomon.secrets.redact import MIN_SECRET_LENGTH, is_secret_name


@dataclass
class Credential:
    variable: str
    value: str
    origin: str
    """What the user must set the variable to."""

    @property
    def is_set(self) -> bool:
        return os.environ.get(self.variable) == self.value

    @property
    def pattern(self) -> re.Pattern[str]:
        """Matches the credential in a request of a description."""
        spellings = (escape_variables(self.value), quote(self.value, ""))
        return re.compile(rf"(?:(?<!\w)|(?<=\s-[A-Za-z]))({'|'.join(map(re.escape, spellings))})(?!\w)")


@dataclass
class Credentials:
    known: list[Credential] = field(default_factory=list)

    def add(self, name: str, value: str, origin: str) -> bool:
        """Note a credential, with a name for its variable. Return False if it is too short to be told from other text."""
        if any(credential.pattern.search(escape_variables(value)) for credential in self.known):
            return True
        if len(value) < MIN_SECRET_LENGTH:
            return False
        variable = re.sub(r"\W", "_", name if is_secret_name(name) else f"{name}_TOKEN")
        if any(credential.variable == variable for credential in self.known):
            variable = f"{variable}_TOKEN_{len(self.known) + 1}"
        self.known.append(Credential(variable, value, origin))
        return True

    def drop_stated(self, lines: Sequence[str]) -> None:
        """Forget the credentials that some start lines spell out. They belong to the test cluster, and are no secret."""
        text = escape_variables("\n".join(lines))
        self.known = [
            credential for credential in self.known if credential.is_set or not credential.pattern.search(text)
        ]

    def as_variables(self, operation: dict[str, Any], *, is_command: bool = False) -> dict[str, Any]:
        """Return an operation that sends a variable in place of each credential."""
        if is_command:
            return {name: self._replaced(part) for name, part in operation.items()}
        route, mark, query = operation["request"].partition("?")
        sent: dict[str, Any] = {
            name: self._replaced(operation[name]) for name in ("body", "form", "headers") if name in operation
        }
        if "create" in operation:
            sent["create"] = self.as_variables(operation["create"])
        return {**operation, **sent, "request": route + mark + self._replaced(query)}

    def _replaced(self, part: Any) -> Any:
        if isinstance(part, dict):
            return {name: self._replaced(child) for name, child in part.items()}
        if isinstance(part, list):
            return list(map(self._replaced, part))
        for credential in self.known if isinstance(part, str) else ():
            part = credential.pattern.sub(f"${credential.variable}", part)
        return part


def escape_variables(text: str) -> str:
    """Return a text whose dollar signs a description sends as they are."""
    return re.sub(r"\$(?=\$*(?!\d)[\w{])", "$$", text)
