"""Determines where the code for a name comes from: Rashomon itself, a user's class, a system description or a URL.

`source_of` looks only at the name, so it also works for stored runs whose code is missing or must not be imported.
"""

from __future__ import annotations

import hashlib
import os
import re
import shutil
import sys
from collections.abc import Iterator, Mapping
from contextlib import contextmanager, suppress
from functools import lru_cache
from pathlib import Path
from typing import Any, NamedTuple

import yaml

from rashomon.common.database_url import is_database_url, normalize, short_url
from rashomon.common.errors import BadInput
from rashomon.faults.cluster_kinds import CLUSTER_KINDS, SIMULATED_SERVERS, ClusterKind, program_cluster_kind
from rashomon.harness.mappings import without_keys
from rashomon.node.registry import find_code

MAELSTROM = "maelstrom"
"""The name of the system whose replicas are programs that speak Maelstrom's protocol."""
_UNREADABLE = (OSError, ValueError, AttributeError, yaml.YAMLError)


class CodeSource:
    """The source of the code for a registered name, such as `raft`. Subclasses represent code outside Rashomon."""

    is_external = False
    """Whether the code is outside Rashomon, so that a run must record its path and checksum."""
    is_python_class = True
    """Whether the code is found on Python's import path."""
    requests_may_be_wrong = False
    """Whether a description or a URL says how clients reach the system, so that an error may be a mistake in that."""
    only_cluster: str | None = None
    """The kind of cluster that a campaign gets by default, if a system from this source supports no other."""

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

    def locate_options(self, options: Mapping[str, Any], directory: Path) -> Mapping[str, Any]:
        """Return a system's options with the paths in them made absolute, resolved against `directory`."""
        return options

    def describe(self, options: Mapping[str, Any]) -> tuple[str, Mapping[str, Any]]:
        """Return the name and the options that identify a system with these options in the name of a case."""
        return self.short_name, options

    def command(self, options: Mapping[str, Any]) -> list[str]:
        """Return the command line that a system's options name, or an empty list if they name none."""
        return []

    def cluster_kind(self, cluster: str, options: Mapping[str, Any]) -> ClusterKind:
        """Return the capabilities that a kind of cluster has when it runs a system with these options."""
        return CLUSTER_KINDS.get(cluster, ClusterKind())

    def cluster_name(self, cluster: str) -> str:
        """Return the cluster that runs the system if a campaign asks for `cluster`. A Compose project needs containers."""
        return cluster


class ProgramSource(CodeSource):
    """The source of a program that speaks Maelstrom's protocol. The system's options `bin` and `args` name its files."""

    is_python_class = False
    only_cluster = "simulated"

    def find(self) -> None:
        return None

    def locate_options(self, options: Mapping[str, Any], directory: Path) -> Mapping[str, Any]:
        """See `CodeSource.locate_options`. Each node has a working directory of its own, where relative paths would fail.

        Symbolic links are not resolved, because a program may depend on its name, as the Python of a virtual environment does.
        """
        located = dict(options)
        program = options.get("bin")
        arguments = options.get("args")
        if program and isinstance(program, str):
            path = _absolute(directory, program)
            is_file = os.path.isfile(path)  # noqa: PTH113 - `Path.is_file` raises if a name is too long
            on_path = None if "/" in program or "\0" in program or is_file else shutil.which(program)
            located["bin"] = str(path if on_path is None else _absolute(Path(), on_path))
        if isinstance(arguments, list):
            located["args"] = [_locate_argument(argument, directory) for argument in arguments]
        return located

    def describe(self, options: Mapping[str, Any]) -> tuple[str, Mapping[str, Any]]:
        words = [Path(word).name if Path(word).is_absolute() else word for word in self.command(options)]
        shown = without_keys(options, ("bin", "args"))
        return " ".join(" ".join(words).split())[:80] or self.name, shown

    def command(self, options: Mapping[str, Any]) -> list[str]:
        program, arguments = options.get("bin"), options.get("args")
        return [str(word) for word in (program, *(arguments if isinstance(arguments, list) else ()))] if program else []

    def cluster_kind(self, cluster: str, options: Mapping[str, Any]) -> ClusterKind:
        return program_cluster_kind(has_virtual_time=options.get("clock") == "virtual")


def _locate_argument(argument: Any, directory: Path) -> Any:
    """Make an argument absolute if it names a file. A directory must look like a path, because `test` may be just a word."""
    if not isinstance(argument, str) or Path(argument).is_absolute():
        return argument
    path = _absolute(directory, argument)
    looks_like_path = "/" in argument or argument in (".", "..")
    with suppress(OSError):
        if path.is_file() or (looks_like_path and path.is_dir()):
            return str(path)
    return argument


def _absolute(directory: Path, name: str) -> Path:
    path = Path(name).expanduser() if name.startswith("~/") else _find_relative(directory, name)
    return Path(os.path.normpath(path.absolute()))


def _find_relative(directory: Path, name: str) -> Path:
    """Return the file that a campaign in `directory` names.

    A saved campaign names `../../../shop.yaml`, and is then moved out of `results`. If such a path leads nowhere, the nearest
    file of that name counts.
    """
    if not name.startswith("../") or "\0" in name or os.access(directory / name, os.F_OK):
        return directory / name
    return nearest_file(directory, name) or directory / name


def nearest_file(directory: Path, name: str) -> Path | None:
    """For a name such as `../../../app/shop.yaml`, return the nearest `app/shop.yaml` in or above `directory`, if any.

    The search ends at the top of the checkout, or else at the current directory.
    """
    places = [directory.resolve(), *directory.resolve().parents]
    top = checkout_of(places[0]) or (Path.cwd() if Path.cwd() in places else places[0])
    moved = (place / re.sub(r"^(\.\./)+", "", name) for place in places if place.is_relative_to(top))
    return next((path for path in moved if os.access(path, os.F_OK)), None)


def checkout_of(path: Path) -> Path | None:
    """Return the top of the innermost Git checkout that contains an absolute path, if any."""
    return next((place for place in (path, *path.parents) if os.access(place / ".git", os.F_OK)), None)


def hash_command(command: list[str]) -> str:
    """Return the SHA-256 of a program's file and of the files that its arguments name. Unreadable files are left out."""
    digest = hashlib.sha256()
    for path in map(Path, command):
        if path.is_absolute() and os.path.isfile(path):  # noqa: PTH113 - `Path.is_file` raises if a name is too long
            with suppress(OSError), path.open("rb") as file:
                digest.update(hashlib.file_digest(file, "sha256").digest())
    return digest.hexdigest()


class PythonSource(CodeSource):
    """The source of a user's class, named as `package.module:Class`."""

    is_external = True


class DescriptionSource(CodeSource):
    """The source of an external system, named by the path of its YAML description."""

    is_external = True
    is_python_class = False
    requests_may_be_wrong = True

    @property
    def short_name(self) -> str:
        return Path(self.name).stem

    def cluster_kind(self, cluster: str, options: Mapping[str, Any]) -> ClusterKind:
        # The harness starts the containers of a Compose project itself, as it starts local processes.
        return SIMULATED_SERVERS if super().cluster_kind(cluster, options).is_simulated else CLUSTER_KINDS["local"]

    def cluster_name(self, cluster: str) -> str:
        with suppress(*_UNREADABLE):
            if CLUSTER_KINDS[cluster].runs_on_this_machine and _named_files(Path(self.name).read_text("utf-8")).compose:
                return "docker"
        return cluster

    @property
    def copied_file(self) -> Path:
        return Path(self.name)

    def locate(self, directory: Path) -> str:
        return str(_find_relative(directory, self.name).resolve())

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
    requests_may_be_wrong = True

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
    if name == MAELSTROM:
        return ProgramSource(name)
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
        named = _named_files(path.read_text("utf-8"))
    except _UNREADABLE:
        return [path]
    return [path, *(path.parent / name for name in named if name and (path.parent / name).is_file())]


class _NamedFiles(NamedTuple):
    client: str
    compose: str


@lru_cache(maxsize=16)  # each run needs the result several times
def _named_files(text: str) -> _NamedFiles:
    description = yaml.safe_load(text)
    return _NamedFiles(str(description.get("client", "")).rpartition(":")[0], str(description.get("compose") or ""))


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
