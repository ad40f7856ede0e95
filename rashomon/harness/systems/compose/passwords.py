"""Removes the passwords from the text of a compose file, for its copy in a run directory."""

from __future__ import annotations

import re
from collections.abc import Iterator

from rashomon.harness.systems.compose.format import ComposeService, Project, as_mapping
from rashomon.secrets.redact import pattern_of_secrets, secret_values

_PASSWORD_OPTION = re.compile(r"(?:^|\0)--[\w-]*(?:pass|password|secret|token)[=\0](?!-)([^\0]+)")
"""Matches within a command whose words are joined by NUL."""
_DEFAULT_VALUE = re.compile(r"\$\{(\w+):?-([^${}]+)\}")


def without_passwords(project: Project) -> str:
    """Return the project's main file with `***` for each password.

    A password such as `postgres` stays if it also names a service or an image, where it could be guessed anyway.
    """
    text = project.documents[project.path].text
    services = project.services.values()
    settings = [("", text), *_DEFAULT_VALUE.findall(text)]
    settings += [setting for service in services for setting in _settings_of(service)]
    passwords = secret_values([(name, value) for name, value in settings if not name.upper().endswith("_FILE")])
    passwords -= {name for service in services for name in (service.name, *service.image.split("/"))}
    passwords = {password for password in passwords if not re.fullmatch(r"\$\w+|\$\{.*", password)}
    escaped = {password.replace("$", "$$") for password in passwords}
    return pattern_of_secrets(passwords | escaped).sub("***", text)


def _settings_of(service: ComposeService) -> Iterator[tuple[str, str]]:
    yield from service.environment.items()
    for name, value in as_mapping(as_mapping(service.keys.get("build")).get("args")).items():
        yield name, str(value)
    for value in _PASSWORD_OPTION.findall("\0".join(service.command)):
        yield "password", value
