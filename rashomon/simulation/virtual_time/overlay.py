"""Keeps the changes that servers make outside the run's directory away from the real files.

Before a path is first changed, it is taken over: its file, if there is any, is copied to the same path below a directory of the
run. From then on, that path and everything below it are looked up there, so a removed file needs no marker. All machines share
the overlay, as real replicas share the file system. A mount would need namespaces, which virtual time does without.

This is no sandbox: it protects against a careless description, and not against a program that wants to escape.
"""

from __future__ import annotations

import errno
import os
import re
import shutil
import stat
from collections.abc import Callable, Iterator
from enum import Enum, auto
from pathlib import Path

_MAX_LINKS = 40
_OF_PROCESS = re.compile(rb"/proc/\d+/")


class PathChange(Enum):
    """What a system call does to a path."""

    CREATE = auto()
    """Creates a name that must not exist."""
    WRITE = auto()
    """Changes the content of a file, which may have to be created."""
    ATTRIBUTES = auto()
    REMOVE = auto()
    RENAME = auto()
    """Moves a file away, or replaces it."""


class FileOverlay:
    """The changed paths of one run. `on_copy` receives the status of each copied file, and that of its copy."""

    def __init__(self, run_directory: Path, on_copy: Callable[[os.stat_result, os.stat_result], None]) -> None:
        self._run_directory = bytes(run_directory) + b"/"
        self._root = self._run_directory + b".overlay"
        self._on_copy = on_copy
        self._taken: set[bytes] = set()
        self._real_links: dict[bytes, bytes] = {}
        """The target of each real path that was looked up, which is empty unless the path is a symbolic link."""

    @property
    def is_empty(self) -> bool:
        return not self._taken

    def is_real(self, location: bytes) -> bool:
        """Say whether a change at a resolved path would outlive the run."""
        is_private = (location + b"/").startswith(self._run_directory) or _OF_PROCESS.match(location)
        return location.startswith(b"/") and not is_private

    def original_path(self, location: bytes) -> bytes:
        """Return the path for which a file of the overlay stands. Any other path is returned as it is."""
        return location[len(self._root) :] if location.startswith(self._root + b"/") else location

    def locate(self, path: bytes, tid: int, follows_link: bool, change: PathChange | None) -> bytes | None:
        """Return where the file at an absolute path is for the thread `tid`, or None if the kernel finds it by itself.

        Raises `OSError` if the user could not make the change to the real file.
        """
        ending = b"/" if path.endswith((b"/", b"/.")) else b""
        location, is_redirected = self._resolve(path, tid, follows_link or bool(ending))
        if change is not None and self.is_real(location):
            return self._prepare(location, change) + ending
        return location + ending if is_redirected else None

    def _resolve(self, path: bytes, tid: int, follows_link: bool) -> tuple[bytes, bool]:
        """Return the location of a path, and whether the way there led through the overlay; see path_resolution(7)."""
        names = path.split(b"/")[::-1]
        links = 0
        is_redirected = False
        way = [b""]
        while names:
            if (name := names.pop()) == b".." and len(way) > 1:
                way.pop()
            if name in (b"", b".", b".."):
                continue
            if (location := way[-1] + b"/" + name) in (b"/proc/self", b"/proc/thread-self"):
                location = b"/proc/%d" % tid
            elif location in self._taken:
                location = self._root + location
                is_redirected = True
            target = self._link_target(location) if names or follows_link else b""
            # Only the kernel can follow a link in /proc to a deleted file. A deleted directory still has its parent.
            if not target or (target.endswith(b" (deleted)") and _OF_PROCESS.match(location) and b".." not in names):
                way.append(location)
                continue
            if (links := links + 1) > _MAX_LINKS:
                raise _error(errno.ELOOP)
            if target.startswith(b"/"):
                way = [b""]
            names += self.original_path(target).split(b"/")[::-1]
        return way[-1] or b"/", is_redirected

    def _link_target(self, location: bytes) -> bytes:
        if (target := self._real_links.get(location)) is not None:
            return target
        try:
            target = os.readlink(location)  # noqa: PTH115 (a `Path` is several times slower)
        except OSError:
            target = b""
        if self.is_real(location):
            self._real_links[location] = target
        return target

    def _prepare(self, path: bytes, change: PathChange) -> bytes:
        """Take over a real path if the change needs that, and return the location at which to make the change."""
        real, copy = Path(os.fsdecode(path)), Path(os.fsdecode(self._root + path))
        mode = real.lstat().st_mode if os.path.lexists(path) else 0
        is_file = stat.S_ISREG(mode) or stat.S_ISLNK(mode)
        if mode and change is PathChange.CREATE:
            return path  # the call fails
        if not mode and (change in (PathChange.ATTRIBUTES, PathChange.REMOVE) or not real.parent.is_dir()):
            raise _error(errno.ENOENT)
        if mode and change is PathChange.WRITE and not (is_file or stat.S_ISBLK(mode)):
            return path  # such as /dev/null
        _check_permission(real, bool(mode), change)
        if mode and not is_file:
            if change is PathChange.ATTRIBUTES:
                return self._stand_in()
            if change is PathChange.RENAME:
                raise _error(errno.EXDEV)  # as in overlayfs; `mv` then copies
            if not stat.S_ISDIR(mode):
                raise _error(errno.EROFS)
            if list(self.entries(path, path)):
                return self._run_directory  # is not empty either, so the call fails in the same way
        (copy if stat.S_ISDIR(mode) else copy.parent).mkdir(parents=True, exist_ok=True)
        if is_file:
            shutil.copy2(real, copy, follow_symlinks=False)
            self._on_copy(real.lstat(), copy.lstat())
        self._taken.add(path)
        return bytes(copy)

    def _stand_in(self) -> bytes:
        """Return a directory that absorbs the changes to the attributes of real directories and devices."""
        directory = Path(os.fsdecode(self._root + b"-attributes"))
        directory.mkdir(exist_ok=True)
        return bytes(directory)

    def entries(self, directory: bytes, opened: bytes) -> Iterator[os.DirEntry[bytes]]:
        """Yield the entries of a directory with the run's changes. `opened` is the path through which to read it."""
        prefix = directory.rstrip(b"/") + b"/"
        with os.scandir(opened) as listing:
            yield from (entry for entry in listing if prefix + entry.name not in self._taken)
        if self._taken and os.access(self._root + prefix, os.F_OK):
            with os.scandir(self._root + prefix) as listing:
                yield from (entry for entry in listing if prefix + entry.name in self._taken)


def _check_permission(path: Path, exists: bool, change: PathChange) -> None:
    if change is PathChange.ATTRIBUTES:
        if path.lstat().st_uid != os.geteuid() and not os.access(path, os.W_OK):
            raise _error(errno.EPERM)
    elif not os.access(path if exists and change is PathChange.WRITE else path.parent, os.W_OK):
        raise _error(errno.EACCES)


def _error(number: int) -> OSError:
    return OSError(number, os.strerror(number))
