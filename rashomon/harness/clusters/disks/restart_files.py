"""Remembers the files and the command with which each replica restarted after a kill, until the findings are known.

The copies are in memory, without their blocks of zeros, so a valid run writes nothing and leaves nothing to clean up.
"""

from __future__ import annotations

import os
import shlex
import stat
import threading
from collections.abc import Iterator
from dataclasses import dataclass, field
from pathlib import Path
from typing import NamedTuple

from rashomon.common.text import list_first
from rashomon.harness.clusters.disks.files import cache_directories, name_in_project
from rashomon.harness.file_content import data_chunks
from rashomon.harness.systems.place import Programs
from rashomon.secrets.names import is_secret_name
from rashomon.secrets.redact import redact, replace_known

MAX_BYTES = 32 * 2**20
"""The limit for one replica at one restart."""
MAX_TOTAL_BYTES = 128 * 2**20
_MAX_APPARENT_BYTES = 512 * 2**20
_ENTRY_BYTES = 4096
"""What a name counts toward the limits, which therefore also bound the number of files."""
_MAX_LISTED = 3
_OUTSIDE = "_outside"


class _CopiedFile(NamedTuple):
    size: int
    data_by_offset: dict[int, bytearray]
    mode: int


@dataclass
class RestartFiles:
    """The files of one replica just before a restart. Paths are relative to its working directory."""

    command: str = ""
    problem: str = ""
    """Why the files were not kept."""
    directories: list[Path] = field(default_factory=list)
    files: dict[Path, _CopiedFile] = field(default_factory=dict)
    links: list[str] = field(default_factory=list)
    size: int = 0

    def save(self, target: Path) -> list[str]:
        """Write the files to a new directory, and return sentences on how they differ from the originals."""
        for directory in sorted({Path(), *self.directories, *(up for name in self.files for up in name.parents)}):
            (target / redact(str(directory))).mkdir(0o700, parents=True, exist_ok=True)
        masked = [str(name) for name, file in self.files.items() if _write_masked(file, target / redact(str(name)))]
        remarks = []
        if masked:
            names = list_first(masked, _MAX_LISTED)
            remarks.append(f"Secrets in {names} are overwritten with `*`, which can break a checksum.")
        if self.links:
            remarks.append(f"Symbolic links are left out: {list_first(self.links, _MAX_LISTED)}.")
        if (target / _OUTSIDE).exists():
            remarks.append(f"{_OUTSIDE}/ has the files from outside the working directory.")
        return list(map(redact, remarks))


class RestartArchive:
    """The files of a run's latest restarts."""

    def __init__(self) -> None:
        self._by_kill: dict[tuple[int, str], RestartFiles] = {}
        self._lock = threading.Lock()

    def get(self, kill: int, replica: str) -> RestartFiles | None:
        return self._by_kill.get((kill, replica))

    def add(self, kill: int, replica: str, programs: Programs) -> None:
        """Copy the files of a replica that is down. `kill` is the number of the fault."""
        try:
            copy = _copy(programs)
        except OSError as error:
            copy = RestartFiles(problem=f"they could not be read ({error.strerror})")
        with self._lock:
            self._by_kill[kill, replica] = copy
            excess = sum(files.size for files in self._by_kill.values()) - MAX_TOTAL_BYTES
            for key, files in self._by_kill.items():
                if excess > 0 and files.size:
                    excess -= files.size
                    self._by_kill[key] = RestartFiles(problem=f"later restarts filled {MAX_TOTAL_BYTES >> 20} MiB")


def _copy(programs: Programs) -> RestartFiles:
    copy = RestartFiles(_start_command(programs))
    apparent_bytes = 0
    for name, path in _entries(programs):
        status = path.lstat()
        copy.size += _ENTRY_BYTES
        apparent_bytes += status.st_size
        if apparent_bytes > _MAX_APPARENT_BYTES:
            return RestartFiles(problem=f"they have more than {_MAX_APPARENT_BYTES >> 20} MiB")
        if stat.S_ISLNK(status.st_mode):
            copy.links.append(str(name))
        elif stat.S_ISDIR(status.st_mode) and not name.is_relative_to(_OUTSIDE):
            copy.directories.append(name)
        elif stat.S_ISREG(status.st_mode):
            data_by_offset = _read_data(path, MAX_BYTES - copy.size)
            copy.files[name] = _CopiedFile(status.st_size, data_by_offset, status.st_mode & 0o700 | 0o600)
            copy.size += sum(map(len, data_by_offset.values()))
        if copy.size > MAX_BYTES:
            return RestartFiles(problem=f"they have more than {MAX_BYTES >> 20} MiB of data")
    return copy


def _entries(programs: Programs) -> Iterator[tuple[Path, Path]]:
    """Yield the name in the copy and the path of each entry. A start line's directory has its changes to all files."""
    caches = cache_directories() if programs.project else []
    for path in _below(programs.folder):
        name = path.relative_to(programs.folder)
        if programs.project is None:
            yield name, path
        elif (original := "/" / name).is_relative_to(programs.project):
            yield original.relative_to(programs.project), path
        elif not any(map(original.is_relative_to, caches)):
            yield Path(_OUTSIDE, name_in_project(original, programs.project).lstrip("/")), path
    if programs.temporary and programs.temporary.exists():
        for path in _below(programs.temporary):
            # The other entries include the mount points for the machine's own /tmp, whose names are private.
            if stat.S_ISREG((status := path.lstat()).st_mode) and status.st_size:
                yield Path(_OUTSIDE, "tmp", path.relative_to(programs.temporary)), path


def _below(directory: Path) -> Iterator[Path]:
    """Yield all entries below a directory. Unlike `os.walk`, fail if some cannot be read."""
    for path in sorted(directory.iterdir()):
        yield path
        if stat.S_ISDIR(path.lstat().st_mode):
            yield from _below(path)


def _read_data(path: Path, remaining_bytes: int) -> dict[int, bytearray]:
    """Return the contiguous parts of a file that are not all zeros. Stop once they exceed `remaining_bytes`."""
    data_by_offset: dict[int, bytearray] = {}
    start = end = 0
    with path.open("rb", buffering=0) as file:
        if hasattr(os, "posix_fadvise"):  # reading ahead would turn preallocated space into data
            os.posix_fadvise(file.fileno(), 0, 0, os.POSIX_FADV_RANDOM)
        for offset, chunk in data_chunks(file.fileno()):
            if remaining_bytes < 0:
                break
            if chunk != bytes(len(chunk)):
                start = start if offset == end else offset
                end = offset + len(chunk)
                data_by_offset.setdefault(start, bytearray()).extend(chunk)
                remaining_bytes -= len(chunk)
    return data_by_offset


def _write_masked(file: _CopiedFile, path: Path) -> bool:
    """Write a file with its known secrets overwritten, so that no offset changes. Return whether it had any."""
    has_secrets = False
    path.touch(file.mode)
    with path.open("wb") as output:
        output.truncate(file.size)
        for offset, data in file.data_by_offset.items():
            masked = os.fsencode(replace_known(os.fsdecode(bytes(data)), lambda secret: "*" * len(os.fsencode(secret))))
            has_secrets |= masked != data
            output.seek(offset)
            output.write(masked)
    return has_secrets


def _start_command(programs: Programs) -> str:
    """Return a shell script that starts the replica. A start line gets no variables, which may be those of `env_file`."""
    if programs.project:
        return programs.own_lines.strip()
    scripts = [command[-1].strip() for command in programs.commands.values()]
    if len(scripts) > 1:
        scripts = [*(f"(\n{script}\n) &" for script in scripts), "wait"]
    assignments = (f"{name}={_shell_value(name, value)}" for name, value in programs.environment.items())
    return "\n".join([f"export {' '.join(assignments)}", *scripts])


def _shell_value(name: str, value: str) -> str:
    home = os.path.expanduser("~/")  # noqa: PTH111 (it never raises)
    value = "***" if is_secret_name(name.upper()) else redact(value)
    return f"~/{shlex.quote(value.removeprefix(home))}" if value.startswith(home) else shlex.quote(value)
