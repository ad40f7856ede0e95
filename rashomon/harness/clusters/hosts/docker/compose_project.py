"""Derives an isolated compose project from a user's compose file, without changing the file.

The project has its own container names, networks and volumes, and publishes no ports. It therefore does not disturb
running containers from the same file.

Each instance of a service becomes two services. For example, `api-1-network` holds the host names and addresses, and
keeps them while `api-1` is killed and restarted. See `executables/container_network.py`.
"""

from __future__ import annotations

import copy
import json
import os
import shutil
import zlib
from collections.abc import Callable, Mapping, Sequence
from pathlib import Path, PurePosixPath
from typing import Any, NamedTuple

from rashomon.common.files import exists_or_raise
from rashomon.common.yaml_document import to_list
from rashomon.faults.cluster import ClusterError
from rashomon.harness.clusters.hosts.docker.built_images import private_names, use_private_image, without_publishing
from rashomon.harness.in_runner import engine_path, is_in_runner
from rashomon.harness.mappings import without_keys
from rashomon.harness.systems.compose.file import ComposeFile, Instance, Service

NETWORK_SUFFIX = "-network"
_EMPTY_VOLUME = "missing-directory"
_NETWORK_KEYS = (
    *("networks", "hostname", "domainname", "extra_hosts", "links", "external_links"),
    *("dns", "dns_search", "dns_opt", "mac_address", "expose", "network_mode"),
)
"""The compose keys that move from a replica's service to the helper service that holds its network. Docker rejects or
ignores these keys in a service that shares another service's network.
"""
_REMOVED_KEYS = ("ports", "profiles", "scale", "depends_on", "restart", "logging", "container_name")
"""The keys that would disturb the user's containers or hide logs, and those that `clusters/supervisor.py` applies."""
_SYSTEM_DIRECTORIES = (
    *("/dev", "/proc", "/sys", "/run", "/var/run", "/etc", "/usr", "/lib", "/lib64", "/nix"),
    *("/var/lib/docker", "/var/log"),
)
"""Services mount these directories and their content to reach the machine, so a copy would be useless."""
_USERS_DIRECTORIES = ("/run/media", "/var/run/media", "/usr/home", "/usr/src", "/usr/local/src")
"""The parts of the system directories in which users keep their own files."""
_ONLY_READ = ("/etc/localtime", "/etc/timezone", "/dev/null", "/dev/zero", "/dev/random", "/dev/urandom")
"""Files that are often mounted without `:ro`, and work as well with it."""
_WITHOUT_DATA = ("/etc", "/proc", "/sys", "/usr/share", "/var/log", "/run/secrets", "/docker-entrypoint-initdb.d")
"""The directories of a container in which no database keeps its data."""


class ParsedMount(NamedTuple):
    source: Path
    target: str
    is_written: bool


class Seed(NamedTuple):
    """A new volume that is mounted at `target` in `service`, and initialized with a copy of the local directory `source`."""

    service: str
    target: str
    source: Path


def separate_project(
    file: ComposeFile, instances: Sequence[Instance], holder: Callable[[str], Service]
) -> tuple[dict[str, Any], list[Seed]]:
    """Return the compose configuration of the isolated project, and the volumes that need initial content.

    `holder` returns the settings of the service that holds the network of the container with a given name.
    """
    config = file.config
    first = {instance.service: instance for instance in reversed(instances)}
    first |= {f"container:{file.services[name].get('container_name')}": first[name] for name in list(first)}
    private_by_image = private_names(file)
    services = dict[str, Service]()
    volumes = _without_shared_settings(config.get("volumes"))
    seeds = list[Seed]()
    for instance in instances:
        original = file.services[instance.service]
        service = services[instance.key] = _as_single_container(original)
        use_private_image(service, instance.service, file, private_by_image)
        if instance is not first[instance.service]:
            service.pop("build", None)
        _redirect_references(service, first)
        if "network_mode" not in service:
            own_names = [name for name in (instance.key, instance.name) if name not in file.services]
            aliases = [instance.service, original.get("container_name", instance.service), *own_names]
            service["networks"] = {
                network: {
                    **(options or {}),
                    "aliases": list(dict.fromkeys([*(options or {}).get("aliases", []), *aliases])),
                }
                for network, options in (service.get("networks") or {"default": None}).items()
            }
        service["volumes"] = [
            _with_copies(volume, instance.key, file, volumes, seeds) for volume in service.get("volumes") or ()
        ]
        if instance.has_own_network:
            services[_holder_of(instance)] = _split_network(service, holder(instance.name))
            service["network_mode"] = f"service:{_holder_of(instance)}"
    for volume in volumes.values():  # these options can point to a directory or a server with the user's data
        volume.pop("driver", None)
        volume.pop("driver_opts", None)
    networks = _without_shared_settings(copy.deepcopy(config.get("networks")))
    for network in networks.values():  # the user's own network may have a bridge of that name
        (network.get("driver_opts") or {}).pop("com.docker.network.bridge.name", None)
    isolated = {"services": services, "volumes": volumes, "networks": networks}
    return {**without_keys(config, ["name"]), **isolated}, seeds


def name_volumes(key: str, service: Service, image: Mapping[str, Any], volumes: dict[str, Any]) -> None:
    """Replace the anonymous volumes of a service and its image by named volumes, which are added to `volumes`.

    An upgrade replaces the container, and only named volumes outlive it. `image` is the image's `Config`.
    """
    mounts = []
    anonymous = []
    taken = set()
    for volume in service["volumes"]:
        if isinstance(volume, str):
            source, target = volume.split(":")[:2] if ":" in volume else ("", volume)
        else:
            source, target = volume.get("source") or volume["type"] != "volume", volume["target"]
        if source:
            mounts.append(volume)
        else:
            anonymous.append((target, volume))
        taken.add(PurePosixPath(target))
    taken |= {PurePosixPath(entry.partition(":")[0]) for entry in to_list(service.get("tmpfs") or [])}
    if not service.get("volumes_from"):  # the other service's volumes may take the place of the image's
        anonymous += [(target, "") for target in image.get("Volumes") or () if PurePosixPath(target) not in taken]
    for target, volume in anonymous:
        name = f"{key}-{zlib.crc32(bytes(PurePosixPath(target))):08x}"
        volumes[name] = {}
        mounts.append(f"{name}:{target}" if isinstance(volume, str) else {**volume, "source": name})
    service["volumes"] = mounts


def upgrade_service(service: Service, original: Service, image: str) -> None:
    """Choose the image of an upgraded container. `original` is its service in the user's file, read with the new options,
    and `image` is the image that the upgrade names, if any.
    """
    service.pop("build", None)
    if image:
        service["image"] = image
    elif "build" in original:  # under another name, because other instances still use the old image
        version = zlib.crc32(json.dumps(original["build"], sort_keys=True, default=str).encode())
        service |= {"build": without_publishing(original["build"]), "image": f"{service['image']}-{version:08x}"}


def _as_single_container(original: Service) -> Service:
    service = {key: copy.deepcopy(value) for key, value in original.items() if key not in _REMOVED_KEYS}
    for key in ("replicas", "restart_policy"):
        (service.get("deploy") or {}).pop(key, None)
    return service


def _without_shared_settings(parts: Mapping[str, Any] | None) -> dict[str, Any]:
    """Return networks or volumes without fixed names and `external` flags, so that they are private to the project.

    IPv6 is disabled too, because `container_network.py` does not forward it.
    """
    shared = "name", "external", "enable_ipv6"
    return {name: without_keys(options or {}, shared) for name, options in (parts or {}).items()}


def _holder_of(instance: Instance) -> str:
    """Return the service that has the host names and addresses of a container."""
    return instance.key + NETWORK_SUFFIX if instance.has_own_network else instance.key


def _redirect_references(service: Service, first: Mapping[str, Instance]) -> None:
    """Make a service refer to the generated services. `first` maps the name of each original service, and
    `container:NAME`, to its first instance.
    """
    for mode in ("network_mode", "ipc", "pid"):
        if ":" in (value := service.get(mode) or "") and (other := first.get(value.removeprefix("service:"))):
            service[mode] = f"service:{_holder_of(other) if mode == 'network_mode' else other.key}"
    for index, link in enumerate(service.get("links", ())):
        name, _, alias = link.partition(":")
        if other := first.get(name):
            service["links"][index] = f"{_holder_of(other)}:{alias or name}"
    for index, source in enumerate(service.get("volumes_from", ())):
        name, colon, mode = source.removeprefix("service:").partition(":")
        if other := first.get(":".join(source.split(":")[:2])):
            service["volumes_from"][index] = ":".join([other.key, *source.split(":")[2:]])
        elif other := first.get(name):
            service["volumes_from"][index] = f"{other.key}{colon}{mode}"
        else:
            raise ClusterError(
                f"`volumes_from: {source}` would let faults change data outside the test: use a volume instead"
            )


def _split_network(service: Service, holder: Service) -> Service:
    """Move the network settings out of a replica's `service`. Returns the definition of the service that holds the
    replica's network, which combines these settings with `holder`.
    """
    sysctls = service.pop("sysctls", None) or {}
    service["sysctls"] = {name: value for name, value in sysctls.items() if not name.startswith("net.")}
    return {
        **{key: service.pop(key) for key in _NETWORK_KEYS if key in service},
        **holder,
        "sysctls": {
            **{name: value for name, value in sysctls.items() if name.startswith("net.")},
            # Reject packets from other replicas that arrive directly over Docker's network, such as broadcasts.
            "net.ipv4.conf.all.rp_filter": "1",
        },
    }


def _with_copies(volume: Any, service: str, file: ComposeFile, volumes: dict[str, Any], seeds: list[Seed]) -> Any:
    """Return the mount to use for `volume`. A writable bind mount of a user's directory is replaced by a new volume
    with a copy of that directory. The new volume is added to `volumes` and `seeds`.

    Runs therefore neither change the user's files nor see the data of earlier runs.
    """
    if str((mount := _parse_mount(volume)).source) in _ONLY_READ and mount.target:
        return f"{mount.source}:{mount.target}:ro"
    if mount.target and not mount.is_written and _is_missing(mount.source, file):  # Docker would create it
        volumes[_EMPTY_VOLUME] = {}
        return f"{_EMPTY_VOLUME}:{mount.target}:ro,nocopy"
    path, target = _written_path(volume, file)
    if path is None or os.path.isfile(path):  # noqa: PTH113 (the user may be unable to enter its parent)
        return volume
    seeds.append(Seed(service, target, path))
    name = f"copy-{[seed.source for seed in seeds].index(path)}"
    volumes[name] = {}
    # A bind mount hides the image's files at its target, so Docker must not copy them into the volume.
    return f"{name}:{target}:nocopy" if exists(path) else f"{name}:{target}"


def _is_missing(path: Path, file: ComposeFile) -> bool:
    """Return whether the source of a mount is known not to exist. The runner container sees only the project's directory."""
    is_visible = path.is_relative_to(file.path.parent) or not is_in_runner()
    return path.is_absolute() and is_visible and _has_user_data(path, file) and not exists(path)


def exists(path: Path) -> bool:
    """Return whether a path exists, or may exist in a directory that this user cannot enter."""
    try:
        return exists_or_raise(path)
    except PermissionError:
        return True


def with_engine_paths(project: Mapping[str, Any], sources: Mapping[str, str]) -> dict[str, Any]:
    """Return a copy of a project whose bind mounts have the paths at which the engine finds them. See `engine_path`."""
    project = copy.deepcopy(dict(project))
    for service in project["services"].values():
        for index, volume in enumerate(service.get("volumes", ())):
            if isinstance(volume, dict):
                volume |= {"source": engine_path(volume["source"], sources)} if volume.get("source") else {}
            elif ":" in volume:
                source, _, rest = volume.partition(":")
                service["volumes"][index] = f"{engine_path(source, sources)}:{rest}"
    for entry in (*project.get("secrets", {}).values(), *project.get("configs", {}).values()):
        entry |= {"file": engine_path(entry["file"], sources)} if "file" in entry else {}
    return project


def copy_mounted_files(service: Service, file: ComposeFile, copies: Path) -> None:
    """Replace the writable bind mounts of the user's single files by mounts of copies below `copies`."""
    for index, volume in enumerate(service["volumes"]):
        path, _ = _written_path(volume, file)
        if path is None or not path.is_file() or path.is_relative_to(copies):
            continue
        copied = copies / path.relative_to("/")
        if not copied.exists():  # several containers may mount it
            try:
                copied.parent.mkdir(parents=True, exist_ok=True)
                shutil.copy2(path, copied)
            except OSError as error:
                advice = "mount it with `:ro`, or mount its directory"
                raise ClusterError(f"cannot copy {path} for the test ({error.strerror}): {advice}") from error
            try:
                os.chown(copied, path.stat().st_uid, -1)
            except PermissionError:  # the owner in the container must still be able to write
                copied.chmod(path.stat().st_mode | 0o666)
        is_text = isinstance(volume, str)
        service["volumes"][index] = (
            f"{copied}:{volume.partition(':')[2]}" if is_text else {**volume, "source": str(copied)}
        )


def outside_data_path(file: ComposeFile, service: str) -> Path | None:
    """Return a mounted path of this machine, not replaced by a copy, where a database may have its data or its socket."""
    keys = file.services[service]
    for volume in keys.get("volumes") or ():
        path, target, is_written = _parse_mount(volume)
        if not path.is_absolute() or (file.shared and path.is_relative_to(file.shared)):
            continue
        if is_written:
            if not _has_user_data(path, file) and not any(map(Path(target).is_relative_to, _WITHOUT_DATA)):
                return path
        elif keys.get("network_mode") and not os.path.isfile(path) and not _has_user_data(path, file):  # noqa: PTH113
            return path  # in a shared network, the sockets of other servers look like the service's own
    sources = (source.removeprefix("service:").removeprefix("container:") for source in keys.get("volumes_from", ()))
    names = {source.partition(":")[0] for source in sources}
    others = (name for name, other in file.services.items() if names & {name, other.get("container_name")})
    return next(filter(None, (outside_data_path(file, other) for other in others)), None)


def original_mounts(file: ComposeFile, service: str) -> list[ParsedMount]:
    """Return the mounts of a service that lead to this machine's own files, and not to a copy or to `$SHARED`."""
    mounts = map(_parse_mount, file.services[service].get("volumes") or ())
    return [
        mount
        for mount in mounts
        if mount.source.is_absolute()
        and not (file.shared and mount.source.is_relative_to(file.shared))
        and not (mount.is_written and _has_user_data(mount.source, file))
    ]


def _written_path(volume: Any, file: ComposeFile) -> tuple[Path | None, str]:
    """Return the source and the target of a mount. The source is None unless it is writable and has the user's data."""
    path, target, is_written = _parse_mount(volume)
    return path if is_written and path.is_absolute() and _has_user_data(path, file) else None, target


def _parse_mount(volume: Any) -> ParsedMount:
    if isinstance(volume, str):  # the format of docker-compose 1
        source, _, rest = volume.partition(":")
        target, _, mode = rest.partition(":")
        is_written = bool(target) and "ro" not in mode.split(",")
    else:
        source, target = volume.get("source", ""), volume["target"]
        is_written = volume["type"] == "bind" and not volume.get("read_only", False)
    return ParsedMount(Path(source), target, is_written and source not in _ONLY_READ)


def _has_user_data(path: Path, file: ComposeFile) -> bool:
    if file.shared is not None and path.is_relative_to(file.shared):
        return False
    return is_users_path(path) or (path.is_relative_to(file.path.parent) and _can_be_copied(path))


def is_users_path(path: Path) -> bool:
    """Return whether a path outside a project's directory has files of the user, as opposed to those of the machine."""
    is_whole_tree = path in (Path("/tmp"), Path("/var"), Path.home(), *Path.home().parents)
    is_system = any(map(path.is_relative_to, _SYSTEM_DIRECTORIES))
    if is_whole_tree or (is_system and not any(map(path.is_relative_to, _USERS_DIRECTORIES))):
        return False
    return _can_be_copied(path)


def _can_be_copied(path: Path) -> bool:
    """Return whether a path is neither a socket nor a device."""
    try:
        return path.is_dir() or path.is_file() or not path.exists()
    except PermissionError:  # the engine can read it
        return True
