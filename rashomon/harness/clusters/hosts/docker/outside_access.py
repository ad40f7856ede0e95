"""Finds the ways in which a Compose project could change something of the user, and which `executables/outside_guard.py`
cannot see: another network namespace, a Unix socket of this machine, a writable mount without a copy, and a build.
"""

from __future__ import annotations

import math
import os
import re
from collections import deque
from collections.abc import Iterator, Sequence
from contextlib import suppress
from fnmatch import fnmatchcase
from pathlib import Path
from typing import NamedTuple

from rashomon.common.errors import announce
from rashomon.faults.cluster import ClusterError
from rashomon.harness.clusters.hosts.docker.built_images import replaced_images
from rashomon.harness.clusters.hosts.docker.compose_project import is_users_path, original_mounts
from rashomon.harness.systems.compose.file import ComposeFile
from rashomon.harness.systems.compose.format import ENGINE_SOCKET
from rashomon.harness.systems.compose.images import DATABASES

_STORE_NAMES = "|".join(name for store in DATABASES for name in store.names.split())
_OF_STORE = re.compile(rf"(?i)(?<![a-z])(PGSQL|pgbouncer|cloudsql|{_STORE_NAMES})(?![a-z])")
_WITHOUT_DATA = re.compile(r"(?i)\b(ssh|agent|X11|wayland|pulse|dbus|bus|systemd|dev/log)\b")
_SOCKET_DIRECTORY = re.compile(rf"(/var)?/run/(pgbouncer|{_STORE_NAMES})\b")
_SHARED_DIRECTORIES = ("/", "/tmp", "/dev", "/run", "/var/run")
_DISK = re.compile(r"/dev/(disk/|mapper/|nvme|[shv]d[a-z]|xvd|md\d|mmcblk)")
"""The usual names of disks, since the runner container cannot look at the devices."""
_ENGINE_SOCKET_DEPTH = 3
"""Docker Desktop has its socket at ~/.docker/run/docker.sock."""
_MAX_SEARCHED_ENTRIES = 50_000


class OutsideAccess(NamedTuple):
    service: str
    target: str
    """The entry of `outside_hosts` that allows the access."""
    description: str
    """A predicate for the service, such as `has network_mode: host`."""
    advice: str = "remove that setting"


def check_outside_access(file: ComposeFile, allowed: Sequence[str]) -> list[OutsideAccess]:
    """Return the ways in which services can reach outside servers unnoticed.

    Raises `ClusterError` if the project could change anything of the user that is not allowed.
    """
    accesses = [*_shared_networks(file), *_mounted_sockets(file)]
    for access in [*accesses, *_changed_originals(file)]:
        if not any(fnmatchcase(access.target, pattern) for pattern in allowed):
            raise ClusterError(
                f"{access.service} {access.description}, so it could change data outside the test: {access.advice} in "
                f"{file.path}, give the service a profile, or, if the test may change that data, add "
                f"`outside_hosts: [{access.target}]` to the description"
            )
    return accesses


def warn_of_accesses(accesses: Sequence[OutsideAccess]) -> list[str]:
    """Show and return a warning for each allowed access."""
    warnings = [f"{access.service} {access.description}, and its effects there are not observed" for access in accesses]
    for warning in warnings:
        announce(warning)
    return warnings


def _changed_originals(file: ComposeFile) -> Iterator[OutsideAccess]:
    """Yield the ways in which services can change the user's files, disks, containers and images."""
    for name, service in file.services.items():
        for source, _, is_written in original_mounts(file, name):
            if _has_engine_socket(source):  # even in a read-only mount
                yield OutsideAccess(name, str(source), f"can control the container engine through the mount {source}")
            elif is_written and not _is_socket(source):
                description = f"can write to {source} of this machine, which is not copied for the test"
                yield OutsideAccess(name, str(source), description, "use `:ro` or a volume")
        hooks = [*(service.get("post_start") or ()), *(service.get("pre_stop") or ())]
        if any(keys.get("privileged") not in (None, False, "false") for keys in (service, *hooks)):
            yield OutsideAccess(name, "/dev", "is `privileged`, and reaches the disks of this machine")
        if any(
            rule.startswith(("a", "b")) for rule in service.get("device_cgroup_rules") or ()
        ):  # all, or block devices
            yield OutsideAccess(name, "/dev", "has `device_cgroup_rules` for the disks of this machine")
        for device in service.get("devices") or ():
            path = device["source"] if isinstance(device, dict) else device.partition(":")[0]
            if _DISK.match(path) or Path(path).is_block_device():
                yield OutsideAccess(name, path, f"has the disk {path} of this machine")
    for name, image in replaced_images(file).items():
        description = f"would replace your image {image}, which another Dockerfile of the project uses by that name"
        yield OutsideAccess(name, f"image:{image}", description, "build that image yourself, and remove `build`")


def _has_engine_socket(source: Path) -> bool:
    paths = [source, source.resolve(), *_special_files(source, _ENGINE_SOCKET_DEPTH)]
    return source == Path("/") or any(ENGINE_SOCKET.search(str(path)) for path in paths)


def _shared_networks(file: ComposeFile) -> Iterator[OutsideAccess]:
    own_containers = {service.get("container_name") for service in file.services.values()}
    for name, service in file.services.items():
        mode = service.get("network_mode") or ""
        kind, _, container = mode.partition(":")
        if kind in ("host", "ns") or (kind == "container" and container not in own_containers):
            yield OutsideAccess(name, container or "localhost", f"has `network_mode: {mode}`")


def _mounted_sockets(file: ComposeFile) -> Iterator[OutsideAccess]:
    """Yield the sockets in mounts that are not copied. A read-only mount does not prevent connections."""
    for name in file.services:
        for mount in original_mounts(file, name):
            if socket := next(_server_sockets(mount.source), None):
                yield OutsideAccess(name, str(mount.source), f"can connect to {socket} of this machine through a mount")


def _server_sockets(source: Path) -> Iterator[Path]:
    """Yield the sockets at or below a path that may lead to the user's data."""
    if _SOCKET_DIRECTORY.match(str(source)):  # the runner container cannot look into it
        yield source
    # Many programs have sockets in directories such as /tmp, so only the name of a store counts there.
    is_shared = str(source) in _SHARED_DIRECTORIES or source == Path.home()
    depth = math.inf if is_users_path(source) else 2
    for path in filter(_is_socket, [source, *_special_files(source, depth)]):
        is_meant = path == source or (path.parent == source and not is_shared)
        is_known = ENGINE_SOCKET.search(str(path)) or _WITHOUT_DATA.search(str(path))
        if _OF_STORE.search(str(path.relative_to(source.parent))) or (is_meant and not is_known):
            yield path


def _special_files(directory: Path, depth: float) -> Iterator[Path]:
    """Yield the entries below a directory that are neither directories nor regular files nor symbolic links.

    The search is breadth-first, and ends early in a very large tree.
    """
    pending = deque([(str(directory), depth)])
    searched = 0
    while pending and searched < _MAX_SEARCHED_ENTRIES:
        path, levels = pending.popleft()
        with suppress(OSError), os.scandir(path) as entries:
            for entry in entries:
                searched += 1
                if not entry.is_dir(follow_symlinks=False):
                    if not (entry.is_symlink() or entry.is_file()):
                        yield Path(entry)
                elif levels > 1:
                    pending.append((entry.path, levels - 1))


def _is_socket(path: Path) -> bool:
    with suppress(OSError):
        return path.is_socket() or (path.suffix == ".sock" and not path.exists())
    return False
