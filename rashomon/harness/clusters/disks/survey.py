"""Describes the files that a killed replica had changed: their kind, and the written values in them.

The interceptor of a container imports this module, so it uses only the standard library. No content leaves it.
"""

from __future__ import annotations

import base64
import os
import re
import struct
from bisect import bisect_right
from collections.abc import Collection, Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from itertools import accumulate, count, islice
from pathlib import Path
from typing import Literal, NamedTuple

from rashomon.faults.partial_writes import PartialFile
from rashomon.faults.real_disks import UndoneEntry
from rashomon.harness.clusters.value_encodings import COMPRESSED, INTEGER_ENCODINGS, inflate, is_integer, needles
from rashomon.harness.file_content import data_chunks

FileKind = Literal["scratch", "messages", "timestamps", "text", "binary"]
"""What the content of a file looks like:

    scratch       a known format that a library or a runtime rebuilds, such as SQLite's index of its write-ahead log
    messages      lines for people to read
    timestamps    lines with a time of day, which may be messages or records
    text, binary  anything else
"""

_SCRATCH_PATH = re.compile(r"(^|/)(hsperfdata_|__pycache__/|go-build|dev/shm/(PostgreSQL|sem)\.)")
_SCRATCH_HEADERS = (struct.pack("I", 3007000), struct.pack("I", 0xBEEFC0DE), b"\x7fELF")
"""The first bytes of SQLite's `-shm` file, of LMDB's lock file, and of a program."""
_CONTROL_BYTE = re.compile(rb"[\x00-\x08\x0e-\x1a]")
_MESSAGE = re.compile(
    rb"\b[A-Za-z]{3,} [a-z]{3,}(?: |$)|\b(?i:debug|info|notice|warn|warning|error)\b|\b(?:GET|PUT|POST|DELETE) /"
)
_LOGGED_READ = re.compile(rb'"method": ?"GET"')
"""Matches a request in an access log in JSON. A journal has no reads."""
_TIME_OF_DAY = re.compile(rb"\d\d:\d\d:\d\d")
_HEAD_BYTES = 2**14
_EMPTY_PAGE = bytes(4096)
_MAX_FILES = 2000
_MAX_FILE_BYTES = 2**22
_MAX_SEARCHED_BYTES = 2**23
_MAX_EARLIER_FILES = 10
_MAX_EARLIER_BYTES = 2**18
_MAX_READ_BYTES = 2**28
"""Most of a preallocated file consists of zeros, which are read but not searched."""
_CLOCK_TICK_SECONDS = 0.01


_DIGITS = re.compile(rb"[0-9]{7,}")
_RECORD_NAME = re.compile(rb"r[0-9]+-[0-9]+")
_BASE64 = re.compile(rb"[A-Za-z0-9+/]{10,}")
_HEX = re.compile(rb"(?:[0-9a-fA-F]{2}){7,}")
_MAX_DECODED_PARTS = 10_000
_MAX_INFLATED_BYTES = 2**22
_PROBES = 8
_TAIL_BYTES = 2**16
_MAX_TAILS = 8
_DECOYS = 24
_MIN_PROBES_FOUND = 2
_MAX_COMPARED_BYTES = 2**28
"""The limit for the number of integers that are searched in binary form, times the size of the contents."""


class ValueSearch(NamedTuple):
    tracers: Sequence[str]
    """The tracers of the latest writes, the latest last."""
    since: float
    """The time at which the workload began."""


@dataclass
class FileUse:
    """How a replica used a file since its latest start. Calls from before the workload do not count."""

    writes: int = 0
    output_writes: int = 0
    """The number of those writes that went to a program's standard output or standard error."""
    syncs: int = 0
    has_unseen_changes: bool = False
    """Whether the file may have changes that cannot be rolled back, and that no write call has made."""


class LostFile(NamedTuple):
    """A file that was rolled back. `name` is its path within the replica's directory."""

    name: str
    lost_bytes: int
    modified_at: float
    """The Unix time at which the replica last changed the file."""
    partial: PartialFile | None = None
    is_direct: bool = False
    """Whether it lost direct writes, which only a disk with a volatile cache does."""
    undone: UndoneEntry | None = None
    """The latest change of its directory entry, if that was undone."""
    is_replacement: bool = False
    """Whether it lost data with which it had replaced another file by a rename. ext4 stores such data first."""


@dataclass(frozen=True)
class Loss:
    lost_bytes: int
    kept: dict[str, str]
    """For each file that could not be rolled back, the reason why. Such a file may still hold unsynced data."""
    files: Sequence[LostFile] = field(default=(), compare=False)


class SurveyedFile(NamedTuple):
    name: str
    kind: FileKind
    size: int | None = None
    """The number of bytes that are not zero. None if the file could not be read."""
    is_tracked: bool = True
    writes: int = 0
    is_synced: bool = False
    has_unseen_changes: bool = False
    held: Sequence[str] = ()
    """The tracers that the file had at the crash."""
    discarded: Sequence[str] = ()
    """The tracers that the power loss removed."""
    is_output: bool = False
    """Whether the file was written only as a program's standard output or standard error."""


class ReplicaSurvey(NamedTuple):
    """See `ReplicaValues` for the two flags."""

    files: Sequence[SurveyedFile] = ()
    is_complete: bool = False
    has_all_places: bool = False


class _Content(NamedTuple):
    head: bytes
    searched: bytes


def split_by_time(paths_by_name: Mapping[str, Path], since: float) -> tuple[list[str], list[str]]:
    """Return the names of the files that have changed since a Unix time, and of the others. The latest come first."""
    time_by_name = {name: path.lstat().st_ctime for name, path in paths_by_name.items()}
    names = sorted(time_by_name, key=lambda name: -time_by_name[name])
    count = sum(time >= since - _CLOCK_TICK_SECONDS for time in time_by_name.values())
    return names[:count], names[count:]


class FileSurvey:
    """Reads the `changed` files of a stopped replica. Create it before a power loss rolls them back.

    The files outside the tracked directories have absolute paths as their names. A mapped file can change without a new
    timestamp, so the first few of the `earlier` files are searched too.
    """

    def __init__(
        self, paths_by_name: Mapping[str, Path], changed: Collection[str], earlier: Sequence[str] = ()
    ) -> None:
        self._paths_by_name = paths_by_name
        self._is_complete = True
        self._reset_limits(_MAX_EARLIER_BYTES)
        self._earlier = {name: self._read(name) for name in earlier[:_MAX_EARLIER_FILES]}
        self._is_complete = True
        self._reset_limits()
        self._before = {name: self._read(name) for name in changed}

    def _reset_limits(self, searched_bytes: int = _MAX_SEARCHED_BYTES) -> None:
        self._remaining_files = _MAX_FILES
        self._remaining_searched_bytes = searched_bytes
        self._remaining_read_bytes = _MAX_READ_BYTES

    def finish(
        self, tracers: Sequence[str], uses: Mapping[str, FileUse], loss: Loss, has_all_places: bool
    ) -> ReplicaSurvey:
        """Search the files for the tracers. After a kill without a power loss, `loss` is empty."""
        self._reset_limits()
        lost = {file.name for file in loss.files}
        affected = (name for name in self._before if not lost.isdisjoint([name, *map(str, Path(name).parents)]))
        after = {name: content for name in affected if self._before[name] and (content := self._read_again(name))}
        for name, use in uses.items():
            is_untracked = name.startswith("/") or name in loss.kept
            if is_untracked and name not in self._before and (use.writes or use.has_unseen_changes):
                self._before[name] = self._read(name)
        unchanged = self._earlier.keys() - self._before.keys()
        self._before = self._earlier | self._before
        contents = [*self._before.values(), *after.values()]
        scan = ValueScan(tracers, [content.searched if content else b"" for content in contents])
        found_after = dict(zip(after, scan.found[len(self._before) :], strict=True))
        files = []
        for (name, content), found in zip(self._before.items(), scan.found, strict=False):
            use = uses.get(name, FileUse())
            file = SurveyedFile(
                name,
                kind_of(name, content.head if content else b""),
                size=len(content.searched) - content.searched.count(0) if content else None,
                is_tracked=not (name.startswith("/") or name in loss.kept),
                writes=use.writes,
                is_synced=bool(use.syncs),
                has_unseen_changes=use.has_unseen_changes or (name in loss.kept and not use.writes),
                held=sorted(found),
                discarded=sorted(found - found_after.get(name, found)),
                is_output=0 < use.output_writes == use.writes,
            )
            if found or name not in unchanged:
                files.append(file)
        return ReplicaSurvey(sorted(files), self._is_complete and scan.is_complete, has_all_places)

    def _read_again(self, name: str) -> _Content | None:
        return self._read(name) if self._paths_by_name[name].is_file() else _Content(b"", b"")

    def _read(self, name: str) -> _Content | None:
        """Return the beginning of a file, and as much of its end as the limits allow. None if it cannot be read."""
        self._remaining_files -= 1
        limit = min(_MAX_FILE_BYTES, self._remaining_searched_bytes)
        if min(self._remaining_files, limit, self._remaining_read_bytes) <= 0:
            self._is_complete = False
            return None
        searched = bytearray()
        try:
            with self._paths_by_name[name].open("rb", buffering=0) as file:
                if hasattr(os, "posix_fadvise"):  # reading ahead would turn preallocated space into data
                    os.posix_fadvise(file.fileno(), 0, 0, os.POSIX_FADV_RANDOM)
                head = file.read(_HEAD_BYTES)
                for _, chunk in data_chunks(file.fileno()):
                    searched += _without_empty_pages(chunk)
                    self._remaining_read_bytes -= len(chunk)
                    self._is_complete &= len(searched) <= limit and self._remaining_read_bytes > 0
                    del searched[:-limit]
                    if self._remaining_read_bytes <= 0:
                        break
        except (OSError, KeyError):
            self._is_complete = False
            return None
        self._remaining_searched_bytes -= len(searched)
        return _Content(head, bytes(searched))


def _without_empty_pages(chunk: bytes) -> bytes:
    pages = (chunk[start : start + len(_EMPTY_PAGE)] for start in range(0, len(chunk), len(_EMPTY_PAGE)))
    return b"".join(page for page in pages if page != _EMPTY_PAGE)


def kind_of(name: str, head: bytes) -> FileKind:
    if _SCRATCH_PATH.search(name) or head.startswith(_SCRATCH_HEADERS):
        return "scratch"
    if not head or _CONTROL_BYTE.search(head):
        return "binary"
    lines = list(filter(bytes.strip, head.splitlines()))
    if _LOGGED_READ.search(head) or 2 * len(list(filter(_MESSAGE.search, lines))) > len(lines):
        return "messages"
    return "timestamps" if 2 * len(list(filter(_TIME_OF_DAY.search, lines))) > len(lines) else "text"


# Finds the tracers of written values in the contents of files. Uses only the standard library.


class ValueScan:
    """Searches `contents` for `tracers`, of which the latest is last.

    Four bytes can equal an integer by chance. A binary encoding therefore counts only if several written values occur in it,
    and none of their unwritten neighbors.
    """

    def __init__(self, tracers: Sequence[str], contents: Sequence[bytes]) -> None:
        self._known = set(tracers)
        self._lengths = sorted({len(tracer) for tracer in tracers}, reverse=True)
        self.is_complete = True
        """False if some values were not searched in all encodings, to save time."""
        self.found = [self._as_text(content) for content in contents]
        """The tracers in each of the contents."""
        rest = [b"" if len(found) > 1 else content for found, content in zip(self.found, contents, strict=True)]
        for found, content in zip(self.found, rest, strict=True):
            found |= self._as_text(b"\0".join(self._decoded(content))) if tracers else set()
        self._joined = b"".join(rest)
        self._tails = b"".join(content[-_TAIL_BYTES:] for content in rest)[: _MAX_TAILS * _TAIL_BYTES]
        """The part of the contents that shows which encodings are in use."""
        self._ends = list(accumulate(map(len, rest)))
        self._remaining_searches = _MAX_COMPARED_BYTES // max(1, len(self._joined))
        integers = list(filter(is_integer, tracers))
        for encoding in INTEGER_ENCODINGS if self._joined else ():
            self._add_integers(integers, encoding)

    def _as_text(self, content: bytes) -> set[str]:
        """Digits of a key or a length may precede or follow a value, as in the records of SQLite.

        Only the longest value in a number counts, because 14000039 does not show that a file has 4000039.
        """
        found = self._known.intersection(map(bytes.decode, _RECORD_NAME.findall(content)))
        for match in _DIGITS.finditer(content):
            digits = match[0].decode()
            if content[max(0, match.start() - 1) : match.start()] == b".":  # the fraction of a timestamp
                continue
            for length in self._lengths:
                if len(digits) - length <= 3 and (values := self._known & {digits[:length], digits[-length:]}):
                    found |= values
                    break
        return found

    def _decoded(self, content: bytes) -> Iterator[bytes]:
        """Yield the parts of the content that are in Base64, in hexadecimal or compressed, after decoding them."""
        inflated_bytes = 0
        for match in islice(COMPRESSED.finditer(content), _MAX_DECODED_PARTS):
            if inflated_bytes < _MAX_INFLATED_BYTES:
                yield (inflated := inflate(content, match.start())[0])
                inflated_bytes += len(inflated)
        for match in islice(_HEX.finditer(content), _MAX_DECODED_PARTS):
            yield bytes.fromhex(match[0].decode())
        for match in islice(_BASE64.finditer(content), _MAX_DECODED_PARTS):
            yield base64.b64decode(match[0] + b"A" * (-len(match[0]) % 4))

    def _add_integers(self, integers: Sequence[str], encoding: str) -> None:
        probes = {*integers[-_PROBES:], *_spread(integers, _PROBES)}
        if sum(needles(probe, encoding)[0] in self._tails for probe in probes) < _MIN_PROBES_FOUND:
            return
        decoys = map(self._unwritten_neighbor, _spread(integers, _DECOYS))
        if any(self._contents_with(decoy, encoding) for decoy in decoys):
            self.is_complete = False  # the values may be there, but cannot be told from other numbers
            return
        for tracer in reversed(integers):
            for number in self._contents_with(tracer, encoding):
                self.found[number].add(tracer)

    def _unwritten_neighbor(self, tracer: str) -> str:
        return next(neighbor for neighbor in map(str, count(int(tracer))) if neighbor not in self._known)

    def _contents_with(self, tracer: str, encoding: str) -> list[int]:
        self._remaining_searches -= 1
        if self._remaining_searches < 0:
            self.is_complete = False
            return []
        numbers = []
        for needle in needles(tracer, encoding):
            offset = self._joined.find(needle)
            while offset >= 0:
                numbers.append(bisect_right(self._ends, offset))
                offset = self._joined.find(needle, self._ends[numbers[-1]])
        return numbers


def _spread(tracers: Sequence[str], size: int) -> Sequence[str]:
    return tracers[:: max(1, len(tracers) // size)][:size]
