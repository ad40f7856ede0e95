"""Finds the commands of a line that remove the replica's data before its server starts, as in `rm -rf data; ./server`.

The owner would leave them out after a crash, so a restart does too. The text of a command such as `make clean` does not say
what it removes, so the commands run one by one on a copy of the replica's files. Two controls tell a clean-up from
a program that recovers the data:

- A command that overwrites data is a clean-up only if it writes the same files at a first start, when there is no data.
- A launcher is to blame only for data that the server does not erase when it is started directly.
"""

from __future__ import annotations

import filecmp
import os
import re
import stat
from collections.abc import Callable, Collection, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass, field
from pathlib import Path
from typing import NamedTuple

from rashomon.harness.clusters.disks.survey import kind_of
from rashomon.harness.systems.start_lines.commands import LineCommand
from rashomon.harness.systems.start_lines.lines import StartLine
from rashomon.start_lines.servers import ListeningProcess

_CANARY = "rashomon-canary"
"""A file that no store knows. Only a clean-up removes it."""
_HARMLESS = re.compile(r"\s*(mkdir|sleep) [^&|<>`(]*")
_LOCK_NAME = re.compile(r"(^|[._-])(pid|lock|lck)(file)?$", re.IGNORECASE)
_MAX_LOCK_BYTES = 1024
_MAX_ID_BYTES = 8
"""The size of a file that has only a process ID."""
_TEMPORARY_NAME = re.compile(r"(^|[._-])te?mp$", re.IGNORECASE)
_CHUNK_BYTES = 2**14


class ExperimentView(NamedTuple):
    """Disposable private files of a replica."""

    changes: Path
    run: Callable[[str, Mapping[str, str]], bool]
    """Runs a script with additional variables. Returns False if the script has started the server."""


class EntryState(NamedTuple):
    """The state of a file or directory."""

    mode: int
    size: int
    modified_ns: int


@dataclass
class Cleanup:
    skipped: list[LineCommand] = field(default_factory=list)
    """The commands that remove data, and those that create it again, such as `mkdir data`."""
    locks: set[Path] = field(default_factory=set)
    """The lock files and sockets that these commands remove. A restart still removes them."""
    starter: int = 0
    """The index of the command that starts the server."""


class _Effect(NamedTuple):
    """What a script has done to a copy of the replica's files."""

    before: dict[Path, EntryState]
    after: dict[Path, EntryState]
    changed: set[Path]
    removed: set[Path]
    """The entries that are gone, and the files that have become empty."""
    lost: set[Path]
    """The data files that no longer begin with their old content."""
    has_started_server: bool


class Experiments:
    """Tries commands on copies of a stopped replica's changes, which are in `original`.

    `new_view(True)` returns such a copy, and `new_view(False)` returns the files of a first start.
    """

    def __init__(
        self, original: Path, data_paths: Collection[Path], new_view: Callable[[bool], ExperimentView]
    ) -> None:
        self._original = original
        self._new_view = new_view
        self._data_paths = data_paths
        self._data = {path for path, entry in entries_of(original).items() if _is_data(path, entry, data_paths)}
        self._canaries = {path.with_name(_CANARY) for path in self._data}

    def find_cleanup(self, commands: Sequence[LineCommand]) -> Cleanup:
        """Run the commands of a line that precede its server, and return those that a restart must skip."""
        cleanup = Cleanup(starter=len(commands) - 1)
        if not may_clean_up(commands):
            return cleanup
        copy = self._new_copy()
        erased: set[Path] = set()
        for index, command in enumerate(commands[:-1]):
            if (line := StartLine(run=command.text)).is_shell_setting or line.pause_seconds:
                continue
            effect = self._try(copy, _with_settings(commands, index), {})
            if effect.has_started_server:
                cleanup.starter = index
                break
            written = {path for path in effect.changed if has_content(effect.after[path])}
            # A command that writes files while it removes others may be a recovery, such as a replay of a log.
            if effect.removed & self._canaries or (
                _is_more_than_an_id(effect.lost, effect)
                and (not written or self._is_like_first_start(copy, written, commands[: index + 1]))
            ):
                erased |= effect.removed | effect.lost
            if (effect.removed | effect.changed) & erased:
                cleanup.locks |= {path for path in effect.removed if _is_lock(path, effect.before[path])}
                cleanup.skipped.append(command)
        return cleanup

    def erased_by_launcher(self, commands: Sequence[LineCommand], index: int, server: ListeningProcess) -> Path | None:
        """Return a directory or file with data that a command erases before it starts `server`, or None."""
        records = {path for path in self._data if path not in server.outputs and not _is_log(self._original, path)}
        copy = self._new_copy()
        launched = self._try(copy, _with_settings(commands, index), {})
        if not (launched.removed & self._canaries or _is_more_than_an_id(launched.lost & records, launched)):
            return None
        direct = self._try(self._new_copy(), server.script, server.environment)
        if cleared := (launched.removed - direct.removed) & self._canaries:
            return min(cleared).parent
        lost = (launched.lost - direct.lost) & records
        written = {
            path
            for path in launched.changed
            if has_content(launched.after[path]) and path not in server.outputs and not _is_log(copy.changes, path)
        }
        by_server = {path for path in direct.changed & written if direct.after[path].size == launched.after[path].size}
        if _is_more_than_an_id(lost, launched) and self._is_like_first_start(
            copy, written - by_server, commands[: index + 1]
        ):
            return min(lost)
        return None

    def _new_copy(self) -> ExperimentView:
        copy = self._new_view(True)
        for canary in self._canaries:
            with suppress(OSError):  # the directory is write-protected
                _in_layer(copy.changes, canary).touch()
        return copy

    def _try(self, copy: ExperimentView, script: str, variables: Mapping[str, str]) -> _Effect:
        before = entries_of(copy.changes)
        has_started_server = not copy.run(script, variables)
        after = entries_of(copy.changes)
        removed = {path for path in before if path not in after or (before[path].size and not after[path].size)}
        changed = {path for path in after if after[path] != before.get(path)}
        touched = (removed | changed) & self._data & before.keys()
        lost = {path for path in touched if not self._has_old_content(copy, path)}
        return _Effect(before, after, changed, removed, lost, has_started_server)

    def _has_old_content(self, copy: ExperimentView, path: Path) -> bool:
        try:
            with _in_layer(self._original, path).open("rb") as old, _in_layer(copy.changes, path).open("rb") as new:
                return all(new.read(len(chunk)) == chunk for chunk in iter(lambda: old.read(_CHUNK_BYTES), b""))
        except OSError:
            return False

    def _is_like_first_start(
        self, copy: ExperimentView, written: Collection[Path], commands: Sequence[LineCommand]
    ) -> bool:
        """Return whether the commands write the same files when there is no data, so that the files owe nothing to it."""
        entries = entries_of(copy.changes)
        paths = [path for path in written if _is_data(path, entries[path], self._data_paths)]
        paths = [path for path in paths if entries[path].size > _MAX_ID_BYTES or path in self._data]
        if not paths:
            return True
        first = self._new_view(False)
        first.run("\n".join(command.text for command in commands), {})
        return all(self._is_same_output(path, copy, first) for path in paths)

    def _is_same_output(self, path: Path, copy: ExperimentView, first: ExperimentView) -> bool:
        """Compare two versions of a file. Sizes decide where they can, since the content may have a time or a random ID."""
        file, first_file = _in_layer(copy.changes, path), _in_layer(first.changes, path)
        if not os.path.lexists(first_file):
            first_file = path  # unchanged, as after `git checkout`
        if not first_file.is_file():
            return False
        old_size = _in_layer(self._original, path).stat().st_size if path in self._data else 0
        size, first_size = file.stat().st_size, first_file.stat().st_size
        if size < old_size:
            return size == first_size
        if size == old_size + first_size and self._has_old_content(copy, path):
            return True
        return filecmp.cmp(file, first_file, shallow=False) or (size == first_size and _is_log(copy.changes, path))


def may_clean_up(commands: Sequence[LineCommand]) -> bool:
    """Return whether the commands before the last one are worth an experiment."""
    return not all(
        _HARMLESS.fullmatch(command.text) or StartLine(run=command.text).is_shell_setting for command in commands[:-1]
    )


def entries_of(changes: Path) -> dict[Path, EntryState]:
    """Return the files and directories of an upper layer, by the paths at which programs see them."""
    entries = {}
    for parent, directories, files in os.walk(changes):
        for path in (Path(parent, name) for name in (*directories, *files)):
            with suppress(OSError):  # a script has removed it
                status = path.lstat()
                if not stat.S_ISCHR(status.st_mode):  # a whiteout
                    entries["/" / path.relative_to(changes)] = EntryState(
                        status.st_mode, status.st_size, status.st_mtime_ns
                    )
    return entries


def has_content(entry: EntryState) -> bool:
    return stat.S_ISREG(entry.mode) and entry.size > 0


def _in_layer(changes: Path, path: Path) -> Path:
    return changes / path.relative_to("/")


def _is_more_than_an_id(paths: Collection[Path], effect: _Effect) -> bool:
    return len(paths) > 1 or sum(effect.before[path].size for path in paths) > _MAX_ID_BYTES


def _is_log(changes: Path, path: Path) -> bool:
    try:
        with _in_layer(changes, path).open("rb") as file:
            return kind_of(str(path), file.read(_CHUNK_BYTES)) in ("messages", "scratch")
    except OSError:
        return False


def _with_settings(commands: Sequence[LineCommand], index: int) -> str:
    settings = [command.text for command in commands[:index] if StartLine(run=command.text).is_shell_setting]
    return "\n".join([*settings, commands[index].text])


def _is_lock(path: Path, entry: EntryState) -> bool:
    is_small_file = not stat.S_ISDIR(entry.mode) and entry.size <= _MAX_LOCK_BYTES
    return stat.S_ISSOCK(entry.mode) or (is_small_file and bool(_LOCK_NAME.search(path.name)))


def _is_data(path: Path, entry: EntryState, data_paths: Collection[Path]) -> bool:
    """Return whether an entry can hold writes. Removing a lock or temporary files is part of an ordinary restart."""
    if not has_content(entry) or _is_lock(path, entry) or ".git" in path.parts:
        return False
    base = next((data_path for data_path in data_paths if data_path in path.parents), path.parent)
    return not any(map(_TEMPORARY_NAME.search, path.relative_to(base).parts))
