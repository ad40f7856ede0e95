"""Records the files and environment variables that the servers of a run in virtual time got from this machine.

A replay uses their current versions. `inputs.json` has their hashes, so that the replay can say which of them have changed.
"""

from __future__ import annotations

import hashlib
import json
import os
from collections.abc import Iterable
from contextlib import suppress
from pathlib import Path
from typing import cast

from rashomon.harness.files import write_atomically
from rashomon.harness.sources import files_of_system
from rashomon.harness.spec.run import RunSpec
from rashomon.harness.systems.by_name import system_of
from rashomon.harness.systems.external import ExternalSystem
from rashomon.secrets.redact import redact

INPUTS_FILE = "inputs.json"
_DIGITS = 16
_KERNEL_DIRECTORIES = ("/proc/", "/sys/", "/dev/")


def save_inputs(directory: Path, spec: RunSpec, used_paths: Iterable[str]) -> None:
    """Write `inputs.json`. `used_paths` are the paths that the programs have looked up, which need not be files."""
    paths = {*map(str, files_of_system(Path(spec.system.name))), *used_paths}
    sources = (path for path in sorted(paths) if not path.endswith(".pyc"))  # Python rewrites these by itself
    files = {path: digest for path in sources if (digest := _digest_file(path))}
    write_atomically(directory / INPUTS_FILE, json.dumps({**files, **_digest_variables(spec)}, indent=0) + "\n")


def changed_inputs(directory: Path, spec: RunSpec) -> list[str]:
    """Return the paths, and the variables such as `$RUST_LOG`, that have changed since a run.

    The list is empty if the run has no readable `inputs.json`.
    """
    saved = None
    with suppress(OSError, ValueError, RecursionError):
        if (directory / INPUTS_FILE).is_file():
            saved = json.loads((directory / INPUTS_FILE).read_bytes())
    if not isinstance(saved, dict):
        return []
    current = {name: _digest_file(name) for name in saved if not name.startswith("$")} | _digest_variables(spec)
    return [name for name in {**saved, **current} if saved.get(name) != current.get(name)]


def _digest_file(path: str) -> str:
    """Return the hash of a regular file, or an empty string if there is no such file or it cannot be read."""
    with suppress(OSError, ValueError):
        if Path(path).is_file() and not os.path.realpath(path).startswith(_KERNEL_DIRECTORIES):
            with Path(path).open("rb") as file:
                return hashlib.file_digest(file, "sha256").hexdigest()[:_DIGITS]
    return ""


def _digest_variables(spec: RunSpec) -> dict[str, str]:
    """Return the hash of each inherited variable. Secrets are left out, because a short one can be guessed from its hash."""
    from rashomon.simulation.simulator.servers.environment import inherited_variables  # cannot be imported on Windows

    variables = inherited_variables(cast(ExternalSystem, system_of(spec)))
    return {
        f"${name}": hashlib.sha256(os.fsencode(redact(f"{name}={value}"))).hexdigest()[:_DIGITS]
        for name, value in sorted(variables.items())
    }
