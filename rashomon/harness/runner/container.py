"""Defines the runner container for a project, and starts it.

Commands with the same image and mounts share one runner, so that they see each other's processes, and so that a cluster
of `rashomon up` outlives its command. The runner stops when it has been idle (see `agent.py`).
"""

from __future__ import annotations

import ast
import hashlib
import json
import os
import platform
import shutil
import sys
from collections.abc import Iterable, Iterator, Sequence
from contextlib import suppress
from dataclasses import dataclass
from importlib import metadata
from pathlib import Path
from typing import Any

from docker.types import Mount

from rashomon.checking.history.values import as_list
from rashomon.common.errors import BadInput
from rashomon.common.files import exists_or_raise
from rashomon.faults.cluster import ClusterError
from rashomon.faults.timing import wait_until
from rashomon.harness.clusters.hosts.docker.compose_project import is_users_path
from rashomon.harness.clusters.hosts.docker.context import engine_address
from rashomon.harness.clusters.hosts.docker.engine import Engine
from rashomon.harness.clusters.placement import describe_unshared, open_engine
from rashomon.harness.in_runner import FACTS, RunnerFacts, engine_path
from rashomon.harness.runner import agent
from rashomon.harness.runner.image import PYTHON, Say, ensure_image, run_docker
from rashomon.harness.systems.compose.format import ComposeService, Project, as_mapping
from rashomon.harness.systems.compose.system import ComposeSystem
from rashomon.harness.systems.software import DRIVERS

AGENT = (PYTHON, "-P", "-m", agent.__name__)
_START_SECONDS = 15.0


@dataclass(frozen=True)
class Runner:
    """The definition of a runner. It has no secrets, because `docker inspect` shows all of it."""

    name: str
    image: str
    mounts: dict[str, str]
    """The engine's path for each of the user's files and directories, which the runner has at their usual paths."""

    def start(self) -> None:
        """Start the container, unless it is running. Raises `ClusterError`."""
        with open_engine() as engine:
            if engine.is_running(self.name):
                return
            settings = self._settings(engine)
            try:
                if not wait_until(lambda: engine.start_named(self.name, **settings), _START_SECONDS, 0.1):
                    raise ClusterError(f"the container {self.name} does not start: remove it with `docker rm --force`")
            except ClusterError:
                for path, source in self.mounts.items():
                    if not engine.sees(source):
                        raise ClusterError(describe_unshared(Path(path))) from None
                raise

    def _settings(self, engine: Engine) -> dict[str, Any]:
        """Create the runner's volume, and return the container's settings for the Docker SDK."""
        volume = f"rashomon-runner-{os.getuid()}"
        facts = RunnerFacts(
            image=self.image,
            platform=engine.platform,
            sources={**engine.own_mounts, agent.STATE: engine.create_volume(volume)},
        )
        sources = {**self.mounts, agent.SOCKET: _socket_for_containers(engine)}
        binds = [Mount(target, source, type="bind") for target, source in sources.items()]
        return {
            "image": self.image,
            "entrypoint": [*AGENT, "wait"],
            "user": "0",
            "environment": {FACTS: json.dumps(facts)},
            "mounts": [Mount(agent.STATE, volume), *binds],
            # Network namespaces for the clients need these capabilities, and AppArmor's profile forbids their mounts.
            "cap_add": list(agent.CAPABILITIES),
            "devices": ["/dev/net/tun"],
            "security_opt": ["apparmor=unconfined", "label=disable"],
            "userns_mode": "host",
        }


def prepare_runner(
    systems: Sequence[ComposeSystem], directories: Iterable[Path], reason: str, say: Say, pulls: bool
) -> Runner:
    """Return the runner for these projects, and get the images that it needs. It also mounts `directories`."""
    if shutil.which("docker") is None:
        raise ClusterError("the runner container needs the command `docker`: install Docker's client")
    say(f"using a runner container, which gets the Docker engine's socket, because {reason}")
    needs = Needs(systems)
    outermost = _mount_points([Path.cwd(), *needs.paths, *directories])
    for path in outermost:
        if not path.exists():  # the directory for the results
            path.mkdir(parents=True, exist_ok=True)
    with open_engine() as engine:
        image = ensure_image(engine, needs.packages, say)
        for name in sorted(needs.images):
            if pulls and engine.image_config(name) is None:
                run_docker(["pull", name], say)  # the test reports a failure
        mounts = {str(path): engine_path(str(path.resolve()), engine.own_mounts) for path in outermost}
    # A directory that was replaced has another inode, and an old runner would still have the old directory.
    identity = [os.getuid(), image, mounts, [path.stat().st_ino for path in outermost]]
    digest = hashlib.sha256(repr(identity).encode()).hexdigest()
    return Runner(f"rashomon-runner-{digest[:12]}", image, mounts)


def _mount_points(paths: Iterable[Path]) -> list[Path]:
    """Return the outermost of these paths, both as they are written and with symbolic links resolved."""
    candidates = {form for path in paths for form in (Path(os.path.normpath(path.absolute())), path.resolve())}
    candidates.discard(Path("/"))
    return sorted(path for path in candidates if candidates.isdisjoint(path.parents))


def _socket_for_containers(engine: Engine) -> str:
    """Return the engine's own path of its socket. A virtual machine may see the socket that it offers to its host, but
    cannot connect to it. On our kernel, the usual path may belong to another engine.
    """
    paths = [engine_path(engine_address().socket_path, engine.own_mounts), agent.SOCKET]
    if engine.facts.get("KernelVersion") != platform.release():
        paths.reverse()
    return next((path for path in paths if path and engine.sees(path)), agent.SOCKET)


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
