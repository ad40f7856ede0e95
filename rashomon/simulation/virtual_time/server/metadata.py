"""Handlers for repeatable metadata of files: inode numbers, times, owners, free space and the order of directories."""

from __future__ import annotations

import errno
import functools
import os
import stat
import struct
from pathlib import Path

from rashomon.harness.linux import (
    AT_EMPTY_PATH,
    AT_SYMLINK_FOLLOW,
    AT_SYMLINK_NOFOLLOW,
    O_CREAT,
    O_TRUNC,
    O_WRITING,
    SECOND,
    int32,
)
from rashomon.harness.linux.x86_64 import Syscall
from rashomon.simulation.virtual_time.calls import paths
from rashomon.simulation.virtual_time.calls.call import CallFailed, HandlerTable, SystemCall
from rashomon.simulation.virtual_time.clocks import EPOCH_NS
from rashomon.simulation.virtual_time.descriptors import DescriptorCopy, OpenFileKind, opened_by_tracer
from rashomon.simulation.virtual_time.file_view import GENERATED_INODE
from rashomon.simulation.virtual_time.host import HostDisk
from rashomon.simulation.virtual_time.server import proc_files

_STAT = struct.Struct("QQQIII4xQqqq6q24x")  # `struct stat` of <asm/stat.h>
_DIRENT = struct.Struct("QqHB")  # d_ino, d_off, d_reclen, d_type; see getdents(2)
_DT_DIR, _DT_REG, _DT_LNK, _DT_UNKNOWN = 4, 8, 10, 0
_END_OF_LISTING = 0x7FFFFFFF
_BLOCK_BYTES = 4096
_EXT4_MAGIC = 0xEF53
_FREE_BLOCKS = 1 << 24
_BEFORE_RUN_NS = EPOCH_NS - 86_400 * SECOND
_WITH_OPTIONAL_PATH = (Syscall.UTIMENSAT, Syscall.FUTIMESAT, Syscall.FCHMODAT2)
_O_TMPFILE = 0o20000000


@functools.cache
def _generated_devices() -> frozenset[int]:
    """Return the devices of the file systems whose inodes the kernel makes up on each access."""
    return frozenset(path.stat().st_dev for path in (Path("/proc"), Path("/sys")) if path.exists())


def disk_of(call: SystemCall, file: DescriptorCopy) -> HostDisk | None:
    disk = call.host.disk
    return disk if disk is not None and disk.holds(file.path) else None


def note_change(call: SystemCall, file: DescriptorCopy) -> None:
    """Set the time of a file that the call changes."""
    call.host.files.inodes.of(file.identity).changed_ns = call.program.clock.wall_ns
    if call.host.disk is not None:
        call.host.disk.count_change(file)


def _status_by_tracer(call: SystemCall) -> os.stat_result | None:
    """Execute the usual forms of newfstatat in the tracer, which saves a stop. Returns None for any other call."""
    _, path_address, _, flags, *_ = call.arguments
    if call.number != Syscall.NEWFSTATAT or not path_address or int32(flags) & ~(AT_EMPTY_PATH | AT_SYMLINK_NOFOLLOW):
        return None
    if not (path := call.memory.read_path(path_address)):
        file = call.descriptor(0)
        return os.fstat(file.descriptor) if file and flags & AT_EMPTY_PATH else None
    if not path.startswith(b"/") or path.startswith((b"/proc", b"/dev")):
        return None
    try:
        status = os.lstat(paths.located_path(call, path, 1))
    except OSError as error:
        raise CallFailed(error.errno or errno.EIO) from None
    return None if stat.S_ISLNK(status.st_mode) else status  # a link may lead to /proc/self


def _stat(call: SystemCall) -> int:
    address = call.arguments[2 if call.number == Syscall.NEWFSTATAT else 1]
    inodes = call.host.files.inodes
    if status := _status_by_tracer(call):
        device, inode, links, mode = status.st_dev, status.st_ino, status.st_nlink, status.st_mode
        special, size, changed_ns = status.st_rdev, status.st_size, status.st_mtime_ns
    elif (result := call.execute(*(() if call.number == Syscall.FSTAT else paths.translate_paths(call)))) < 0:
        return result
    else:
        device, inode, links, mode, _, _, special, size, *_, seconds, nanoseconds, _, _ = _STAT.unpack(
            call.memory.read(address, _STAT.size)
        )
        changed_ns = seconds * SECOND + nanoseconds
    number = GENERATED_INODE
    if device in _generated_devices():
        changed_ns = _BEFORE_RUN_NS
    else:
        facts = inodes.of((device, inode))
        number = facts.number
        # Python compares the time of a module with its cached bytecode, so the machine's older files keep their time.
        if facts.changed_ns is not None or changed_ns >= inodes.began_ns or not stat.S_ISREG(mode):
            changed_ns = facts.changed_ns or _BEFORE_RUN_NS
    if stat.S_ISDIR(mode):
        size = _BLOCK_BYTES
        links = 1
    owner = call.host.user_id
    times = divmod(changed_ns, SECOND) * 3
    sizes = size, _BLOCK_BYTES, (size + 511) // 512
    call.memory.write(address, _STAT.pack(1, number, links, mode, owner, owner, special, *sizes, *times))
    return 0


def _statfs(call: SystemCall) -> int:
    if (result := call.execute(*(paths.translate_paths(call) if call.number == Syscall.STATFS else ()))) == 0:
        fields = _EXT4_MAGIC, _BLOCK_BYTES, *[_FREE_BLOCKS] * 5, 0, 255, _BLOCK_BYTES, *[0] * 5
        call.memory.pack("15q", call.arguments[1], *fields)
    return result


def change_attributes(call: SystemCall) -> int | None:
    """Handle the calls that can change a file through a descriptor for reading. They have no effect on a real file."""
    if call.number in _WITH_OPTIONAL_PATH and call.arguments[1] and call.memory.read_path(call.arguments[1]):
        return paths.use_path(call)
    if call.number in _WITH_OPTIONAL_PATH and call.int_argument(0) == paths.AT_FDCWD:
        names_directory = call.number != Syscall.FUTIMESAT and call.arguments[3] & AT_EMPTY_PATH
        directory = os.path.realpath(paths.path_for_tracer(call, b""))
        return 0 if names_directory and call.host.files.overlay.is_real(directory) else None
    file = call.descriptor(0)
    is_real = file is not None and call.host.files.overlay.is_real(file.path) and os.fstat(file.descriptor).st_nlink
    return 0 if is_real else None


# ---- new files


def _open(call: SystemCall) -> int | None:
    index = paths.path_index(call)
    flags = O_CREAT | O_TRUNC if call.number == Syscall.CREAT else call.arguments[index + 1]
    path = call.memory.read_path(call.arguments[index])
    if not flags & (O_WRITING | O_CREAT | O_TRUNC):
        text = proc_files.generated_text(call, path)
        return paths.open_file(call) if text is None else paths.open_generated(call, text)
    arguments = paths.translate_paths(call)
    real_path = _path_for_tracer(call, arguments)
    is_new = bool(flags & _O_TMPFILE) or not os.access(real_path, os.F_OK)
    if flags & O_TRUNC and not is_new:
        with opened_by_tracer(real_path) as old:
            if old.kind is OpenFileKind.STORAGE and (disk := disk_of(call, old)):
                disk.before_change(old, needs_space=False)
    number = call.execute(*arguments)
    if number >= 0 and (file := call.process.descriptors.get(number)) and file.kind is OpenFileKind.STORAGE:
        if is_new:
            call.host.files.inodes.add(file.identity)
        if is_new or flags & O_TRUNC:
            note_change(call, file)
        if disk := disk_of(call, file):
            disk.record_open(file)
            if flags & O_TRUNC and not is_new:
                disk.record_size(file)
    return number


def _path_for_tracer(call: SystemCall, translated: list[int]) -> bytes:
    """Return a path by which the tracer reaches the file that the call's last path names."""
    index = paths.path_index(call)
    path = call.memory.read_path((translated or call.arguments)[index])
    return paths.path_for_tracer(call, path, index)


def _create(call: SystemCall) -> int:
    """Handle the calls that create a directory, a symbolic link or a special file."""
    arguments = paths.translate_paths(call)
    if (result := call.execute(*arguments)) == 0:
        status = os.lstat(_path_for_tracer(call, arguments))
        call.host.files.inodes.add((status.st_dev, status.st_ino)).changed_ns = call.program.clock.wall_ns
    return result


def _link(call: SystemCall) -> int | None:
    """Handle linkat. If a descriptor names a real file, link its copy, because the new name could be used for writing."""
    number, address, directory, new_address, flags, _ = call.arguments
    if flags & AT_EMPTY_PATH and not call.memory.read_path(address):
        source = call.store_path(b"/proc/self/fd/%d" % int32(number))
        call.arguments = number, source, directory, new_address, AT_SYMLINK_FOLLOW, 0
        return call.execute(*(paths.translate_paths(call) or call.arguments))
    return paths.use_path(call)


# ---- directories


def _list_directory(call: SystemCall) -> int | None:
    """Return the entries in the order of their names. The offset of the open directory identifies the rest of a listing."""
    _, address, size, *_ = call.arguments
    file = call.descriptor(0)
    files = call.host.files
    if file is None or not stat.S_ISDIR(os.fstat(file.descriptor).st_mode):
        return None
    try:
        offset = os.lseek(file.descriptor, 0, os.SEEK_CUR)
        entries = files.listings.pop(offset, []) if offset else _entries(call, file)
    except OSError as error:
        return -(error.errno or errno.EIO)
    records = bytearray()
    while entries:
        name, kind = entries[-1]
        length = (_DIRENT.size + len(name) + 8) & ~7
        if len(records) + length > size & 0xFFFFFFFF:
            break
        records += (_DIRENT.pack(1 + len(entries), len(entries), length, kind) + name).ljust(length, b"\0")
        entries.pop()
    if entries:
        files.listing_count += 1
        files.listings[files.listing_count] = entries
    os.lseek(file.descriptor, files.listing_count if entries else _END_OF_LISTING, os.SEEK_SET)
    call.memory.write(address, bytes(records))
    return len(records) if records or not entries else -errno.EINVAL


def _entries(call: SystemCall, file: DescriptorCopy) -> list[tuple[bytes, int]]:
    """Return the names and types of a directory's entries, with the first name last."""
    listing = call.host.files.overlay.entries(file.path, b"/proc/self/fd/%d" % file.descriptor)
    entries = [(entry.name, _entry_type(entry)) for entry in listing]
    if file.path == b"/proc" or (file.path.startswith(b"/proc/") and file.path.endswith(b"/task")):
        virtual_ids = {b"%d" % thread.tracee.tid: thread.virtual_id for thread in call.program.threads.values()}
        entries = [(b"%d" % virtual_ids[name], kind) for name, kind in entries if name in virtual_ids]
    return [*sorted(entries, reverse=True), (b"..", _DT_DIR), (b".", _DT_DIR)]


def _entry_type(entry: os.DirEntry[bytes]) -> int:
    if entry.is_symlink():
        return _DT_LNK
    return _DT_DIR if entry.is_dir() else _DT_REG if entry.is_file() else _DT_UNKNOWN


HANDLERS: HandlerTable = {
    **dict.fromkeys((Syscall.STAT, Syscall.LSTAT, Syscall.FSTAT, Syscall.NEWFSTATAT), _stat),
    **dict.fromkeys((Syscall.STATFS, Syscall.FSTATFS), _statfs),
    **dict.fromkeys((Syscall.OPEN, Syscall.OPENAT, Syscall.CREAT), _open),
    **dict.fromkeys((Syscall.MKDIR, Syscall.MKDIRAT, Syscall.MKNOD, Syscall.MKNODAT), _create),
    **dict.fromkeys((Syscall.SYMLINK, Syscall.SYMLINKAT), _create),
    **dict.fromkeys(_WITH_OPTIONAL_PATH, change_attributes),
    Syscall.LINKAT: _link,
    Syscall.GETDENTS64: _list_directory,
}
