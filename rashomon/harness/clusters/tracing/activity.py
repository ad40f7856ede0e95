"""Counts how a replica's programs used each file that they opened for writing, also outside the replica's directory.

Unlike `replay.py`, this follows only paths. The result never changes a file, so it may be approximate.
"""

from __future__ import annotations

import posixpath
import re
from collections.abc import Callable, Iterable, Iterator
from dataclasses import dataclass, field

from rashomon.harness.clusters.tracing.calls import LoggedCall, parse_descriptor, parse_path

_WRITES = ("write", "writev", "pwrite64", "pwritev", "pwritev2")
_OPENS = ("open", "openat", "openat2", "creat")
_FOR_WRITING = re.compile(rb"\bO_(?:WRONLY|RDWR)\b")
_SYNCHRONOUS = re.compile(rb"O_D?SYNC\b")
_NO_FILE = re.compile(r"/(?:proc|sys|dev(?!/shm/))/")
_LAST_STANDARD_DESCRIPTOR = 2
_SYNC_DELAY_SECONDS = 0.5
"""A rename that is younger than this at the end of the trace may have been about to be synced."""
_MAX_SAMPLE_BYTES = 2**18
_MAX_SAMPLED_BYTES = 2**22


@dataclass
class FileUse:
    """How a replica used a file since its latest start. Calls from before the workload do not count."""

    writes: int = 0
    output_writes: int = 0
    """The number of those writes that went to a program's standard output or standard error."""
    syncs: int = 0
    is_synchronous: bool = False
    has_unseen_changes: bool = False
    """Whether the file may have changed without a write call, as through a shared mapping."""
    has_unsynced_rename: bool = False
    """Whether the file got its name by a rename, and its directory was not synced afterwards."""
    sample: bytearray = field(default_factory=bytearray)
    """The first written bytes of a file outside the tracked directories."""


class FileActivity:
    """Observes the calls of a trace. `since` is the Unix time at which the workload began, and `tracked_name` returns
    the name of a path in the tracked directories, or None for any other path.
    """

    def __init__(self, since: float, tracked_name: Callable[[str], str | None]) -> None:
        self._since = since
        self._tracked_name = tracked_name
        self._use_by_path: dict[str, FileUse] = {}
        self._working_directory = "/"
        self._sampled_bytes = 0
        self._renamed_at_by_directory: dict[str, dict[str, float]] = {}
        """For each path, the time of the oldest rename that awaits a sync of its directory."""
        self._last_call_at = 0.0

    def uses(self) -> dict[str, FileUse]:
        """Return the uses by the name of the file. Files outside the tracked directories have their absolute paths."""
        for renamed_at_by_path in self._renamed_at_by_directory.values():
            for path, renamed_at in renamed_at_by_path.items():
                if use := self._use_by_path.get(path):
                    use.has_unsynced_rename = renamed_at < self._last_call_at - _SYNC_DELAY_SECONDS
        return {self._tracked_name(path) or path: use for path, use in self._use_by_path.items()}

    def observe(self, calls: Iterable[tuple[LoggedCall, bool]]) -> Iterator[tuple[LoggedCall, bool]]:
        """Pass on the result of `read_calls`, and count the calls."""
        for call, has_ended in calls:
            if has_ended and call.succeeded:
                self._count(call)
            yield call, has_ended

    def _count(self, call: LoggedCall) -> None:
        self._last_call_at = call.started_at
        if call.name in _WRITES:
            self._write(call)
        elif call.name in _OPENS:
            self._open(call)
        elif call.name in ("fsync", "fdatasync"):
            self._renamed_at_by_directory.pop(parse_descriptor(call.text).path, None)
            if call.started_at >= self._since and (use := self._use(call.text)):
                use.syncs += 1
        elif call.name in ("sync", "syncfs"):
            self._renamed_at_by_directory.clear()
        elif call.name == "mmap":
            self._map(call)
        elif call.name in ("sendfile", "copy_file_range", "splice"):
            self._copy(call)
        elif call.name.startswith(("rename", "unlink")):
            self._change_name(call)

    def _use(self, descriptor_text: bytes) -> FileUse | None:
        descriptor = parse_descriptor(descriptor_text)
        if not descriptor.path or descriptor.is_deleted or _NO_FILE.match(descriptor.path):
            return None
        if 0 <= descriptor.number <= _LAST_STANDARD_DESCRIPTOR:  # unless it was opened, this is the replica's output
            return self._use_by_path.get(descriptor.path)
        return self._use_by_path.setdefault(descriptor.path, FileUse())

    def _open(self, call: LoggedCall) -> None:
        if call.text.startswith(b"AT_FDCWD<"):
            self._working_directory = parse_descriptor(call.text).path
        if (call.name == "creat" or _FOR_WRITING.search(call.text)) and (use := self._use(call.result_text)):
            use.is_synchronous |= bool(_SYNCHRONOUS.search(call.text))

    def _write(self, call: LoggedCall) -> None:
        if call.started_at < self._since or (use := self._use(call.text)) is None:
            return
        use.writes += 1
        use.output_writes += parse_descriptor(call.text).number in (1, 2)
        has_room = len(use.sample) < _MAX_SAMPLE_BYTES and self._sampled_bytes < _MAX_SAMPLED_BYTES
        if has_room and self._tracked_name(parse_descriptor(call.text).path) is None:
            data = (call.written_data() or b"")[:_MAX_SAMPLE_BYTES]
            use.sample += data
            self._sampled_bytes += len(data)

    def _map(self, call: LoggedCall) -> None:
        if b"MAP_SHARED" not in call.text:
            return
        descriptor = call.arguments()[-2]
        may_write = b"PROT_WRITE" in call.text or parse_descriptor(descriptor).path in self._use_by_path
        if may_write and (use := self._use(descriptor)):
            use.has_unseen_changes = True

    def _copy(self, call: LoggedCall) -> None:
        descriptors = [argument for argument in call.arguments() if b"<" in argument]
        targets = descriptors[:1] if call.name == "sendfile" else descriptors[1:2]
        for use in filter(None, map(self._use, targets)) if call.started_at >= self._since else ():
            use.has_unseen_changes = True

    def _change_name(self, call: LoggedCall) -> None:
        paths = []
        start = self._working_directory
        for argument in call.arguments():
            if argument.startswith(b'"'):
                paths.append(posixpath.normpath(posixpath.join(start, parse_path(argument[1:-1]))))
            elif b"<" in argument:
                start = parse_descriptor(argument).path
        use = self._use_by_path.pop(paths[0], None) if paths else None
        if use is not None and paths[1:]:
            replaced = self._use_by_path.get(paths[1], FileUse())
            use.writes += replaced.writes
            use.syncs += replaced.syncs
            self._use_by_path[paths[1]] = use
            unsynced = self._renamed_at_by_directory.setdefault(posixpath.dirname(paths[1]), {})
            unsynced.setdefault(paths[1], call.started_at)
