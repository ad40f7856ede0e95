"""Handlers for the calls that take or return a path.

A program sees its directory as `VIRTUAL_DIRECTORY`, its processes under their virtual IDs in /proc, and the files of
`machine.REPLACED_FILES`. All other files are the machine's real files, which a server sees through its `FileView`.
"""

from __future__ import annotations

import errno
import os
import re

from rashomon.harness import linux
from rashomon.harness.linux import AT_SYMLINK_FOLLOW, AT_SYMLINK_NOFOLLOW, O_CREAT, O_TRUNC, O_WRITING
from rashomon.harness.linux.x86_64 import Syscall
from rashomon.simulation.virtual_time.calls.call import CallFailed, HandlerTable, SystemCall
from rashomon.simulation.virtual_time.calls.machine import HIDDEN_PATHS, REPLACED_FILES
from rashomon.simulation.virtual_time.file_view import GENERATED_INODE, VIRTUAL_RUN_DIRECTORY
from rashomon.simulation.virtual_time.overlay import PathChange
from rashomon.simulation.virtual_time.program import VIRTUAL_DIRECTORY, TracedProgram

_NUMERIC_COMPONENT = re.compile(rb"(?<![^/])\d+(?![^/])")
_INODE_OF_PSEUDO_FILE = re.compile(rb"^(pipe|socket):\[\d+\]$")

_PATH_FIRST = """OPEN CREAT STAT LSTAT STATFS ACCESS TRUNCATE CHDIR MKDIR RMDIR UNLINK CHMOD CHOWN LCHOWN UTIME UTIMES MKNOD
    READLINK SETXATTR LSETXATTR GETXATTR LGETXATTR LISTXATTR LLISTXATTR REMOVEXATTR LREMOVEXATTR EXECVE"""
_PATH_SECOND = """OPENAT OPENAT2 NEWFSTATAT STATX FACCESSAT FACCESSAT2 MKDIRAT MKNODAT UNLINKAT FCHMODAT FCHMODAT2 FCHOWNAT
    UTIMENSAT FUTIMESAT READLINKAT INOTIFY_ADD_WATCH EXECVEAT"""
_NAMES_BY_PATH_ARGUMENTS = {
    (0,): _PATH_FIRST,
    (1,): _PATH_SECOND,
    (0, 1): "RENAME LINK SYMLINK",
    (0, 2): "SYMLINKAT",
    (1, 3): "RENAMEAT RENAMEAT2 LINKAT",
}
_PATH_ARGUMENTS: dict[int, tuple[int, ...]] = {
    Syscall[name]: indexes for indexes, names in _NAMES_BY_PATH_ARGUMENTS.items() for name in names.split()
}
"""For each call, the indexes of the arguments that are paths."""
_WITHOUT_DIRECTORY_DESCRIPTOR = (Syscall.RENAME, Syscall.LINK, Syscall.SYMLINK, Syscall.INOTIFY_ADD_WATCH)
_SYMLINK_CALLS = (Syscall.SYMLINK, Syscall.SYMLINKAT)
_LINKED_DIRECTORIES = (VIRTUAL_DIRECTORY, VIRTUAL_RUN_DIRECTORY.encode())
AT_FDCWD = -100

_O_EXCL, _O_NOFOLLOW = 0o200, 0o400000

_NAMES_BY_USE = {
    (False, None): "LSTAT READLINK READLINKAT LGETXATTR LLISTXATTR",
    (False, PathChange.CREATE): "MKDIR MKDIRAT MKNOD MKNODAT SYMLINK SYMLINKAT LINK LINKAT BIND",
    (False, PathChange.REMOVE): "UNLINK UNLINKAT RMDIR",
    (False, PathChange.RENAME): "RENAME RENAMEAT RENAMEAT2",
    (False, PathChange.ATTRIBUTES): "LSETXATTR LREMOVEXATTR",
    (True, PathChange.ATTRIBUTES): "CHMOD FCHMODAT FCHMODAT2 UTIME UTIMES UTIMENSAT FUTIMESAT SETXATTR REMOVEXATTR",
    (True, PathChange.WRITE): "CREAT TRUNCATE",
}
_USES = {Syscall[name].value: use for use, names in _NAMES_BY_USE.items() for name in names.split()}
_FLAGS_LAST = frozenset({Syscall.NEWFSTATAT, Syscall.FACCESSAT2, Syscall.FCHMODAT2, Syscall.UTIMENSAT})


def real_path(program: TracedProgram, path: bytes) -> bytes:
    if path == VIRTUAL_DIRECTORY or path.startswith(VIRTUAL_DIRECTORY + b"/"):
        return program.directory + path[len(VIRTUAL_DIRECTORY) :]
    if path.startswith(HIDDEN_PATHS):
        raise CallFailed(errno.ENOENT)
    if path.startswith(b"/proc/"):
        return _NUMERIC_COMPONENT.sub(lambda match: b"%d" % (program.real_id(int(match[0])) or int(match[0])), path)
    return program.host.files.real_path(path) if program.host else path


def path_index(call: SystemCall) -> int:
    """Return the index of the call's last argument that is a path."""
    return _PATH_ARGUMENTS[call.number][-1]


def path_for_tracer(call: SystemCall, path: bytes, index: int = 0) -> bytes:
    """Return an absolute path for a real path that the call has in the argument `index`, and that may be relative."""
    has_descriptor = index > 0 and call.number not in _WITHOUT_DIRECTORY_DESCRIPTOR
    descriptor = call.int_argument(index - 1) if has_descriptor else AT_FDCWD
    link = b"cwd" if descriptor == AT_FDCWD else b"fd/%d" % descriptor
    return path if path.startswith(b"/") else b"/proc/%d/%b/%b" % (call.tracee.tid, link, path)


def _with_mount_point(call: SystemCall, path: bytes, index: int) -> bytes:
    """Make a relative path absolute if it enters or leaves a mount, as when `mkdir -p` descends one name at a time."""
    files = call.program.host.files if call.program.host else None
    if not (path.startswith(VIRTUAL_DIRECTORY[1:]) or (files and files.may_cross_mount(path))):
        return path
    if (start := os.path.realpath(path_for_tracer(call, b"", index))) == b"/":
        return b"/" + path
    return absolute if files and files.is_exempt(absolute := files.visible_path(start) + b"/" + path) else path


def located_path(call: SystemCall, path: bytes, index: int = 0) -> bytes:
    """Return the path that the kernel must get instead of a path that the call has in the argument `index`."""
    host = call.program.host
    path = real_path(call.program, _with_mount_point(call, path, index))
    if host is None or not path:
        return path
    follows_link, change = use_of_path(call, index)
    if change is None and host.files.overlay.is_empty:
        return path
    try:
        return (
            host.files.overlay.locate(path_for_tracer(call, path, index), call.tracee.tid, follows_link, change) or path
        )
    except OSError as error:
        raise CallFailed(error.errno or errno.EIO) from None


def translate_paths(call: SystemCall) -> list[int]:
    """Return the call's arguments with real paths, or an empty list if the paths are real already."""
    arguments = list(call.arguments)
    changed = False
    for slot, index in enumerate(_PATH_ARGUMENTS[call.number]):
        if arguments[index]:
            path = call.memory.read_path(arguments[index])
            if slot == 0 and call.number in _SYMLINK_CALLS:  # the target of a link is stored without being looked up
                real = real_path(call.program, path) if path.startswith(_LINKED_DIRECTORIES) else path
            else:
                real = located_path(call, path, index)
            if real != path:
                arguments[index] = call.store_path(real, slot)
                changed = True
    return arguments if changed else []


def use_path(call: SystemCall) -> int | None:
    arguments = translate_paths(call)
    return call.execute(*arguments) if arguments else None


def open_file(call: SystemCall) -> int | None:
    generate = REPLACED_FILES.get(call.memory.read_path(call.arguments[path_index(call)]))
    return use_path(call) if generate is None else open_generated(call, generate(call.program))


def open_generated(call: SystemCall, text: str) -> int:
    """Handle open or openat by creating a file in memory with the given content."""
    path_address, flags = call.arguments[path_index(call) :][:2]
    number = call.execute(
        path_address, linux.MFD_CLOEXEC if flags & linux.O_CLOEXEC else 0, number=Syscall.MEMFD_CREATE
    )
    if copy := call.process.descriptors.get(number):
        os.pwrite(copy.descriptor, os.fsencode(text), 0)
        if call.program.host is not None:  # `cp` compares the inode of the open file with that of its path
            call.program.host.files.inodes.add(copy.identity).number = GENERATED_INODE
    return number


def _readlink(call: SystemCall) -> int:
    """Read a symbolic link. The links in /proc show real paths, process IDs and inode numbers."""
    (index,) = _PATH_ARGUMENTS[call.number]
    arguments = translate_paths(call) or list(call.arguments)
    path_address, buffer, size = call.arguments[index : index + 3]
    if linux.int32(size) <= 0:
        return -errno.EINVAL
    path = call.memory.read_path(path_address)
    # The real target may be longer than the program's buffer, so receive it in the scratch space.
    arguments[index + 1 : index + 3] = scratch, _ = call.store_path(b"", slot=1), linux.PATH_MAX
    length = call.execute(*arguments)
    if length < 0:
        return length
    target = _INODE_OF_PSEUDO_FILE.sub(rb"\1:[1]", call.program.hide_directory(call.memory.read(scratch, length)))
    if path == b"/proc/self":
        target = b"%d" % call.process.virtual_id
    elif path == b"/proc/thread-self":
        target = b"%d/task/%d" % (call.process.virtual_id, call.thread.virtual_id)
    call.memory.write(buffer, target[: linux.int32(size)])
    return min(len(target), linux.int32(size))


def _getcwd(call: SystemCall) -> int:
    buffer, size, *_ = call.arguments
    scratch = call.store_path(b"")
    if (result := call.execute(scratch, linux.PATH_MAX)) < 0:
        return result
    path = call.program.hide_directory(call.memory.read_path(scratch)) + b"\0"
    if len(path) > size >= 0:
        return -errno.ERANGE
    call.memory.write(buffer, path)
    return len(path)


HANDLERS: HandlerTable = {
    **dict.fromkeys(_PATH_ARGUMENTS, use_path),
    Syscall.OPEN: open_file,
    Syscall.OPENAT: open_file,
    Syscall.READLINK: _readlink,
    Syscall.READLINKAT: _readlink,
    Syscall.GETCWD: _getcwd,
}


def use_of_path(call: SystemCall, index: int) -> tuple[bool, PathChange | None]:
    """Return whether the call follows a symbolic link at the end of the path in an argument, and what it changes there."""
    if call.number in (Syscall.OPEN, Syscall.OPENAT):
        flags = call.arguments[index + 1]
        if flags & O_CREAT and flags & _O_EXCL:
            return False, PathChange.CREATE
        return not flags & _O_NOFOLLOW, PathChange.WRITE if flags & (O_WRITING | O_CREAT | O_TRUNC) else None
    if (call.number, index) in ((Syscall.LINK, 0), (Syscall.LINKAT, 1)):  # the file can be changed by its new name
        return bool(index and call.arguments[4] & AT_SYMLINK_FOLLOW), PathChange.ATTRIBUTES
    follows_link, change = _USES.get(call.number, (True, None))
    return follows_link and not (call.number in _FLAGS_LAST and call.arguments[3] & AT_SYMLINK_NOFOLLOW), change
