"""The disks of replicas in virtual time: slow and failing calls, and the loss of unsynced writes."""

from __future__ import annotations

import errno
import os
import shutil
import stat
from collections import defaultdict, deque
from collections.abc import Collection, Generator, Iterable, Mapping, Sequence
from dataclasses import dataclass, field, replace
from pathlib import Path
from typing import Any
from weakref import WeakKeyDictionary

from rashomon.faults.cluster import DiskState
from rashomon.faults.partial_writes import NO_PARTIAL_WRITES, PartialWrites
from rashomon.faults.real_disks import DamagedFile, DiskCalls, FileDamage
from rashomon.harness.clusters.disks.damage import damage_file
from rashomon.harness.clusters.disks.local import LocalDisks
from rashomon.harness.clusters.disks.survey import FileSurvey, FileUse, Loss, LostFile, ReplicaSurvey, ValueSearch
from rashomon.harness.clusters.power import leave_part
from rashomon.harness.file_content import copy_content, have_same_content, regular_files
from rashomon.simulation.simulator.event_loop import MILLISECOND, SECOND
from rashomon.simulation.simulator.world import BaseWorld
from rashomon.simulation.virtual_time.descriptors import DescriptorCopy
from rashomon.simulation.virtual_time.file_view import InodeTable
from rashomon.simulation.virtual_time.host import ByteRange, CallFailed
from rashomon.simulation.virtual_time.server.process import ServerProcess

_SLOW_STEP_NS = 50 * MILLISECOND
"""A delayed sync ends at most this long after its disk is healed."""

UNSEEN = "changed in a way that system calls do not show"


class ServerDisk:
    """Implements `HostDisk` for the programs of a replica, and `ReplicaFiles` for faults.

    Changes are recorded only if `tracks_syncs` is set.
    """

    def __init__(self, world: BaseWorld, directory: Path, inodes: InodeTable, tracks_syncs: bool) -> None:
        self.calls = DiskCalls()
        self._world = world
        self._loop = world.loop
        self._sync_ns = round(world.settings.sync_ms * MILLISECOND)
        self._directory = directory
        self._prefix = bytes(directory) + b"/"
        self._scratch = directory.with_name(f"{directory.name}.record")
        self._inodes = inodes
        self._tracks_syncs = tracks_syncs
        self._models: dict[int, File] = {}
        """The files that have changed since they last all counted as synced, by their virtual inode."""
        self._changed_seconds: dict[File, float] = {}
        self._checked_at: WeakKeyDictionary[DescriptorCopy, int] = WeakKeyDictionary()
        """For each open file, the step at which it was opened or last reported a failed sync. See `File.sync`."""
        self._steps = 0
        self._uses: defaultdict[int, FileUse] = defaultdict(FileUse)
        """The use of each file on any disk since then, by its virtual inode."""
        self._changed: set[int] = set()
        """The virtual inodes of the files that have changed since the workload began, also before a restart."""

    def _step(self) -> int:
        self._steps += 1
        return self._steps

    # ---- for the program

    def holds(self, path: bytes) -> bool:
        return (path + b"/").startswith(self._prefix)

    def needs_results(self) -> bool:
        return self._tracks_syncs

    def record_open(self, file: DescriptorCopy) -> None:
        self._checked_at[file] = self._step()

    def count_change(self, file: DescriptorCopy) -> None:
        if self._world.begun:
            self._uses[number := self._inodes.number_of(file.identity)].writes += 1
            self._changed.add(number)

    def note_mappings(self, processes: Iterable[ServerProcess]) -> None:
        """Note the files that the programs can change without a call. Call this before they are killed."""
        for process in processes:
            for path in filter(os.path.isfile, process.mapped_files()):
                self._uses[number := self._number_of(Path(os.fsdecode(path)))].has_unseen_changes = True
                self._changed.add(number)

    def _number_of(self, path: Path) -> int:
        status = path.stat()
        return self._inodes.number_of((status.st_dev, status.st_ino))

    def before_change(self, file: DescriptorCopy, needs_space: bool) -> None:
        if needs_space and self.calls.state.full:
            self.calls = replace(self.calls, rejected_writes=self.calls.rejected_writes + 1)
            raise CallFailed(errno.ENOSPC)
        if self._tracks_syncs and (number := self._inodes.of(file.identity).number) not in self._models:
            self._scratch.mkdir(exist_ok=True)
            model = self._models[number] = File(self._scratch / str(number))
            try:
                copy_content(Path(f"/proc/self/fd/{file.descriptor}"), model.synced)
            except (PermissionError, IsADirectoryError):
                model.give_up("it cannot be read")

    def record_write(self, file: DescriptorCopy, offset: int, length: int) -> None:
        if (model := self._model(file)) is not None:
            try:
                with Path(f"/proc/self/fd/{file.descriptor}").open("rb", buffering=0) as readable:
                    self._add(model, FileChange(offset, length, os.pread(readable.fileno(), length, offset)))
            except PermissionError:
                model.give_up("it cannot be read")

    def record_size(self, file: DescriptorCopy) -> None:
        if (model := self._model(file)) is not None:
            self._add(model, FileChange(os.fstat(file.descriptor).st_size))

    def _model(self, file: DescriptorCopy) -> File | None:
        return self._models.get(self._inodes.of(file.identity).number)

    def _add(self, model: File, change: FileChange) -> None:
        change.ended_at = self._step()
        self._changed_seconds[model] = self._loop.now / SECOND
        model.add(change)

    def sync(self, file: DescriptorCopy | None, byte_range: ByteRange) -> Generator[int, None, None]:
        began_at = self._step()
        began_ns = self._loop.now
        models = list(self._models.values()) if file is None else list(filter(None, [self._model(file)]))
        if file is not None and self._world.begun:
            self._uses[self._inodes.number_of(file.identity)].syncs += 1
        if self.calls.state.slow_ms:
            self.calls = replace(self.calls, delayed_syncs=self.calls.delayed_syncs + 1)
        while (remaining_ns := began_ns + self.calls.state.slow_ms * MILLISECOND - self._loop.now) > 0:
            yield min(remaining_ns, _SLOW_STEP_NS)
        yield self._sync_ns
        if not self.calls.state.sync_fails:
            for model in models:
                model.sync(began_at, byte_range, 0 if file is None else self._checked_at.get(file, 0))
            return
        self.calls, ended_at = replace(self.calls, failed_syncs=self.calls.failed_syncs + 1), self._step()
        for model in models:
            model.fail_sync(began_at, ended_at)
        if file is not None:
            self._checked_at[file] = ended_at
        raise CallFailed(errno.EIO)

    # ---- while the replica is down

    def location(self) -> Mapping[str, Any]:
        return {"directory": str(self._directory)}

    def damage(self, damage: FileDamage) -> DamagedFile:
        return damage_file(self._directory, damage)

    def discard_trace(self) -> None:
        self._models.clear()
        self._uses.clear()
        self._changed_seconds.clear()
        shutil.rmtree(self._scratch, ignore_errors=True)

    def suspend_trace(self) -> None:
        """The records need no change, because the next programs see the same virtual inodes."""

    def drop_failed_writes(self) -> Loss:
        return self.roll_back(only_failed=True)

    def crash(
        self, search: ValueSearch, loses_power: bool, partial: PartialWrites = NO_PARTIAL_WRITES
    ) -> tuple[Loss, ReplicaSurvey]:
        paths_by_name = self._paths_by_name()
        number_by_name = {name: number for name, path in paths_by_name.items() if (number := self._number_of(path))}
        uses = {name: self._uses[number] for name, number in number_by_name.items() if number in self._uses}
        survey = FileSurvey(paths_by_name, [name for name, number in number_by_name.items() if number in self._changed])
        if not loses_power:
            return Loss(0, {}), survey.finish(search.tracers, uses, Loss(0, {}), has_all_places=True)
        inside = (name for name in number_by_name if not name.startswith("/"))
        unseen = [name for name in inside if self._has_unseen_changes(number_by_name[name], paths_by_name[name])]
        uses |= {name: replace(uses.get(name, FileUse()), has_unseen_changes=True) for name in unseen}
        loss = self.roll_back(only_failed=False, partial=partial)
        loss = replace(loss, kept=dict.fromkeys(unseen, UNSEEN) | loss.kept)
        return loss, survey.finish(search.tracers, uses, loss, has_all_places=True)

    def _has_unseen_changes(self, number: int, path: Path) -> bool:
        """Return whether a file is mapped, or differs from its model although it has no unsynced changes."""
        if number in self._uses and self._uses[number].has_unseen_changes:
            return True
        model = self._models.get(number)
        if model is None or model.changes or model.unknown:
            return False
        return not have_same_content(model.synced, path)

    def _paths_by_name(self) -> dict[str, Path]:
        """Return all files that the programs can change. Those outside the replica's directory have absolute names."""
        run = self._directory.parent
        roots = [
            ("", self._directory),
            ("/", run / f"{self._directory.name}.tmp"),
            ("/", run / ".overlay"),
            ("/rashomon-shared/", run / "shared"),
        ]
        paths = {f"{prefix}{path.relative_to(root)}": path for prefix, root in roots for path in regular_files(root)}
        return dict(sorted(paths.items()))

    def roll_back(self, only_failed: bool, partial: PartialWrites = NO_PARTIAL_WRITES) -> Loss:
        """Discard the unsynced changes, or with `only_failed` those whose sync has failed."""
        paths_by_file: defaultdict[File, list[Path]] = defaultdict(list)
        seconds_by_name: dict[str, float] = {}
        for path in sorted(regular_files(self._directory)) if self._models else ():
            model = self._models.get(self._number_of(path))
            if model is not None and (model.changes or model.unknown):
                paths_by_file[model].append(path)
                seconds_by_name[str(path.relative_to(self._directory))] = self._changed_seconds.get(model, 0.0)
        loss = roll_back_files(paths_by_file, self._directory, only_failed, partial)
        self.discard_trace()
        files = [file._replace(modified_at=seconds_by_name.get(file.name, 0.0)) for file in loss.files]
        return replace(loss, files=files)


class ServerDisks(LocalDisks):
    """The disks of all replicas. Times are those of the simulation, also in `workload_began_at`."""

    def __init__(self, disks_by_replica: dict[str, ServerDisk]) -> None:
        super().__init__()
        self.by_replica = disks_by_replica

    def _change_state(self, replica: str, state: DiskState) -> None:
        self.by_replica[replica].calls = replace(self.by_replica[replica].calls, state=state)
        self.calls(replica)

    def calls(self, replica: str) -> DiskCalls:
        calls = self._disks[replica].calls = self.by_replica[replica].calls
        return calls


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
        real = paths[0]
        status = paths[0].stat()
        if any(map(real.match, partial.synced_names)) or (only_failed and not file.last_failure_at):
            continue
        lost = {change for change in file.changes if not change.is_durable and (change.failed_at or not only_failed)}
        if doubt := _doubt_about(file, paths):
            kept |= {str(path.relative_to(directory)): doubt for path in paths}
        elif lost:
            apply_changes([change for change in file.changes if change not in lost], file.synced)
            name = bytes(real.relative_to(directory)).decode("utf-8", "replace")
            size = file.synced.stat().st_size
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
