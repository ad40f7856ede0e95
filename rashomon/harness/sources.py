"""Determines where the code for a name comes from: Rashomon itself, a user's class, a system description or a URL.

`source_of` looks only at the name, so it also works for stored runs whose code is missing or must not be imported.
"""

from __future__ import annotations

import hashlib
import sys
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from pathlib import Path

import yaml

from rashomon.harness.database_url import is_database_url, normalize, short_url
from rashomon.harness.errors import BadInput
from rashomon.node.registry import find_code


class CodeSource:
    """The source of the code for a registered name, such as `raft`. Subclasses represent code outside Rashomon."""

    is_external = False
    """Whether the code is outside Rashomon, so that a run must record its path and checksum."""
    is_python_class = True
    """Whether the code is found on Python's import path."""

    def __init__(self, name: str) -> None:
        self.name = name

    @property
    def short_name(self) -> str:
        return self.name

    @property
    def copied_file(self) -> Path | None:
        """The system description that each run copies, together with the files that it refers to. None if nothing is
        copied.
        """
        return None

    def locate(self, directory: Path) -> str | None:
        """Return the name as an absolute path, resolved against `directory`. Return None if the name is not a path."""
        return None

    def find(self) -> tuple[Path, str] | None:
        """Return the main file and the SHA-256 of all files of this source, without running them. Return None if they
        are missing.
        """
        return find_code(self.name)


class PythonSource(CodeSource):
    """The source of a user's class, named as `package.module:Class`."""

    is_external = True


class DescriptionSource(CodeSource):
    """The source of an external system, named by the path of its YAML description."""

    is_external = True
    is_python_class = False

    @property
    def short_name(self) -> str:
        return Path(self.name).stem

    @property
    def copied_file(self) -> Path:
        return Path(self.name)

    def locate(self, directory: Path) -> str:
        return str((directory / self.name).resolve())

    def find(self) -> tuple[Path, str] | None:
        digest = hashlib.sha256()
        try:
            for file in files_of_system(Path(self.name)):
                digest.update(file.read_bytes())
        except OSError:
            return None
        return Path(self.name).resolve(), digest.hexdigest()


class DatabaseSource(CodeSource):
    """The source of a running database that is named by URL. Its client is built in, so it has no files."""

    is_external = True
    is_python_class = False

    @property
    def short_name(self) -> str:
        return short_url(self.name)

    def locate(self, directory: Path) -> str:
        """Return the URL without its password. An invalid URL is returned unchanged, and is rejected when it is loaded."""
        try:
            return normalize(self.name, directory)
        except BadInput:
            return self.name

    def find(self) -> None:
        return None


def source_of(name: str) -> CodeSource:
    """Return the source of a system, fault, workload, checker, state machine or bug."""
    if is_database_url(name):
        return DatabaseSource(name)
    if is_description_path(name):
        return DescriptionSource(name)
    return PythonSource(name) if ":" in name else CodeSource(name)


def is_description_path(system: str) -> bool:
    """Return whether a system's name is the path of a YAML system description."""
    return system.endswith((".yaml", ".yml"))


def short_name(system: str) -> str:
    """Return the display name of a system, such as `redis` for the description `redis.yaml`."""
    return source_of(system).short_name


def files_of_system(path: Path) -> list[Path]:
    """Return the path of a system description, followed by the client file and compose file that it names, if they exist."""
    try:
        description = yaml.safe_load(path.read_text("utf-8"))
        named = [str(description.get("client", "")).rpartition(":")[0], str(description.get("compose", ""))]
    except (OSError, ValueError, AttributeError, yaml.YAMLError):
        return [path]
    return [path, *(path.parent / name for name in named if name and (path.parent / name).is_file())]


@contextmanager
def importable(directory: Path) -> Iterator[None]:
    """Within the block, make the modules in a campaign's directory importable, which is where its custom classes usually are.

    The directory goes to the end of `sys.path`, so that it cannot shadow an installed module.
    """
    entry = str(directory.resolve())
    sys.path.append(entry)
    try:
        yield
    finally:
        with suppress(ValueError):  # remove the last occurrence, because the directory may have been listed before
            del sys.path[-1 - sys.path[::-1].index(entry)]
