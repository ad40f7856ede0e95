"""Remembers the programs that this user has tested, so that a run from someone else cannot choose a command to execute.

A hash of the program would not be enough, because `run.yaml` could name a harmless file such as /bin/sh, with any arguments.
"""

from __future__ import annotations

import hashlib
import json
from collections.abc import Sequence
from contextlib import suppress
from pathlib import Path

from rashomon.faults.cluster import ClusterError


def remember_command(command: Sequence[str]) -> None:
    """Record that the user has run a case with this command line. Does nothing if it is empty."""
    if command:
        with suppress(OSError, ClusterError):  # a replay then asks for --trust
            _marker(command).touch()


def is_unknown_command(command: Sequence[str]) -> bool:
    """Return whether this is a command line that the user has not tested on this machine."""
    return bool(command) and not _marker(command).exists()


def _marker(command: Sequence[str]) -> Path:
    from rashomon.harness.clusters.records import state_directory  # unavailable on Windows, which can only simulate

    directory = state_directory() / "known-commands"
    directory.mkdir(exist_ok=True)
    return directory / hashlib.sha256(json.dumps(list(command)).encode()).hexdigest()
