"""Simulates a power loss for any program, by rolling its files back to their last synced state.

On each start, `executables/inside.py` copies the replica's directory and runs the programs under `strace`.
`interception/` does the same for each volume of a container. The trace directory (`record`) contains:

    synced/     the copy; everything that exists at startup counts as synced
    root        the path of the replica's directory, as its programs see it
    mountinfo   the file systems that the programs see
    N.calls     the system calls of program number N

After the kill, `tracing/` replays the calls on the copy. A file is rolled back only if the replay knows which of its
changes were durable, and if all its changes together reproduce exactly the file that the replica has left. Any other
file is left unchanged, which is also a possible result of a real power loss, and is reported. Creating, renaming and
removing files is treated as immediately durable.

With `PartialWrites`, a file whose unsynced changes only append to it can keep a part of them.

The fault `sync-fails` uses the same replay, but discards only the writes whose sync failed.
"""

from __future__ import annotations

import os
import re
import shutil
import stat
import subprocess
from collections import defaultdict
from collections.abc import Collection, Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from functools import cache
from itertools import combinations, islice
from pathlib import Path
from typing import NamedTuple

from rashomon.faults.cluster import ClusterError
from rashomon.faults.partial_writes import NO_PARTIAL_WRITES, PartialFile, PartialWrites
from rashomon.harness.clusters.executables.traced_start import STRACE
from rashomon.harness.clusters.tracing.activity import FileActivity
from rashomon.harness.clusters.tracing.calls import read_calls
from rashomon.harness.clusters.tracing.disk import (
    birth_time,
    copy_content,
    have_same_content,
    is_copied_up,
    regular_files,
)
from rashomon.harness.clusters.tracing.files import UNSEEN, File, FileChange, apply_changes
from rashomon.harness.clusters.tracing.names import files_in
from rashomon.harness.clusters.tracing.replay import NOT_CREATED, Replay
from rashomon.harness.files import MIN_FREE_BYTES
from rashomon.harness.systems.death import last_line

_MIN_STRACE_VERSION = (5, 15)
"""The first strace version that prints the working directory after `AT_FDCWD`."""
_MAX_OUTCOMES = 16
"""The maximum number of cases to try when comparing a replayed file with the real file. Each system call that the kill
interrupted may or may not have taken effect, and each combination is one case.
"""
_TIMESTAMP_SLACK_SECONDS = 0.05
"""The tolerance for comparing file timestamps, which come from a clock that advances only once per timer tick."""


class LostFile(NamedTuple):
    """A file that was rolled back. `name` is its path within the replica's directory."""

    name: str
    lost_bytes: int
    modified_at: float
    """The Unix time at which the replica last changed the file."""
    partial: PartialFile | None = None


@dataclass(frozen=True)
class Loss:
    lost_bytes: int
    kept: dict[str, str]
    """For each file that could not be rolled back, the reason why. Such a file may still hold unsynced data."""
    files: Sequence[LostFile] = field(default=(), compare=False)


class _CannotRollBack(Exception):
    """A file cannot be rolled back safely and must stay unchanged. The message gives the reason."""


@cache
def why_no_tracing() -> str | None:
    """Return why `strace` cannot trace replicas on this machine and how to fix that, or None if tracing works."""
    if shutil.which(STRACE[0]) is None:
        return "strace is not installed: install it, for example with `sudo apt install strace`"
    needed = ".".join(map(str, _MIN_STRACE_VERSION))
    banner = subprocess.run([STRACE[0], "-V"], capture_output=True, text=True, check=False).stdout
    version = re.search(r"version (\d+)\.(\d+)", banner)
    if version and (int(version[1]), int(version[2])) < _MIN_STRACE_VERSION:
        return f"strace {version[1]}.{version[2]} is too old to show working directories: install version {needed} or later"
    done = subprocess.run([*STRACE, "-o", os.devnull, "true"], capture_output=True, text=True, check=False)
    if done.returncode:
        return f"strace does not work here ({last_line(done.stderr)}): it needs version {needed} and permission to use ptrace"
    return None


def lose_unsynced(
    directory: Path,
    record: Path,
    only_failed: bool = False,
    mount_points: Collection[Path] = (),
    activity: FileActivity | None = None,
    partial: PartialWrites = NO_PARTIAL_WRITES,
) -> Loss:
    """Roll the files of a stopped replica back to their last synced state, and remove the trace directory `record`.
    With `only_failed`, discard only the writes whose sync failed, and keep other unsynced changes. The files at
    and below `mount_points` are not touched. `activity` observes the calls of the trace.

    Raises `ClusterError` without changing any file if the trace is unreliable. May also raise `OSError`.
    """
    traces = sorted(record.glob("*.calls"))
    if not traces:  # the power loss was already applied, or the programs had not started
        return Loss(0, {})
    try:
        if shutil.disk_usage(record).free < MIN_FREE_BYTES:
            raise ClusterError(f"the disk of {record.parent} is full, so strace may have missed syncs: free some space")
        # Decoding the written bytes takes most of the time, so a first pass finds the few files that need them.
        replay = Replay(record, wanted=())
        replay.play(activity.observe(read_calls(traces)) if activity else read_calls(traces))
        files = [file for file in files_in(replay.names.home) if file.last_failure_at or not only_failed]
        if wanted := {file.synced for file in files if file.synced and (file.changes or file.interrupted)}:
            replay = Replay(record, wanted)
            replay.play(read_calls(traces))
        return roll_back_files(_paths_by_file(replay, directory, mount_points), directory, record, only_failed, partial)
    finally:
        shutil.rmtree(record, ignore_errors=True)


def _paths_by_file(replay: Replay, directory: Path, mount_points: Collection[Path]) -> Mapping[File, Sequence[Path]]:
    paths_by_file: defaultdict[File, list[Path]] = defaultdict(list)
    for path in regular_files(directory, mount_points):
        entry = replay.names.find(f"{replay.home_path}/{path.relative_to(directory)}")
        unexpected = File(unknown=replay.names.doubtful.get(path.name, NOT_CREATED))
        paths_by_file[entry if isinstance(entry, File) else unexpected].append(path)
    return paths_by_file


def roll_back_files(
    paths_by_file: Mapping[File, Sequence[Path]],
    directory: Path,
    record: Path,
    only_failed: bool,
    partial: PartialWrites = NO_PARTIAL_WRITES,
) -> Loss:
    """Roll back the files that have unsynced changes. All files are first compared with their models, before any file is
    modified.
    """
    kept: dict[str, str] = {}
    lost_files, rollbacks = [], []
    for file, paths in paths_by_file.items():
        if only_failed and not file.last_failure_at:
            continue
        try:
            changes = _verified_changes(file, paths, record)
        except _CannotRollBack as reason:
            kept |= {str(path.relative_to(directory)): str(reason) for path in paths}
            continue
        lost = {change for change in changes if not change.is_durable and (change.failed_at or not only_failed)}
        if lost and file.synced:
            apply_changes([change for change in changes if change not in lost], file.synced)
            rollbacks.append((file.synced, paths[0]))
            name = bytes(paths[0].relative_to(directory)).decode("utf-8", "replace")
            status = paths[0].stat()
            size = file.synced.stat().st_size
            left = partial.choose(name, size, status.st_size) if _are_appends(lost, size) else None
            if left and left.start < file.size_at_replacement:
                left = left._replace(is_replacement=True)
            lost_bytes = _keep_part(left, paths[0], file.synced) if left else sum(change.length or 0 for change in lost)
            lost_files.append(LostFile(name, lost_bytes, status.st_mtime, left))
    for synced, path in rollbacks:
        mode = path.stat().st_mode
        path.chmod(mode | stat.S_IWUSR)
        copy_content(synced, path)
        path.chmod(mode)
    return Loss(sum(file.lost_bytes for file in lost_files), kept, lost_files)


def _are_appends(changes: Collection[FileChange], size: int) -> bool:
    """Return whether the changes only write behind the end of a file of this size, and the kernel may still store them."""
    return all(
        change.offset == size if change.length is None else change.offset >= size and not change.failed_at
        for change in changes
    )


def _keep_part(left: PartialFile, written: Path, synced: Path) -> int:
    """Give `synced` the content that is left of `written`, and return the number of bytes that are lost."""
    if left.state == "zeros":
        os.truncate(synced, left.end)
        return written.stat().st_size - left.start
    copy_content(written, synced)
    count = left.end - left.start
    apply_changes(
        [FileChange(left.start) if left.state == "torn" else FileChange(left.start, count, bytes(count))], synced
    )
    return count


def _verified_changes(file: File, paths: Sequence[Path], record: Path) -> list[FileChange]:
    """Return the changes that turn `file.synced` into the real file. `paths` lists the file's hard links on disk.

    Raises `_CannotRollBack` if the changes cannot be determined reliably.
    """
    if file.unknown or file.synced is None:
        raise _CannotRollBack(file.unknown)
    real, status = paths[0], paths[0].stat()
    if not (file.changes or file.interrupted):
        started_at = (record / "root").stat().st_mtime - _TIMESTAMP_SLACK_SECONDS
        is_suspect = file.size and not file.is_changed and status.st_ctime >= started_at
        if status.st_size != file.size or (is_suspect and not have_same_content(file.synced, real)):
            raise _CannotRollBack(UNSEEN)
        return []
    unsynced = [change for change in file.changes if not change.is_durable]
    if file.uses_direct_io:
        raise _CannotRollBack("direct I/O")
    if doubt := next((change.doubt for change in unsynced if change.doubt), ""):
        raise _CannotRollBack(doubt)
    if status.st_nlink != len(paths) or not all(real.samefile(path) for path in paths):
        raise _CannotRollBack("it has a hard link that cannot be tracked")
    born_at = None if file.created_at is None else birth_time(real)
    if born_at and file.created_at and born_at < file.created_at - _TIMESTAMP_SLACK_SECONDS:
        # `O_CREAT` opened an existing file that a program outside the replica had created.
        raise _CannotRollBack(NOT_CREATED)
    if file.created_at is not None and is_copied_up(real):
        raise _CannotRollBack("it existed before the run")
    apply_changes([], file.synced)
    if file.has_races and not _only_extend([*file.changes, *file.interrupted], file.synced.stat().st_size):
        # The comparison below cannot reveal a wrong order of writes whose bytes were overwritten later.
        raise _CannotRollBack("the order of concurrent writes is not known")
    for completed in islice(_subsets(file.interrupted), _MAX_OUTCOMES):
        copy_content(file.synced, replayed := record / "replayed")
        apply_changes([*file.changes, *completed], replayed)
        if have_same_content(replayed, real):
            return [*file.changes, *completed]
    raise _CannotRollBack(UNSEEN)


def _only_extend(changes: Sequence[FileChange], size: int) -> bool:
    """Return whether the changes only append to a file of the given size, without overwriting any bytes."""
    for change in changes:
        if change.offset < size:
            return False
        size = change.offset + (change.length or 0)
    return True


def _subsets(changes: Sequence[FileChange]) -> Iterator[tuple[FileChange, ...]]:
    for count in range(len(changes) + 1):
        yield from combinations(changes, count)
