"""Finds what the runner needs for a Compose project: the user's files, the project's images, and Python packages."""

from __future__ import annotations

import ast
import sys
from collections.abc import Iterator, Sequence
from contextlib import suppress
from importlib import metadata
from pathlib import Path

from rashomon.harness.clusters.hosts.docker.compose_project import is_users_path
from rashomon.harness.errors import BadInput
from rashomon.harness.files import exists_or_raise
from rashomon.harness.history.values import as_list
from rashomon.harness.systems.compose.format import ComposeService, Project, as_mapping
from rashomon.harness.systems.compose.system import ComposeSystem
from rashomon.harness.systems.software import DRIVERS


class Needs:
    """The needs of some Compose projects. Errors in their files are left to the command in the runner."""

    def __init__(self, systems: Sequence[ComposeSystem]) -> None:
        self.paths: set[Path] = set()
        self.images: set[str] = set()
        modules: set[str] = set()
        for system in systems:
            self.paths |= {system.path.parent, system.compose_path.parent, *system.uploaded_files()}
            self.paths.update(filter(exists_or_raise, system.recording_files()))
            modules.update(module for driver in system.client_kind.drivers for module in driver.locations)
            if client := system.client_class:
                self.paths.add(client.path.parent)
                modules.update(_imported_packages(client.path, client.path.parent, set()))
            with suppress(BadInput):
                project = system.read_project()
                self.paths.update(
                    path for path in _named_paths(project) if is_users_path(path) and exists_or_raise(path)
                )
                for service in project.services.values():
                    if service.is_active:
                        self.images.update(_pulled_images(service))
        self.packages = sorted(_requirements(modules - sys.stdlib_module_names - {"rashomon"}))
        """The requirements, for pip, of the clients' libraries that are installed on this machine."""


def _named_paths(project: Project) -> set[Path]:
    named: list[str | Path] = [path.parent for path in project.documents]
    named += [directory / str(secret.get("file", "")) for directory, _, secret in project.secrets.values()]
    for service in project.services.values():
        named += [mount["source"] for mount in service.keys["volumes"]]
        named += as_list(service.keys.get("env_file"))
        named.append(as_mapping(service.keys.get("build")).get("context", ""))
    return {Path(name).expanduser() for name in map(str, named) if name.startswith(("/", "~/"))}


def _pulled_images(service: ComposeService) -> set[str]:
    """Return the images that a service runs, or that its Dockerfile extends."""
    if "build" in service.keys:
        stage_names = {name for _, name in service.stages}
        images = {base for base, _ in service.stages} - stage_names
    else:
        images = {service.base_image}
    return images - {"", "scratch"}


def _imported_packages(file: Path, directory: Path, seen: set[Path]) -> Iterator[str]:
    """Yield the packages that a file imports, also through the user's own modules in `directory`."""
    seen.add(file)
    with suppress(OSError, SyntaxError, ValueError):
        for module in _absolute_imports(file):
            package = module.partition(".")[0]
            own_files = {*directory.glob(f"{package}.py"), *directory.glob(f"{package}/**/*.py")}
            if not own_files:
                yield package
            for own_file in own_files - seen:
                yield from _imported_packages(own_file, directory, seen)


def _absolute_imports(file: Path) -> Iterator[str]:
    for node in ast.walk(ast.parse(file.read_bytes())):
        if isinstance(node, ast.Import):
            yield from (alias.name for alias in node.names)
        elif isinstance(node, ast.ImportFrom) and node.module and node.level == 0:
            yield node.module


def _requirements(modules: set[str]) -> Iterator[str]:
    distributions = metadata.packages_distributions() if modules else {}  # slow
    for module in modules:
        for name in distributions.get(module, ()):
            distribution = metadata.distribution(name)
            if _is_published(distribution):
                name_with_extras = DRIVERS[module].argument if module in DRIVERS else name
                yield f"{name_with_extras}=={distribution.version}"


def _is_published(distribution: metadata.Distribution) -> bool:
    """Whether a package came from an index, rather than from a directory or a URL."""
    installer = distribution.read_text("INSTALLER") or ""
    if installer.strip() == "conda":  # its `direct_url.json` names the directory in which the package was built
        return True
    return distribution.read_text("direct_url.json") is None
