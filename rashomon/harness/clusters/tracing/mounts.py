"""Decides whether a `syncfs` applies to the replica's directory, from a copy of `/proc/self/mountinfo` (see proc(5))."""

from __future__ import annotations

from pathlib import Path
from typing import NamedTuple

from rashomon.harness.clusters.tracing.calls import parse_path


class _Mount(NamedTuple):
    id: bytes
    parent_id: bytes
    point: str
    device: bytes
    type: bytes


def syncfs_applies(mountinfo: Path, synced_path: str, home: str) -> bool | None:
    """Return whether syncing the file system of `synced_path` syncs the directory `home`. None if that is not known."""
    if not synced_path:  # a pipe or a socket
        return False
    if f"{synced_path}/".startswith(f"{home}/"):
        return True
    mounts = []
    for line in mountinfo.read_bytes().splitlines() if mountinfo.exists() else ():
        fields = line.split(b" ")
        point, file_system = parse_path(fields[4]).rstrip("/"), fields[fields.index(b"-") + 1]
        mounts.append(_Mount(fields[0], fields[1], point, fields[2], file_system))
    synced, own = _mount_of(synced_path, mounts), _mount_of(home, mounts)
    if synced is None or own is None:
        return None
    if synced.device == own.device:
        return True
    # An overlay file system stores its files in an underlying file system, so either of these two could be backed by
    # the other.
    is_layered = b"overlay" in (synced.type, own.type) and not {synced.type, own.type} & {b"proc", b"sysfs", b"tmpfs"}
    return None if is_layered else False


def _mount_of(path: str, mounts: list[_Mount]) -> _Mount | None:
    """Return the mount that contains `path`, or None if it is unknown. If several mounts above `path` have the same
    parent mount, the mount with the shortest path hides the others, as in the kernel.
    """
    above = [mount for mount in mounts if f"{path}/".startswith(f"{mount.point}/")]
    current = next((mount for mount in above if not mount.point), None)
    while current and (children := [mount for mount in above if mount.parent_id == current.id != mount.id]):
        current = min(children, key=lambda mount: len(mount.point))
    return current
