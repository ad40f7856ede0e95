"""Compose services for the tests of the database observer. Python and MariaDB are mounted from this machine."""

from __future__ import annotations

import sys
from pathlib import Path
from typing import Any

from rashomon.harness.clusters.hosts.docker.engine import Engine
from rashomon.harness.clusters.hosts.docker.holder import machine_directories
from rashomon.harness.systems.compose.variables import Variables
from tests.support.manual import DOCS

PROGRAMS = Path(__file__).parents[1] / "programs" / "flows"
PASSWORD = "open sesame 17"


def shop_image(variable: str, official: str) -> str:
    """Return an official image, or the substitute that `scripts/build-images --all` has built."""
    return Variables(DOCS / "tutorial" / "shop", {}).substitute(f"${{{variable}:-{official}}}")


def from_this_machine(*command: str) -> dict[str, Any]:
    paths = dict.fromkeys([*machine_directories(), "/bin", sys.prefix])
    with Engine() as engine:
        return {
            "image": engine.empty_image(),
            "command": [*command],
            "volumes": [f"{path}:{path}:ro" for path in paths],
        }


def database_service(name: str, directory: Path) -> dict[str, Any]:
    """Return the service `postgresql` or `mariadb`. Its password is in a file, and even local clients need it."""
    (directory / "password").write_text(f"{PASSWORD}\n")
    if name == "postgresql":
        service = {"image": shop_image("POSTGRES_IMAGE", "postgres:19"), "command": ["postgres"], "volumes": []}
        service["environment"] = {
            "POSTGRES_PASSWORD_FILE": "/run/secrets/password",
            "POSTGRES_INITDB_ARGS": "--no-sync --auth=scram-sha-256",
        }
    else:
        service = from_this_machine(str(PROGRAMS / "start-mariadb"))
        service["environment"] = {"MARIADB_ROOT_PASSWORD_FILE": "/run/secrets/password", "MARIADB_DATABASE": "test"}
    service["volumes"].append(f"{directory / 'password'}:/run/secrets/password:ro")
    return service
