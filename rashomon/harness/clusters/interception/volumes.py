"""The volumes of a service, as the interceptor reaches them from another container."""

from __future__ import annotations

import os
from collections.abc import Collection, Mapping
from pathlib import Path

from rashomon.harness.clusters.tracing.calls import parse_path
from rashomon.harness.file_content import regular_files


def mount_points(pid: int, volumes: Collection[str]) -> dict[str, bool]:
    """Return the mount points of a process, and whether one of the named volumes is mounted at each.

    A volume is recognized by its directory in Docker's storage. A volume that only stands for a directory of the user, as
    with `driver_opts`, is therefore never included.
    """
    lines = map(bytes.split, Path(f"/proc/{pid}/mountinfo").read_bytes().splitlines())  # see proc(5)
    return {
        parse_path(point): any(f"/{volume}/_data/" in f"{parse_path(root)}/" for volume in volumes)
        for _, _, _, root, point, *_ in lines
    }


class MountedVolume:
    """An open volume. The descriptor keeps the volume accessible after the service's container has stopped."""

    def __init__(self, pid: int, mount_point: str, all_mount_points: Collection[str]) -> None:
        self._mount_point = Path(mount_point)
        self._descriptor = os.open(f"/proc/{pid}/root{mount_point}", os.O_RDONLY | os.O_DIRECTORY)
        self._directory = Path(f"/proc/self/fd/{self._descriptor}")
        self._nested = {
            self._directory / path.relative_to(mount_point)
            for path in map(Path, all_mount_points)
            if self._mount_point in path.parents
        }
        """The mount points inside the volume. Their files may be the user's own."""

    def files(self) -> Mapping[Path, Path]:
        """Return the path of each regular file, by its name in reports, which is its path from the container's root."""
        name = self._mount_point.relative_to("/")
        return {name / path.relative_to(self._directory): path for path in regular_files(self._directory, self._nested)}

    def close(self) -> None:
        os.close(self._descriptor)
