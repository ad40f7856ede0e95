"""Finds the Docker engine that the `docker` command uses, from DOCKER_HOST or the current Docker context.

The Docker SDK ignores contexts if there is no `config.json`, and docker-compose 1 ignores DOCKER_CONTEXT. Both would
silently use the default engine, so the harness passes them the address explicitly.
"""

from __future__ import annotations

import hashlib
import json
import os
from contextlib import suppress
from pathlib import Path
from typing import NamedTuple

from rashomon.faults.cluster import ClusterError

_DEFAULT_HOST = "unix:///var/run/docker.sock"


class EngineAddress(NamedTuple):
    name: str
    """The name of the engine in messages, such as `the engine of the Docker context colima`."""
    variables: dict[str, str]
    """The environment variables that make other programs use this engine."""

    @property
    def socket_path(self) -> str:
        """The path of the engine's Unix socket. Empty if the engine is reached in another way."""
        scheme, _, path = {**os.environ, **self.variables}["DOCKER_HOST"].partition("://")
        return path if scheme == "unix" else ""


def engine_address() -> EngineAddress:
    """Return the address of the engine that `docker` uses. Raises `ClusterError` if the selected Docker context does
    not exist.
    """
    if os.environ.get("DOCKER_HOST"):
        return EngineAddress("the Docker engine", {})
    directory = Path(os.environ.get("DOCKER_CONFIG") or Path.home() / ".docker")
    name = os.environ.get("DOCKER_CONTEXT")
    if not name:
        with suppress(OSError, ValueError, AttributeError):  # `docker` ignores a broken file too
            name = json.loads((directory / "config.json").read_bytes()).get("currentContext")
    if not name or name == "default":
        return EngineAddress("the Docker engine", _variables(_DEFAULT_HOST))
    identifier = hashlib.sha256(name.encode()).hexdigest()
    try:
        context = json.loads((directory / "contexts" / "meta" / identifier / "meta.json").read_bytes())
        endpoint = context["Endpoints"]["docker"]
        host = endpoint["Host"]
        is_verified = not endpoint.get("SkipTLSVerify")
    except (OSError, ValueError, LookupError, TypeError, AttributeError) as error:
        raise ClusterError(f"there is no Docker context {name!r}: choose another with `docker context use`") from error
    certificates = directory / "contexts" / "tls" / identifier / "docker"
    variables = _variables(host, str(certificates), is_verified) if certificates.is_dir() else _variables(host)
    return EngineAddress(f"the engine of the Docker context {name} ({host})", variables)


def _variables(host: str, certificates: str = "", is_verified: bool = False) -> dict[str, str]:
    return {
        "DOCKER_HOST": host,
        "DOCKER_CERT_PATH": certificates,
        "DOCKER_TLS": "1" if certificates else "",
        "DOCKER_TLS_VERIFY": "1" if is_verified else "",
    }
