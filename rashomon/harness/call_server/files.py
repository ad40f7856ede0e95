"""Finds out which of a replica's files a system call is about to change."""

from __future__ import annotations

import errno
import os
import re
import stat
from collections.abc import Collection, Iterator, Mapping, Sequence
from contextlib import closing, suppress
from dataclasses import dataclass, field
from itertools import islice
from pathlib import Path
from typing import NamedTuple

from rashomon.harness.call_server.notifications import SuspendedCall
from rashomon.harness.linux import int32
from rashomon.harness.linux.native import Syscall
from rashomon.harness.linux.seccomp import ArgumentTest
from rashomon.harness.linux.tracing import BadAddress, TraceeMemory
from rashomon.harness.logged_files import DELETED

COPIES = (Syscall.SPLICE, Syscall.COPY_FILE_RANGE)
"""The calls that write to the descriptor in their third argument."""
WRITES = (Syscall.WRITE, Syscall.WRITEV, Syscall.PWRITE64, Syscall.PWRITEV, Syscall.PWRITEV2, Syscall.SENDFILE)
SYNCS = (Syscall.FSYNC, Syscall.FDATASYNC, Syscall.SYNCFS, Syscall.MSYNC)

PUNCH_HOLE = 2
"""The flag of `fallocate` with which it discards data."""

_AT_FDCWD = -100
_MAX_SYMBOLIC_LINKS = 40
_MAX_BUFFERS = 1024
_RWF_DSYNC_OR_SYNC, _RWF_APPEND, _RWF_NOAPPEND = 0x6, 0x10, 0x20
_NO_OFFSET = 2**64 - 1
_IOCB = "12xIH2xI"  # struct iocb of <linux/aio_abi.h>: aio_rw_flags, aio_lio_opcode, aio_fildes
_CALL_BY_OPCODE = {1: Syscall.PWRITEV2, 2: Syscall.FSYNC, 3: Syscall.FDATASYNC, 8: Syscall.PWRITEV2}
"""The ordinary calls that correspond to IOCB_CMD_PWRITE, IOCB_CMD_FSYNC, IOCB_CMD_FDSYNC and IOCB_CMD_PWRITEV."""


class _PathCall(NamedTuple):
    verb: str
    positions: Sequence[int]
    """The arguments that are the changed paths."""
    has_directories: bool = False
    """Whether each path follows the descriptor of the directory that it is relative to."""
    follows_link: bool = False
    """Whether the call changes the target of a symbolic link, and not the link."""


PATH_CALLS: dict[int, _PathCall] = {
    Syscall.OPEN: _PathCall("open", [0]),
    Syscall.CREAT: _PathCall("open", [0]),
    Syscall.OPENAT: _PathCall("open", [1], True),
    Syscall.OPENAT2: _PathCall("open", [1], True),
    Syscall.MKDIR: _PathCall("create", [0]),
    Syscall.MKDIRAT: _PathCall("create", [1], True),
    Syscall.MKNOD: _PathCall("create", [0]),
    Syscall.MKNODAT: _PathCall("create", [1], True),
    Syscall.LINK: _PathCall("create", [1]),
    Syscall.LINKAT: _PathCall("create", [3], True),
    Syscall.SYMLINK: _PathCall("create", [1]),
    Syscall.SYMLINKAT: _PathCall("create", [2], True),
    Syscall.RENAME: _PathCall("rename", [0, 1]),
    Syscall.RENAMEAT: _PathCall("rename", [1, 3], True),
    Syscall.RENAMEAT2: _PathCall("rename", [1, 3], True),
    Syscall.TRUNCATE: _PathCall("truncate", [0], follows_link=True),
    Syscall.UNLINK: _PathCall("delete", [0]),
    Syscall.UNLINKAT: _PathCall("delete", [1], True),
    Syscall.RMDIR: _PathCall("delete", [0]),
    **dict.fromkeys((Syscall.SETXATTR, Syscall.REMOVEXATTR), _PathCall("write", [0], follows_link=True)),
    **dict.fromkeys((Syscall.LSETXATTR, Syscall.LREMOVEXATTR), _PathCall("write", [0])),
    **dict.fromkeys((Syscall.SETXATTRAT, Syscall.REMOVEXATTRAT), _PathCall("write", [1], True, follows_link=True)),
}
_VERB_BY_DESCRIPTOR_CALL: dict[int, str] = {
    **dict.fromkeys((*WRITES, *COPIES, Syscall.FALLOCATE, Syscall.FSETXATTR, Syscall.FREMOVEXATTR), "write"),
    **dict.fromkeys((*SYNCS, Syscall.SYNC_FILE_RANGE), "sync"),
    Syscall.FTRUNCATE: "truncate",
}

TESTS_BY_CALL: dict[int, Sequence[ArgumentTest]] = {
    **dict.fromkeys((*PATH_CALLS, Syscall.FTRUNCATE, Syscall.FALLOCATE, Syscall.SYNC_FILE_RANGE), ()),
    **dict.fromkeys((Syscall.FSETXATTR, Syscall.FREMOVEXATTR), ()),
    Syscall.OPEN: [ArgumentTest(1, 0, os.O_CREAT | os.O_TRUNC, is_equal=False)],
    Syscall.OPENAT: [ArgumentTest(2, 0, os.O_CREAT | os.O_TRUNC, is_equal=False)],
}
"""The calls that crash points need in addition to those of disk faults."""


class FileCall(NamedTuple):
    """A change of a file. `verb` is one of `crash_points.CALLS`, and only a rename has two names."""

    verb: str
    names: Sequence[str]
    may_create: bool = False
    """Whether the call would create the file if it did not exist."""

    def __str__(self) -> str:
        return f"{self.verb} {' to '.join(self.names)}"


class WriteCall(NamedTuple):
    offset: int | None
    """None for an append."""
    length: int
    is_positioned: bool
    """Whether the call states its offset, so that no other thread can change it."""
    is_direct: bool


@dataclass
class FileLocation:
    """Where the files of a replica are."""

    directory: str = ""
    spared: Collection[str] = ()
    """The entries of `directory` that belong to the harness."""
    mounts: Mapping[str, bool] = field(default_factory=dict)
    """For a container or a start line: its mount points, and whether the faults apply to each of them. Names are then
    absolute, except within `directory`.
    """
    alias: str = "/mnt"
    """Where `inside.py` mounts `directory` for another user."""
    max_searched_files: int = 10_000
    _other_path_by_file: dict[tuple[str, int], str | None] = field(default_factory=dict)
    """The results of `_other_path`, by the removed path and the inode."""

    def change_of(self, call: SuspendedCall) -> FileCall | None:
        """Return what a call does to the replica's files, or None if it leaves them unchanged."""
        if call.number == Syscall.IO_SUBMIT:
            call = as_ordinary_call(call)
        if verb := _VERB_BY_DESCRIPTOR_CALL.get(call.number):
            name = self.file_of(call)
            return FileCall("truncate" if punches_hole(call) else verb, [name]) if name else None
        if call.number in PATH_CALLS:
            with suppress(OSError, BadAddress):
                return self._change_by_path(call)
        return None

    def file_of(self, call: SuspendedCall) -> str | None:
        """Return the name of the replica's file that a write or a sync refers to, or None for any other file."""
        try:
            if call.number != Syscall.MSYNC:
                return self.name_of_link(call.tid, link_of(call))
            return next(
                filter(None, (self._name_of_mapped(call.tid, path) for path, _, _ in mapped_ranges(call))), None
            )
        except OSError:  # the descriptor is invalid, or the thread has ended
            return None

    def _change_by_path(self, call: SuspendedCall) -> FileCall | None:
        verb = PATH_CALLS[call.number].verb
        paths, flags = paths_of(call)
        exists = os.path.lexists(paths[0])
        if verb == "open":
            if not flags & (os.O_TRUNC if exists else os.O_CREAT):
                return None
            verb = "truncate" if exists and not flags & os.O_EXCL else "create"
        if exists == (verb == "create"):  # the call will fail
            return None
        names = [self.locate_entry(call.tid, path)[0] for path in paths]
        may_create = bool(flags & os.O_CREAT)
        return FileCall(verb, [name or "elsewhere" for name in names], may_create) if any(names) else None

    def locate_entry(self, tid: int, path: Path) -> tuple[str | None, Path]:
        """Return the name of a directory entry that may not exist yet, and its path as the replica sees it."""
        parent = os.open(path.parent, os.O_PATH)
        try:
            directory = self.name_of_link(tid, link := f"/proc/self/fd/{parent}")
            shown = Path(os.readlink(link), path.name)
        finally:
            os.close(parent)
        name = directory and str(Path(directory, path.name))
        return None if name in self.spared else name, shown

    def name_of_link(self, tid: int, link: str) -> str | None:
        """Return the name of the replica's file to which a link in /proc leads, or None for any other file."""
        shown = os.readlink(link)
        if not shown.startswith("/"):
            return None
        status = os.stat(link)
        return self._name_of(tid, self.remaining_path(tid, shown, status), status)

    def remaining_path(self, tid: int, shown: str, status: os.stat_result) -> str:
        """Return the path that /proc has `shown` for a file, or another path of the file if that path has been removed."""
        if shown.endswith(DELETED) and status.st_nlink:
            return self._other_path(tid, shown, status) or shown
        return shown

    def _name_of_mapped(self, tid: int, shown: str) -> str | None:
        return self._name_of(tid, shown, None if shown.endswith(DELETED) else os.stat(_in_root(tid, shown)))

    def _name_of(self, tid: int, shown: str, status: os.stat_result | None) -> str | None:
        """Return the name of a file or directory. `shown` is its path as the replica sees it."""
        if status and not (stat.S_ISREG(status.st_mode) or stat.S_ISDIR(status.st_mode)):
            return None
        is_deleted = shown.endswith(DELETED)
        if is_deleted and os.path.dirname(shown) == "/":  # shared memory, such as `/memfd:name`
            return None
        if self.mounts:
            point = max((point for point in self.mounts if _is_within(shown, point)), key=len, default="")
            if not self.mounts.get(point):
                return None
            is_relative = self.directory and _is_within(shown, self.directory)
            return _relative_path(shown, self.directory) if is_relative else shown
        for root in (self.directory, self.alias):
            if _is_within(shown, root):
                name = _relative_path(shown, root)
                if status and not is_deleted:
                    is_same = _is_same_file(f"{self.directory}/{name}", status)
                else:
                    is_same = os.path.samefile(_in_root(tid, root), self.directory)
                return name if is_same and name.partition("/")[0] not in self.spared else None
        return None

    def _other_path(self, tid: int, shown: str, status: os.stat_result) -> str | None:
        """Return a remaining path of a file whose path `shown` has been removed, as after `link` and `unlink`."""
        key = shown, status.st_ino
        if key in self._other_path_by_file:
            known = self._other_path_by_file[key]
            if known is None or _is_same_file(_in_root(tid, known), status):
                return known
        if len(self._other_path_by_file) >= self.max_searched_files:
            self._other_path_by_file.clear()
        paths = islice(self._paths_near(tid, shown), self.max_searched_files)
        found = next((path for path in paths if _is_same_file(_in_root(tid, path), status)), None)
        self._other_path_by_file[key] = found
        return found

    def _paths_near(self, tid: int, shown: str) -> Iterator[str]:
        """Yield the paths of the replica's files, beginning with those next to `shown`."""
        directories = [os.path.dirname(shown), self.directory]
        directories += [point for point, is_watched in self.mounts.items() if is_watched]
        for top in directories:
            if top.strip("/"):  # the root is too large to search
                for parent, _, names in os.walk(_in_root(tid, top)):
                    yield from (f"{parent.removeprefix(_in_root(tid, ''))}/{name}" for name in names)


def as_ordinary_call(call: SuspendedCall) -> SuspendedCall:
    """Describe an `io_submit` as the write or sync that its first request amounts to. Any other is returned unchanged.

    Later requests are not examined, because a program attributes an error of `io_submit` to the first request.
    """
    with suppress(OSError, BadAddress), closing(TraceeMemory(call.tid)) as memory:
        if call.arguments[1] > 0:
            flags, opcode, descriptor = memory.unpack(_IOCB, memory.unpack("Q", call.arguments[2])[0])
            if opcode in _CALL_BY_OPCODE:
                return call._replace(number=_CALL_BY_OPCODE[opcode], arguments=[descriptor, 0, 0, 0, 0, flags])
    return call


def writes_to_path(call: SuspendedCall) -> bool:
    """Return whether one of the `WRITES` goes to anything with a path, unlike a socket or a pipe."""
    try:
        return os.readlink(b"/proc/%d/fd/%d" % (call.tid, int32(call.arguments[0]))).startswith(b"/")
    except OSError:  # the descriptor is invalid, or the thread has ended
        return False


def descriptor_of(call: SuspendedCall) -> int:
    return int32(call.arguments[2 if call.number in COPIES else 4 if call.number == Syscall.MMAP else 0])


def link_of(call: SuspendedCall) -> str:
    return f"/proc/{call.tid}/fd/{descriptor_of(call)}"


def state_of_descriptor(call: SuspendedCall) -> tuple[int, int]:
    """Return the offset and the flags of the open file that a call uses."""
    with open(f"/proc/{call.tid}/fdinfo/{descriptor_of(call)}", "rb", buffering=0) as file:
        _, offset, _, flags = file.read(128).split()[:4]
    return int(offset), int(flags, 8)


def is_synchronous(call: SuspendedCall, flags: int) -> bool:
    """Return whether a write through a descriptor with these flags waits for the disk."""
    return bool(flags & os.O_DSYNC or _options_of(call) & _RWF_DSYNC_OR_SYNC)


def describe_write(call: SuspendedCall, offset: int, flags: int) -> WriteCall:
    """Describe one of the `WRITES` or `COPIES`, given the state of its descriptor."""
    number = call.number
    arguments = call.arguments
    options = _options_of(call)
    length = arguments[4 if number in COPIES else 3 if number == Syscall.SENDFILE else 2]
    position = _NO_OFFSET
    if number in (Syscall.WRITEV, Syscall.PWRITEV, Syscall.PWRITEV2):
        length = sum(_read_words(call, arguments[1], 2 * min(length, _MAX_BUFFERS))[1::2])
    if number in (Syscall.PWRITE64, Syscall.PWRITEV, Syscall.PWRITEV2):
        position = arguments[3]
    elif number in COPIES and arguments[3]:
        (position,) = _read_words(call, arguments[3], 1)
    is_direct = bool(flags & os.O_DIRECT)
    if options & _RWF_APPEND or (flags & os.O_APPEND and not options & _RWF_NOAPPEND):
        return WriteCall(None, length, False, is_direct)
    return WriteCall(offset if position == _NO_OFFSET else position, length, position != _NO_OFFSET, is_direct)


def _options_of(call: SuspendedCall) -> int:
    return call.arguments[5] if call.number == Syscall.PWRITEV2 else 0


def _read_words(call: SuspendedCall, address: int, count: int) -> tuple[int, ...]:
    with closing(TraceeMemory(call.tid)) as memory:
        return memory.unpack(f"{count}Q", address)


def punches_hole(call: SuspendedCall) -> bool:
    return call.number == Syscall.FALLOCATE and bool(call.arguments[1] & PUNCH_HOLE)


def _in_root(tid: int, path: str) -> str:
    return f"/proc/{tid}/root{path}"


def _is_same_file(path: str, status: os.stat_result) -> bool:
    try:
        return os.path.samestat(status, os.lstat(path))
    except OSError:
        return False


def _is_within(path: str, directory: str) -> bool:
    return f"{path}/".startswith(f"{directory.rstrip('/')}/")


def _relative_path(path: str, directory: str) -> str:
    """Like the slower `os.path.relpath`, for a normalized path within the directory."""
    return path.removeprefix(directory.rstrip("/")).lstrip("/") or "."


def paths_of(call: SuspendedCall) -> tuple[list[Path], int]:
    """Return the paths that a call changes, and its flags if it opens a file."""
    verb, positions, has_directories, follows_link = PATH_CALLS[call.number]
    flags = 0
    if verb == "open":
        flags = _open_flags(call, positions[0] + 1)
        follows_link = not flags & (os.O_EXCL | os.O_NOFOLLOW)
    with closing(TraceeMemory(call.tid)) as memory:
        return [_path_argument(call, memory, position, has_directories, follows_link) for position in positions], flags


def _path_argument(
    call: SuspendedCall, memory: TraceeMemory, position: int, has_directory: bool, follows_link: bool
) -> Path:
    """Return a path by which this process reaches the file that an argument names."""
    path = os.fsdecode(memory.read_path(call.arguments[position]))
    descriptor = int32(call.arguments[position - 1]) if has_directory else _AT_FDCWD
    start = "cwd" if descriptor == _AT_FDCWD else f"fd/{descriptor}"
    return _resolve(call.tid, Path(f"/proc/{call.tid}/{start}"), Path(path), follows_link)


def _resolve(tid: int, start: Path, path: Path, follows_link: bool) -> Path:
    """Follow the symbolic links in a thread's path. The kernel would look up an absolute target in this process's root."""
    root = Path(_in_root(tid, ""))
    resolved = start
    remaining = list(path.parts)
    links = 0
    while remaining:
        name = remaining.pop(0)
        if name.startswith("/"):
            resolved = root
        elif name == "self" and resolved == root / "proc":
            resolved = root.parent
        elif (remaining or follows_link) and os.path.islink(resolved / name):
            links += 1
            if links > _MAX_SYMBOLIC_LINKS:
                raise OSError(errno.ELOOP, os.strerror(errno.ELOOP))
            remaining[:0] = (resolved / name).readlink().parts
        else:
            resolved /= name
    return resolved


def _open_flags(call: SuspendedCall, position: int) -> int:
    if call.number == Syscall.CREAT:
        return os.O_CREAT | os.O_TRUNC
    if call.number == Syscall.OPENAT2:
        return _read_words(call, call.arguments[position], 1)[0]  # the first field of struct open_how
    return call.arguments[position]


def mapped_ranges(call: SuspendedCall) -> Iterator[tuple[str, int, int]]:
    """Yield the path and the range of each file that has a shared mapping in the addresses of an `msync`."""
    address, length = call.arguments[:2]
    maps = Path(f"/proc/{call.tid}/maps").read_bytes()
    for *numbers, path in re.findall(rb"^(\w+)-(\w+) ...s (\w+) [^/\n]*(/.*)", maps, re.MULTILINE):
        start, end, offset = (int(number, 16) for number in numbers)
        first, last = max(start, address), min(end, address + length)
        if first < last:
            yield os.fsdecode(path), offset + first - start, offset + last - start
