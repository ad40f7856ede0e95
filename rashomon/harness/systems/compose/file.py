"""Names the containers of a user's compose file as `rashomon.faults.services` describes. Needs no Docker engine."""

from __future__ import annotations

import itertools
import os
import re
import subprocess
from collections.abc import Collection, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass
from functools import lru_cache
from pathlib import Path
from tempfile import NamedTemporaryFile
from typing import Any

import yaml

from rashomon.checking.history.values import as_list
from rashomon.common.errors import BadInput
from rashomon.faults.cluster import CLIENT, ClusterError, Link
from rashomon.faults.services import ServiceMap
from rashomon.faults.targets import TARGETS
from rashomon.harness.mappings import only_keys
from rashomon.harness.systems.compose.command import compose_command, compose_error
from rashomon.harness.systems.compose.configuration import read_text
from rashomon.harness.systems.compose.format import (
    ComposeService,
    Project,
    awaited_jobs,
    started_services,
)
from rashomon.harness.systems.compose.passwords import learn_passwords
from rashomon.harness.systems.compose.variables import Variables

_CONFIG_SECONDS = 60
_OWN_NAMES = ("harness", "network", "assemble", "calls", "setup")
"""The names of the harness's own network endpoints and logs."""

Service = dict[str, Any]


@dataclass(frozen=True)
class Instance:
    """One container of a service."""

    name: str
    """The name in faults, reports and commands, such as `n1`, `db` or `worker-2`."""
    service: str
    key: str
    """The name of the container's own service in the generated project."""
    networks: frozenset[str]
    """The Docker networks in which faults can affect the container's links."""
    has_own_network: bool
    """Whether the container has a network namespace to itself, which a holder then keeps."""
    is_job: bool
    """Whether other services wait for the container to exit."""
    dependencies: Mapping[str, str]
    """Maps each service that has to start first to its condition, as in `depends_on`."""
    restart: str
    """The restart policy, such as `always` or `on-failure:3`."""

    def is_restarted(self, exit_code: int | None, restarts: int) -> bool:
        """Return whether the policy restarts the container after this exit, when it has done so `restarts` times before."""
        policy, _, limit = self.restart.partition(":")
        if policy == "on-failure":
            return exit_code != 0 and not (limit.isdecimal() and 0 < int(limit) <= restarts)
        return policy in ("always", "unless-stopped") and not (self.is_job and exit_code == 0)


class ComposeFile:
    """The containers of a test. `config` has the format of a compose file, with other files and variables resolved."""

    def __init__(
        self, path: Path, config: Mapping[str, Any], replicas: Sequence[str], variables: Mapping[str, str]
    ) -> None:
        self.path = path
        self.config = config
        self.shared = Path(variables["SHARED"]) if "SHARED" in variables else None
        """The directory of the script `setup`, if there is one."""
        self._replicas = replicas
        self._defined = {name: ComposeService(name, keys) for name, keys in config["services"].items()}
        started = started_services(self._defined, Variables(path.parent, variables).profiles, replicas)
        self.services: dict[str, Service] = {name: config["services"][name] for name in started}
        """The keys of each service that the test starts."""
        self.variable_contents: Mapping[tuple[str, str], str] = {}
        """See `Project.variable_contents`. Compose does not print these values."""

    @property
    def replica_count(self) -> int:
        return sum(self._service(name).instances for name in self._replicas)

    def _service(self, name: str) -> ComposeService:
        """Return a service. A replica that cannot start counts as one instance until `check_replicas` reports it."""
        return self._defined[name] if name in self.services else ComposeService(name, {})

    def check_replicas(self) -> None:
        """Raise `ClusterError` if a service that the description lists cannot be a replica."""
        for name in self._replicas:
            if name not in self._defined:
                raise ClusterError(f"{self.path} has no service {name}: it has {', '.join(self._defined)}")
            if name not in self.services:
                raise ClusterError(f"{name} is scaled to 0 instances in {self.path}: remove it from `replicas`")
            if mode := self._defined[name].network_mode:
                raise ClusterError(
                    f"{name} has `network_mode: {mode}` in {self.path}, so faults cannot affect its network: remove it"
                )

    def instances(self, replicas: int, leader_role: str | None = None) -> dict[str, Instance]:
        """Return all containers by name. The first `replicas` instances of the listed services are the replicas."""
        jobs = awaited_jobs(self._defined[name] for name in self.services)
        instances: dict[str, Instance] = {}
        for name in dict.fromkeys([*self._replicas, *self.services]):
            service = self._service(name)
            count = service.instances
            is_job = name in jobs and name not in self._replicas
            for number in range(1, count + 1):
                key = name if count == 1 else f"{name}-{number}"
                while count > 1 and key in self._defined:
                    key = f"service-{key}"
                if name in self._replicas and len(instances) < replicas:
                    own_name = f"n{len(instances) + 1}"
                else:
                    own_name = f"service-{key}" if _is_reserved(key, (leader_role, *_OWN_NAMES)) else key
                networks = frozenset(() if is_job else service.networks)
                needs = only_keys(service.dependencies(), self.services)
                has_own_network = not re.fullmatch(r"host|none|(service|container|ns):.*", service.network_mode)
                instances[own_name] = Instance(
                    own_name, name, key, networks, has_own_network, is_job, needs, service.restart_policy
                )
        return instances

    def service_map(self, replicas: int, leader_role: str | None = None) -> ServiceMap:
        """Return the containers that faults can target, and their links."""
        instances = list(self.instances(replicas, leader_role).values())
        names: dict[str, tuple[str, ...]] = {}
        for instance in instances:
            if not instance.is_job:
                names[instance.service] = (*names.get(instance.service, ()), instance.name)
        others = tuple(instance.name for instance in instances[replicas:] if not instance.is_job)
        links = tuple(
            Link(source.name, target.name)
            for source, target in itertools.permutations(instances, 2)
            if source.networks & target.networks and (source.name in others or target.name in others)
        )
        unavailable = {name: self._why_unavailable(name) for name in self._defined if name not in names}
        reserved = frozenset(name for name in names if _is_reserved(name, [leader_role]))
        proxies = (name for name in names if "toxiproxy" in f"{name} {self._service(name).base_image}")
        toxiproxies = frozenset(container for name in proxies for container in names[name])
        return ServiceMap(names, others, links, reserved, unavailable, toxiproxies)

    def _why_unavailable(self, name: str) -> str:
        service = self._defined[name]
        if name in self.services:
            return f"{name} is a one-time job, which ends before the workload begins: choose another service"
        if service.instances:
            return f"{name} is not started, because of its `profiles`: set COMPOSE_PROFILES={service.profiles[0]}"
        return f"{name} is scaled to 0 instances in {self.path.name}: choose another service"


def read_compose_file(path: Path, replicas: Sequence[str], variables: Mapping[str, str]) -> ComposeFile:
    """Read a file with Compose, which resolves `extends`, `.env` and variables. Raises `ClusterError`.

    Services may print the passwords of the project, so these passwords are redacted from now on.
    """
    contents = {}
    project_name = {}
    with suppress(BadInput):  # Compose reports the error
        project = Project(path, replicas, variables)
        contents = project.variable_contents()
        project_name = {"COMPOSE_PROJECT_NAME": project.name}
        learn_passwords(project)
    done = _run_config(path, variables)
    if done.returncode and "'name' does not match" in done.stderr:
        # Compose 1 rejects the project's name, which a test replaces anyway. Relative paths need the same directory.
        with suppress(OSError), NamedTemporaryFile(dir=path.parent, prefix=".rashomon-", suffix=".yml") as copy:
            copy.write(re.sub(r"""(?m)^["']?name["']? *:""", "x-rashomon-name:", read_text(path)).encode())
            copy.flush()
            done = _run_config(Path(copy.name), {**project_name, **variables})
            done.stderr = done.stderr.replace(copy.name, str(path))
    if done.returncode:
        raise ClusterError(f"docker compose config failed: {compose_error(done.stderr)}")
    file = ComposeFile(path, yaml.safe_load(done.stdout), replicas, variables)
    file.variable_contents = contents
    return file


def _run_config(path: Path, variables: Mapping[str, str]) -> subprocess.CompletedProcess[str]:
    try:
        return subprocess.run(
            [*compose_command(), "--profile", "*", "--file", str(path), "config"],
            stdin=subprocess.DEVNULL,
            capture_output=True,
            text=True,
            errors="replace",
            env={**os.environ, **variables},
            cwd=path.parent,
            timeout=_CONFIG_SECONDS,
            check=False,
            start_new_session=True,  # only the harness should receive Ctrl-C
        )
    except subprocess.TimeoutExpired as error:
        raise ClusterError(f"docker compose config did not end within {_CONFIG_SECONDS} s") from error


def preview_compose_file(path: Path, replicas: Sequence[str], variables: Mapping[str, str]) -> ComposeFile:
    """Read enough of a file to name its containers. Errors in the file are left to `read_compose_file`.

    Compose is slow to start and may not be installed, so it is used only for a file that `Project` cannot read completely.
    """
    services: Mapping[str, ComposeService] = {}
    with suppress(BadInput):
        project = Project(path, replicas, variables, only_keys=True)
        services = project.services
        if not project.problems:
            return _from_services(path, services, replicas, variables)
    with suppress(OSError):
        environment = tuple({**os.environ, **variables}.items())
        if file := _resolved(path, path.stat().st_mtime_ns, tuple(replicas), environment):
            return file
    return _from_services(path, services, replicas, variables)


def published_ports(service: Mapping[str, Any]) -> dict[int, int]:
    """Return the TCP ports inside a service's container, by the port of the machine that publishes each."""
    target_by_published = {}
    for entry in as_list(service.get("ports")):
        text = f"{entry.get('published')}:{entry.get('target')}" if isinstance(entry, dict) else str(entry)
        match = re.search(r"(?:^|:)([0-9]{1,5})(?:-\d+)?:([0-9]{1,5})(?:/tcp)?$", text)
        if match and 0 < int(match[1]) < 2**16:
            target_by_published[int(match[1])] = int(match[2])
    return target_by_published


def _from_services(
    path: Path, services: Mapping[str, ComposeService], replicas: Sequence[str], variables: Mapping[str, str]
) -> ComposeFile:
    config = {"services": {name: service.keys for name, service in services.items()}}
    return ComposeFile(path, config, replicas, variables)


@lru_cache(maxsize=16)
def _resolved(
    path: Path, modified_ns: int, replicas: tuple[str, ...], variables: tuple[tuple[str, str], ...]
) -> ComposeFile | None:
    with suppress(ClusterError):
        return read_compose_file(path, replicas, dict(variables))
    return None


def _is_reserved(name: str, more: Collection[str | None]) -> bool:
    return name in (*TARGETS, CLIENT, *more) or bool(re.fullmatch(r"n\d+", name))
