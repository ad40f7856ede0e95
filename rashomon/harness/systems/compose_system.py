"""An external system whose description has `compose`."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import replace
from pathlib import Path

from rashomon.faults.services import ServiceMap
from rashomon.harness.systems.compose_file import ComposeFile, preview_compose_file, read_compose_file
from rashomon.harness.systems.external import ExternalSystem
from rashomon.harness.systems.place import Place


class ComposeSystem(ExternalSystem):
    """The base class of systems that run as a Compose project."""

    @property
    def compose_path(self) -> Path:
        return (self.path.parent / self.description.compose).resolve()

    def preview(self) -> ComposeFile:
        """Return the services of the compose file, without validating it."""
        return preview_compose_file(self.compose_path, self.description.replicas, self.option_variables)

    def read_compose_file(self, shared: Path) -> ComposeFile:
        """Return the resolved compose file. `shared` is the directory of `setup`. Raises `ClusterError`."""
        variables = {**({"SHARED": str(shared)} if self.description.setup else {}), **self.option_variables}
        file = read_compose_file(self.compose_path, self.description.replicas, variables)
        file.check_replicas()
        return file

    def services(self, replicas: int) -> ServiceMap:
        return self.preview().service_map(replicas, self.leader_role)

    def environment(self, place: Place) -> Mapping[str, str]:
        if place.replica.removeprefix("n").isdecimal():
            return super().environment(place)
        first, *others = place.peers  # the peers of any other container are the replicas
        as_replica = replace(place, replica=first, peers=dict.fromkeys(others, ""))
        return {**super().environment(as_replica), "ME": place.replica}
