"""Finds the passwords that a Compose project sets."""

from __future__ import annotations

import re

from rashomon.harness.systems.compose.format import Project
from rashomon.secrets.command_lines import places_in_arguments, places_in_script
from rashomon.secrets.names import is_secret_name
from rashomon.secrets.redact import also_redact
from rashomon.secrets.set_up import learn_data
from rashomon.secrets.text import SecretPlace


def learn_passwords(project: Project) -> None:
    """From now on, redact the passwords of the services, also those from `.env`, an `env_file` or a secret."""
    services = {name: [service.keys, dict(service.environment)] for name, service in project.services.items()}
    learn_data({"services": services})
    also_redact(project.private_variables())


def password_by_variable(project: Project) -> dict[str, str]:
    """Return the variables in which a client class gets the passwords, such as `RASHOMON_DB_POSTGRES_PASSWORD`."""
    passwords: dict[str, str] = {}
    for service in project.services.values():
        places = [SecretPlace(0, value, name) for name, value in service.environment.items() if is_secret_name(name)]
        places += (place for _, place in places_in_arguments(service.command))
        for script in (*service.environment.values(), *service.command, service.configuration):
            places += places_in_script(script)
        for place in places:
            variable = re.sub(r"\W", "_", f"RASHOMON_{service.name}_{place.name}").upper()
            while passwords.setdefault(variable, place.value) != place.value:
                variable += "_NEXT"
    return passwords
