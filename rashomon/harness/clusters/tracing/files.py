"""The model of a regular file: its content as of the last sync, and the changes that followed."""

from __future__ import annotations

import os
from collections import deque
from collections.abc import Iterable
from dataclasses import dataclass, field
from pathlib import Path

UNSEEN = "changed in a way that system calls do not show"


@dataclass(eq=False, slots=True)
class FileChange:
    """A write of `length` bytes at `offset`. If `length` is None, the file's size is set to `offset`."""

    offset: int
    length: int | None = None
    data: bytes = b""
    """The written bytes. Empty unless the file's content is being replayed."""
    is_positioned: bool = False
    """Whether the program passed an explicit offset, so that the offset does not depend on the order of concurrent calls."""
    ended_at: int = 0
    """The position in the trace at which the call ended. The beginning and the end of every system call each count as
    one step.
    """
    is_durable: bool = False
    doubt: str = ""
    """The reason why the change may be durable although no call is known to have synced it. Empty if there is no such
    reason.
    """
    failed_at: int = 0
    """The position in the trace at which a sync of this write failed, or 0 if no sync of it has failed."""

    def touches(self, start: int, end: int) -> bool:
        """Return whether syncing this byte range makes the change durable. As with `fdatasync`, a change of the file's
        size always counts.
        """
        return self.length is None or (self.offset < end and start < self.offset + self.length)

    def commutes_with(self, other: FileChange) -> bool:
        are_positioned = self.is_positioned and other.is_positioned
        return are_positioned and not self.touches(other.offset, other.offset + (other.length or 0))


@dataclass(eq=False)
class File:
    """The model of one inode. `names.py` models the directory entries that refer to it."""

    synced: Path | None = None
    """A scratch file that holds the content before the `changes`. The scratch file may not exist if that
    content is empty. None if the file was never tracked (see `unknown`).
    """
    size: int = 0
    unknown: str = ""
    """The reason why the file's content cannot be tracked, or an empty string. An untracked file is never rolled back."""
    replays_content: bool = False
    """Whether the written bytes are replayed. If false, only the offsets and lengths of changes are tracked, and
    `synced` is not updated.
    """
    created_at: float | None = None
    """The time of the call that created the file. None if it existed at the start."""
    size_at_replacement: int = 0
    """The size with which the file was last renamed over another file."""
    is_changed: bool = False
    uses_direct_io: bool = False
    has_races: bool = False
    """Whether concurrent changes may have taken effect in a different order than the trace shows."""
    since_failure: list[FileChange] = field(default_factory=list)
    """The oldest write whose sync failed, and the later changes up to `pending`. Most syncs need not look at them."""
    last_failure_at: int = 0
    pending: deque[FileChange] = field(default_factory=deque)
    """The oldest change that still awaits a sync, and all later changes."""
    interrupted: list[FileChange] = field(default_factory=list)
    """The changes of threads that were killed during the call. Each may have taken effect or not."""
    calls_in_progress: dict[object, list[FileChange]] = field(default_factory=dict)
    """For each call that is changing the file, the changes that other calls have completed in the meantime."""

    @property
    def changes(self) -> list[FileChange]:
        """The completed changes that `synced` does not contain, in order."""
        return [*self.since_failure, *self.pending]

    def give_up(self, reason: str) -> None:
        self.unknown = self.unknown or reason
        self.since_failure.clear()
        self.pending.clear()
        self.interrupted.clear()

    def add(self, change: FileChange, concurrent: Iterable[FileChange] = ()) -> None:
        """Record a change whose call has succeeded."""
        self._give_up_if_interrupted()
        if self.unknown:
            return
        self.is_changed = True
        self.has_races |= not all(change.commutes_with(other) for other in concurrent)
        for completed in self.calls_in_progress.values():
            completed.append(change)
        self.size = change.offset if change.length is None else max(self.size, change.offset + change.length)
        if change.is_durable:  # a synchronous write also syncs the file's size, but no other data
            for earlier in self.pending:
                earlier.is_durable |= earlier.length is None
        self.pending.append(change)
        self._retire_durable_changes()

    def sync(self, began_at: int, byte_range: tuple[int, int] | None = None, checked_at: int = 0) -> None:
        """Mark as durable the changes that had completed before a sync began at `began_at`. With `byte_range`, only
        writes to that range and changes of the file's size are marked. A sync guarantees nothing about later changes.

        Linux does not retry a write whose sync failed, so such a write stays lost if the failure precedes `checked_at`
        (see `OpenFile.checked_at`). Linux would have reported a later failure to this sync too. Since the sync
        succeeded, the program may rely on the write.
        """
        self._give_up_if_interrupted()
        for change in self.changes if checked_at < self.last_failure_at else self.pending:
            is_covered = change.ended_at < began_at and (byte_range is None or change.touches(*byte_range))
            if is_covered and not 0 < change.failed_at <= checked_at:
                change.is_durable = True
        self._retire_durable_changes()

    def fail_sync(self, began_at: int, ended_at: int) -> None:
        """Mark as lost the unsynced writes that had completed before a failed sync began."""
        self.last_failure_at = ended_at
        for change in self.pending:
            if change.ended_at < began_at and change.length and not (change.is_durable or change.doubt):
                change.failed_at = change.failed_at or ended_at
        self._retire_durable_changes()

    def maybe_sync(self, reason: str) -> None:
        """Record a sync that may or may not have applied to this file. The durability of the pending changes is then
        unknown until a later sync that certainly applies.
        """
        for change in self.pending:
            change.doubt = reason

    def _give_up_if_interrupted(self) -> None:
        if self.interrupted:
            self.give_up("a process was killed while it changed the file")

    def _retire_durable_changes(self) -> None:
        durable: list[FileChange] = []
        while self.pending and (self.pending[0].is_durable or self.pending[0].failed_at):
            change = self.pending.popleft()
            (durable if change.is_durable and not self.since_failure else self.since_failure).append(change)
        if durable and self.replays_content and self.synced:
            apply_changes(durable, self.synced)


def apply_changes(changes: Iterable[FileChange], path: Path) -> None:
    """Apply changes to a scratch file, which is created if necessary."""
    with os.fdopen(os.open(path, os.O_RDWR | os.O_CREAT, 0o600), "r+b") as file:
        for change in changes:
            if change.length is None:
                file.truncate(change.offset)
            else:
                file.seek(change.offset)
                file.write(change.data)
