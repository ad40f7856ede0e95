"""Derives an isolated compose project from a user's compose file, without changing the file.

The project has its own container names, networks and volumes, and publishes no ports. It therefore does not disturb
running containers from the same file.

Each replica is split into two services. For example, `etcd1-network` holds the host names and addresses, and keeps them
while `etcd1` is killed and restarted. See `executables/container_network.py`.
"""

from __future__ import annotations

import re
from collections.abc import Callable, Container, Mapping, Sequence
from pathlib import Path
from typing import Any, NamedTuple

from rashomon.faults.cluster import ClusterError

NETWORK_SUFFIX = "-network"
_NETWORK_KEYS = (
    *("networks", "hostname", "domainname", "extra_hosts", "links", "external_links"),
    *("dns", "dns_search", "dns_opt", "mac_address", "expose"),
)
"""The compose keys that move from a replica's service to the helper service that holds its network. Docker rejects or
ignores these keys in a service that shares another service's network.
"""

Service = dict[str, Any]


class Seed(NamedTuple):
    """A new volume that is mounted at `target` in `service`, and initialized with a copy of the local directory `source`."""

    service: str
    target: str
    source: Path

    def belongs_to(self, service: str, seeds: Sequence[Seed]) -> bool:
        """Return whether `service` is the only service that mounts this volume. Only then is the volume removed with
        the service's container.
        """
        return {seed.service for seed in seeds if seed.source == self.source} == {service}


def separate_project(
    config: Mapping[str, Any], file: Path, replicas: Mapping[str, str], holder: Callable[[str], Service]
) -> tuple[dict[str, Any], list[Seed]]:
    """Return the compose configuration of the isolated project, and the volumes that need initial content.

    `config` is the output of `docker compose config` for `file`, and `replicas` maps each replica to its service.
    `holder` returns the settings of the service that holds a replica's network. Raises `ClusterError` if a replica
    cannot get such a network.
    """
    services: dict[str, Service] = {name: dict(service) for name, service in config["services"].items()}
    for replica, name in replicas.items():
        if name not in services:
            raise ClusterError(f"{file} has no service {name}: it has {', '.join(services)}")
        if mode := services[name].get("network_mode"):
            raise ClusterError(
                f"{name} has `network_mode: {mode}` in {file}, so faults cannot affect the network of {replica}: remove it"
            )
    names = {service: replica for replica, service in replicas.items()}
    containers = {f"container:{service.get('container_name')}": f"service:{name}" for name, service in services.items()}
    prefix = config.get("name") or re.sub(r"[^a-z0-9_-]", "", file.parent.name.lower())
    volumes, seeds = _without_shared_settings(config.get("volumes")), list[Seed]()
    for name, service in list(services.items()):
        if "build" in service:
            service.setdefault("image", f"{prefix}-{name}")  # otherwise each run would leave another image behind
        service.pop("ports", None)
        for mode in ("network_mode", "ipc", "pid"):
            if service.get(mode) in containers:  # no container of this project has that name
                service[mode] = containers[service[mode]]
        if "links" in service:
            service["links"] = [_link_to_network(link, names) for link in service["links"]]
        aliases = [name, service.pop("container_name", name)]
        if name in names and names[name] not in config["services"]:
            aliases.append(names[name])
        if "network_mode" not in service:
            service["networks"] = {
                network: {
                    **(options or {}),
                    "aliases": list(dict.fromkeys([*(options or {}).get("aliases", []), *aliases])),
                }
                for network, options in (service.get("networks") or {"default": None}).items()
            }
        elif service["network_mode"].removeprefix("service:") in names:
            service["network_mode"] += NETWORK_SUFFIX
        service["volumes"] = [
            _with_copies(volume, name, file.parent, volumes, seeds) for volume in service.get("volumes") or ()
        ]
        if name in names:
            services[name + NETWORK_SUFFIX] = _split_network(service, holder(names[name]))
            service["network_mode"] = f"service:{name}{NETWORK_SUFFIX}"
    isolated = {"services": services, "volumes": volumes, "networks": _without_shared_settings(config.get("networks"))}
    return {**{key: value for key, value in config.items() if key != "name"}, **isolated}, seeds


def _without_shared_settings(parts: Mapping[str, Any] | None) -> dict[str, Any]:
    """Return networks or volumes without fixed names and `external` flags, so that they are private to the project.

    IPv6 is disabled too, because `container_network.py` does not forward it.
    """
    shared = "name", "external", "enable_ipv6"
    return {
        name: {key: value for key, value in (options or {}).items() if key not in shared}
        for name, options in (parts or {}).items()
    }


def _link_to_network(link: str, replicas: Container[str]) -> str:
    """If a `service:alias` link points to a replica, redirect it to the service that holds the replica's network."""
    service, _, alias = link.partition(":")
    return f"{service}{NETWORK_SUFFIX}:{alias or service}" if service in replicas else link


def _split_network(service: Service, holder: Service) -> Service:
    """Move the network settings out of a replica's `service`. Returns the definition of the service that holds the
    replica's network, which combines these settings with `holder`.
    """
    sysctls = service.pop("sysctls", None) or {}
    service["sysctls"] = {name: value for name, value in sysctls.items() if not name.startswith("net.")}
    return {
        **{key: service.pop(key) for key in _NETWORK_KEYS if key in service},
        **holder,
        "image": service["image"],
        "sysctls": {
            **{name: value for name, value in sysctls.items() if name.startswith("net.")},
            # Reject packets from other replicas that arrive directly over Docker's network, such as broadcasts.
            "net.ipv4.conf.all.rp_filter": "1",
        },
    }


def _with_copies(volume: Any, service: str, directory: Path, volumes: dict[str, Any], seeds: list[Seed]) -> Any:
    """Return the mount to use for `volume`. A writable bind mount of the compose file's directory, or of a directory
    below it, is replaced by a new volume with a copy of that directory. The new volume is added to `volumes` and
    `seeds`.

    Runs therefore neither change the user's files nor see the data of earlier runs.
    """
    if isinstance(volume, str):  # the format of docker-compose 1
        source, _, rest = volume.partition(":")
        target, _, mode = rest.partition(":")
        is_written = bool(target) and "ro" not in mode.split(",")
    else:
        source, target = volume.get("source", ""), volume["target"]
        is_written = volume["type"] == "bind" and not volume.get("read_only", False)
    path = Path(source)
    if not is_written or not path.is_absolute() or not path.is_relative_to(directory) or path.is_file():
        return volume
    seeds.append(Seed(service, target, path))
    name = f"copy-{[seed.source for seed in seeds].index(path)}"
    volumes[name] = {}
    return f"{name}:{target}"
