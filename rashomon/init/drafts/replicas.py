"""How the replicas of a new system are started or found, and a first campaign that suits them."""

from __future__ import annotations

import re
from collections.abc import Mapping, Sequence
from pathlib import Path
from types import MappingProxyType
from typing import Any, NamedTuple

from rashomon.common.yaml_document import to_list
from rashomon.faults.cluster import CLIENT
from rashomon.faults.targets import TARGETS
from rashomon.harness.systems.compose.file import published_ports
from rashomon.harness.systems.compose.format import ComposeService, Project
from rashomon.harness.systems.start_lines.lines import StartLine, replica_lines
from rashomon.init.compose.choice import Guess, size_of
from rashomon.init.drafts.templates import APPLICATION_CAMPAIGN, as_yaml

Ports = int | list[int]
"""The port of all replicas, or that of each one in the order n1, n2, ..."""


class ComposeSetup(NamedTuple):
    """What is known about the replicas in a compose file."""

    project: Project
    guess: Guess
    replicas: list[ComposeService]
    databases: list[ComposeService]
    """The databases that the replicas use, if the replicas are an application that has `http` requests."""

    @property
    def ports(self) -> Ports | None:
        """The ports of the replicas. A replica whose port is unknown is assumed to have the first known one."""
        ports = [self.guess.port_of(service) for service in self.replicas for _ in range(service.instances or 1)]
        known = [port for port in ports if port]
        if len(set(known)) > 1:
            return [port or known[0] for port in ports]
        return known[0] if known else None

    def port_inside(self, port: int) -> int:
        """Return the port of a replica to which a published port leads. Any other port stays as it is."""
        if any(port in service.ports for service in self.replicas):
            return port
        mappings = (published_ports(service.keys) for service in self.replicas)
        return next((targets[port] for targets in mappings if port in targets), port)

    def serves_https(self, ports: Ports) -> bool:
        """Return whether some service names a replica with `https://` and one of these ports."""
        settings = " ".join(service.settings for service in self.project.services.values())
        hosts = {host for service in self.replicas for host in service.hosts}
        return any(
            host in hosts and int(port or 443) in to_list(ports)
            for host, port in re.findall(r"https://([\w.-]+)(?::(\d{1,5}))?", settings)
        )


class ReplicaSetup(NamedTuple):
    """How the replicas of a new system are started or found, and the defaults that can be inferred from that."""

    keys: dict[str, Any]
    """The keys for the system description: `run`, `start`, `addresses`, or both `compose` and `replicas`."""
    system: str | None = None
    """The name of the built-in system whose client fits these replicas, or None if no such system was recognized."""
    port: Ports | None = None
    compose: ComposeSetup | None = None
    client: str = "http"
    """The value of `--client` that fits these replicas best."""
    lines: Sequence[StartLine] = ()
    """The key `start`, if the replicas come from a Procfile."""
    lines_file: Path | None = None
    passwords: Mapping[str, str] = MappingProxyType({})
    """The passwords that were typed in the start commands, by the variables that have replaced them."""
    unset_variables: Sequence[str] = ()
    """The names of those variables that the user has yet to set."""

    @property
    def campaign(self) -> str:
        """The YAML text of a first campaign that suits these replicas, without the `systems` key."""
        faults = "{both: [partition, kill]}"
        replicas = ""
        if "run" in self.keys:
            replicas = "replicas: 3\n"
        elif "addresses" in self.keys:
            faults = "{both: [partition: {shape: clients}, latency: {links: clients}]}"
        elif self.compose and self.compose.databases:
            project, guess, chosen, (database, *_) = self.compose
            started = project.started(self.keys["replicas"])
            others = [
                other for other in guess.workers_and_brokers(chosen) if other.name in started and other is not database
            ]
            kills = "".join(f"  - kill: {{target: {_target(other)}}}\n" for other in others)
            return APPLICATION_CAMPAIGN.format(application=_target(chosen[0]), database=_target(database)) + kills
        elif (size_of(self.compose.replicas) if self.compose else len(replica_lines(self.lines))) == 1:
            faults = "kill"
        return f"{replicas}duration_seconds: 10\nfaults: {faults}\n"


def _target(service: ComposeService) -> str:
    """Return the YAML text with which a fault selects a service, even if its name has another meaning."""
    is_plain = re.fullmatch(r"(?!n\d+$)[\w.-]+", service.name) and service.name not in (*TARGETS, CLIENT)
    return as_yaml({"": service.name if is_plain else f"service {service.name}"})[2:].strip()
