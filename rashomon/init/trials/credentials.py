"""Keeps the credentials of the examples out of the description, which names environment variables instead."""

from __future__ import annotations

import os
import re
from collections.abc import Mapping
from dataclasses import dataclass, field
from typing import Any
from urllib.parse import quote

from rashomon.secrets.names import can_be_secret, is_any_key_name, is_secret_name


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
        return re.compile(rf"(?:(?<![\w{{$])|(?<=\s-[A-Za-z]))({'|'.join(map(re.escape, spellings))})(?!\w)")


@dataclass
class Credentials:
    known: list[Credential] = field(default_factory=list)

    def add(self, name: str, value: str, origin: str) -> None:
        """Note a credential, with a name for its variable. A switch such as `auth=true` is none."""
        if not can_be_secret(value) or any(known.pattern.search(escape_variables(value)) for known in self.known):
            return
        variable = re.sub(r"\W", "_", name if is_secret_name(name) else f"{name}_TOKEN")
        if any(credential.variable == variable for credential in self.known):
            variable = f"{variable}_TOKEN_{len(self.known) + 1}"
        self.known.append(Credential(variable, value, origin))

    def share_variables(self, password_by_variable: Mapping[str, str]) -> None:
        """Use the variables of the start lines for the same passwords, so that the user sets each only once."""
        variable_by_password = {password: variable for variable, password in password_by_variable.items()}
        for credential in self.known:
            credential.variable = variable_by_password.get(credential.value, credential.variable)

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


def is_credential_name(name: str) -> bool:
    """Return whether a name in an example marks a secret. There, `$KEY` and `start_key` are keys of the store."""
    return is_secret_name(name) and not is_any_key_name(name)


def escape_variables(text: str) -> str:
    """Return a text whose dollar signs a description sends as they are."""
    return re.sub(r"\$(?=\$*(?!\d)[\w{])", "$$", text)
