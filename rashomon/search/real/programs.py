"""Computes digests of the programs and images that a description declares, so that a resumed search notices a new version.

The files that local replicas execute and load are observed instead (`loaded_files.py`).
"""

from __future__ import annotations

import glob
import os
import shutil
from collections.abc import Callable, Iterable, Iterator
from contextlib import suppress
from itertools import islice
from pathlib import Path

from rashomon.checking.history.values import as_list
from rashomon.common.errors import BadInput
from rashomon.common.files import is_code
from rashomon.faults.cluster import ClusterError
from rashomon.harness.report.run_directory import is_run_directory
from rashomon.harness.sources import source_of
from rashomon.harness.spec.run import RunSpec
from rashomon.harness.systems.compose.format import ComposeService, as_mapping
from rashomon.harness.systems.compose.system import ComposeSystem
from rashomon.harness.systems.external import ExternalSystem
from rashomon.harness.systems.external_loader import load_external_system
from rashomon.search.saved_searches import Digests, digest_file, digest_settings

_CACHE_MARKERS = ("CACHEDIR.TAG", "pyvenv.cfg")
_MAX_FILES = 20_000


def digest_programs(cases: Iterable[RunSpec], results: Path) -> Digests:
    """Return the digest of each program, directory of code and image, by its name. Those that are missing are left out."""
    digests: Digests = {}
    for spec in (case.system for case in cases):
        if (description := source_of(spec.name).copied_file) is None:
            continue
        system = load_external_system(str(description), spec.options)
        digests |= _of_project(system, results) if isinstance(system, ComposeSystem) else _of_software(system)
        digests |= _of_client_programs(system)
        if env_file := system.description.env_file:  # the harness reads it for the replicas
            digests[env_file] = digest_file(system.path.parent / env_file)
    return digests


def digest_program(name: str, here: Path = Path()) -> str | None:
    """Return the digest of a file, or None if it is missing. A name without a slash is a program on the `PATH`."""
    path = here / name if "/" in name else shutil.which(name)
    return digest_file(Path(path)) if path and os.path.isfile(path) else None  # noqa: PTH113 (it ignores all errors)


def _of_client_programs(system: ExternalSystem) -> Digests:
    """Return the digests of the programs in `command`. They are part of the system, and a fix may change only them."""
    command = system.description.command
    names = {operation.program for operation in command.operations.values()} if command and not command.image_of else ()
    paths = (shutil.which(system.path.parent / name if "/" in name else name) for name in names)
    return {Path(path).name: digest_file(Path(path)) for path in paths if path}


def _of_software(system: ExternalSystem) -> Digests:
    """Return the digests of the servers that a built-in description needs."""
    programs: list[str | None] = []
    for software in system.required_software():
        for place in software.locations if software.installer != "pip" else ():
            programs += glob.glob(place) if "/" in place else [shutil.which(place)]  # noqa: PTH207
    return {Path(program).name: digest_file(Path(program)) for program in programs if program}


def _of_project(system: ComposeSystem, results: Path) -> Digests:
    from rashomon.harness.clusters.hosts.docker.engine import Engine  # slow to import

    digests: Digests = {}
    with suppress(BadInput, ClusterError):  # the first run reports what is wrong
        project = system.read_project()
        services = [service for service in project.services.values() if service.is_active]
        for service in services:
            digests |= _of_service(service, results)
        with Engine() as engine:
            for image in {service.base_image for service in services} - {""}:
                if identifier := engine.image_id(image):
                    digests[f"the image {image}"] = identifier
    return digests


def _of_service(service: ComposeService, results: Path) -> Digests:
    """Return one digest of the code that a service mounts or is built from. Building the image would take too long."""
    sources = [mount["source"] for mount in as_list(service.keys.get("volumes"))]
    sources.append(as_mapping(service.keys.get("build")).get("context", ""))
    parts: list[object] = [service.dockerfile, service.configuration]
    for path in (Path(source) for source in sources if Path(source).is_absolute()):
        files = code_files(path, results) if path.is_dir() else filter(is_code, [path])
        parts += map(digest_file, files)
    return {f"the code of the service {service.name}": digest_settings(parts)}


def code_files(directory: Path, results: Path) -> Iterator[Path]:
    """Yield the files of code below a directory, in a fixed order."""
    return filter(is_code, files_in(directory, results))


def files_in(directory: Path, results: Path) -> Iterator[Path]:
    """Yield the files below a directory in a fixed order, without results, installed packages and hidden directories."""
    return islice(_walk(directory, results.resolve(), is_skipped), _MAX_FILES)


def hidden_files_in(directory: Path, results: Path) -> Iterator[Path]:
    """Yield the files in the hidden directories that `files_in` leaves out, except for version histories and caches."""
    paths = _walk(directory, results.resolve(), _is_generated)
    hidden = (path for path in paths if any(part.startswith(".") for part in path.relative_to(directory).parent.parts))
    return islice(hidden, _MAX_FILES)


def _walk(directory: Path, results: Path, is_left_out: Callable[[Path, Path], bool]) -> Iterator[Path]:
    for parent, directories, names in os.walk(directory):
        yield from (Path(parent, name) for name in sorted(names))
        directories[:] = sorted(name for name in directories if not is_left_out(Path(parent, name), results))


def project_of(here: Path) -> Path:
    """Return the root of the Git checkout that contains a directory, or else that directory."""
    return next((parent for parent in (here, *here.parents) if os.access(parent / ".git", os.F_OK)), here)


def is_skipped(directory: Path, results: Path) -> bool:
    """Return whether a directory is hidden, or has results or installed packages."""
    return directory.name.startswith(".") or _is_generated(directory, results)


def _is_generated(directory: Path, results: Path) -> bool:
    if directory.name in (".git", ".hg", ".jj", ".svn", "node_modules", "__pycache__"):
        return True
    is_cache = any(os.access(directory / marker, os.F_OK) for marker in _CACHE_MARKERS)
    return is_cache or directory.resolve() == results or is_run_directory(directory)
