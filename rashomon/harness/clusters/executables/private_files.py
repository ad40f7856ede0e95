"""Gives programs a private view of the file system, in which no real file can change.

Everything is first made read-only. Each directory tree then gets an overlay mount, whose upper directory has the same path
below the directory `changes`. A program that writes `/home/ann/store/data/1` thus writes `CHANGES/home/ann/store/data/1`.

Without root, the kernel rejects an overlay on a tree that contains other mounts. Such a tree stays read-only, unless it leads
to a directory in `needed`. It is then replaced by an overlay on a directory of empty stubs, and each entry is mounted on its
stub. `/` cannot be replaced, so it stays read-only, and only its entries get overlays.

Only in the overlays of root can a directory of the lower layer be renamed. For any other user, that fails with EXDEV.

`inside.py` imports this file, so it uses only the standard library. As a program, it takes a view and a command, and runs
the command in that view, with the machine's network. The view is a JSON object with these keys:

    changes     the directory that receives the changes
    cluster     the directory of the cluster, which stays writable. It contains `changes` and `work`
    work        a new directory for the kernel's work files, and for the scratch files of these programs
    project     the directory of the description, which must get an overlay
    needed      the other directories to which programs usually write
    data        the paths that are hidden at first, and at which programs keep their data
    caches      the directories of compilers and runtimes. Their changes are kept next to `changes`, because they are no data

These keys are optional:

    hides_sockets   whether other trees that contain mounts get overlays too, because a read-only socket still works
    in_memory       whether new changes stay in memory. The cluster's directory can then be on any file system
"""

from __future__ import annotations

import ctypes
import json
import os
import re
import shutil
import stat
import struct
import sys
from collections.abc import Iterator, Mapping
from contextlib import ExitStack, contextmanager, suppress
from itertools import count
from pathlib import Path
from typing import Any

KERNEL_DIRECTORIES = ("/proc", "/sys", "/dev")
"""The directories that have no files of programs, apart from `/dev/shm`."""
SCRATCH = "scratch"
"""The subdirectory of `work` that is in memory, and disappears when the programs end."""
COVERED = "covered"
"""The file in `work` that lists the real directories that have a separate overlay, separated by null bytes."""
_ROOT = Path("/")
_CLONE_NEWNS, _CLONE_NEWUSER = 0x00020000, 0x10000000
_MS_REMOUNT, _MS_BIND, _MS_REC, _MS_PRIVATE = 0x20, 0x1000, 0x4000, 0x40000
_MOUNT_SETATTR, _AT_FDCWD, _AT_RECURSIVE, _MOUNT_ATTR_RDONLY = 442, -100, 0x8000, 1
_OPTIONS = "index=off,xino=off,metacopy=off,volatile"
"""A volatile overlay completes syncs at once. Any other overlay would sync the whole disk whenever its replica is killed."""
_MAX_OPTIONAL_ENTRIES = 200
"""Each entry takes a mount, so a larger directory that contains mounts is only replaced if it is needed."""
_REQUIREMENT = "private files need Linux 5.13 or later, and TMPDIR on a local file system that is not itself an overlay"

_libc = ctypes.CDLL(None, use_errno=True)


def mount_view(view: Mapping[str, Any]) -> None:
    """Replace the mounts of the current mount namespace, which must be private. Raises `OSError`."""
    cluster = Path(view["cluster"])
    overlays = _Overlays(view)
    _mount(cluster, cluster, None, _MS_BIND)
    _set_read_only(_ROOT, True)
    _set_read_only(cluster, False)
    with suppress(OSError):  # a container may have locked parts of it
        _set_read_only(Path("/proc"), False)
    os.chdir(cluster)  # an overlay is about to hide it
    if view.get("in_memory"):
        overlays.move_changes_to_memory()
    overlays.mount_all()
    if view.get("hides_sockets"):
        _mask_sockets(_ROOT)
        _mask_sockets(Path("/dev"))
    _mount(Path(), cluster, None, _MS_BIND)
    mount_scratch(view)


def mount_scratch(view: Mapping[str, Any]) -> None:
    """Mount only the directory `SCRATCH`, for programs that share all other mounts with earlier programs."""
    scratch = Path(view["work"], SCRATCH)
    scratch.mkdir()
    _mount(Path("tmpfs"), scratch, b"tmpfs", 0)


def refresh(directory: Path) -> None:
    """Let a view show the real files that are new in a directory, such as a new build. An overlay caches each lookup."""
    with suppress(OSError):
        point = next(filter(os.path.ismount, [directory, *directory.parents]))
        if not os.statvfs(point).f_flag & os.ST_RDONLY:  # the real file systems are read-only here
            _mount(point, point, None, _MS_REMOUNT)


def can_rename_directories(work: Path) -> bool:
    """Return whether overlays can record the rename of a real directory. `work` is an empty directory next to their changes."""
    try:
        os.setxattr(work, "trusted.rashomon", b"")
    except OSError:
        return False
    return True


def copy_permissions(real: Path, copy: Path) -> None:
    """Give a directory the owner and the mode of a real directory, as far as this user can."""
    status = real.stat()
    with suppress(OSError):
        os.chown(copy, status.st_uid, status.st_gid)
    copy.chmod(stat.S_IMODE(status.st_mode) | stat.S_IRWXU)


class _Overlays:
    """Mounts the overlays of a view. The current directory must be that of the cluster."""

    def __init__(self, view: Mapping[str, Any]) -> None:
        self._changes = Path(view["changes"]).relative_to(view["cluster"])
        self._work = Path(view["work"]).relative_to(view["cluster"])
        self._project = Path(view["project"])
        self._needed = [self._project, *map(Path, view["needed"])]
        self._data = list(map(Path, view["data"]))
        self._caches = [cache for cache in map(Path, view["caches"]) if not self._project.is_relative_to(cache)]
        self._above_mounts = {parent for point in _mount_points() for parent in point.parents}
        self._numbers = count()
        self._covered: list[Path] = []
        self._options = f"{'redirect_dir=on' if can_rename_directories(Path(view['work'])) else 'userxattr'},{_OPTIONS}"
        self._hides_sockets = bool(view.get("hides_sockets"))

    def move_changes_to_memory(self) -> None:
        _mount(Path("tmpfs"), self._work, b"tmpfs", 0)
        copy = shutil.copytree(self._changes, self._work / "changes", symlinks=True)
        for directory in filter(Path.is_dir, self._changes.rglob("*")):
            copy_permissions(directory, copy / directory.relative_to(self._changes))
        self._changes = copy

    def mount_all(self) -> None:
        memory = Path("/dev/shm").resolve()
        with ExitStack() as stack:
            real_caches = [stack.enter_context(_opened(cache)) for cache in self._caches]
            self._cover_entries(_ROOT, stack.enter_context(_opened(_ROOT)))
            with suppress(OSError):
                self._overlay(memory, memory, self._upper_of(memory))
            for cache, real in zip(self._caches, real_caches, strict=False):
                with suppress(OSError):
                    self._overlay(cache, real, Path(f"{self._changes}.cache", cache.relative_to(_ROOT)))
        (self._work / COVERED).write_bytes(b"\0".join(map(bytes, self._covered)))

    def _cover_entries(self, directory: Path, real: Path) -> None:
        """Cover the entries of a directory that contains mounts. `real` leads to that directory, even when it is covered."""
        names = [entry.name for entry in real.iterdir() if directory / entry.name not in self._data]
        if directory != _ROOT:
            stubs = self._new_work_directory()
            copy_permissions(real, stubs)
            for name in names:
                with suppress(OSError):  # the entry has disappeared
                    _create_stub(real / name, stubs / name)
            self._overlay(directory, stubs, self._upper_of(directory))
        for name in names:
            path = directory / name
            try:
                if str(path) not in KERNEL_DIRECTORIES:
                    self._cover(path, real / name)
            except OSError as error:
                if self._project.is_relative_to(path):
                    raise OSError(error.errno, f"{error.strerror}; {_REQUIREMENT}") from error
                with suppress(OSError):  # its file system does not support overlays
                    _mount(real / name, path, None, _MS_BIND | _MS_REC)

    def _cover(self, path: Path, real: Path) -> None:
        """Give an entry its overlay, or show it read-only. A socket such as Docker's is left out, as in any overlay."""
        mode = real.lstat().st_mode
        if stat.S_ISDIR(mode) and path not in self._above_mounts:
            self._overlay(path, real, self._upper_of(path))
        elif stat.S_ISDIR(mode) and self._is_replaced(path, real):
            with _opened(real) as opened:
                self._cover_entries(path, opened)
        elif stat.S_ISDIR(mode) or stat.S_ISREG(mode):
            _mount(real, path, None, _MS_BIND | _MS_REC)

    def _is_replaced(self, path: Path, real: Path) -> bool:
        """Return whether a directory that contains mounts is replaced by stubs."""
        if any(needed.is_relative_to(path) for needed in self._needed):
            return True
        return self._hides_sockets and len(list(real.iterdir())) <= _MAX_OPTIONAL_ENTRIES

    def _overlay(self, path: Path, lower: Path, upper: Path) -> None:
        self._covered.append(path)
        if not upper.exists():
            upper.mkdir(parents=True)
            copy_permissions(lower, upper)  # by now, `path` may show the new directory
        with _opened(lower) as lowerdir, _opened(upper) as upperdir, _opened(self._new_work_directory()) as workdir:
            layers = f"lowerdir={lowerdir},upperdir={upperdir},workdir={workdir}"
            _mount(Path("overlay"), path, b"overlay", 0, f"{layers},{self._options}".encode())

    def _upper_of(self, path: Path) -> Path:
        return self._changes / path.relative_to(_ROOT)

    def _new_work_directory(self) -> Path:
        directory = self._work / str(next(self._numbers))
        directory.mkdir()
        return directory


@contextmanager
def _opened(directory: Path) -> Iterator[Path]:
    """Yield a path without special characters, which still leads to the directory when a mount covers it."""
    descriptor = os.open(directory, os.O_PATH)
    try:
        yield Path(f"/proc/self/fd/{descriptor}")
    finally:
        os.close(descriptor)


def _mask_sockets(directory: Path) -> None:
    """Hide the sockets in a directory that cannot have an overlay."""
    for entry in directory.iterdir():
        with suppress(FileNotFoundError):
            if stat.S_ISSOCK(entry.lstat().st_mode):
                _mount(Path(os.devnull), entry, None, _MS_BIND)


def _create_stub(real: Path, stub: Path) -> None:
    if real.is_symlink():
        stub.symlink_to(real.readlink())
    elif real.is_dir():
        stub.mkdir(stat.S_IMODE(real.stat().st_mode) | stat.S_IRWXU)
    elif real.is_file():
        stub.touch()


def _mount_points() -> list[Path]:
    escaped = [line.split(b" ")[4] for line in Path("/proc/self/mountinfo").read_bytes().splitlines()]
    points = [re.sub(rb"\\([0-7]{3})", lambda match: bytes([int(match[1], 8)]), point) for point in escaped]
    return [Path(os.fsdecode(point)) for point in points]


def _mount(source: Path, target: Path, kind: bytes | None, flags: int, options: bytes | None = None) -> None:
    if _libc.mount(bytes(source), bytes(target), kind, flags, options):
        code = ctypes.get_errno()
        raise OSError(code, f"cannot mount {source} on {target}: {os.strerror(code)}")


def _set_read_only(path: Path, is_read_only: bool) -> None:
    """Change a mount and all mounts below it; see mount_setattr(2)."""
    to_set, to_clear = (_MOUNT_ATTR_RDONLY, 0) if is_read_only else (0, _MOUNT_ATTR_RDONLY)
    attributes = struct.pack("4Q", to_set, to_clear, 0, 0)
    if _libc.syscall(_MOUNT_SETATTR, _AT_FDCWD, bytes(path), _AT_RECURSIVE, attributes, ctypes.c_size_t(32)):
        code = ctypes.get_errno()
        raise OSError(code, f"cannot change the mount of {path}: {os.strerror(code)}; {_REQUIREMENT}")


def _enter_own_mounts() -> None:
    """Enter a new mount namespace. An unprivileged user needs a user namespace for that, and keeps the same ID in it."""
    user = os.geteuid()
    group = os.getegid()
    if _libc.unshare(_CLONE_NEWNS | (_CLONE_NEWUSER if user else 0)):
        code = ctypes.get_errno()
        raise OSError(code, f"cannot create a mount namespace: {os.strerror(code)}")
    if user:
        for name, text in (("setgroups", "deny"), ("uid_map", f"{user} {user} 1"), ("gid_map", f"{group} {group} 1")):
            Path("/proc/self", name).write_text(text, "ascii")
    _mount(Path("none"), _ROOT, None, _MS_REC | _MS_PRIVATE)


def main() -> None:
    view, *command = sys.argv[1:]
    directory = Path.cwd()
    _enter_own_mounts()
    mount_view(json.loads(view))
    os.chdir(directory)
    os.execvp(command[0], command)
