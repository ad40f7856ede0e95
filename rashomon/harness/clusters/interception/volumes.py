"""The volumes of a service, as the interceptor reaches them from another container."""

from __future__ import annotations

import os
import shutil
import stat
from collections.abc import Collection, Mapping
from pathlib import Path

from rashomon.faults.partial_writes import NO_PARTIAL_WRITES, PartialWrites
from rashomon.harness.clusters import power
from rashomon.harness.clusters.tracing.activity import FileActivity
from rashomon.harness.clusters.tracing.calls import parse_path
from rashomon.harness.clusters.tracing.disk import copy_content, regular_files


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

    def __init__(self, pid: int, mount_point: str, all_mount_points: Collection[str], record: Path) -> None:
        self._mount_point, self._record = Path(mount_point), record
        self._mountinfo = Path(f"/proc/{pid}/mountinfo").read_bytes()
        self._descriptor = os.open(f"/proc/{pid}/root{mount_point}", os.O_RDONLY | os.O_DIRECTORY)
        self._directory = Path(f"/proc/self/fd/{self._descriptor}")
        self._nested = {
            self._directory / path.relative_to(mount_point)
            for path in map(Path, all_mount_points)
            if self._mount_point in path.parents
        }
        """The mount points inside the volume. Their files may be the user's own."""

    def name_of(self, name: str | Path) -> Path:
        """Return the name of one of the volume's files in reports, which is its path from the container's root."""
        return (self._mount_point / name).relative_to("/")

    def holds(self, path: str) -> bool:
        """Return whether a path of the container is in this volume, and not in a mount inside it."""
        if not Path(path).is_relative_to(self._mount_point):
            return False
        return not any(
            (self._directory / Path(path).relative_to(self._mount_point)).is_relative_to(nested)
            for nested in self._nested
        )

    def files(self) -> Mapping[Path, Path]:
        """Return the path of each regular file, by its name."""
        paths = regular_files(self._directory, self._nested)
        return {self.name_of(path.relative_to(self._directory)): path for path in paths}

    def begin_record(self) -> None:
        """Create the trace directory that `power.py` describes, except for the calls. The service must be stopped."""
        (synced := self._record / "synced").mkdir(parents=True)
        (self._record / "root").write_bytes(bytes(self._mount_point))
        (self._record / "mountinfo").write_bytes(self._mountinfo)
        self._copy(self._directory, synced, {})

    def _copy(self, source: Path, target: Path, copies_by_inode: dict[int, Path]) -> None:
        for path in set(source.iterdir()) - self._nested:
            copy, status = target / path.name, path.lstat()
            if stat.S_ISLNK(status.st_mode):
                copy.symlink_to(path.readlink())
            elif stat.S_ISDIR(status.st_mode):
                copy.mkdir()
                self._copy(path, copy, copies_by_inode)
            elif not stat.S_ISREG(status.st_mode):
                continue
            elif (first := copies_by_inode.setdefault(status.st_ino, copy)) != copy:
                copy.hardlink_to(first)
            elif status.st_blocks * 512 < status.st_size:  # slower, but keeps the holes
                copy_content(path, copy)
            else:
                shutil.copyfile(path, copy)

    def roll_back(
        self,
        traces: Collection[Path],
        only_failed: bool,
        activity: FileActivity | None = None,
        partial: PartialWrites = NO_PARTIAL_WRITES,
    ) -> power.Loss:
        for trace in traces:
            (self._record / trace.name).hardlink_to(trace)
        return power.lose_unsynced(self._directory, self._record, only_failed, self._nested, activity, partial)

    def close(self) -> None:
        os.close(self._descriptor)
