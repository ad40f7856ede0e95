"""Helpers that write files atomically, lock directories, shorten socket paths, and reject links in run directories."""

from __future__ import annotations

import errno
import os
import re
import secrets
import sys
import tempfile
import time
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager, suppress
from pathlib import Path
from typing import TextIO

from rashomon.common.errors import BadInput

PACKAGE_DIRECTORY = Path(__file__).parents[1]
"""The directory of the package `rashomon`, in a checkout or wherever it is installed."""
_MAX_SOCKET_PATH_BYTES = 100
_CODE_SUFFIX = re.compile(
    r"\.(beam|c|cc|[cm]?js|class|clj|cpp|cs|dll|erl|exs?|go|h|hpp|hs|jar|java|kt|lua|ml|php|pl|py|rb|rs|scala|sh|so|ts|zig)"
)


@contextmanager
def atomic_file(path: Path) -> Iterator[TextIO]:
    """Open a temporary UTF-8 file that replaces `path` when the block ends.

    If the block raises an exception, the temporary file is deleted and `path` is unchanged.
    """
    # The name is random, because another command may be writing the same file, and a symbolic link with a predictable
    # name could redirect the write.
    unfinished = path.parent / (f".{path.name}.{secrets.token_hex(4)}.unfinished")
    try:
        with unfinished.open("x", encoding="utf-8", errors="replace", newline="") as file:
            yield file
        unfinished.replace(path)
    except OSError as error:
        if error.filename is None and error.errno in (errno.ENOSPC, errno.EDQUOT, errno.EFBIG):
            error.filename = str(path)  # a failed write does not name its file
        raise
    finally:
        unfinished.unlink(missing_ok=True)


MIN_FREE_BYTES = 1_000_000
"""A disk with less free space than this is considered full."""


def write_atomically(path: Path, text: str) -> Path:
    """Write `text` to `path` so that readers see either the old file or the complete new one.

    Characters that cannot be encoded in UTF-8 are replaced by `?`.
    """
    with atomic_file(path) as file:
        file.write(text)
    return path


@contextmanager
def locked(directory: Path, wait_seconds: float = 1.0) -> Iterator[None]:
    """Lock a directory against other Rashomon processes. The operating system releases the lock if the process dies.

    The block runs without the lock if another process holds it for `wait_seconds`, or if the file system has no locks.
    """
    with ExitStack() as stack:
        if sys.platform != "win32":  # Windows cannot lock a directory
            import fcntl

            with suppress(OSError):
                descriptor = os.open(directory, os.O_RDONLY)
                stack.callback(os.close, descriptor)
                deadline = time.monotonic() + wait_seconds
                while time.monotonic() < deadline:
                    try:
                        fcntl.flock(descriptor, fcntl.LOCK_EX | fcntl.LOCK_NB)
                    except BlockingIOError:
                        time.sleep(0.02)
                    else:
                        # Closing is not enough, because a forked child process shares the lock.
                        stack.callback(fcntl.flock, descriptor, fcntl.LOCK_UN)
                        break
        yield


def is_locked(directory: Path) -> bool:
    """Return whether a process is inside `locked(directory)`. A run or an exploration locks its directory until it ends."""
    if sys.platform == "win32":
        return False
    import fcntl

    try:
        descriptor = os.open(directory, os.O_RDONLY | os.O_DIRECTORY)
        try:
            fcntl.flock(descriptor, fcntl.LOCK_SH | fcntl.LOCK_NB)
        finally:
            os.close(descriptor)
    except OSError as error:
        return isinstance(error, BlockingIOError)
    return False


def read_end(path: Path, max_bytes: int, start: int = 0) -> str:
    """Return the text in the last `max_bytes` of a file, without the bytes before the offset `start`. Raises `OSError`."""
    with path.open("rb") as file:
        file.seek(max(start, file.seek(0, os.SEEK_END) - max_bytes))
        return file.read(max_bytes).decode("utf-8", "replace")


def exists_or_raise(path: Path) -> bool:
    """Return whether a path exists. Raises `OSError` if that is unknown, as in a directory that this user cannot enter.

    From Python 3.14, `Path.exists`, `is_dir` and `is_file` return False after any error.
    """
    try:
        path.stat()
    except OSError as error:
        if error.errno not in (errno.ENOENT, errno.ENOTDIR, errno.ELOOP):
            raise
        return False
    except ValueError:  # the name contains NUL
        return False
    return True


def reject_links(directory: Path) -> None:
    """Raise `BadInput` if a run directory contains a symbolic link, a device or a pipe. A run never creates such files.

    Without this check, a run directory from someone else could make Rashomon read the user's private files and include
    them in a report.
    """
    for parent, subdirectories, files in os.walk(directory):
        for path in (Path(parent, name) for name in (*subdirectories, *files)):
            if path.is_symlink() or (exists_or_raise(path) and not (path.is_file() or path.is_dir())):
                raise BadInput(f"{path}: is a link, a device or a pipe, which a run never creates: remove it first")


def python_path() -> str:
    """Return a PYTHONPATH that lets replicas import the same modules as the harness, including a user-defined protocol."""
    paths = (*sys.path, str(PACKAGE_DIRECTORY.resolve().parent))
    return os.pathsep.join(dict.fromkeys(path or str(Path.cwd()) for path in paths))


@contextmanager
def short_socket_path(path: Path) -> Iterator[str]:
    """Yield a name for `path` that is short enough for a Unix socket, even in a deeply nested directory."""
    if len(os.fsencode(path)) <= _MAX_SOCKET_PATH_BYTES:
        yield str(path)
    elif sys.platform == "linux":
        directory = os.open(path.parent, os.O_RDONLY)
        try:
            yield f"/proc/self/fd/{directory}/{path.name}"
        finally:
            os.close(directory)
    else:
        with tempfile.TemporaryDirectory(dir="/tmp") as short:  # the TMPDIR of macOS is long
            Path(short, "link").symlink_to(path.parent.absolute())
            yield f"{short}/link/{path.name}"


def is_code(path: Path) -> bool:
    """Return whether a file has the suffix of code, or is executable and has no suffix."""
    with suppress(OSError):
        is_program = _CODE_SUFFIX.fullmatch(path.suffix) is not None if path.suffix else os.access(path, os.X_OK)
        return is_program and path.is_file()
    return False


def size_of_files(directory: Path) -> int:
    """Return the bytes of all files below a directory, without following symbolic links."""
    return sum(file.lstat().st_size for file in directory.rglob("*") if not file.is_dir())
