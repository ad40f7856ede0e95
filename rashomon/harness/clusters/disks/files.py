"""The files of one replica, as power loss and the disk faults reach them."""

from __future__ import annotations

import os
import shutil
import sys
from collections.abc import Callable, Collection, Mapping
from dataclasses import dataclass, replace
from pathlib import Path
from typing import Any, Protocol

from rashomon.faults.partial_writes import NO_PARTIAL_WRITES, PartialWrites
from rashomon.faults.real_disks import DamagedFile, FileDamage
from rashomon.harness.clusters import power
from rashomon.harness.clusters.disks.damage import damage_file
from rashomon.harness.clusters.disks.survey import FileSurvey, ReplicaSurvey, ValueSearch, split_by_time
from rashomon.harness.clusters.executables.private_files import KERNEL_DIRECTORIES
from rashomon.harness.clusters.tracing.activity import FileActivity, FileUse
from rashomon.harness.clusters.tracing.calls import end_of_trace
from rashomon.harness.clusters.tracing.disk import regular_files
from rashomon.node.synced import lose_unsynced


class ReplicaFiles(Protocol):
    """The files of a replica, and the trace of its latest start. Methods raise `ClusterError` or `OSError` on failure."""

    def location(self) -> Mapping[str, Any]:
        """Return the fields of `InterceptedDisk` by which the call server recognizes the files."""

    def drop_failed_writes(self) -> power.Loss:
        """Discard the writes of the stopped replica whose sync has failed; see `power.lose_unsynced`."""

    def crash(
        self, search: ValueSearch, loses_power: bool, partial: PartialWrites = NO_PARTIAL_WRITES
    ) -> tuple[power.Loss, ReplicaSurvey]:
        """Survey the files of the killed replica, and discard its unsynced writes if it `loses_power`."""

    def damage(self, damage: FileDamage) -> DamagedFile:
        """Damage a file of the stopped replica."""

    def discard_trace(self) -> None:
        """Discard the trace of the stopped replica, so that its present files count as synced."""

    def last_calls(self) -> bytes:
        """Return the end of the trace of the programs that have failed. Empty if there is no trace."""


@dataclass(frozen=True)
class LocalFiles:
    """Implements `ReplicaFiles` for a directory on this machine."""

    directory: Path
    record: Path | None
    """The trace directory, if the replica's system calls are traced."""
    spared: Collection[str]
    """The harness's own entries of `directory`."""
    project: Path | None = None
    """For a start line, the directory in which it runs. `directory` then has its changes to the whole file system."""

    def location(self) -> Mapping[str, Any]:
        if self.project is None:
            return {"directory": str(self.directory.resolve()), "spared": list(self.spared)}
        spared = [*KERNEL_DIRECTORIES, *cache_directories(), self.directory.resolve().parent]
        mounts = {**dict.fromkeys(map(str, spared), False), **dict.fromkeys(["/", "/dev/shm", str(self.project)], True)}
        return {"directory": str(self.project), "mounts": mounts}

    def drop_failed_writes(self) -> power.Loss:
        return self._with_shown_names(self._roll_back(only_failed=True))

    def _roll_back(
        self, only_failed: bool, activity: FileActivity | None = None, partial: PartialWrites = NO_PARTIAL_WRITES
    ) -> power.Loss:
        if self.record is None:  # a built-in replica exits at its first failed sync, so it has no other unsynced data
            return power.Loss(lose_unsynced(self.directory), {})
        return power.lose_unsynced(self.directory, self.record, only_failed, activity=activity, partial=partial)

    def crash(
        self, search: ValueSearch, loses_power: bool, partial: PartialWrites = NO_PARTIAL_WRITES
    ) -> tuple[power.Loss, ReplicaSurvey]:
        paths_by_name = self._paths_by_name()
        changed, earlier = split_by_time(paths_by_name, search.since)
        survey = FileSurvey(paths_by_name, changed, earlier)
        if loses_power and self.record is None:
            # The calls of a built-in replica are not counted. Its only files are those of its journal.
            loss = self._roll_back(only_failed=False)
            uses = {name: FileUse(writes=sys.maxsize, syncs=1) for name in changed}
            rolled_back = replace(loss, files=[power.LostFile(name, 0, 0) for name in changed if loss.lost_bytes])
            return loss, survey.finish(search.tracers, uses, rolled_back, has_all_places=False)
        if loses_power and self.record and (root := self.record / "root").exists():
            activity = FileActivity(search.since, self._names_below(os.fsdecode(root.read_bytes())))
            loss = self._roll_back(False, activity, partial)
            result = survey.finish(search.tracers, activity.uses(), loss, has_all_places=True)
        else:
            loss = power.Loss(0, {})
            result = survey.finish(search.tracers, {}, loss, has_all_places=self.project is not None)
        files = [file._replace(name=self._shown_name(file.name)) for file in result.files]
        return self._with_shown_names(loss), result._replace(files=files)

    def _paths_by_name(self) -> dict[str, Path]:
        """Return the files in the replica's directory and in its `/tmp`."""
        paths = {str(path.relative_to(self.directory)): path for path in regular_files(self.directory)}
        temporary = self.directory.with_name(f"{self.directory.name}.tmp")  # `Place.temporary`
        return {
            **{name: path for name, path in paths.items() if name.partition("/")[0] not in self.spared},
            **{f"/tmp/{path.relative_to(temporary)}": path for path in regular_files(temporary)},
        }

    def _names_below(self, home: str) -> Callable[[str], str | None]:
        """Return the `tracked_name` of a `FileActivity`. `home` is the path at which the programs see the directory."""
        caches = tuple(f"{cache}/" for cache in cache_directories()) if self.project else ()
        return lambda path: (
            path[len(home) + 1 :] if path.startswith(f"{home}/") and not path.startswith(caches) else None
        )

    def _shown_name(self, name: str) -> str:
        return name if self.project is None else name_in_project(Path("/", name), self.project)

    def _with_shown_names(self, loss: power.Loss) -> power.Loss:
        return replace(loss, files=[file._replace(name=self._shown_name(file.name)) for file in loss.files])

    def damage(self, damage: FileDamage) -> DamagedFile:
        return damage_file(self.directory, damage, self.spared)

    def discard_trace(self) -> None:
        if self.record is not None:
            shutil.rmtree(self.record, ignore_errors=True)

    def last_calls(self) -> bytes:
        traces = self.record.glob("*.calls") if self.record else ()
        failed = [trace for trace in traces if trace.with_suffix(".exit").read_bytes().strip() not in (b"", b"0")]
        return b"".join(map(end_of_trace, failed))


def name_in_project(path: Path, project: Path) -> str:
    """Return a path of a start line as a description states it."""
    if path.is_relative_to(project):
        return str(path.relative_to(project))
    home = Path(os.path.expanduser("~"))  # noqa: PTH111 (it never raises)
    return f"~/{path.relative_to(home)}" if home in path.parents else str(path)


def cache_directories() -> list[Path]:
    """Return the existing directories in which compilers and runtimes keep their state. It is no data of a start line."""
    names = [
        os.environ.get("XDG_CACHE_HOME") or "~/.cache",
        os.environ.get("CARGO_HOME") or "~/.cargo",
        f"{os.environ.get('XDG_CONFIG_HOME') or '~/.config'}/go",
        *Path("/tmp").glob("hsperfdata_*"),  # Java
    ]
    expanded = map(os.path.expanduser, map(str, names))
    return [Path(name).resolve() for name in expanded if os.access(name, os.W_OK | os.X_OK)]
