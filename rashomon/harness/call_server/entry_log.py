"""Follows the creations, renames and deletes of a replica that a power loss would undo.

The rules are those of ext4 with its default options. Its journal keeps all such changes in one order, and a commit stores all
of them, whatever their directory. A commit is possible at any time, so the log is committed whenever there is a doubt.
"""

from __future__ import annotations

import os
import resource
import time
from collections import deque
from collections.abc import Sequence
from contextlib import suppress
from pathlib import Path
from typing import NamedTuple

from rashomon.harness.call_server import files
from rashomon.harness.call_server.notifications import SuspendedCall
from rashomon.harness.call_server.undo_file import Identity, has_left_call, identity_of, path_of
from rashomon.harness.linux.native import Syscall
from rashomon.harness.logged_files import EntryChange

_COMMIT_SECONDS = 5.0
"""The interval at which ext4 commits its journal without any sync."""
_DESCRIPTORS_PER_REMOVED_FILE = 4
"""One keeps the file in existence, two keep its unsynced data, and one is left for other files."""
_RENAME_EXCHANGE = 2


class _PendingEntry(NamedTuple):
    change: EntryChange
    removed: int | None
    """A descriptor that keeps the deleted or replaced file in existence."""


class EntryLog:
    """The changes of one replica since the last commit, the oldest first."""

    def __init__(self) -> None:
        self._pending: deque[_PendingEntry] = deque()
        self._removed_count = 0
        self._dropped_change_at = 0.0
        """The time of the latest change that was forgotten for lack of descriptors, although it is not committed."""
        self._unfinished_by_thread: dict[int, tuple[int, Sequence[Path]]] = {}
        """The number and the paths of each call that the kernel may not have executed yet."""

    def __bool__(self) -> bool:
        return bool(self._pending) or not self.is_complete

    @property
    def is_complete(self) -> bool:
        """Whether the log has all changes that a power loss would undo now."""
        return self._dropped_change_at < time.time() - _COMMIT_SECONDS

    def add(self, call: SuspendedCall, root: str, paths: Sequence[Path]) -> None:
        """Record a call that the kernel is about to execute. `paths` begin at `root`, and lead through no symbolic link."""
        is_racing = self._is_racing(call.tid, paths)
        self._forget_scratch_file(root)
        verb = files.PATH_CALLS[call.number].verb
        reached = [f"{root}{path}" for path in paths]
        if os.path.lexists(reached[0]) == (verb in ("rename", "delete")):  # otherwise the call changes no entry
            self._unfinished_by_thread[call.tid] = call.number, paths
            is_exchange = call.number == Syscall.RENAMEAT2 and call.arguments[4] & _RENAME_EXCHANGE
            kind = "exchange" if is_exchange else verb if verb in ("rename", "delete") else "creation"
            inode = os.lstat(reached[0]).st_ino if verb == "rename" else 0
            removed = None
            if kind in ("rename", "delete"):
                with suppress(FileNotFoundError):
                    removed = os.open(reached[-1], os.O_PATH | os.O_NOFOLLOW)
                    self._removed_count += 1
            link = "" if removed is None else path_of(removed)
            change = EntryChange(kind, root, list(map(str, paths)), inode, link, time.time())
            self._pending.append(_PendingEntry(change, removed))
        if is_racing:
            self.commit()
        self._commit_old()
        self._limit_descriptors()

    def _is_racing(self, caller: int, paths: Sequence[Path]) -> bool:
        """Return whether another thread is changing one of these entries or their parents, so that the order is unknown."""
        self._unfinished_by_thread = {
            tid: (number, changed)
            for tid, (number, changed) in self._unfinished_by_thread.items()
            if tid != caller and not has_left_call(tid, number)
        }
        others = [other for _, changed in self._unfinished_by_thread.values() for other in changed]
        return any(path.is_relative_to(other) or other.is_relative_to(path) for path in paths for other in others)

    def _forget_scratch_file(self, root: str) -> None:
        """Forget the last two changes if they have created and deleted the same entry. Undoing both would change nothing."""
        if len(self._pending) < 2:
            return
        first, second = self._pending[-2].change, self._pending[-1].change
        is_pair = (first.kind, second.kind) == ("creation", "delete") and first.paths == second.paths
        if is_pair and not os.path.lexists(root + second.paths[0]):
            self._release(self._pending.pop())
            self._release(self._pending.pop())

    def _limit_descriptors(self) -> None:
        max_descriptors, _ = resource.getrlimit(resource.RLIMIT_NOFILE)
        while self._removed_count * _DESCRIPTORS_PER_REMOVED_FILE > max_descriptors:
            self._dropped_change_at = self._pending[0].change.changed_at
            self._release(self._pending.popleft())

    def commit(self) -> None:
        self._dropped_change_at = 0.0
        while self._pending:
            self._release(self._pending.popleft())

    def _commit_old(self) -> None:
        since = time.time() - _COMMIT_SECONDS
        while self._pending and self._pending[0].change.changed_at < since:
            self._release(self._pending.popleft())

    def _release(self, pending: _PendingEntry) -> None:
        if pending.removed is not None:
            os.close(pending.removed)
            self._removed_count -= 1

    def move_to(self, root: str) -> None:
        """Let the paths of all changes begin at the root directory of the replica's new processes."""
        self._unfinished_by_thread.clear()
        self._pending = deque(_PendingEntry(change._replace(root=root), removed) for change, removed in self._pending)

    def changes(self) -> list[EntryChange]:
        """Return the changes that a power loss would undo now."""
        self._commit_old()
        return [pending.change for pending in self._pending]

    def removed_files(self) -> set[Identity]:
        """Return the files that a power loss may bring back."""
        return {identity_of(os.fstat(removed)) for _, removed in self._pending if removed is not None}
