"""Undoes the creations, renames and deletes that `call_server/entry_log.py` has recorded.

The latest change is undone first, so each step leaves a state that the replica's directories really had. If a change cannot be
undone, it and all earlier changes stay, as after a commit of the journal. The paths lead through the replica's own mounts, so
an overlay keeps its layers consistent.

The interceptor of a container imports this module, so it uses only the standard library.
"""

from __future__ import annotations

import os
import secrets
import shutil
import stat
from collections.abc import Iterator, Sequence
from contextlib import ExitStack, suppress
from pathlib import Path

from rashomon.harness.file_content import copy_content
from rashomon.harness.logged_files import EntryChange


def undo_entries(changes: Sequence[EntryChange]) -> Iterator[EntryChange]:
    """Undo the changes of a stopped replica, and yield those that were undone. A recorded call may have failed."""
    with ExitStack() as stack:
        restorer = _Restorer(stack)
        for change in reversed(changes):
            paths = [Path(change.root + path) for path in change.paths]
            inodes = list(map(restorer.original_inode, paths))
            if not _has_taken_effect(change, inodes[0]):
                continue
            if not (_is_as_left(change, paths[0], inodes) and _is_accessible(change, paths)):
                return
            if change.kind == "creation":
                (os.rmdir if _is_directory(paths[0]) else os.unlink)(paths[0])
            elif change.kind == "rename":
                paths[1].rename(paths[0])
            elif change.kind == "exchange":
                aside = paths[0].rename(paths[0].with_name(secrets.token_hex()))
                paths[1].rename(paths[0])
                aside.rename(paths[1])
            if change.removed:
                restorer.restore(Path(change.removed), paths[-1])
            yield change


def _has_taken_effect(change: EntryChange, first_inode: int | None) -> bool:
    if first_inode is None:
        return change.kind != "creation"
    return change.kind != "delete" and first_inode != change.moved_inode


def _is_as_left(change: EntryChange, first: Path, inodes: Sequence[int | None]) -> bool:
    """Return whether the entries are as the change has left them. `bind`, for example, creates an entry unseen."""
    if change.kind == "creation":
        return not (_is_directory(first) and any(first.iterdir()))
    if change.kind == "exchange":
        return inodes[0] is not None and inodes[1] == change.moved_inode
    return change.kind == "delete" or (inodes[0] is None and inodes[1] is not None)


def _is_accessible(change: EntryChange, paths: Sequence[Path]) -> bool:
    """Return whether this process may undo a change. A symbolic link among the parents could lead out of the replica."""
    parents = (Path(f"{change.root}{parent}") for path in change.paths for parent in Path(path).parents[:-1])
    if any(map(Path.is_symlink, parents)) or not all(os.access(path.parent, os.W_OK) for path in paths):
        return False
    return not Path(change.removed).is_file() or os.access(change.removed, os.R_OK)


def _is_directory(path: Path) -> bool:
    return stat.S_ISDIR(path.lstat().st_mode)


class _Restorer:
    """Gives deleted files their names again. Linux cannot link a file that has lost its last name, so that is copied."""

    def __init__(self, stack: ExitStack) -> None:
        self._stack = stack
        self._copy_by_file: dict[tuple[int, int], int] = {}
        """A descriptor of each copy, to which the other names of the same file are linked."""
        self._original_by_copy: dict[int, int] = {}

    def original_inode(self, path: Path) -> int | None:
        """Return the inode number that the replica saw for the file at a path, or None if there is no file."""
        if not os.path.lexists(path):
            return None
        inode = path.lstat().st_ino
        return self._original_by_copy.get(inode, inode)

    def restore(self, removed: Path, path: Path) -> None:
        status = removed.stat()
        identity = status.st_dev, status.st_ino
        original = self._open(removed, 0)
        with suppress(OSError):  # without `src_dir_fd`, Python would not follow the link in /proc
            os.link(f"/proc/self/fd/{self._copy_by_file.get(identity, original)}", path, src_dir_fd=original)
            return
        if stat.S_ISLNK(status.st_mode):
            path.symlink_to(os.readlink("", dir_fd=original))
        elif stat.S_ISDIR(status.st_mode):
            path.mkdir()
        elif stat.S_ISREG(status.st_mode):
            copy_content(removed, path)
        else:
            os.mknod(path, status.st_mode, status.st_rdev)
        with suppress(PermissionError):  # without root, the replica can access the copy as its owner
            os.lchown(path, status.st_uid, status.st_gid)
        if not path.is_symlink():
            shutil.copystat(removed, path)
        self._copy_by_file[identity] = self._open(path, os.O_NOFOLLOW)
        self._original_by_copy[path.lstat().st_ino] = status.st_ino

    def _open(self, path: Path, flags: int) -> int:
        self._stack.callback(os.close, descriptor := os.open(path, os.O_PATH | flags))
        return descriptor
