"""The disks of a local cluster's replicas: their faults, the loss of unsynced data, and damaged files."""

from __future__ import annotations

import math
import threading
import time
from collections import Counter
from collections.abc import Collection, Iterator, Mapping, Sequence
from contextlib import contextmanager, suppress
from dataclasses import asdict, dataclass, field
from pathlib import Path
from typing import Any

from rashomon.checking.history.crash_files import CrashFiles
from rashomon.checking.history.operations import grouped
from rashomon.common.text import list_first
from rashomon.faults import timing
from rashomon.faults.cluster import HEALTHY_DISK, ClusterError, DiskState
from rashomon.faults.partial_writes import NO_PARTIAL_WRITES, PartialWrites
from rashomon.faults.real_disks import DamagedFile, DiskCalls, FileDamage
from rashomon.harness.clusters import power
from rashomon.harness.clusters.call_connection import CallServers
from rashomon.harness.clusters.disks.async_io import AsyncIoLimits
from rashomon.harness.clusters.disks.files import LocalFiles, ReplicaFiles
from rashomon.harness.clusters.disks.points import WatchedPoints, begin_watch
from rashomon.harness.clusters.disks.reach import power_reach, replica_values
from rashomon.harness.clusters.disks.restart_files import RestartArchive
from rashomon.harness.clusters.disks.survey import Loss, LostFile, ReplicaSurvey, ValueSearch
from rashomon.harness.systems.death import Death
from rashomon.harness.systems.place import Programs
from rashomon.secrets.redact import redact

_MAX_LISTED = 5
_EXIT_SECONDS = 5.0
"""How long after a disk fault an exit is still attributed to that fault. A program may take a while to shut down."""


@dataclass
class _ReplicaDisk:
    files: ReplicaFiles
    calls: DiskCalls = field(default_factory=DiskCalls)
    """The call server's latest report."""
    calls_at_start: DiskCalls = field(default_factory=DiskCalls)
    dropped_syncs: int = 0
    """How many of `calls.failed_syncs` have already lost their data."""
    changed_at: float = -math.inf
    """When a disk fault last began or ended for the replica's current processes, on the monotonic clock."""
    lost_files: Sequence[LostFile] = ()
    """The files that the last power loss rolled back."""
    tracers: Sequence[str] = ()
    """The values that the latest crash is searched for."""
    survey: ReplicaSurvey | None = None
    """The files at the latest crash."""
    killed_by: int | None = None
    """The number of the fault that has killed the replica, until its restart."""
    partial: PartialWrites = NO_PARTIAL_WRITES
    damaged_file: str = ""
    is_left_out: bool = False
    files_lock: threading.RLock = field(default_factory=threading.RLock)
    """Held while the files of the stopped replica are changed, since overlapping faults may do so at the same time."""


@contextmanager
def _discarding(replica: str) -> Iterator[None]:
    try:
        yield
    except (OSError, ClusterError) as error:
        raise ClusterError(f"cannot discard the unsynced writes of {replica}: {error}") from error


class LocalDisks:
    """Implements `rashomon.faults.real_disks.RealDisks` for the processes or containers of a local cluster."""

    def __init__(self) -> None:
        self.server: CallServers | None = None
        """The call server, if it intercepts the replicas' writes and syncs."""
        self.async_io = AsyncIoLimits()
        self.restart_archive: RestartArchive | None = None
        self.workload_began_at = -math.inf
        """The Unix time at which the cluster was ready for the workload."""
        self.is_setup_synced = False
        """Whether everything that the replicas have written until then counts as synced."""
        self.synced_names: tuple[str, ...] = ()
        self.preparation = "`prepare`"
        """The part of a description that runs before a replica's first start."""
        self._startup_files: set[str] = set()
        """The files that lost data in a power loss and were last written before the workload began, such as `n1/id`."""
        self._disks: dict[str, _ReplicaDisk] = {}
        self._points: WatchedPoints | None = None
        self._requesting = threading.Lock()
        self._kept: dict[str, str] = {}
        """For each file that could not be rolled back, the reason why. The keys look like `n1/data/log`."""
        self._has_lost: list[bool] = []
        """For each simulated power loss, whether it has discarded anything."""
        self._dropped_bytes: Counter[str] = Counter()
        """The number of bytes that each replica has lost because their sync failed."""

    # Life cycle

    def before_start(
        self,
        replica: str,
        directory: Path,
        spared: Collection[str] = (),
        project: Path | None = None,
        is_traced: bool = False,
    ) -> None:
        """Drop the data whose sync failed, and prepare the undo log if the replica `is_traced`. See `LocalFiles`."""
        log = power.ReplicaLog(self.server, replica) if is_traced and self.server else None
        files = LocalFiles(directory, log, spared, project)
        if log:
            log.track(files.location())
        self.before_start_with(replica, files)

    def before_start_with(self, replica: str, files: ReplicaFiles) -> None:
        """Do the same for a replica whose files may be elsewhere, such as in a container."""
        disk = self._disks.setdefault(replica, _ReplicaDisk(files))
        self._drop_failed_writes(replica)
        if self.workload_began_at == -math.inf:  # the files of the set-up count as synced
            files.discard_trace()
        else:
            files.suspend_trace()
        disk.files = files
        disk.calls_at_start = disk.calls
        disk.changed_at = -math.inf

    def begin_workload(self) -> None:
        if self.is_setup_synced:  # a container's files are always synced now
            self.sync_local_files()
        self.workload_began_at = time.time()

    def sync_local_files(self, owner: str = "", path: str = "") -> None:
        """Count one file of a local replica as synced, or all files of all local replicas."""
        for replica, disk in self._disks.items():
            if owner in ("", replica) and isinstance(disk.files, LocalFiles) and disk.files.log:
                disk.files.log.sync(path)

    def after_erasing(self, replica: str) -> None:
        if disk := self._disks.get(replica):
            disk.damaged_file = ""
            disk.is_left_out = False
            disk.dropped_syncs = self.calls(replica).failed_syncs
            disk.files.discard_trace()

    def after_exit(self, death: Death) -> Death:
        """Return `death`, attributed to a fault if the replica's disk explains it. A damaged replica is now left out."""
        if (disk := self._disks.get(death.replica)) is None:
            return death
        if disk.damaged_file:
            disk.is_left_out = True
            return death._replace(by_fault=True, circumstance=f"after its file {disk.damaged_file} was damaged")
        if disk.calls.state != HEALTHY_DISK or timing.monotonic() < disk.changed_at + _EXIT_SECONDS:
            return death._replace(by_fault=True, circumstance="during a disk fault")
        if disk.calls.errors > disk.calls_at_start.errors:
            return death._replace(doubt="it may have reacted late to an injected disk error")
        return death

    def hint_for_exit(self, replica: str) -> str:
        """Return a hint to append to an error message if the replica was denied asynchronous I/O just before it failed."""
        with suppress(ClusterError):
            return self.async_io.hint(replica, self.server) if self.server else ""
        return ""

    # Failing and slow calls

    def set_state(self, replica: str, state: DiskState) -> None:
        self._disks[replica].changed_at = timing.monotonic()
        self._change_state(replica, state)

    def _change_state(self, replica: str, state: DiskState) -> None:
        if self.server is None:
            raise ClusterError(f"{replica} was started without intercepting its writes: list the fault in a campaign")
        self._request(replica, **self._disks[replica].files.location(), **vars(state))

    def calls(self, replica: str) -> DiskCalls:
        if self._disks[replica].calls.state != HEALTHY_DISK:  # otherwise the counters cannot have changed
            self._request(replica)
        return self._disks[replica].calls

    def has_errors_since_start(self, replica: str) -> bool:
        return self.calls(replica).errors > self._disks[replica].calls_at_start.errors

    def _request(self, replica: str, **settings: object) -> None:
        assert self.server is not None
        with self._requesting:
            state, counts = self.server.request("disk", replica=replica, settings=settings)
            self._disks[replica].calls = DiskCalls(DiskState(**state), **counts)

    # Crash points

    def watch_first_start(self, replica: str) -> None:
        """Let the call server learn from a replica's first start which files are scratch files."""
        if self._points is None and self.server is not None:
            with suppress(ClusterError):  # a container without a volume
                begin_watch(self.server, replica, self._disks[replica].files.location())

    def watch_points(self, replicas: Sequence[str], loses_power: bool) -> WatchedPoints:
        """Begin to count the crash points of the replicas whose files can be reached. Raises `ClusterError` if none can."""
        location_by_replica = {}
        problems = []
        for replica in filter(self._disks.__contains__, replicas):
            try:
                location_by_replica[replica] = self._disks[replica].files.location()
            except ClusterError as error:
                problems.append(str(error))
        if self.server is None or not location_by_replica:
            raise ClusterError(
                problems[0] if problems else "the replicas were started without intercepting their calls"
            )
        self._points = WatchedPoints(self.server, location_by_replica, loses_power)
        return self._points

    def is_holding(self) -> bool:
        return self._points is not None and bool(self._points.held())

    # Lost data

    def lose_unsynced(self, replica: str) -> int:
        disk = self._disks[replica]
        with disk.files_lock:
            disk.dropped_syncs = self.calls(replica).failed_syncs
            with _discarding(replica):
                loss, disk.survey = disk.files.crash(
                    ValueSearch(disk.tracers, self.workload_began_at), True, disk.partial
                )
        self._note_kept(replica, loss)
        self._has_lost.append(bool(loss.lost_bytes or loss.files))
        disk.lost_files = loss.files
        self._startup_files.update(f"{replica}/{file.name}" for file in loss.files if self._is_from_setup(file))
        return loss.lost_bytes

    def _is_from_setup(self, file: LostFile) -> bool:
        return bool(file.lost_bytes or file.undone) and file.modified_at < self.workload_began_at

    def lost_files(self, replica: str) -> list[dict[str, Any]]:
        rows = []
        for file in self._disks[replica].lost_files:
            row: dict[str, Any] = {"replica": replica, "file": redact(file.name), "lost_bytes": file.lost_bytes}
            if self._is_from_setup(file):
                row["is_from_setup"] = True
            if file.is_direct:
                row["is_direct"] = True
            if file.undone:
                row["entry"] = redact(file.undone.describe(file.name))
            if part := file.partial:
                row.update(left=part.state, start=part.start, end=part.end)
            if file.is_replacement:
                row["is_replacement"] = True
            rows.append(row)
        return rows

    def _drop_failed_writes(self, replica: str) -> None:
        disk = self._disks[replica]
        if self.calls(replica).failed_syncs > disk.dropped_syncs:
            with disk.files_lock, _discarding(replica):
                disk.dropped_syncs = self.calls(replica).failed_syncs
                loss = disk.files.drop_failed_writes()
            self._note_kept(replica, loss)
            self._dropped_bytes[replica] += loss.lost_bytes

    def _note_kept(self, replica: str, loss: Loss) -> None:
        self._kept.update({f"{replica}/{name}": reason for name, reason in loss.kept.items()})

    # The files at a crash

    def begin_crash(
        self,
        replicas: Sequence[str],
        tracer_by_index: Mapping[int, str],
        number: int = 0,
        partial: PartialWrites = NO_PARTIAL_WRITES,
    ) -> None:
        tracers = list(tracer_by_index.values())
        for replica in filter(self._disks.__contains__, replicas):
            disk = self._disks[replica]
            disk.tracers = tracers
            disk.survey = None
            disk.killed_by = number
            disk.partial = partial._replace(seed=f"{partial.seed} {replica}", synced_names=self.synced_names)

    def archive_files(self, replica: str, programs: Programs) -> None:
        """Remember the files of a replica that is about to start, if a fault has killed it."""
        disk = self._disks[replica]
        if self.restart_archive is not None and disk.killed_by is not None:
            with disk.files_lock:
                self.restart_archive.add(disk.killed_by, replica, programs)
        disk.killed_by = None

    def describe_crash(
        self, replicas: Sequence[str], tracer_by_index: Mapping[int, str], loses_power: bool
    ) -> dict[str, Any]:
        disks = {replica: self._disks[replica] for replica in replicas if replica in self._disks}
        for disk in disks.values() if tracer_by_index and not loses_power else ():
            with disk.files_lock, suppress(OSError, ClusterError):  # the kill works without a survey
                _, disk.survey = disk.files.crash(ValueSearch(disk.tracers, self.workload_began_at), False)
        surveys = {replica: disk.survey for replica, disk in disks.items() if disk.survey}
        fields: dict[str, Any] = {}
        if loses_power:
            reach = power_reach(surveys, bool(tracer_by_index))
            fields["power_reach"] = asdict(reach)
            outside = [name for name in reach.files if name.startswith(tuple(f"{replica}:" for replica in surveys))]
            if reach.outcome == "untracked":
                self._kept.update(dict.fromkeys(outside, "outside the replica's directory or volumes"))
        if surveys and tracer_by_index:
            index_by_tracer = {tracer: index for index, tracer in tracer_by_index.items()}
            values = {replica: replica_values(survey, index_by_tracer) for replica, survey in surveys.items()}
            fields["crash_files"] = CrashFiles(frozenset(index_by_tracer.values()), values).to_json()
        return fields

    # Damaged files

    def damage(self, replica: str, damage: FileDamage) -> DamagedFile:
        disk = self._disks[replica]
        with disk.files_lock:
            self._drop_failed_writes(replica)
            disk.files.discard_trace()  # a later rollback would undo the damage
            try:
                damaged = disk.files.damage(damage)
            except OSError as error:
                raise ClusterError(str(error), replica=replica) from error
        disk.damaged_file = damaged.file
        disk.is_left_out = False
        return damaged

    def is_damaged(self, replica: str) -> bool:
        return replica in self._disks and bool(self._disks[replica].damaged_file)

    def is_left_out(self, replica: str) -> bool:
        return replica in self._disks and self._disks[replica].is_left_out

    # Results

    def notes(self) -> list[str]:
        notes = []
        if self._has_lost and not any(self._has_lost):
            files = "the files that could be tracked" if self._kept else "the replicas' directories"
            notes.append(
                f"no power loss in this run discarded a single byte: there was no unsynced data in {files} "
                "at the time of the kills"
            )
        if early := sorted(self._startup_files):
            notes.append(
                f"a power loss discarded data that was written before the workload began and never synced: "
                f"{redact(list_first(early, _MAX_LISTED))}. Linux stores such data after about 30 s. To test a "
                f"replica that has run for longer, create these files in {self.preparation}, whose files count as synced"
            )
        if dropped := [f"{count:,} bytes on {replica}" for replica, count in sorted(self._dropped_bytes.items())]:
            notes.append(f"the data of failed syncs was dropped before a restart: {', '.join(dropped)}")
        if untested := [
            name for name, disk in self._disks.items() if disk.calls.errors and not disk.calls_at_start.errors
        ]:
            notes.append(
                f"{', '.join(untested)} kept running after disk errors and never had to recover from disk, which may "
                "hide lost writes: add a `kill` after the disk fault"
            )
        if unaware := [name for name, disk in self._disks.items() if disk.damaged_file and not disk.is_left_out]:
            notes.append(
                f"{', '.join(unaware)} did not exit after `corrupt`; a value that the client cannot parse may be "
                "corrupted data, which counts as a violation if the client returns it as text"
            )
        names_by_reason = grouped(sorted(self._kept), self._kept.__getitem__)
        if groups := [f"{', '.join(names)} ({reason})" for reason, names in names_by_reason.items()]:
            cause = "the power loss" if self._has_lost else "the failed syncs"
            notes.append(f"{cause} did not roll back files that could not be tracked: {redact('; '.join(groups))}")
        return notes
