"""Remembers the database URLs that this user has tested, so that a run from someone else cannot choose a database.

Replaying such a run would otherwise send the password in PGPASSWORD to any server that its `run.yaml` names.
"""

from __future__ import annotations

import hashlib
from contextlib import suppress
from pathlib import Path

from rashomon.faults.cluster import ClusterError
from rashomon.harness.database_url import is_database_url


def remember_database(system: str) -> None:
    """Record that the user has run a case against `system`. Does nothing unless `system` is a database URL."""
    if is_database_url(system):
        with suppress(OSError, ClusterError):  # a replay then asks for --trust
            _marker(system).touch()


def is_unknown_database(system: str) -> bool:
    """Return whether `system` is a database URL that this user has not tested on this machine."""
    return is_database_url(system) and not _marker(system).exists()


def _marker(url: str) -> Path:
    from rashomon.harness.clusters.records import state_directory  # unavailable on Windows, which can only simulate

    directory = state_directory() / "known-databases"
    directory.mkdir(exist_ok=True)
    return directory / hashlib.sha256(url.encode("utf-8", "replace")).hexdigest()
