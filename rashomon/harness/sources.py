"""Where the code behind a name comes from: Rashomon itself, a user's Python class, or the files that describe a system.

`source_of` looks only at the name, so it also works for stored runs whose code is gone or must not be imported.
"""

from __future__ import annotations

import hashlib
from pathlib import Path

import yaml

from rashomon.node.registry import find_code


class CodeSource:
    """A registered name, such as `raft`."""

    is_external = False
    """Whether the name points to files, whose paths and digests a run has to record."""
    is_python_class = True
    """Whether the code is found on Python's import path."""

    def __init__(self, name: str) -> None:
        self.name = name

    @property
    def short_name(self) -> str:
        return self.name

    @property
    def copied_file(self) -> Path | None:
        """The main file, if each run keeps a copy of it and of the files that it names."""
        return None

    def locate(self, directory: Path) -> str | None:
        """Return the name made independent of the working directory, or None if it contains no path."""
        return None

    def find(self) -> tuple[Path, str] | None:
        """Return the main file and the SHA-256 of all files, without running any code. None if they are missing."""
        return find_code(self.name)


class PythonSource(CodeSource):
    """A class named as `package.module:Class`."""

    is_external = True


class DescriptionSource(CodeSource):
    """The path of a YAML file that describes a system."""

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


def source_of(name: str) -> CodeSource:
    """Return the source of a system, fault, workload, checker, state machine or bug."""
    if is_described(name):
        return DescriptionSource(name)
    return PythonSource(name) if ":" in name else CodeSource(name)


def is_described(system: str) -> bool:
    """Whether the name of a system is the path of its description, a YAML file."""
    return system.endswith((".yaml", ".yml"))


def short_name(system: str) -> str:
    """Return what people call the system: `redis` if it is described in `redis.yaml`."""
    return source_of(system).short_name


def files_of_system(path: Path) -> list[Path]:
    """Return the YAML file of a described system, and those that it names: its client and its compose file, if they exist."""
    try:
        description = yaml.safe_load(path.read_text("utf-8"))
        named = [str(description.get("client", "")).rpartition(":")[0], str(description.get("compose", ""))]
    except (OSError, ValueError, AttributeError, yaml.YAMLError):
        return [path]
    return [path, *(path.parent / name for name in named if name and (path.parent / name).is_file())]
