"""The compose file that Rashomon generates for a test: the isolated project, completed with the settings of its images."""

from __future__ import annotations

import json
from collections.abc import Callable, Iterable, Mapping, Sequence
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

from rashomon.faults.cluster import ClusterError
from rashomon.harness.clusters.hosts.docker.compose import BuildError
from rashomon.harness.clusters.hosts.docker.compose_project import (
    NETWORK_SUFFIX,
    Seed,
    copy_mounted_files,
    name_volumes,
    separate_project,
    upgrade_service,
    with_engine_paths,
)
from rashomon.harness.clusters.hosts.docker.engine import Engine
from rashomon.harness.clusters.hosts.docker.start_steps import inline_files, reject_unsupported_keys
from rashomon.harness.clusters.interception.services import Interceptors
from rashomon.harness.in_runner import is_in_runner
from rashomon.harness.systems.compose.file import ComposeFile, Instance, Service

COPIED_FILES = "copied.files"
"""The directory, next to the generated file, with the copies of mounted single files."""


@dataclass
class GeneratedFile:
    """Writes the file at `path`. Its methods build and pull images, and raise `ClusterError`."""

    path: Path
    instances: Mapping[str, Instance]
    engine: Engine
    compose: Callable[..., None]
    """Runs a Compose command on the file."""
    holder: Callable[[str], Service]
    interceptors: Interceptors
    archives: dict[str, bytes] = field(default_factory=dict)
    """For each service, the files to unpack in a new container. See `inline_files`."""
    variables: dict[str, str] = field(default_factory=dict)
    """The variables that configs and secrets name. A build needs them, and Compose does not read the user's `.env`."""
    _project: dict[str, Any] = field(default_factory=dict)

    def service(self, name: str) -> Service:
        """Return the current definition of the container `name`."""
        definition: Service = self._project["services"][self.instances[name].key]
        return definition

    def write(self, file: ComposeFile) -> tuple[Mapping[str, Service], list[Seed]]:
        """Generate the project for a user's file. Returns its services, and the volumes that need initial content."""
        reject_unsupported_keys(file)
        self._project, seeds = separate_project(file, list(self.instances.values()), self.holder)
        self._complete(file, self.instances, self._project["services"])
        return self._project["services"], seeds

    def upgrade(self, name: str, file: ComposeFile, image: str) -> None:
        """Redefine one container from a file that was read with other options. `image` replaces its image, if not empty."""
        instance = self.instances[name]
        if instance.service not in file.services:
            raise ClusterError(f"{file.path} does not start {instance.service} with the options of the upgrade")
        project, _ = separate_project(file, list(self.instances.values()), self.holder)
        service = self._project["services"][instance.key] = project["services"][instance.key]
        upgrade_service(service, file.services[instance.service], image)
        self._project["volumes"] |= project["volumes"]
        self._complete(file, [name], project["services"])  # the running holder keeps its definition

    def _complete(self, file: ComposeFile, names: Iterable[str], holders: Mapping[str, Service]) -> None:
        keys = {name: self.instances[name].key for name in names}
        services = {key: self._project["services"][key] for key in keys.values()}
        self.archives |= {key: inline_files(key, service, file) for key, service in services.items()}
        for (kind, name), content in file.variable_contents.items():
            if variable := file.config.get(kind, {}).get(name, {}).get("environment"):
                self.variables[variable] = content
        self._save()
        if built := [name for name, key in keys.items() if "build" in services[key]]:
            self._build(built)
        if missing := [key for key, service in services.items() if self.engine.image_config(service["image"]) is None]:
            self.compose("pull", *missing)
        for name, key in keys.items():
            image = self.engine.image_config(services[key]["image"]) or {}
            copy_mounted_files(services[key], file, self.path.with_name(COPIED_FILES))
            name_volumes(key, services[key], image, self._project["volumes"])
            holder = holders[key + NETWORK_SUFFIX] if self.instances[name].networks else None
            self.interceptors.adapt(name, services[key], holder, image)
        self._save()

    def _build(self, names: Sequence[str]) -> None:
        """Build the images of these containers. An error names the service as the user's file does."""
        name_by_key = {self.instances[name].key: name for name in names}
        try:
            self.compose("build", *name_by_key)
        except BuildError as error:
            if failed := names[0] if len(names) == 1 else name_by_key.get(error.service):
                advice = error.advice(self.service(failed)["build"])
                service = self.instances[failed].service
                raise ClusterError(f"cannot build the service {service}: {error}. {advice}") from error
            # Parallel builds mix their output, and may not name the one that failed. Finished steps are in the cache.
            for name in names:
                self._build([name])

    def _save(self) -> None:
        project = with_engine_paths(self._project, self.engine.own_mounts) if is_in_runner() else self._project
        self.path.write_text(json.dumps(project, default=str), "utf-8")
