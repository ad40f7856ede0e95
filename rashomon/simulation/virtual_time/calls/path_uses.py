"""Says how a system call uses each of its paths, which the overlay of a server has to know."""

from __future__ import annotations

from rashomon.harness.linux import AT_SYMLINK_FOLLOW, AT_SYMLINK_NOFOLLOW, O_CREAT, O_TRUNC, O_WRITING
from rashomon.harness.linux.x86_64 import Syscall
from rashomon.simulation.virtual_time.calls.call import SystemCall
from rashomon.simulation.virtual_time.overlay import PathChange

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
