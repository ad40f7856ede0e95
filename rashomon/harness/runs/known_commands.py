"""Remembers the programs, scripts and database URLs that this user has tested, so that a run from someone else cannot
choose what to execute, or where to send the password in PGPASSWORD.

A hash of the program would not be enough, because `run.yaml` could name a harmless file such as /bin/sh, with any arguments.
"""

from __future__ import annotations

import hashlib
import json
from collections.abc import Sequence
from contextlib import suppress
from pathlib import Path

from rashomon.common.database_url import is_database_url
from rashomon.common.fault_catalog import recorded_fault_traits
from rashomon.faults.cluster import ClusterError
from rashomon.harness.spec.run import RunSpec


def remember_command(command: Sequence[str]) -> None:
    """Record that the user has run a case with this command line. Does nothing if it is empty."""
    if command:
        with suppress(OSError, ClusterError):  # a replay then asks for --trust
            _marker("known-commands", json.dumps(list(command))).touch()


def is_unknown_command(command: Sequence[str]) -> bool:
    """Return whether this is a command line that the user has not tested on this machine."""
    return bool(command) and not _marker("known-commands", json.dumps(list(command))).exists()


def remember_scripts(spec: RunSpec) -> None:
    """Record that the user has run the scripts of a case's faults on its system."""
    for key in _script_keys(spec).values():
        remember_command(key)


def unknown_script(spec: RunSpec) -> str | None:
    """Return a script of the run's faults that the user has not run on the same system, or None."""
    return next((script for script, key in _script_keys(spec).items() if is_unknown_command(key)), None)


def _script_keys(spec: RunSpec) -> dict[str, list[str]]:
    """Map each script to its record. A record starts with an empty word, so that it never permits a program's command."""
    scripts = [
        planned.options.get(key)
        for planned in spec.planned_faults
        for key in recorded_fault_traits(planned.fault).script_options
    ]
    return {str(script): ["", spec.system.name, str(script)] for script in scripts if script}


def remember_description(path: str) -> None:
    """Record that the user has run the system description at `path` in virtual time."""
    remember_command(["", "", path])


def is_known_description(path: str) -> bool:
    return not is_unknown_command(["", "", path])


def remember_database(system: str) -> None:
    """Record that the user has run a case against `system`. Does nothing unless `system` is a database URL."""
    if is_database_url(system):
        with suppress(OSError, ClusterError):  # a replay then asks for --trust
            _marker("known-databases", system).touch()


def is_unknown_database(system: str) -> bool:
    """Return whether `system` is a database URL that this user has not tested on this machine."""
    return is_database_url(system) and not _marker("known-databases", system).exists()


def _marker(kind: str, text: str) -> Path:
    from rashomon.harness.clusters.records import state_directory  # unavailable on Windows, which can only simulate

    directory = state_directory() / kind
    directory.mkdir(exist_ok=True)
    return directory / hashlib.sha256(text.encode("utf-8", "replace")).hexdigest()
