"""Creates the directory of a run, and copies the files of an external system into it."""

from __future__ import annotations

import hashlib
import os
import re
import threading
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from datetime import UTC, datetime
from pathlib import Path
from tempfile import TemporaryDirectory

from rashomon.common.errors import RunFailed
from rashomon.common.files import is_code
from rashomon.harness.runs.known_commands import remember_command, remember_database, remember_scripts
from rashomon.harness.sources import files_of_system, source_of
from rashomon.harness.spec.run import RunSpec
from rashomon.harness.systems.external_loader import BadDescription, load_external_system
from rashomon.secrets.set_up import copy_without_secrets, may_hold_key
from rashomon.secrets.settings import CONFIGURATION, UnreadableSettings

HASHES = "SHA256SUMS"
_REFERENCED_FILE = re.compile(r"\$(?:HERE|\{HERE\})/([\w./-]+)")
_MAX_COPIED_FILE_BYTES = 1_000_000
_MAY_BE_DATA = (".json", ".xml")
"""These formats hold a user's records as often as settings, and so does SQL."""
_MIN_HASHED_BYTES = 32
"""A shorter file may hold a password, which could be guessed from its hash."""
_MAX_HASHED_BYTES = 256 * 2**20
_MAX_NAME_LENGTH = 80


def referenced_files(description: Path) -> list[Path]:
    """Return the files that a system description uploads, lists under `accept`, or refers to as in `$HERE/store.py`."""
    files = {description.parent / name for name in _REFERENCED_FILE.findall(description.read_text("utf-8"))}
    with suppress(BadDescription):
        system = load_external_system(str(description))
        files.update(system.uploaded_files())
        files.update(description.parent / entry.finding for entry in system.description.accept if entry.finding)
    return sorted(files)


def recordings_of(description: Path) -> list[Path]:
    """Return the HAR files that a system description names. They may not exist yet."""
    with suppress(BadDescription):
        return load_external_system(str(description)).recording_files()
    return []


def save_system(spec: RunSpec, directory: Path) -> None:
    """Copy an external system's description and client into a directory. Do nothing for other systems.

    The code and configuration that it refers to in its own directory are copied too. The copies have `***` for their secrets.
    Any other file may be a key or hold passwords, like a recording, so it only gets a line in `HASHES`.
    """
    remember_database(spec.system.name)
    remember_command(spec.system.command)
    remember_scripts(spec)
    if (description := source_of(spec.system.name).copied_file) is None:
        return
    directory.mkdir(exist_ok=True)
    recordings = {file.resolve() for file in recordings_of(description)}
    own_files = files_of_system(description)
    hashes = []
    for file in dict.fromkeys([*own_files, *filter(Path.is_file, referenced_files(description))]):
        if file in own_files:
            is_copied = not is_code(file) or not may_hold_key(file)
        else:
            is_copied = file.parent == description.parent and file.resolve() not in recordings and may_be_shared(file)
        with suppress(UnreadableSettings):
            if is_copied:
                copy_without_secrets(file, directory / file.name)
                continue
        hashes.append(_hash_line(file, os.path.relpath(file, description.parent)))
    if hashes:
        (directory / HASHES).write_text("".join(hashes), "utf-8", "surrogateescape")


def may_be_shared(file: Path) -> bool:
    """Return whether a file is small, is source code or configuration, and has nothing left that may be a key."""
    if file.stat().st_size > _MAX_COPIED_FILE_BYTES or file.suffix in _MAY_BE_DATA:
        return False
    has_known_suffix = file.suffix and (is_code(file) or CONFIGURATION.fullmatch(file.suffix))
    return bool(has_known_suffix or file.read_bytes().startswith(b"#!")) and not may_hold_key(file)


def _hash_line(file: Path, name: str) -> str:
    """Return a file's line in the format of `sha256sum`."""
    if not _MIN_HASHED_BYTES <= file.stat().st_size <= _MAX_HASHED_BYTES or not os.access(file, os.R_OK):
        return f"# no hash: {name}\n"
    with file.open("rb") as content:
        return f"{hashlib.file_digest(content, 'sha256').hexdigest()}  {name}\n"


def make_run_directory(results: Path, spec: RunSpec) -> Path:
    """Create the run directory `results/<campaign>/<timestamp>-<case>/`, and point the link `results/latest` to it.

    Raises `RunFailed` if the directory cannot be created.
    """
    directory = make_results_directory(results, spec.campaign, spec.case)
    _update_latest_link(results, directory)
    return directory


@contextmanager
def keeping_latest_link(results: Path) -> Iterator[None]:
    """Afterwards point `results/latest` to the same run as before, whatever runs the block executes."""
    latest = results / "latest"
    earlier = results / latest.readlink() if latest.is_symlink() else None
    try:
        yield
    finally:
        if earlier is not None and earlier.is_relative_to(results):
            _update_latest_link(results, earlier)


def campaign_directory(results: Path, campaign: str) -> Path:
    return results / _file_name(campaign)


def make_results_directory(results: Path, campaign: str, name: str) -> Path:
    """Create the directory `results/<campaign>/<timestamp>-<name>/`. Raises `RunFailed` if that fails."""
    stamp = datetime.now(UTC).strftime("%Y%m%dT%H%M%S")
    parent = campaign_directory(results, campaign)
    try:
        parent.mkdir(parents=True, exist_ok=True)
        return _make_unique(parent, f"{stamp}-{_file_name(name)}")
    except OSError as error:
        raise _cannot_create_directory(parent, error) from error


def check_results_writable(results: Path) -> None:
    """Raise `RunFailed` if the results directory is not writable. Call this before starting any lengthy work."""
    try:
        results.mkdir(parents=True, exist_ok=True)
        with TemporaryDirectory(prefix=".room", dir=results):
            pass
    except OSError as error:
        raise _cannot_create_directory(results, error) from error


def _cannot_create_directory(parent: Path, error: OSError) -> RunFailed:
    return RunFailed(f"cannot create a directory in {parent} ({error.strerror}): choose another results directory")


def _file_name(name: str) -> str:
    """Convert a name to a safe file name, such as `multi-paxos-register-everything-seed-1`."""
    words = re.sub(r"[^A-Za-z0-9._-]+", "-", name).strip("-.")
    return words[:_MAX_NAME_LENGTH].rstrip("-.") or "run"


def _make_unique(parent: Path, name: str) -> Path:
    """Create a directory with the given name. If the name is taken, append a number to it."""
    number = 1
    while True:
        directory = parent / (name if number == 1 else f"{name}-{number}")
        try:
            directory.mkdir()
            return directory
        except FileExistsError:
            number += 1


def _update_latest_link(results: Path, directory: Path) -> None:
    """Point the symbolic link `results/latest` to a run directory. Do nothing if the link cannot be created."""
    latest = results / "latest"
    temporary_link = results / f".latest-{os.getpid()}-{threading.get_ident()}"
    with suppress(OSError):
        if latest.exists() and not latest.is_symlink():
            return
        temporary_link.symlink_to(directory.relative_to(results))
        temporary_link.replace(latest)
