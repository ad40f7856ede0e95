"""The files of one replica, as power loss and the disk faults reach them."""

from __future__ import annotations

import os
import sys
from collections.abc import Collection, Mapping
from dataclasses import dataclass, replace
from pathlib import Path
from typing import Any, Protocol

from rashomon.faults.partial_writes import NO_PARTIAL_WRITES, PartialWrites
from rashomon.faults.real_disks import DamagedFile, FileDamage
from rashomon.harness.clusters.disks.damage import damage_file
from rashomon.harness.clusters.disks.survey import (
    FileSurvey,
    FileUse,
    Loss,
    LostFile,
    ReplicaSurvey,
    ValueSearch,
    split_by_time,
)
from rashomon.harness.clusters.executables.private_files import KERNEL_DIRECTORIES
from rashomon.harness.clusters.power import ReplicaLog
from rashomon.harness.file_content import regular_files
from rashomon.node.synced import lose_unsynced


class ReplicaFiles(Protocol):
    """The files of a replica, and their unsynced changes. Methods raise `ClusterError` or `OSError`."""

    def location(self) -> Mapping[str, Any]:
        """Return the fields of `InterceptedDisk` by which the call server recognizes the files."""

    def drop_failed_writes(self) -> Loss:
        """Discard the writes of the stopped replica whose sync has failed."""

    def crash(
        self, search: ValueSearch, loses_power: bool, partial: PartialWrites = NO_PARTIAL_WRITES
    ) -> tuple[Loss, ReplicaSurvey]:
        """Survey the files of the killed replica, and discard its unsynced writes if it `loses_power`."""

    def damage(self, damage: FileDamage) -> DamagedFile:
        """Damage a file of the stopped replica."""

    def discard_trace(self) -> None:
        """Let the present files of the stopped replica count as synced."""

    def suspend_trace(self) -> None:
        """Keep the unsynced changes of the stopped replica for its restart."""


@dataclass(frozen=True)
class LocalFiles:
    """Implements `ReplicaFiles` for a directory on this machine."""

    directory: Path
    log: ReplicaLog | None
    """None if the replica is not traced."""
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

    def drop_failed_writes(self) -> Loss:
        if self.log is None:  # a built-in replica exits at its first failed sync, so it has no other unsynced data
            return Loss(lose_unsynced(self.directory), {})
        return self.log.drop_failed_writes(self._paths_by_name(), self._tracked_name)

    def crash(
        self, search: ValueSearch, loses_power: bool, partial: PartialWrites = NO_PARTIAL_WRITES
    ) -> tuple[Loss, ReplicaSurvey]:
        paths_by_name = self._paths_by_name()
        if loses_power and self.log:
            loss, result = self.log.lose_power(paths_by_name, self._tracked_name, search, partial)
        else:
            changed, earlier = split_by_time(paths_by_name, search.since)
            survey = FileSurvey(paths_by_name, changed, earlier)
            loss = Loss(lose_unsynced(self.directory) if loses_power else 0, {})
            # The calls of a built-in replica are not counted. Its only files are those of its journal.
            uses = {name: FileUse(writes=sys.maxsize, syncs=1) for name in changed if loses_power}
            rolled_back = replace(loss, files=[LostFile(name, 0, 0) for name in changed if loss.lost_bytes])
            result = survey.finish(search.tracers, uses, rolled_back, has_all_places=self.project is not None)
        lost = list(map(self._shown_loss, loss.files))
        files = [file._replace(name=self._shown_name(file.name)) for file in result.files]
        return replace(loss, files=lost), result._replace(files=files)

    def _paths_by_name(self) -> dict[str, Path]:
        """Return the files in the replica's directory and in its `/tmp`."""
        paths = {str(path.relative_to(self.directory)): path for path in regular_files(self.directory)}
        temporary = self.directory.with_name(f"{self.directory.name}.tmp")  # `Place.temporary`
        return {
            **{name: path for name, path in paths.items() if name.partition("/")[0] not in self.spared},
            **{f"/tmp/{path.relative_to(temporary)}": path for path in regular_files(temporary)},
        }

    def _tracked_name(self, path: str) -> str | None:
        """Return the key of `_paths_by_name` for a path by which the programs know one of their files."""
        if self.project:
            return path[1:]
        views = self.directory.resolve(), Path("/mnt")  # the second is that of another user
        homes = filter(Path(path).is_relative_to, views)
        return next((str(Path(path).relative_to(home)) for home in homes), None)

    def _shown_name(self, name: str) -> str:
        return name if self.project is None else name_in_project(Path("/", name), self.project)

    def _shown_loss(self, file: LostFile) -> LostFile:
        if file.undone and file.undone.source:
            file = file._replace(undone=file.undone._replace(source=self._shown_name(file.undone.source)))
        return file._replace(name=self._shown_name(file.name))

    def damage(self, damage: FileDamage) -> DamagedFile:
        return damage_file(self.directory, damage, self.spared)

    def discard_trace(self) -> None:
        if self.log:
            self.log.clear()

    def suspend_trace(self) -> None:
        if self.log:
            self.log.suspend()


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
