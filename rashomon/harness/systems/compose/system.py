"""An external system whose description has `compose`."""

from __future__ import annotations

import json
import re
import shutil
import subprocess
from collections import ChainMap
from collections.abc import Mapping
from contextlib import suppress
from dataclasses import replace
from functools import cached_property
from pathlib import Path
from typing import Any, Self

from rashomon.common.errors import BadInput
from rashomon.faults.cluster import ClusterError
from rashomon.faults.services import ServiceMap
from rashomon.faults.traits import OptionsByName
from rashomon.harness.systems.compose.command import compose_error
from rashomon.harness.systems.compose.file import (
    ComposeFile,
    Instance,
    preview_compose_file,
    published_ports,
    read_compose_file,
)
from rashomon.harness.systems.compose.format import ComposeService, Project
from rashomon.harness.systems.compose.passwords import password_by_variable
from rashomon.harness.systems.compose.roles import Role, is_sql_database, role_of
from rashomon.harness.systems.executables.command_launcher import CLIENT_IMAGE
from rashomon.harness.systems.external import ExternalSystem
from rashomon.harness.systems.place import Environment, Place
from rashomon.harness.systems.traits import SystemTraits
from rashomon.harness.systems.upgrades import problem_of_changes

_DEFAULT_READY_SECONDS = 120.0
IMAGE = "image"
"""The key in an upgrade's `to` that replaces the image of its targets, unless the description has such an option."""


class ComposeSystem(ExternalSystem):
    """A system that runs as a Compose project."""

    clusters = ("docker", "local")
    new_image = ""
    """The image that an upgrade has named."""
    client_image: Mapping[str, Any] = {}
    """The unpacked image that has the client program, if the description names one. Set when the cluster starts."""

    @property
    def traits(self) -> SystemTraits:
        return super().traits._replace(needs_docker=True, has_local_files=False)

    @property
    def compose_path(self) -> Path:
        return (self.path.parent / self.description.compose).resolve()

    @property
    def _untraced_ready_seconds(self) -> float:
        is_stated = "ready_seconds" in self.description.model_fields_set
        return self.description.ready_seconds if is_stated else _DEFAULT_READY_SECONDS

    def preview(self) -> ComposeFile:
        """Return the services of the compose file, without validating it."""
        return preview_compose_file(self.compose_path, self.description.replicas, self.option_variables)

    def read_compose_file(self, shared: Path) -> ComposeFile:
        """Return the resolved compose file. `shared` is the directory of `setup`. Raises `ClusterError`."""
        variables = {**({"SHARED": str(shared)} if self.description.setup else {}), **self.option_variables}
        file = read_compose_file(self.compose_path, self.description.replicas, variables)
        if "SHARED" in self.option_variables:  # the option names a directory of the user
            file.shared = None
        file.check_replicas()
        return file

    def container_with_client(self, instances: Mapping[str, Instance]) -> str | None:
        """Return a container whose image has the client program, if the client needs one. Raises `ClusterError`."""
        if not (service := self.client_kind.image_of):
            return None
        name_by_service = {instance.service: name for name, instance in instances.items()}
        if service not in name_by_service:
            raise ClusterError(
                f"{self.path}: {service} is not started: set `image_of` to {' or '.join(name_by_service)}"
            )
        return name_by_service[service]

    def read_project(self) -> Project:
        """Read the Compose project with the system's options. Raises `BadInput` if it is invalid."""
        return Project(self.compose_path, self.description.replicas, self.option_variables)

    @property
    def client_variables(self) -> Environment:
        if self.has_own_client:
            return password_by_variable(self.read_project())
        return {CLIENT_IMAGE: json.dumps(self.client_image)} if self.client_image else {}

    @cached_property
    def _service_variables(self) -> Environment:
        services = self.read_project().services
        return dict(ChainMap(*(dict(services[name].environment) for name in self.description.replicas)))

    def published_port(self) -> int | None:
        service = self.preview().services.get(self.description.replicas[0], {})
        ports = published_ports(service).items()
        return next((published for published, target in ports if self.http and target == self.http.first_port), None)

    def stores(self) -> dict[str, bool]:
        """Return the services that store data, each with whether it is PostgreSQL, MySQL or MariaDB."""
        services = {name: ComposeService(name, keys) for name, keys in self.preview().services.items()}
        with suppress(BadInput):  # a project also knows the Dockerfiles and the variables
            project = self.read_project()
            services |= {
                name: known
                for name, known in project.services.items()
                if name in services and (known.dockerfile or is_sql_database(known))
            }
        stores = (service for service in services.values() if role_of(service, services.values()) is Role.DATABASE)
        return {store.name: is_sql_database(store) for store in stores}

    def services(self, replicas: int) -> ServiceMap:
        return self.preview().service_map(replicas, self.leader_role)

    @property
    def option_variables(self) -> dict[str, str]:
        return super().option_variables | ({IMAGE: self.new_image} if self.new_image else {})

    def _split_changes(self, changes: OptionsByName) -> tuple[dict[str, Any], Any]:
        """Split the changes of an upgrade into those of options, and the new image or None."""
        options = dict(changes)
        return options, None if IMAGE in self.Options.model_fields else options.pop(IMAGE, None)

    def with_options(self, changes: OptionsByName) -> Self:
        options, image = self._split_changes(changes)
        changed = super().with_options(options)
        changed.new_image = image or self.new_image
        return changed

    def problem_of_upgrade(self, changes: OptionsByName) -> str | None:
        options, image = self._split_changes(changes)
        if (
            self.Options.model_fields
            and options
            and (problem := problem_of_changes(self.Options, options, self.path.name))
        ):
            return problem
        names_image = isinstance(image, str) and re.fullmatch(r"\w[\w.:/@-]*", image)
        if (options and not self.Options.model_fields) or not (names_image or (options and image is None)):
            return "name the new image, as in `to: {image: shop:2}`, or change an option that the compose file uses"
        return None

    def missing_for_upgrade(self, changes: OptionsByName) -> str | None:
        """Pull the image that an upgrade names, so that the upgrade neither waits for it nor fails."""
        _, image = self._split_changes(changes)
        if not image or shutil.which("docker") is None:
            return None
        for command in (["image", "inspect"], ["pull"]):
            done = subprocess.run(["docker", *command, image], capture_output=True, text=True, check=False)
            if done.returncode == 0:
                return None
        return f"the image {image} is not on this machine and cannot be pulled: {compose_error(done.stderr)}"

    def environment(self, place: Place) -> Environment:
        if re.fullmatch(r"n\d+", place.replica):
            return super().environment(place)
        first, *others = place.peers  # the peers of any other container are the replicas
        as_replica = replace(place, replica=first, peers=dict.fromkeys(others, ""))
        return {**super().environment(as_replica), "ME": place.replica}
