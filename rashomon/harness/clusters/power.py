"""A loss of power for any program: its files become what they were at their last syncs.

At each start `programs/inside.py` copies the replica's folder, and runs the programs under `strace`, which notes what they
write. The folder of that record has

    synced/     the copy: all that is there at a start counts as synced
    root        the path of the replica's folder, as its programs see it
    N.calls     the calls of the program number N

After the kill the calls are played on the copy, each file up to its last sync. A file is taken back to that state only if
the remaining calls make of it exactly what the replica has left. Any other file stays as it is, which a loss of power may
do as well. So do the names of files: creating, renaming and removing count as synced at once.
"""

from __future__ import annotations

import codecs
import filecmp
import heapq
import os
import re
import shutil
import subprocess
from collections.abc import Collection, Iterable, Iterator
from contextlib import ExitStack
from dataclasses import dataclass, field
from functools import cache
from itertools import count
from pathlib import Path
from typing import NamedTuple

from rashomon.faults.cluster import ClusterError
from rashomon.harness.clusters.death import last_line
from rashomon.harness.clusters.programs.inside import STRACE
from rashomon.harness.files import LEAST_FREE_BYTES

_LINE = re.compile(rb"(\d+) +\d+\.\d+ (?:<\.\.\. ([\w?]+) resumed>|([\w?]+)\(|[-+]{3} )")
_RESULT = re.compile(rb'\) += (-?\d+|0x[\da-f]+|\?)(?:(<[^>]*>)(\(deleted\))?| [^"]*)?$')
_RESULT_BYTES = 20_000
_ARGUMENT = re.compile(rb'"(?:[^"\\]++|\\.)*+"(?:\.\.\.)?|\w+<[^>]*>(?:\(deleted\))?|[\w|-]+')
_PLAIN_ARGUMENT = re.compile(rb'"[^"]*"(?:\.\.\.)?|\w+<[^>]*>|[\w|-]+')
_WRITES = {"write": None, "writev": None, "pwrite64": -1, "pwritev": -1, "pwritev2": -2}
"""With the place of the offset among the arguments."""
_COPIES = {"sendfile": 0, "copy_file_range": 1, "splice": 1}
"""With the place of the target among the descriptors."""
_UNSEEN = "changed in a way that strace doesn't show"


class Loss(NamedTuple):
    lost_bytes: int
    kept: dict[str, str]
    """The files that may have kept what was not synced, each with the reason."""


@cache
def why_no_tracing() -> str | None:
    """Return why `strace` can't note the calls of replicas on this machine, with the remedy; None if it can."""
    if shutil.which(STRACE[0]) is None:
        return "strace is not installed: install it, as by `sudo apt install strace`"
    done = subprocess.run([*STRACE, "-o", os.devnull, "true"], capture_output=True, text=True, check=False)
    if done.returncode:
        return f"strace doesn't work here ({last_line(done.stderr)}): it needs version 5.3, and the right to use ptrace"
    return None


def lose_unsynced(folder: Path, record: Path) -> Loss:
    """Take the files of a replica that is down back to their last syncs, and remove the record.

    Raises `ClusterError`, and changes nothing, if it isn't known what was synced; and `OSError`.
    """
    traces = sorted(record.glob("*.calls"))
    if not traces:  # its power has failed already, or its programs had not begun
        return Loss(0, {})
    try:
        if shutil.disk_usage(record).free < LEAST_FREE_BYTES:
            raise ClusterError(f"the disk of {record.parent} is full, so strace may have missed syncs: free some space")
        # Twice, since most of the time goes into the written bytes, and few files need them.
        unsynced = _play(traces, _Files(record, wanted=())).unsynced()
        return _play(traces, _Files(record, unsynced)).take_back(folder.resolve())
    finally:
        shutil.rmtree(record, ignore_errors=True)


def _play(traces: Iterable[Path], files: _Files) -> _Files:
    with ExitStack() as stack:
        lines = [stack.enter_context(trace.open("rb", buffering=2**20)) for trace in traces]
        files.play(heapq.merge(*lines, key=lambda line: line[:40].split()[1:2]))  # by time
    return files


class _Change(NamedTuple):
    """Bytes that are written at an offset (None: at the end); or without bytes, the file's new size."""

    offset: int | None
    data: bytes | None = None
    only_grows: bool = False


@dataclass
class _Opened:
    position: int | None
    """None if it appends."""


@dataclass(eq=False)
class _File:
    synced: Path
    """Has its content as of the last sync; need not exist if that is empty."""
    is_wanted: bool
    """If not, it is only noted whether it has changes."""
    unsynced: list[_Change] = field(default_factory=list)
    opened: dict[bytes, _Opened] = field(default_factory=dict)
    """For writing, by descriptor, the newest last."""
    syncs_each_write: bool = False
    is_mapped: bool = False
    unknown: str = ""
    """Why it can't be followed."""

    def change(self, change: _Change) -> None:
        if not self.unknown:
            self.unsynced.append(change)

    def sync(self) -> None:
        if self.unsynced and self.is_wanted and not self.unknown:
            _apply(self.unsynced, self.synced)
        self.unsynced.clear()


@dataclass
class _Call:
    process: bytes
    name: str
    text: bytes
    """From the first argument on."""
    files: list[_File]
    """The file of its first argument, as it was called when the call began. For a sync, all that this may have been."""


class _Files:
    """The files in a replica's folder, as its calls show them."""

    def __init__(self, record: Path, wanted: Collection[Path]) -> None:
        self._wanted = wanted
        self._record = record
        self._root = os.fsdecode((record / "root").read_bytes()) + "/"
        copy = record / "synced"
        self._files = {
            self._root + str(path.relative_to(copy)): _File(path, path in wanted)
            for path in copy.rglob("*")
            if path.is_file() and not path.is_symlink()
        }
        """By their present paths, as the programs see them."""
        self._numbers = count()
        self._unfinished: dict[bytes, _Call] = {}
        self._current_folders: dict[bytes, str] = {}
        self._last_folder = self._root

    def play(self, lines: Iterable[bytes]) -> None:
        for line in lines:
            if (head := _LINE.match(line)) is None:
                if line.endswith(b"\n"):
                    raise ClusterError("the notes of strace are damaged, as by a full disk: free some space")
                continue  # the kill has cut it
            process, resumed, name = head.groups()
            text = line[head.end() :].removesuffix(b"\n").removesuffix(b" <unfinished ...>")
            if name:
                call = self._begin(process, name.decode(), text)
            elif resumed and process in self._unfinished:
                call = self._unfinished.pop(process)
                call.text += text
            else:
                continue
            result = _RESULT.search(call.text, max(0, len(call.text) - _RESULT_BYTES))
            if result is None or result[1] == b"?":
                self._unfinished[process] = call
            elif call.name in _WRITES and call.files and not result[1].startswith(b"-"):
                self._write(call, call.text[: result.start()], int(result[1]))
            elif call.name not in _WRITES and not result[1].startswith(b"-"):
                opened = _text(result[2][1:-1]) if result[2] and not result[3] else ""
                self._end(call, _ARGUMENT.findall(call.text, 0, result.start()), result[1], opened)

    def _begin(self, process: bytes, name: str, text: bytes) -> _Call:
        first = _ARGUMENT.match(text)
        path = _path_of(first[0]) if first else ""
        if text.startswith(b"AT_FDCWD<"):
            self._current_folders[process] = self._last_folder = path
        files = [self._files[path]] if path in self._files else []
        if name in ("fsync", "fdatasync"):  # a file may have its new name before the end of `rename` is noted
            files += [self._files[old] for old in self._being_renamed()]
        return _Call(process, name, text, files)

    def _end(self, call: _Call, arguments: list[bytes], result: bytes, opened: str) -> None:
        name = call.name
        if name in ("open", "openat", "openat2", "creat"):
            flags = b"O_WRONLY|O_TRUNC" if name == "creat" else b"|".join(one for one in arguments if one[:2] == b"O_")
            self._open(opened, result, set(flags.split(b"|")))
        elif name in ("fsync", "fdatasync", "sync", "syncfs", "msync"):
            for file in call.files if name.startswith("f") else self._files.values():
                if name != "msync" or file.is_mapped:
                    file.sync()
        elif name in ("io_setup", "io_uring_setup"):
            raise ClusterError(f"it calls {name}, and strace doesn't show what is synced that way: switch that off")
        elif name == "mmap":
            if b"MAP_SHARED" in call.text and (mapped := self._files.get(_path_of(arguments[-2]))):
                mapped.is_mapped = True
                if b"PROT_WRITE" in arguments[2]:
                    mapped.unknown = "mapped into memory"
        elif name in _COPIES:
            target = [one for one in arguments if b"<" in one][_COPIES[name] :][:1]
            self._give_up(map(_path_of, target), f"written by {name}")
        elif name.startswith(("rename", "unlink", "link", "truncate")):
            self._by_name(call, arguments)
        elif call.files:
            self._by_descriptor(name, call.files[0], arguments, int(result))

    def _open(self, path: str, descriptor: bytes, flags: set[bytes]) -> None:
        if not path.startswith(self._root) or not flags & {b"O_WRONLY", b"O_RDWR"}:
            return
        if (file := self._files.get(path)) is None:
            synced = self._record / f"new-{next(self._numbers)}"
            file = self._files[path] = _File(synced, synced in self._wanted)
        file.opened.pop(descriptor, None)
        file.opened[descriptor] = _Opened(None if b"O_APPEND" in flags else 0)
        file.syncs_each_write |= bool(flags & {b"O_SYNC", b"O_DSYNC"})
        if b"O_DIRECT" in flags:
            file.unknown = "direct I/O"
        if b"O_TRUNC" in flags:
            file.change(_Change(0))

    def _write(self, call: _Call, text: bytes, size: int | None) -> None:
        """`text` has the arguments; `size` is None if the call has not ended."""
        (file,) = call.files
        if not file.is_wanted:
            file.unsynced = [_Change(None, b"")]
            return
        # Without escaped quotes a simple pattern finds the end of a string, many times faster.
        arguments = _PLAIN_ARGUMENT.findall(text.replace(rb"\\", rb"\134").replace(rb"\"", rb"\042"))
        strings = [one for one in arguments if one.startswith(b'"')]
        if not file.opened or any(string.endswith(b"...") for string in strings):
            file.unknown = file.unknown or _UNSEEN
            return
        # A descriptor that wasn't opened is a duplicate. If this picks the wrong one, the file won't match in the end.
        opened = file.opened.get(arguments[0].partition(b"<")[0]) or [*file.opened.values()][-1]
        data = b"".join(_unescape(string[1:-1]) for string in strings)[:size]
        place = _WRITES[call.name]
        has_flags = call.name == "pwritev2"
        if opened.position is None or (has_flags and b"APPEND" in arguments[-1]):
            file.change(_Change(None, data))
        elif place is not None and arguments[place].isdigit():
            file.change(_Change(int(arguments[place]), data))
        else:
            file.change(_Change(opened.position, data))
            opened.position += len(data)
        if size is not None and (file.syncs_each_write or (has_flags and b"SYNC" in arguments[-1])):
            file.sync()

    def _by_descriptor(self, name: str, file: _File, arguments: list[bytes], result: int) -> None:
        if name == "lseek":
            opened = file.opened.get(arguments[0].partition(b"<")[0])
            if opened is not None and opened.position is not None:
                opened.position = result
        elif name == "ftruncate":
            file.change(_Change(int(arguments[1])))
        elif name == "fallocate" and arguments[1] == b"0":
            file.change(_Change(int(arguments[2]) + int(arguments[3]), only_grows=True))
        elif name == "fallocate" and arguments[1] != b"FALLOC_FL_KEEP_SIZE":
            file.unknown = "parts of it are zeroed by fallocate"

    def _by_name(self, call: _Call, arguments: list[bytes]) -> None:
        paths = self._paths_in(call)
        if len(paths) < (2 if call.name.startswith(("rename", "link")) else 1):
            return
        if call.name == "truncate":
            if file := self._files.get(paths[0]):
                file.change(_Change(int(arguments[1])))
        elif call.name.startswith("unlink"):
            self._files.pop(paths[0], None)
        elif call.name.startswith("link"):
            self._give_up(paths, "it has had several names")
        elif b"RENAME_EXCHANGE" in arguments:
            self._give_up([inner for path in paths for inner in self._at(path)], "exchanged with another")
        elif moved := {paths[1] + old[len(paths[0]) :]: self._files.pop(old) for old in self._at(paths[0])}:
            self._files.update(moved)
        else:  # the paths lead through a symbolic link, or the file comes from elsewhere
            self._give_up([path for path in self._files if Path(path).name == Path(paths[1]).name], _UNSEEN)

    def _paths_in(self, call: _Call) -> list[str]:
        folder, paths = self._current_folders.get(call.process, self._last_folder), []
        for argument in _ARGUMENT.findall(call.text):
            if argument.startswith(b'"'):
                paths.append(os.path.normpath(Path(folder, _text(argument[1:-1]))))
            elif b"<" in argument:
                folder = _path_of(argument)
        return paths

    def _at(self, path: str) -> list[str]:
        """Return the file that has this path, or the files in the folder that has it."""
        return [path] if path in self._files else [inner for inner in self._files if inner.startswith(f"{path}/")]

    def _being_renamed(self) -> Iterator[str]:
        for call in self._unfinished.values():
            if call.name.startswith("rename"):
                yield from (inner for path in self._paths_in(call) for inner in self._at(path))

    def _give_up(self, paths: Iterable[str], reason: str) -> None:
        for path in paths:
            if file := self._files.get(path):
                file.unknown = reason

    def unsynced(self) -> set[Path]:
        """Return `_File.synced` of the files that may have changes since their last syncs."""
        being_written = [file for call in self._unfinished.values() for file in call.files]
        return {file.synced for file in self._files.values() if file.unsynced or file in being_written}

    def take_back(self, folder: Path) -> Loss:
        """Give the real files the content of their last syncs."""
        self._give_up(list(self._being_renamed()), "being renamed at the kill")
        certain = {file: len(file.unsynced) for file in self._files.values()}
        for call in self._unfinished.values():  # each may have been done, or not
            if call.name in _WRITES and call.files:
                self._write(call, call.text, None)
        lost, kept = 0, {}
        for path, file in self._files.items():
            name = path.removeprefix(self._root)
            real = folder / name
            if not (file.unknown or file.unsynced) or not real.is_file() or real.resolve() != real:
                continue
            changes = None if file.unknown else self._explain(real, file, certain[file])
            if changes is None:
                kept[name] = file.unknown or _UNSEEN
                continue
            lost += sum(len(change.data or b"") for change in changes)
            mode = real.stat().st_mode
            real.chmod(mode | 0o200)
            shutil.copyfile(file.synced, real)
            real.chmod(mode)
        return Loss(lost, kept)

    def _explain(self, real: Path, file: _File, certain: int) -> list[_Change] | None:
        """Return the changes since the last sync, if they make the real file: at least the first `certain` ones."""
        if real.stat().st_nlink > 1:
            return None
        played = self._record / "played"
        _apply([], file.synced)
        shutil.copyfile(file.synced, played)
        done = 0
        for number in range(certain, len(file.unsynced) + 1):
            _apply(file.unsynced[done:number], played)
            done = number
            filecmp.clear_cache()
            if filecmp.cmp(played, real, shallow=False):
                return file.unsynced[:number]
        return None


def _apply(changes: Iterable[_Change], path: Path) -> None:
    with os.fdopen(os.open(path, os.O_RDWR | os.O_CREAT, 0o600), "r+b") as file:
        for offset, data, only_grows in changes:
            if data is not None:
                file.seek(*((0, os.SEEK_END) if offset is None else (offset,)))
                file.write(data)
            elif offset is not None and not (only_grows and offset <= file.seek(0, os.SEEK_END)):
                file.truncate(offset)


def _path_of(descriptor: bytes) -> str:
    """Return the path in `3</data/log>`; empty if there is none, or the file is deleted."""
    is_path = descriptor.endswith(b">") and not descriptor.startswith(b'"')
    return _text(descriptor.partition(b"<")[2][:-1]) if is_path else ""


def _unescape(string: bytes) -> bytes:
    return codecs.decode(string, "unicode_escape").encode("latin-1")


def _text(string: bytes) -> str:
    return os.fsdecode(_unescape(string))
