"""Simulates a power loss for any program, by rolling its files back to their last synced state.

The call server keeps the durable content of each changed file (`call_server/undo_log.py`), and this module writes it back.
It then undoes the unsynced creations, renames and deletes. With `PartialWrites`, a file whose unsynced changes
only append to it can keep a part of them. The fault `sync-fails` discards only the writes whose sync failed.

The interceptor of a container imports this module, so it uses only the standard library.

Differences from a real power loss:

- Changes of a file's mode, owner or extended attributes are not undone.
- Only an append can be partly written. A file with an unsynced overwrite, also of preallocated space, returns to its last sync.
  `zeros` can occur on ext4, `torn` on ext4 and XFS, and `hole` also on btrfs, with their default mount options.
- Unsynced data is lost whatever its age, whereas Linux writes most data back after about 30 seconds.
- A file that has replaced another by a rename loses its unsynced data, as on XFS. ext4 stores that data first, and a finding
  says so. Following ext4 would pass a store that loses everything on XFS.
- A write with `O_DIRECT` waits in the disk's cache until the replica syncs any file. `sync_file_range` makes nothing durable.
- A file counts as synced when another program changes it, or when its timestamp is set forward. All files do so when a replica
  starts before the workload, restarts after a failed sync, or has a file damaged.
- A file is not rolled back if it was written outside the replica's directory and then moved in, cannot be read, or was changed
  through a mapping that `mprotect` made writable. A volume to which another running service can write is skipped.
"""

from __future__ import annotations

import fcntl
import mmap
import os
import secrets
import shutil
import stat
import sys
import time
from collections import Counter
from collections.abc import Callable, Collection, Iterator, Mapping, Sequence
from contextlib import ExitStack, contextmanager, suppress
from dataclasses import replace
from pathlib import Path
from typing import Any, NamedTuple

from rashomon.faults.cluster import ClusterError
from rashomon.faults.partial_writes import NO_PARTIAL_WRITES, PartialFile, PartialWrites
from rashomon.faults.real_disks import UndoneEntry
from rashomon.harness.byte_ranges import ByteRanges
from rashomon.harness.clusters.call_connection import CallServers
from rashomon.harness.clusters.disks.survey import (
    FileSurvey,
    FileUse,
    Loss,
    LostFile,
    ReplicaSurvey,
    ValueSearch,
    kind_of,
    split_by_time,
)
from rashomon.harness.file_content import copy_content, copy_range, data_chunks
from rashomon.harness.logged_files import DELETED, EntryChange, LoggedFile, UnsyncedChanges

_GET_ATTRIBUTES, _SYNCHRONOUS_ATTRIBUTE = 0x80086601, 8  # FS_IOC_GETFLAGS and FS_SYNC_FL

TrackedName = Callable[[str], str | None]
"""Returns the name of a tracked file, given the path by which its replica knows it. None if it has been moved away."""


class _TakenLog(NamedTuple):
    """The undo log of a stopped replica. Files are given by their names."""

    files: Mapping[str, LoggedFile]
    deleted: Sequence[LoggedFile]
    """The files that have lost their last name."""
    closed: Mapping[str, FileUse]
    entries: Sequence[EntryChange]


class ReplicaLog(NamedTuple):
    """The harness's side of a replica's undo log. Methods raise `ClusterError` or `OSError` on failure.

    `paths_by_name` has the files of the stopped replica. Those outside its tracked directories have absolute paths as names.
    """

    server: CallServers
    replica: str

    def track(self, location: Mapping[str, Any]) -> None:
        self.server.request("track", replica=self.replica, location=location)

    def sync(self, path: str) -> None:
        """Count the file that the replica sees at `path` as synced, or all files if `path` is empty."""
        self.server.request("sync", replica=self.replica, path=path)

    def clear(self) -> None:
        self.server.request("clear", replica=self.replica)

    def suspend(self) -> None:
        self.server.request("suspend", replica=self.replica)

    def drop_failed_writes(self, paths_by_name: Mapping[str, Path], tracked_name: TrackedName) -> Loss:
        with self._taken(paths_by_name, tracked_name, since=0.0) as log:
            failed = {name: file for name, file in log.files.items() if file.changes and file.changes.failed}
            return _roll_back_all(failed, NO_PARTIAL_WRITES, only_failed=True)

    def lose_power(
        self, paths_by_name: Mapping[str, Path], tracked_name: TrackedName, search: ValueSearch, partial: PartialWrites
    ) -> tuple[Loss, ReplicaSurvey]:
        with self._taken(paths_by_name, tracked_name, search.since) as log:
            files = log.files
            changed, earlier = split_by_time(paths_by_name, search.since)
            changed += [name for name in earlier if name in files and files[name].is_mapped]
            paths = {name: Path(file.path) for name, file in files.items() if name.startswith("/")}
            survey = FileSurvey({**paths, **paths_by_name}, changed, earlier)
            loss = _roll_back_all(files, partial, only_failed=False)
            lost = {file.name for file in loss.files}
            uses = dict(log.closed)
            for name, file in files.items():
                uses[name] = _use_of(file, name in lost, name in loss.kept or name in paths)
            if not any(file.partial for file in loss.files):  # the commit of a new size stores the entries too
                synced = {name for name, use in uses.items() if use.syncs} - lost
                changes = _changes_to_undo(log.entries, tracked_name, lost, synced, partial.synced_names)
                loss = _with_undone_entries(loss, changes, log.deleted, tracked_name)
            return loss, survey.finish(search.tracers, uses, loss, has_all_places=True)

    @contextmanager
    def _taken(self, paths_by_name: Mapping[str, Path], tracked_name: TrackedName, since: float) -> Iterator[_TakenLog]:
        """Yield the log, and clear it afterwards."""
        failure, rows, closed, entries = self.server.request("take", replica=self.replica, since=since)
        try:
            if failure:
                raise ClusterError(failure)
            name_by_inode = {path.stat().st_ino: name for name, path in paths_by_name.items()}
            files = {}
            deleted = []
            for *fields, changes in rows:
                file = LoggedFile._make([*fields, changes and UnsyncedChanges(*changes)])
                path = str(Path(file.path).readlink())
                status = Path(file.path).stat()
                name = name_by_inode.get(status.st_ino) if path.endswith(DELETED) else tracked_name(path)
                if not status.st_nlink:
                    deleted.append(file)
                elif name and name in paths_by_name:
                    files[name] = file
                elif not (name and file.is_tracked):  # otherwise it is shared memory, which any kill discards
                    files[path] = file
            uses = {name_by_inode[inode]: FileUse(*calls) for inode, calls in closed if inode in name_by_inode}
            yield _TakenLog(files, deleted, uses, list(map(EntryChange._make, entries)))
        finally:
            self.clear()


def _use_of(file: LoggedFile, has_lost: bool, is_untracked: bool) -> FileUse:
    """The stores into a mapping cannot be counted."""
    writes, output_writes, syncs = file.calls
    if file.is_mapped and (has_lost or syncs):
        writes = sys.maxsize
    return FileUse(writes, output_writes, syncs, file.has_unseen_mapping or (file.is_mapped and is_untracked))


def _is_spared(name: str, synced_names: Sequence[str]) -> bool:
    return any(map(Path("/", name).match, synced_names))


def _printable(name: str) -> str:
    return os.fsencode(name).decode("utf-8", "replace")


def _changes_to_undo(
    entries: Sequence[EntryChange],
    tracked_name: TrackedName,
    lost: Collection[str],
    synced: Collection[str],
    spared_patterns: Sequence[str],
) -> list[EntryChange]:
    """Choose the last commit of the journal, and return the changes after it. Any choice is possible on a real disk.

    The rename of a file that has `lost` data stays, because undoing it would hide the missing sync of that file. All earlier
    changes then stay too. That is avoided after the rename of a `synced` file, where it would hide a missing directory sync:

        write and sync new;  rename new to data;  acknowledge;  write tmp;  rename tmp to statistics
    """
    damaged = {path for name in lost for path in (Path(name), *Path(name).parents)}
    changes: list[EntryChange] = []
    has_synced_rename = False
    for change in entries:
        names = list(map(tracked_name, change.paths))
        is_spared = any(name is None or _is_spared(name, spared_patterns) for name in names)
        is_rename = change.kind == "rename"
        if is_spared or (is_rename and Path(names[-1] or "") in damaged and not has_synced_rename):
            changes.clear()
            has_synced_rename = False
        else:
            changes.append(change)
            has_synced_rename |= is_rename and names[-1] in synced
    return changes


def _with_undone_entries(
    loss: Loss, changes: Sequence[EntryChange], deleted: Sequence[LoggedFile], tracked_name: TrackedName
) -> Loss:
    """Undo the changes of directory entries, and add each of them to the file that it had named last."""
    returning = {Path(change.removed).stat().st_ino: change.paths[-1] for change in changes if change.removed}
    for file in deleted:
        if (path := returning.get(Path(file.path).stat().st_ino)) and (name := tracked_name(path)):
            _roll_back_all({name: file}, NO_PARTIAL_WRITES, only_failed=False)
    file_by_name = {file.name: file for file in loss.files}
    for change in undo_entries(changes):
        *source, name = (_printable(tracked_name(path) or "") for path in change.paths)
        lost = file_by_name.setdefault(name, LostFile(name, 0, change.changed_at))
        if lost.undone is None:
            file_by_name[name] = lost._replace(undone=UndoneEntry(change.kind, *source), is_replacement=False)
    return replace(loss, files=list(file_by_name.values()))


def _roll_back_all(files: Mapping[str, LoggedFile], partial: PartialWrites, only_failed: bool) -> Loss:
    kept = {}
    lost_files = []
    for name, file in files.items():
        status = Path(file.path).stat()
        if name.startswith("/") or _is_spared(name, partial.synced_names):
            continue
        if not file.is_tracked:
            kept[name] = "it was moved in from elsewhere, or cannot be read"
        elif file.has_unseen_mapping:
            kept[name] = "its mapping was made writable with mprotect"
        elif file.changes:
            with _writable(Path(file.path)) as target, Path(file.changes.durable).open("rb") as durable:
                shown = _printable(name)
                is_scratch = file.is_mapped and kind_of(name, os.pread(target, mmap.PAGESIZE, 0)) == "scratch"
                if is_scratch or _is_synchronous(target):
                    continue
                if only_failed:
                    count = _drop_failed(file.changes, durable.fileno(), target)
                    left = None
                else:
                    count, left = _roll_back(shown, file, durable.fileno(), target, partial)
            size = Path(file.path).stat().st_size
            if count or size != status.st_size:
                modified_at = time.time() if file.is_mapped else status.st_mtime  # a store need not update that
                is_replacement = (left.start if left else size) < file.size_at_replacement
                lost_files.append(LostFile(shown, count, modified_at, left, file.is_direct, None, is_replacement))
    return Loss(sum(file.lost_bytes for file in lost_files), kept, lost_files)


@contextmanager
def _writable(path: Path) -> Iterator[int]:
    mode = path.stat().st_mode
    if is_protected := not mode & stat.S_IWUSR:
        path.chmod(mode | stat.S_IWUSR)
    with path.open("r+b", buffering=0) as file:
        if is_protected:
            path.chmod(mode)
        yield file.fileno()


def _is_synchronous(descriptor: int) -> bool:
    """Return whether every write to a file is durable, as after `chattr +S`."""
    with suppress(OSError):  # the file system has no such attributes
        return bool(fcntl.ioctl(descriptor, _GET_ATTRIBUTES, bytes(8))[0] & _SYNCHRONOUS_ATTRIBUTE)
    return False


def _roll_back(
    name: str, file: LoggedFile, durable: int, target: int, partial: PartialWrites
) -> tuple[int, PartialFile | None]:
    """Return the number of lost bytes, and what is left of an append."""
    changes = file.changes
    assert changes is not None
    size, written_size = os.fstat(durable).st_size, os.fstat(target).st_size
    has_overwrites = file.is_mapped or changes.is_resized or any(start < size for start, _ in changes.written)
    if not (has_overwrites or changes.failed) and (left := partial.choose(name, size, written_size)):
        return leave_part(target, left), left
    lost = ByteRanges([*changes.written, *changes.failed])
    if not changes.is_resized:  # concurrent appends are recorded at the same offset
        lost.add(size, written_size)
    for offset, data in data_chunks(target) if file.is_mapped else ():
        for start in range(0, len(data), mmap.PAGESIZE):
            page = data[start : start + mmap.PAGESIZE]
            if page != os.pread(durable, len(page), offset + start).ljust(len(page), b"\0"):
                lost.add(offset + start, offset + start + len(page))
    os.ftruncate(target, size)
    for start, end in changes.saved:
        copy_range(durable, target, start, end)
    return sum(min(end, written_size) - start for start, end in lost if start < written_size), None


def _drop_failed(changes: UnsyncedChanges, durable: int, target: int) -> int:
    """Give the bytes whose sync has failed their earlier content, unless they were written again. Return their number."""
    lost = ByteRanges(changes.failed)
    for start, end in changes.written:
        lost.remove(start, end)
    size, written_size = os.fstat(durable).st_size, os.fstat(target).st_size
    for start, end in lost:
        copy_range(durable, target, start, min(end, size))
        if size < end == written_size:
            os.ftruncate(target, max(start, size))
        elif size < end:
            os.pwrite(target, bytes(end - max(start, size)), max(start, size))
    return sum(end - start for start, end in lost)


def leave_part(descriptor: int, left: PartialFile) -> int:
    """Reduce an append to what is `left` of it, and return the number of bytes that are lost."""
    if left.state == "hole":
        return os.pwrite(descriptor, bytes(left.end - left.start), left.start)
    written_size = os.fstat(descriptor).st_size
    os.ftruncate(descriptor, left.start)
    if left.state == "zeros":
        os.ftruncate(descriptor, left.end)
    return written_size - left.start


# Undoes the creations, renames and deletes that `call_server/entry_log.py` has recorded.
#
# The latest change is undone first, so each step leaves a state that the replica's directories really had. If a change cannot
# be undone, it and all earlier changes stay, as after a commit of the journal. The paths lead through the replica's own
# mounts, so an overlay keeps its layers consistent.
#
# The interceptor of a container imports this module, so it uses only the standard library.


def undo_entries(changes: Sequence[EntryChange]) -> Iterator[EntryChange]:
    """Undo the changes of a stopped replica, and yield those that were undone. A recorded call may have failed."""
    with ExitStack() as stack:
        restorer = _Restorer(stack, changes)
        for change in reversed(changes):
            paths = [Path(change.root + path) for path in change.paths]
            first = paths[0]
            inodes = list(map(restorer.original_inode, paths))
            if not _has_taken_effect(change, inodes[0]):
                continue
            if not (_is_as_left(change, first, inodes) and _is_accessible(change, paths)):
                return
            if change.kind == "creation":
                (os.rmdir if _is_directory(first) else os.unlink)(first)
            elif change.kind == "rename":
                paths[1].rename(first)
            elif change.kind == "exchange":
                aside = first.rename(first.with_name(secrets.token_hex()))
                paths[1].rename(first)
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

    def __init__(self, stack: ExitStack, changes: Sequence[EntryChange]) -> None:
        self._stack = stack
        statuses = (Path(change.removed).stat() for change in changes if change.removed)
        self._removals_by_file = Counter((status.st_dev, status.st_ino) for status in statuses)
        self._copy_by_file: dict[tuple[int, int], int] = {}
        """A descriptor of each copy to which other names of the same file will be linked."""
        self._original_by_copy: dict[int, int] = {}

    def original_inode(self, path: Path) -> int | None:
        """Return the inode number that the replica saw for the file at a path, or None if there is no file."""
        if not os.path.lexists(path):
            return None
        inode = path.lstat().st_ino
        return self._original_by_copy.get(inode, inode)

    def restore(self, removed: Path, path: Path) -> None:
        original = os.open(removed, os.O_PATH)
        try:
            self._link_or_copy(removed, original, path)
        finally:
            os.close(original)

    def _link_or_copy(self, removed: Path, original: int, path: Path) -> None:
        status = removed.stat()
        identity = status.st_dev, status.st_ino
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
        if self._removals_by_file[identity] > 1:
            self._copy_by_file[identity] = os.open(path, os.O_PATH | os.O_NOFOLLOW)
            self._stack.callback(os.close, self._copy_by_file[identity])
        self._original_by_copy[path.lstat().st_ino] = status.st_ino
