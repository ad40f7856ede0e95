"""Applies the system calls of a trace to the models of threads, names and files.

Each handler is a generator with a single `yield`. The code before the `yield` runs when the call begins, and the code
after it runs when the call has ended. Other threads' calls can run in between. If the trace does not determine the
effect of a call, the handler stops tracking the files that may be affected.
"""

from __future__ import annotations

import mmap
import os
import re
from collections import defaultdict
from collections.abc import Callable, Collection, Iterable, Iterator
from dataclasses import dataclass
from itertools import count
from pathlib import Path

from rashomon.faults.cluster import ClusterError
from rashomon.harness.clusters.tracing.calls import (
    FORKS,
    Descriptor,
    LoggedCall,
    parse_descriptor,
    parse_path,
)
from rashomon.harness.clusters.tracing.files import UNSEEN, File, FileChange
from rashomon.harness.clusters.tracing.mounts import syncfs_applies
from rashomon.harness.clusters.tracing.names import Directory, DirectoryTree, Location, Symlink, files_in
from rashomon.harness.clusters.tracing.processes import Mapping, OpenFile, Thread

NOT_CREATED = "strace does not show how the file was created"
_UNRESOLVED = "its name was changed through a path that cannot be resolved"
_RACING = "its name was changed during another call that used the name"
_MAPPED = "mapped into memory"
_MAYBE_SYNCED = "{} may have synced it"
_OWN_DESCRIPTOR = re.compile(r"/(?:proc/(?:self|thread-self|(\d+))|dev)/fd/(\d+)")

_Steps = Iterator[None]
_Handler = Callable[[LoggedCall, Thread], _Steps]


@dataclass(eq=False)
class _NameChange:
    """A `rename`, `link` or `unlink` that has begun."""

    locations: list[Location]
    is_racing: bool = False


class Replay:
    """Reconstructs the state of a replica's files from its system calls.

    File contents are replayed only for files whose `File.synced` path is in `wanted`.
    """

    def __init__(self, record: Path, wanted: Collection[Path]) -> None:
        self._record, self._wanted = record, wanted
        self.home_path = os.fsdecode((record / "root").read_bytes())
        self.names = DirectoryTree(self.home_path, record / "synced", self._file_for_copy)
        self._threads: defaultdict[int, Thread] = defaultdict(Thread)
        self._name_changes: list[_NameChange] = []
        self._mapped_files: set[File] = set()
        self._file_numbers = count()
        self._now = 0

    def play(self, calls: Iterable[tuple[LoggedCall, bool]]) -> None:
        """Apply the result of `read_calls`. Raises `ClusterError` if the traces may be missing syncs."""
        handlers = self._handlers()
        in_progress: dict[LoggedCall, _Steps] = {}
        for call, has_ended in calls:
            self._now += 1
            if has_ended:
                if steps := in_progress.pop(call, None):
                    next(steps, None)
            elif handler := handlers.get(call.name):
                in_progress[call] = handler(call, self._threads[call.thread])
                next(in_progress[call], None)

    def _handlers(self) -> dict[str, _Handler]:
        handlers: dict[str, _Handler] = {
            " ".join(FORKS): self._fork,
            "execve execveat unshare": self._unshare,
            "chdir fchdir": self._chdir,
            "open openat openat2 creat": self._open,
            "close": self._close,
            "close_range": self._close_range,
            "dup dup2 dup3": self._dup,
            "fcntl": self._fcntl,
            "ioctl": self._ioctl,
            "lseek read readv preadv2": self._move_offset,
            "write writev pwrite64 pwritev pwritev2": self._write,
            "truncate ftruncate fallocate": self._resize,
            "sendfile copy_file_range splice": self._copy,
            "fsync fdatasync": self._fsync,
            "sync syncfs": self._sync,
            "mmap": self._mmap,
            "mremap": self._mremap,
            "mprotect pkey_mprotect": self._mprotect,
            "msync": self._msync,
            "mkdir mkdirat symlink symlinkat": self._make_name,
            "rename renameat renameat2 link linkat unlink unlinkat": self._change_name,
            "io_setup io_uring_setup": self._asynchronous_io,
        }
        return {name: handler for names, handler in handlers.items() for name in names.split()}

    # Finding the file that a call refers to

    def _file_for_copy(self, copy: Path) -> File:
        return File(copy, copy.stat().st_size, replays_content=copy in self._wanted)

    def _new_file(self, call: LoggedCall) -> File:
        synced = self._record / f"new-{next(self._file_numbers)}"
        return File(synced, replays_content=synced in self._wanted, created_at=call.started_at)

    def _is_at_home(self, path: str) -> bool:
        return path.startswith(f"{self.home_path}/")

    def _changes_affecting(self, path: str) -> list[_NameChange]:
        """Return the unfinished `rename`, `link` and `unlink` calls that affect `path`, a directory above it, or a path
        below it.
        """
        return [
            change
            for change in self._name_changes
            if any(_are_nested(path, location.path) for location in change.locations)
        ]

    def _open_file(self, descriptor: Descriptor, thread: Thread) -> OpenFile | None:
        """Return the open file that a descriptor refers to, or None if it is not modeled. If the model contradicts the
        path that strace shows for the descriptor, the file is no longer tracked.
        """
        open_file = thread.open_file(descriptor.number)
        state = (descriptor.path, self.names.version)
        if open_file is None or open_file.verified == state or descriptor.is_deleted:
            return open_file
        if self.names.find(descriptor.path) is open_file.file:
            open_file.verified = state
        elif not self._changes_affecting(descriptor.path):
            open_file.file.give_up(UNSEEN)
            if self._is_at_home(descriptor.path):
                self.names.distrust(self._location_of(descriptor.path), UNSEEN)
        return open_file

    def _possible_files(self, descriptor: Descriptor, thread: Thread) -> tuple[list[File], bool]:
        """Return the files that a descriptor may refer to, and whether that is certain."""
        if open_file := self._open_file(descriptor, thread):
            return [open_file.file], True
        if not descriptor.path:
            return [], True
        if descriptor.is_deleted:
            return list(self.names.aliased) if self._is_at_home(descriptor.path) else [], False
        entry = self.names.find(descriptor.path)
        files = [entry] if isinstance(entry, File) else []
        changes = self._changes_affecting(descriptor.path)
        files += [file for change in changes for location in change.locations for file in files_in(location.entry)]
        return files, not changes

    def _give_up(self, descriptor: Descriptor, thread: Thread, reason: str) -> None:
        for file in self._possible_files(descriptor, thread)[0]:
            file.give_up(reason)

    def _location_of(self, shown_path: str) -> Location:
        parent, _, name = shown_path.rpartition("/")
        return Location(self.names.directory_at(parent), name)

    def _paths_in(self, call: LoggedCall, thread: Thread) -> list[tuple[Directory | None, str]]:
        """Return each path among the arguments, with the directory that it is relative to."""
        paths, start = [], thread.cwd.directory
        for argument in call.arguments():
            if argument.startswith(b'"'):
                paths.append((start, parse_path(argument[1:-1])))
                start = thread.cwd.directory
            elif b"<" in argument:
                start = self._directory_of(parse_descriptor(argument))
        return paths

    def _directory_of(self, descriptor: Descriptor) -> Directory | None:
        if descriptor.is_deleted or not descriptor.path:
            return None
        entry = self.names.find(descriptor.path)
        if isinstance(entry, Directory):
            return entry
        if isinstance(entry, File) and not entry.unknown:  # with `AT_EMPTY_PATH` it need not be a directory
            return None
        return None if self._changes_affecting(descriptor.path) else self.names.directory_at(descriptor.path)

    # Threads and descriptors

    def _fork(self, call: LoggedCall, thread: Thread) -> _Steps:
        if call.result > 0:
            self._threads[call.result] = thread.clone(call.text)
        yield

    def _unshare(self, call: LoggedCall, thread: Thread) -> _Steps:
        yield
        if call.succeeded and call.name == "unshare":
            thread.unshare(call.text)
        elif call.succeeded:
            thread.execute()

    def _chdir(self, call: LoggedCall, thread: Thread) -> _Steps:
        yield
        if call.succeeded and call.name == "fchdir":
            thread.cwd.directory = self._directory_of(parse_descriptor(call.text))
        elif call.succeeded:
            thread.cwd.directory = self.names.enter(self.names.locate(*self._paths_in(call, thread)[0]))

    def _open(self, call: LoggedCall, thread: Thread) -> _Steps:
        if thread.cwd.directory is None and call.text.startswith(b"AT_FDCWD<"):
            thread.cwd.directory = self._directory_of(parse_descriptor(call.text))
        yield
        if not (call.succeeded or call.is_interrupted):
            return
        flags = {flag for argument in call.arguments() if argument.startswith(b"O_") for flag in argument.split(b"|")}
        if call.name == "creat":
            flags = {b"O_WRONLY", b"O_CREAT", b"O_TRUNC"}
        if call.is_interrupted:
            for start, path in self._paths_in(call, thread) if b"O_TRUNC" in flags else ():
                if isinstance(target := self.names.locate(start, path, follow=True).entry, File):
                    self._add(call, target, FileChange(0))
            return
        file = self._opened_file(call, parse_descriptor(call.result_text), flags)
        if file is None:
            thread.assign(call.result, None)
            return
        is_synchronous = bool(flags & {b"O_SYNC", b"O_DSYNC", b"__O_SYNC"})
        open_file = OpenFile(file, is_synchronous, b"O_APPEND" in flags, checked_at=self._now)
        thread.assign(call.result, open_file, b"O_CLOEXEC" in flags)
        file.uses_direct_io |= b"O_DIRECT" in flags
        if b"O_TRUNC" in flags and file.size:
            self._add(call, file, FileChange(0))

    def _opened_file(self, call: LoggedCall, descriptor: Descriptor, flags: set[bytes]) -> File | None:
        """Return the file that a call has opened or created. None if it is not modeled."""
        path, changes_file = descriptor.path, bool(flags & {b"O_WRONLY", b"O_RDWR", b"O_CREAT", b"O_TRUNC"})
        if flags & {b"O_TMPFILE", b"__O_TMPFILE"}:
            if not self._is_at_home(path):
                return None
            self.names.aliased.add(file := self._new_file(call))
            return file
        if not path or descriptor.is_deleted or b"O_DIRECTORY" in flags:
            return None
        if racing := self._changes_affecting(path):
            for change in racing:
                change.is_racing |= changes_file
            if not changes_file:
                return None
        entry = self.names.find(path)
        is_exclusive = {b"O_CREAT", b"O_EXCL"} <= flags
        if isinstance(entry, File) and not is_exclusive:
            return entry
        if not changes_file and (entry is not None or not self._is_at_home(path)):
            return None
        parent, _, name = path.rpartition("/")
        directory = self.names.directory_at(parent)
        if not (directory.is_complete or self._is_at_home(path)):
            return None
        if isinstance(entry, File):  # the name was removed by a call that is not in the trace
            entry.give_up(UNSEEN)
        is_new = is_exclusive or (b"O_CREAT" in flags and directory.is_complete and name not in self.names.doubtful)
        file = self._new_file(call) if is_new else File(unknown=self.names.doubtful.get(name, NOT_CREATED))
        directory.put(name, file)
        return file

    def _close(self, call: LoggedCall, thread: Thread) -> _Steps:
        # Release the number now, because another thread can reuse it before this call ends.
        thread.assign(parse_descriptor(call.text).number, None)
        yield

    def _close_range(self, call: LoggedCall, thread: Thread) -> _Steps:
        before = dict(thread.descriptors)
        yield
        if not call.succeeded:
            return
        first, last, flags = call.arguments()[:3]
        if b"UNSHARE" in flags:
            thread.unshare(b"CLONE_FILES")
        numbers = range(parse_descriptor(first).number, parse_descriptor(last).number % 2**32 + 1)
        for number, slot in before.items():
            if number in numbers and thread.descriptors.get(number) is slot:
                thread.assign(number, slot.open_file if b"CLOEXEC" in flags else None, close_on_exec=True)

    def _dup(self, call: LoggedCall, thread: Thread) -> _Steps:
        original = parse_descriptor(call.text).number
        open_file = thread.open_file(original)
        yield
        if call.succeeded and call.result != original:
            close_on_exec = any(flag in (b"O_CLOEXEC", b"F_DUPFD_CLOEXEC") for flag in call.arguments())
            thread.assign(call.result, open_file, close_on_exec)

    def _fcntl(self, call: LoggedCall, thread: Thread) -> _Steps:
        if b", F_DUPFD" in call.text:
            yield from self._dup(call, thread)
            return
        number = parse_descriptor(call.text).number
        yield
        if not call.succeeded or (open_file := thread.open_file(number)) is None:
            return
        _, command, *values = call.arguments()
        flags = b"|".join(values).split(b"|")
        if command == b"F_SETFD":
            thread.assign(number, open_file, b"FD_CLOEXEC" in flags)
        elif command == b"F_SETFL":
            open_file.appends = b"O_APPEND" in flags
            open_file.file.uses_direct_io |= b"O_DIRECT" in flags

    def _ioctl(self, call: LoggedCall, thread: Thread) -> _Steps:
        yield
        if not call.succeeded:
            return
        descriptor, request = parse_descriptor(call.text), b" ".join(call.arguments()[1:])
        if request in (b"FIOCLEX", b"FIONCLEX"):
            thread.assign(descriptor.number, thread.open_file(descriptor.number), request == b"FIOCLEX")
        elif b"FICLONE" in request:
            self._give_up(descriptor, thread, "cloned from another file")
        elif b"FS_IOC_SETFLAGS" in request and b"FS_SYNC_FL" in request and self._is_at_home(descriptor.path):
            # `chattr +S`. On a directory, the files that are created in it inherit the attribute.
            self.names.distrust(
                self._location_of(descriptor.path), "it has the file attribute for synchronous writes (`chattr +S`)"
            )

    def _move_offset(self, call: LoggedCall, thread: Thread) -> _Steps:
        open_file = thread.open_file(parse_descriptor(call.text).number)
        yield
        if open_file is None or not call.succeeded:
            return
        if call.name == "lseek":
            open_file.offset = call.result
        elif call.name != "preadv2" or call.arguments()[3] == b"0xffffffffffffffff":  # -1 means the current offset
            open_file.offset += call.result

    # Content

    def _add(self, call: LoggedCall, file: File, change: FileChange, concurrent: Iterable[FileChange] = ()) -> None:
        change.ended_at = self._now
        if call.is_interrupted:
            file.interrupted.append(change)
        else:
            file.add(change, concurrent)

    def _write(self, call: LoggedCall, thread: Thread) -> _Steps:
        descriptor = parse_descriptor(call.text)
        open_file = self._open_file(descriptor, thread)
        if open_file is None:  # if it is one of the replica's files, it was passed over a socket, with unknown flags
            self._give_up(descriptor, thread, "written through a descriptor that strace did not see being opened")
            return
        file = open_file.file
        file.calls_in_progress[call] = []
        yield
        concurrent = file.calls_in_progress.pop(call)
        if file.unknown or not (call.result > 0 or call.is_interrupted):
            return
        position, flags = b"", b""
        if call.name == "pwritev2":
            position, flags = [b"", *call.last_arguments(2)][-2:]
        elif call.name.startswith("p"):
            (position,) = call.last_arguments(1)
        data = call.written_data() if file.replays_content else b""
        if data is None:
            if call.succeeded:
                file.give_up("a single write was too large for strace to show")
            return
        length = call.result if call.succeeded else len(data)
        appends = (open_file.appends and b"RWF_NOAPPEND" not in flags) or b"RWF_APPEND" in flags
        offset = file.size if appends else int(position) if position.isdigit() else open_file.offset
        if not position.isdigit():
            open_file.offset = offset + length
        change = FileChange(offset, length, data[:length], is_positioned=position.isdigit() and not appends)
        change.is_durable = call.succeeded and (open_file.is_synchronous or b"SYNC" in flags)
        self._add(call, file, change, concurrent)

    def _resize(self, call: LoggedCall, thread: Thread) -> _Steps:
        location = Location(None, "")
        if call.name != "truncate":
            files, is_certain = self._possible_files(parse_descriptor(call.text), thread)
        elif paths := self._paths_in(call, thread):
            location = self.names.locate(*paths[0], follow=True)
            files, is_certain = files_in(location.entry), not self._changes_affecting(location.path)
        else:
            return
        for file in files:
            file.calls_in_progress[call] = []
        yield
        concurrent = [change for file in files for change in file.calls_in_progress.pop(call, ())]
        arguments = call.arguments()[1:]
        if not (call.succeeded or call.is_interrupted) or len(arguments) < (3 if call.name == "fallocate" else 1):
            return
        if location.name and location.directory is None:
            self.names.distrust(location, UNSEEN)
        for file in files:
            if not is_certain:
                file.give_up(UNSEEN)
            elif call.name != "fallocate":
                self._add(call, file, FileChange(int(arguments[0])), concurrent)
            elif arguments[0] not in (b"0", b"FALLOC_FL_ALLOCATE_RANGE", b"FALLOC_FL_KEEP_SIZE"):
                file.give_up("parts of it are zeroed by fallocate")
            elif b"KEEP_SIZE" not in arguments[0] and (size := int(arguments[1]) + int(arguments[2])) > file.size:
                self._add(call, file, FileChange(size), concurrent)

    def _copy(self, call: LoggedCall, thread: Thread) -> _Steps:
        yield
        arguments = call.arguments()
        indexes = [index for index, argument in enumerate(arguments) if b"<" in argument]
        if len(indexes) < 2 or not (call.result > 0 or call.is_interrupted):
            return
        target, source = indexes[:2] if call.name == "sendfile" else indexes[1::-1]
        self._give_up(parse_descriptor(arguments[target]), thread, f"written by {call.name}")
        open_file = thread.open_file(parse_descriptor(arguments[source]).number)
        if open_file and call.succeeded and arguments[source + 1] == b"NULL":
            open_file.offset += call.result

    # Syncs

    def _fsync(self, call: LoggedCall, thread: Thread) -> _Steps:
        began_at, descriptor = self._now, parse_descriptor(call.text)
        files, is_certain = self._possible_files(descriptor, thread)
        open_file = thread.open_file(descriptor.number)
        checked_at = open_file.checked_at if open_file else 0
        yield
        if open_file and call.result_text.startswith(b"-1 EIO "):
            open_file.file.fail_sync(began_at, self._now)
            open_file.checked_at = self._now
        elif open_file and call.succeeded:
            open_file.checked_at = max(open_file.checked_at, began_at)
        for file in files if call.succeeded else ():
            if is_certain:
                file.sync(began_at, checked_at=checked_at)
            else:
                file.maybe_sync(_MAYBE_SYNCED.format(call.name))

    def _sync(self, call: LoggedCall, thread: Thread) -> _Steps:
        began_at = self._now
        yield
        if not call.succeeded:
            return
        applies: bool | None = True
        if call.name == "syncfs":
            applies = syncfs_applies(self._record / "mountinfo", parse_descriptor(call.text).path, self.home_path)
        for file in {*files_in(self.names.find("/")), *self.names.aliased}:
            if applies:
                file.sync(began_at)
            elif applies is None:
                file.maybe_sync(_MAYBE_SYNCED.format(call.name))

    def _asynchronous_io(self, call: LoggedCall, thread: Thread) -> _Steps:
        yield
        if call.succeeded:  # strace is configured to make these calls fail
            raise ClusterError(
                f"it calls {call.name}, and strace cannot see the syncs of asynchronous I/O: configure it to use ordinary I/O"
            )

    # Memory mappings

    def _mmap(self, call: LoggedCall, thread: Thread) -> _Steps:
        yield
        if not call.succeeded or not (thread.memory.mappings or b"MAP_SHARED" in call.text):
            return
        _, length, protection, flags, *_, descriptor, offset = call.arguments()
        start, end = _pages(call.result, int(length))
        thread.memory.unmap(start, end)
        if b"MAP_SHARED" not in flags or b"MAP_ANONYMOUS" in flags:
            return
        for file in self._possible_files(parse_descriptor(descriptor), thread)[0]:
            thread.memory.mappings.append(Mapping(start, end, file, int(offset, 0)))
            self._mapped_files.add(file)
            if b"PROT_WRITE" in protection:
                file.give_up(_MAPPED)

    def _mremap(self, call: LoggedCall, thread: Thread) -> _Steps:
        address = parse_descriptor(call.text).number
        moved = thread.memory.within(address, address + 1)
        yield
        if call.succeeded:
            start, end = _pages(call.result, int(call.arguments()[2]))
            thread.memory.unmap(start, end)
            thread.memory.mappings += [Mapping(start, end, mapping.file, mapping.offset) for mapping in moved]

    def _mprotect(self, call: LoggedCall, thread: Thread) -> _Steps:
        yield
        if call.succeeded and b"PROT_WRITE" in call.text:
            for mapping in self._mappings_in(call, thread):
                mapping.file.give_up(_MAPPED)

    def _msync(self, call: LoggedCall, thread: Thread) -> _Steps:
        began_at = self._now
        yield
        if not call.succeeded or b"MS_SYNC" not in call.text:  # `MS_ASYNC` does nothing on Linux
            return
        for mapping in self._mappings_in(call, thread):
            mapping.file.sync(began_at, (mapping.offset, mapping.offset + mapping.end - mapping.start))
        for file in () if thread.memory.is_known else self._mapped_files:
            file.maybe_sync(_MAYBE_SYNCED.format(call.name))

    def _mappings_in(self, call: LoggedCall, thread: Thread) -> list[Mapping]:
        address, length = call.arguments()[:2]
        return thread.memory.within(*_pages(parse_descriptor(address).number, int(length)))

    # Names

    def _make_name(self, call: LoggedCall, thread: Thread) -> _Steps:
        paths = self._paths_in(call, thread)
        yield
        if not call.succeeded:
            return
        location = self.names.locate(*paths[-1])
        if call.name.startswith("symlink"):
            self.names.put(location, Symlink(paths[0][1]))
        elif location.directory is not None:
            is_modeled = location.directory.is_complete or self._is_at_home(location.path)
            # Another thread may have used the directory before the end of this call was written.
            is_used = isinstance(existing := location.entry, Directory) and bool(existing.entries)
            if not is_used:
                self.names.put(location, Directory(is_complete=is_modeled))

    def _change_name(self, call: LoggedCall, thread: Thread) -> _Steps:
        kind = call.name.removesuffix("2").removesuffix("at")
        paths = self._paths_in(call, thread)
        if len(paths) < (1 if kind == "unlink" else 2):
            return
        flags = call.arguments()[-1]
        follows = kind == "link" and b"AT_SYMLINK_FOLLOW" in flags.split(b"|")
        locations = [self.names.locate(*paths[0], follow=follows), *(self.names.locate(*path) for path in paths[1:])]
        linked_file = self._file_linked_by_descriptor(call, thread, paths[0][1]) if kind == "link" else None
        change = _NameChange(locations[1:] if linked_file else locations)
        for other in [other for location in change.locations for other in self._changes_affecting(location.path)]:
            change.is_racing = other.is_racing = True
        self._name_changes.append(change)
        yield
        self._name_changes.remove(change)
        if not (call.succeeded or call.is_interrupted):
            return
        is_unresolved = any(location.directory is None for location in change.locations)
        if call.is_interrupted or change.is_racing or is_unresolved:
            reason = (
                f"the kill interrupted a call of {kind}"
                if call.is_interrupted
                else _UNRESOLVED
                if is_unresolved
                else _RACING
            )
            for location in change.locations:
                self.names.distrust(location, reason)
            if linked_file:
                linked_file.give_up(reason)
            return
        source, target = locations[0], locations[-1]
        entry = linked_file or source.entry or File(unknown=NOT_CREATED)
        if kind == "unlink":
            self.names.put(source, None)
        elif kind == "link":
            self.names.aliased.update(files_in(entry))
            self.names.put(target, entry)
        elif entry is not target.entry:  # renaming a hard link onto another link to the same file does nothing
            replaced = target.entry or File(unknown=NOT_CREATED)
            is_exchange = b"RENAME_EXCHANGE" in flags.split(b"|")
            if isinstance(entry, File) and target.entry and not is_exchange:
                entry.size_at_replacement = entry.size
            self.names.put(source, replaced if is_exchange else None)
            self.names.put(target, entry)

    def _file_linked_by_descriptor(self, call: LoggedCall, thread: Thread, source: str) -> File | None:
        """Return the file that `linkat(fd, "", ...)` or `linkat(..., "/proc/self/fd/N", ...)` links, or None for any
        other form of the call. Programs use these forms to give a name to a file opened with `O_TMPFILE`.
        """
        if not source:
            number = parse_descriptor(call.text).number
        elif match := _OWN_DESCRIPTOR.fullmatch(source):
            thread, number = self._threads[int(match[1])] if match[1] else thread, int(match[2])
        else:
            return None
        open_file = thread.open_file(number)
        return open_file.file if open_file else File(unknown=NOT_CREATED)


def _are_nested(first: str, second: str) -> bool:
    """Whether two paths are the same, or one lies below the other."""
    return bool(first and second) and (f"{first}/".startswith(f"{second}/") or second.startswith(f"{first}/"))


def _pages(address: int, length: int) -> tuple[int, int]:
    """Return the address range that the kernel uses for `address` and `length`, with the length rounded up to whole pages."""
    return address, address + length + -length % mmap.PAGESIZE
