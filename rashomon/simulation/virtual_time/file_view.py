"""How the servers of a simulated machine see the real file system: which paths are private, and which facts are replaced."""

from __future__ import annotations

import os
from collections.abc import Collection, Mapping
from dataclasses import dataclass
from pathlib import Path

from rashomon.simulation.virtual_time.overlay import FileOverlay

FileIdentity = tuple[int, int]
"""The real device and inode of a file."""

GENERATED_INODE = 1
"""The inode number of all files in /proc and /sys."""
_FIRST_INODE = 1000
VIRTUAL_RUN_DIRECTORY = "/rashomon-run"
"""The path under which servers see the directory that contains the directories of all replicas."""


@dataclass(slots=True)
class FileFacts:
    number: int
    """The inode number that programs see."""
    changed_ns: int | None = None
    """The virtual time of the last change, on the wall clock. None if the run has neither changed nor created the file."""


class InodeTable:
    """The files that the programs of a run have seen, numbered in the order of first sight."""

    def __init__(self, run_directory: Path) -> None:
        self.run_directory = bytes(run_directory) + b"/"
        self.began_ns = run_directory.stat().st_mtime_ns
        """The real time at which the run began, on the clock that stamps files."""
        self.used_paths: set[bytes] = set()
        """The real paths that the programs have looked up."""
        self._facts: dict[FileIdentity, FileFacts] = {}
        self._count = 0

    def of(self, identity: FileIdentity) -> FileFacts:
        return self._facts.get(identity) or self.add(identity)

    def number_of(self, identity: FileIdentity) -> int:
        """Return a file's inode number, or 0 if no program has seen the file."""
        return self._facts[identity].number if identity in self._facts else 0

    def add(self, identity: FileIdentity) -> FileFacts:
        """Register a new file. Whether the kernel has reused the inode of a removed file must not show."""
        self._count += 1
        facts = self._facts[identity] = FileFacts(_FIRST_INODE + self._count)
        return facts

    def add_copy(self, original: os.stat_result, copy: os.stat_result) -> None:
        """Register a file that takes the place of another file, and keeps its inode number."""
        self._facts[copy.st_dev, copy.st_ino] = self.of((original.st_dev, original.st_ino))


class FileView:
    """The paths and files of one machine.

    `mounts` maps the paths that programs see to real paths. Paths that start with one of `unmounted` are exempt.
    """

    def __init__(
        self, inodes: InodeTable, overlay: FileOverlay, mounts: Mapping[str, Path], unmounted: Collection[Path]
    ) -> None:
        self.inodes = inodes
        self.overlay = overlay
        self.unix_names: dict[bytes, bytes] = {}
        """The names that programs gave to their Unix sockets, by the names that the kernel knows."""
        self.unix_files: set[FileIdentity] = set()
        """The socket files that programs of this machine have created. No other Unix socket can be reached."""
        self.listings: dict[int, list[tuple[bytes, int]]] = {}
        """The names and types that are left to read of each long directory listing, by the number of the listing."""
        self.listing_count = 0
        self._mounts = [(os.fsencode(seen), os.fsencode(real)) for seen, real in mounts.items()]
        self._mounted = tuple(seen for seen, _ in self._mounts)
        self._unmounted = (inodes.run_directory, *(os.fsencode(path) + b"/" for path in unmounted))
        self._crossing = (*(seen[1:] for seen in self._mounted), *(os.fsencode(path.name) for path in unmounted))

    def may_cross_mount(self, relative_path: bytes) -> bool:
        return relative_path.startswith(self._crossing)

    def is_exempt(self, path: bytes) -> bool:
        return (path + b"/").startswith(self._unmounted)

    def real_path(self, path: bytes) -> bytes:
        if path.startswith(self._mounted) and not self.is_exempt(path):
            for seen, real in self._mounts:
                if (moved := replace_prefix(path, seen, real)) is not None:
                    path = moved
                    break
        self.inodes.used_paths.add(path)
        return path

    def visible_path(self, path: bytes) -> bytes:
        path = self.overlay.original_path(path)
        for seen, real in self._mounts:
            if (moved := replace_prefix(path, real, seen)) is not None:
                return moved
        return path


def replace_prefix(path: bytes, old: bytes, new: bytes) -> bytes | None:
    """Return a path with the directory `old` replaced by `new`, or None if the path is not in that directory."""
    return new + path[len(old) :] if path == old or path.startswith(old + b"/") else None
