"""Finds the commands of a line that remove the replica's data before its server starts, as in `rm -rf data; ./server`.

The owner would leave them out after a crash, so a restart does too. The text of a command such as `make clean` does not say
what it removes, so the commands run one by one on a copy of the replica's files.
"""

from __future__ import annotations

import os
import re
import stat
from collections.abc import Callable, Collection, Sequence
from contextlib import suppress
from dataclasses import dataclass, field
from pathlib import Path
from typing import NamedTuple

from rashomon.harness.systems.start_lines.commands import LineCommand
from rashomon.harness.systems.start_lines.lines import StartLine

_CANARY = "rashomon-canary"
"""A file that no store knows. Only a clean-up removes it."""
_HARMLESS = re.compile(r"\s*(mkdir|sleep) [^&|<>`(]*")
_LOCK_NAME = re.compile(r"(^|[._-])(pid|lock|lck)(file)?$", re.IGNORECASE)
_MAX_LOCK_BYTES = 1024
_MAX_ID_BYTES = 8
"""The size of a file that has only a process ID."""
_TEMPORARY_NAME = re.compile(r"(^|[._-])te?mp$", re.IGNORECASE)
_REMOVAL = re.compile(rb"\brm\s")
_MAX_SCRIPT_BYTES = 65_536

RunOnCopy = Callable[[str], bool]
"""A function that runs a script on the copy of a replica's files. It returns False if the script has started the server."""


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


class ReplicaCopy:
    """A disposable copy of a replica's changes."""

    def __init__(self, changes: Path, data_paths: Collection[Path], run: RunOnCopy) -> None:
        self._changes = changes
        self._run = run
        self._data = {path for path, entry in entries_of(changes).items() if _is_data(path, entry, data_paths)}
        self._canaries = {path.with_name(_CANARY) for path in self._data}
        for canary in self._canaries:
            with suppress(OSError):  # the directory is write-protected
                (changes / canary.relative_to("/")).touch()
        self._entries = entries_of(changes)
        self._canaries &= self._entries.keys()

    def find_cleanup(self, commands: Sequence[LineCommand]) -> Cleanup:
        """Run all but the last command of a line, and return those that a restart must skip."""
        cleanup = Cleanup()
        all_removed: set[Path] = set()
        for index, command in enumerate(commands[:-1]):
            if StartLine(run=command.text).is_shell_setting or StartLine(run=command.text).pause_seconds:
                continue
            before = self._entries
            if not self._run(_with_settings(commands, index)):
                break
            after = self._entries = entries_of(self._changes)
            removed = {path for path in before if path not in after or (before[path].size and not after[path].size)}
            changed = {path for path in after if after[path] != before.get(path)}
            has_written = any(stat.S_ISREG(after[path].mode) and after[path].size for path in changed)
            sizes = [before[path].size for path in removed & self._data]
            has_removed_data = len(sizes) > 1 or sum(sizes) > _MAX_ID_BYTES
            # A command that writes files while it removes others may be a recovery, such as a replay of a log.
            if removed & self._canaries or (has_removed_data and not has_written):
                all_removed |= removed
            if (removed | changed) & all_removed:
                cleanup.locks |= {path for path in removed if _is_lock(path, before[path])}
                cleanup.skipped.append(command)
        return cleanup

    def is_erased_by_last(self, commands: Sequence[LineCommand]) -> bool:
        """Return whether the last command of a line clears a directory with data before the server listens."""
        canaries = self._canaries & self._entries.keys()
        self._run(_with_settings(commands, len(commands) - 1))
        return not canaries <= entries_of(self._changes).keys()


def may_clean_up(commands: Sequence[LineCommand]) -> bool:
    """Return whether the commands before the last one are worth an experiment."""
    return not all(
        _HARMLESS.fullmatch(command.text) or StartLine(run=command.text).is_shell_setting for command in commands[:-1]
    )


def script_with_removal(command: LineCommand, project: Path) -> str | None:
    """Return the name of a shell script that a command runs and that calls `rm`, or None."""
    for word in command.text.split():
        with suppress(OSError):
            if (project / word).is_file():
                with (project / word).open("rb") as file:
                    text = file.read(_MAX_SCRIPT_BYTES)
                if (word.endswith(".sh") or re.match(rb"#!.*sh\b", text)) and _REMOVAL.search(text):
                    return word
    return None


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


def _with_settings(commands: Sequence[LineCommand], index: int) -> str:
    settings = [command.text for command in commands[:index] if StartLine(run=command.text).is_shell_setting]
    return "\n".join([*settings, commands[index].text])


def _is_lock(path: Path, entry: EntryState) -> bool:
    is_small_file = not stat.S_ISDIR(entry.mode) and entry.size <= _MAX_LOCK_BYTES
    return stat.S_ISSOCK(entry.mode) or (is_small_file and bool(_LOCK_NAME.search(path.name)))


def _is_data(path: Path, entry: EntryState, data_paths: Collection[Path]) -> bool:
    """Return whether an entry can hold writes. Removing a lock or temporary files is part of an ordinary restart."""
    if not has_content(entry) or _is_lock(path, entry):
        return False
    base = next((data_path for data_path in data_paths if data_path in path.parents), path.parent)
    return not any(map(_TEMPORARY_NAME.search, path.relative_to(base).parts))
