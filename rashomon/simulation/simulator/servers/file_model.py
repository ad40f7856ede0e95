"""The model of a regular file in virtual time: its content as of the last sync, and the changes that followed."""

from __future__ import annotations

import os
import stat
from collections import deque
from collections.abc import Collection, Iterable, Mapping, Sequence
from dataclasses import dataclass, field
from pathlib import Path

from rashomon.faults.partial_writes import PartialWrites
from rashomon.harness.clusters.disks.survey import Loss, LostFile
from rashomon.harness.clusters.power import leave_part
from rashomon.harness.file_content import copy_content, have_same_content
from rashomon.simulation.virtual_time.host import ByteRange

UNSEEN = "changed in a way that system calls do not show"


@dataclass(eq=False, slots=True)
class FileChange:
    """A write of `length` bytes at `offset`. If `length` is None, the file's size is set to `offset`."""

    offset: int
    length: int | None = None
    data: bytes = b""
    ended_at: int = 0
    """The step at which the call ended. The beginning and the end of a sync each count as one step."""
    is_durable: bool = False
    failed_at: int = 0
    """The step at which a sync of this write failed, or 0 if no sync of it has failed."""

    def touches(self, start: int, end: int) -> bool:
        """Return whether syncing this byte range makes the change durable. As with `fdatasync`, a change of the file's
        size always counts.
        """
        return self.length is None or (self.offset < end and start < self.offset + self.length)


@dataclass(eq=False)
class File:
    """The model of one inode."""

    synced: Path
    """A scratch file that holds the content before the `changes`."""
    unknown: str = ""
    """The reason why the file's content cannot be tracked, or an empty string. An untracked file is never rolled back."""
    since_failure: list[FileChange] = field(default_factory=list)
    """The oldest write whose sync failed, and the later changes up to `pending`. Most syncs need not look at them."""
    last_failure_at: int = 0
    pending: deque[FileChange] = field(default_factory=deque)
    """The oldest change that still awaits a sync, and all later changes."""

    @property
    def changes(self) -> list[FileChange]:
        """The completed changes that `synced` does not contain, in order."""
        return [*self.since_failure, *self.pending]

    def give_up(self, reason: str) -> None:
        self.unknown = self.unknown or reason
        self.since_failure.clear()
        self.pending.clear()

    def add(self, change: FileChange) -> None:
        """Record a change whose call has succeeded."""
        if not self.unknown:
            self.pending.append(change)

    def sync(self, began_at: int, byte_range: ByteRange = None, checked_at: int = 0) -> None:
        """Mark as durable the changes that had completed before a sync began at `began_at`. With `byte_range`, only
        writes to that range and changes of the file's size are marked. A sync guarantees nothing about later changes.

        Linux does not retry a write whose sync failed, so such a write stays lost if the failure precedes `checked_at`,
        the step at which the descriptor was opened or last reported one. Linux would have reported a later failure to this
        sync too. Since the sync succeeded, the program may rely on the write.
        """
        for change in self.changes if checked_at < self.last_failure_at else self.pending:
            is_covered = change.ended_at < began_at and (byte_range is None or change.touches(*byte_range))
            if is_covered and not 0 < change.failed_at <= checked_at:
                change.is_durable = True
        self._retire_durable_changes()

    def fail_sync(self, began_at: int, ended_at: int) -> None:
        """Mark as lost the unsynced writes that had completed before a failed sync began."""
        self.last_failure_at = ended_at
        for change in self.pending:
            if change.ended_at < began_at and change.length and not change.is_durable:
                change.failed_at = change.failed_at or ended_at
        self._retire_durable_changes()

    def _retire_durable_changes(self) -> None:
        durable: list[FileChange] = []
        while self.pending and (self.pending[0].is_durable or self.pending[0].failed_at):
            change = self.pending.popleft()
            (durable if change.is_durable and not self.since_failure else self.since_failure).append(change)
        if durable:
            apply_changes(durable, self.synced)


def roll_back_files(
    paths_by_file: Mapping[File, Sequence[Path]], directory: Path, only_failed: bool, partial: PartialWrites
) -> Loss:
    """Discard the unsynced changes of files, or with `only_failed` those whose sync failed. A file has all its hard links."""
    kept: dict[str, str] = {}
    lost_files = []
    for file, paths in paths_by_file.items():
        real, status = paths[0], paths[0].stat()
        if any(map(real.match, partial.synced_names)) or (only_failed and not file.last_failure_at):
            continue
        lost = {change for change in file.changes if not change.is_durable and (change.failed_at or not only_failed)}
        if doubt := _doubt_about(file, paths):
            kept |= {str(path.relative_to(directory)): doubt for path in paths}
        elif lost:
            apply_changes([change for change in file.changes if change not in lost], file.synced)
            name, size = bytes(real.relative_to(directory)).decode("utf-8", "replace"), file.synced.stat().st_size
            left = partial.choose(name, size, status.st_size) if _are_appends(lost, size) else None
            real.chmod(status.st_mode | stat.S_IWUSR)
            if left:
                with real.open("r+b") as opened:
                    lost_bytes = leave_part(opened.fileno(), left)
            else:
                copy_content(file.synced, real)
                lost_bytes = sum(change.length or 0 for change in lost)
            real.chmod(status.st_mode)
            lost_files.append(LostFile(name, lost_bytes, status.st_mtime, left))
    return Loss(sum(file.lost_bytes for file in lost_files), kept, lost_files)


def _doubt_about(file: File, paths: Sequence[Path]) -> str:
    """Return why a file must stay unchanged, or an empty string if its changes explain its content."""
    if file.unknown:
        return file.unknown
    if paths[0].stat().st_nlink != len(paths):
        return "it has a hard link that cannot be tracked"
    copy_content(file.synced, replayed := file.synced.with_name("replayed"))
    apply_changes(file.changes, replayed)
    return "" if have_same_content(replayed, paths[0]) else UNSEEN


def _are_appends(changes: Collection[FileChange], size: int) -> bool:
    """Return whether the changes only write behind the end of a file of this size, and the kernel may still store them."""
    return all(
        change.offset == size if change.length is None else change.offset >= size and not change.failed_at
        for change in changes
    )


def apply_changes(changes: Iterable[FileChange], path: Path) -> None:
    """Apply changes to a scratch file, which is created if necessary."""
    with os.fdopen(os.open(path, os.O_RDWR | os.O_CREAT, 0o600), "r+b") as file:
        for change in changes:
            if change.length is None:
                file.truncate(change.offset)
            else:
                file.seek(change.offset)
                file.write(change.data)
