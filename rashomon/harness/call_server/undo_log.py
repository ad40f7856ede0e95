"""Follows the calls with which a replica changes and syncs its files. `clusters/power.py` rolls the files back.

The server keeps in memory the old content of each unsynced page, and a copy of each file with a writable shared mapping. A sync
of a mapped file reads all of it. Each file with unsynced data needs two descriptors of the hard limit, `ulimit -Hn`.
"""

from __future__ import annotations

import mmap
import os
import stat
import time
from collections.abc import Callable, Collection, Sequence
from contextlib import ExitStack, suppress
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

from rashomon.harness.byte_ranges import END
from rashomon.harness.call_server import files
from rashomon.harness.call_server.entry_log import EntryLog
from rashomon.harness.call_server.files import FileLocation
from rashomon.harness.call_server.notifications import SuspendedCall
from rashomon.harness.call_server.process import process_id
from rashomon.harness.call_server.undo_file import Identity, UndoFile, identity_of, path_of
from rashomon.harness.linux.native import Syscall
from rashomon.harness.linux.seccomp import ArgumentTest
from rashomon.harness.linux.tracing import BadAddress
from rashomon.harness.logged_files import LoggedFile

_MAP_SHARED, _MAP_ANONYMOUS = 0x1, 0x20
_KEEP_SIZE, _ZEROES_RANGE, _MOVES_REST = 0x1, 0x12, 0x28  # modes of fallocate(2)
_ENTRY_CALLS = {number for number, call in files.PATH_CALLS.items() if call.verb not in ("truncate", "write")}
_TRUNCATIONS_BY_PATH = (Syscall.TRUNCATE, Syscall.OPEN, Syscall.OPENAT, Syscall.OPENAT2, Syscall.CREAT)
_RECENT_FILES = 32
"""The number of most recently changed files that stay open although they are synced."""
_PRUNE_SECONDS = 1.0
_MAPPING_SECONDS = 1.0
"""How long a mapping is assumed to exist after it was last seen. The call that creates it may not have ended before."""

TESTS_BY_CALL: dict[int, Sequence[ArgumentTest]] = {
    **dict.fromkeys((Syscall.SYNC, Syscall.IO_SETUP, Syscall.FTRUNCATE, Syscall.FALLOCATE), ()),
    **{number: files.TESTS_BY_CALL[number] for number in (*_ENTRY_CALLS, Syscall.TRUNCATE)},
    Syscall.MMAP: [ArgumentTest(3, _MAP_SHARED, _MAP_SHARED | _MAP_ANONYMOUS)],
}
"""The calls that the undo log needs in addition to those of disk faults. `mprotect` is left out, because a signal could
fail it, and runtimes call it all the time.
"""
_TOO_MANY_REMOVED = (
    "it has deleted or replaced more files without a sync than the call server can keep open: raise `ulimit -Hn`"
)


@dataclass(eq=False)
class _Entry:
    file: UndoFile
    is_tracked: bool
    """Whether the file belongs to the replica's disk. The calls on other files are only counted."""
    is_mapped: bool = False
    may_be_mapped: bool = False
    """Whether `mprotect` can make one of its mappings writable."""
    mapping_seen_at: float = 0.0
    has_unseen_mapping: bool = False
    has_new_blocks: bool = False
    """Whether a call other than an ordinary write has changed the file since its last sync."""
    changed_at: float = 0.0
    size_at_replacement: int = 0
    """The size with which the file was renamed over another file since its last sync."""
    path_at_stop: str = ""
    """The path by which the replica's previous processes knew the file, until the next processes begin."""
    untold: set[tuple[int, int]] = field(default_factory=set)
    """The processes and descriptors that were open during the last failed sync, and have not reported it."""
    write_times: list[float] = field(default_factory=list)
    output_times: list[float] = field(default_factory=list)
    sync_times: list[float] = field(default_factory=list)

    def catch_up(self, caller: int | None) -> None:
        self.has_unseen_mapping |= self.file.catch_up(caller) and self.may_be_mapped

    @property
    def is_synced(self) -> bool:
        if self.is_tracked:
            return self.file.is_synced and not self.may_be_mapped
        return self.write_times[-1:] <= self.sync_times[-1:] and not self.may_be_mapped

    def take_calls_of(self, earlier: _Entry) -> None:
        """Continue the history of an entry that is no longer in use."""
        earlier.write_times += self.write_times
        earlier.output_times += self.output_times
        earlier.sync_times += self.sync_times
        self.write_times, earlier.write_times = earlier.write_times, []
        self.output_times, earlier.output_times = earlier.output_times, []
        self.sync_times, earlier.sync_times = earlier.sync_times, []

    def count_calls(self, since: float) -> list[int]:
        kinds = self.write_times, self.output_times, self.sync_times
        return [sum(moment >= since for moment in times) for times in kinds]


class UndoLog:
    """The files that one replica has changed. `processes` returns a thread of each of its processes.

    Unsynced changes outlive a restart, as they do in the page cache: see `suspend` and `resume`.
    """

    def __init__(self, processes: Callable[[], Collection[int]]) -> None:
        self.location = FileLocation()
        self.output: Identity | None = None
        """The file that receives the replica's log."""
        self.failure = ""
        """Why the log cannot be trusted, or an empty string."""
        self._processes = processes
        self._entries: dict[Identity, _Entry] = {}
        self._closed: dict[Identity, _Entry] = {}
        """The synced files whose descriptors have been closed. Only their calls are still of interest."""
        self._held = ExitStack()
        """Closes the descriptors that have to stay valid until `clear`."""
        self._direct: set[_Entry] = set()
        """The files whose direct writes wait in the disk's cache, which a sync of any file flushes."""
        self._entry_log = EntryLog()
        self._root_by_namespace: dict[int, str] = {}
        self._last_call_at = self._pruned_at = 0.0
        self._open_after_pruning = 0
        self._is_suspended = False

    def observe(self, call: SuspendedCall, is_script: bool, has_failed: bool) -> None:
        """Handle a call that the kernel is about to execute, or a sync that `has_failed`. What a script does is durable."""
        self._last_call_at = time.time()
        is_durable = is_script or self._is_suspended  # such as the calls of `prepare`
        try:
            if has_failed:
                self._fail_sync(call)
            elif call.number == Syscall.SYNCFS and files.descriptor_of(call) == -1:  # see `inside.py`
                if not is_script:
                    self.resume(call.tid)
            elif call.number in (*files.SYNCS, Syscall.SYNC):
                self._sync(call)
            else:
                if call.number in _ENTRY_CALLS:
                    self._change_entries(call, is_durable)
                if entry := self._changed_entry(call, may_be_new=not is_durable):
                    self._change(call, entry, is_durable)
        except (FileNotFoundError, ProcessLookupError, BadAddress):
            pass  # the call will fail, or its thread has been killed
        except OSError as error:
            if call.is_pending():
                self.failure = self.failure or f"the call server may have missed a sync ({error})"

    # Finding the file

    def _known_entry(self, tid: int, status: os.stat_result) -> _Entry | None:
        if entry := self._entries.get(identity_of(status)):
            entry.catch_up(tid)
        return entry

    def _entry(self, tid: int, link: str, may_be_new: bool) -> _Entry | None:
        status = os.stat(link)
        if not stat.S_ISREG(status.st_mode) or identity_of(status) == self.output:
            return None
        if (entry := self._known_entry(tid, status)) or not may_be_new:
            return entry
        is_tracked = bool(self.location.name_of_link(tid, link))
        if not is_tracked and (not status.st_nlink or os.readlink(link).startswith(("/proc/", "/sys/"))):
            return None
        self._prune(tid)
        self._hold_root(tid)
        try:
            file = UndoFile(os.open(link, os.O_RDONLY | os.O_NONBLOCK))
        except (PermissionError, BlockingIOError):  # the file is write-only, or has a lease
            file = UndoFile(os.open(link, os.O_PATH))
            is_tracked = False
        if identity_of(os.fstat(file.descriptor)) != identity_of(status):  # another thread has reused the descriptor
            file.close()
            return None
        entry = self._entries[identity_of(status)] = _Entry(file, is_tracked)
        if closed := self._closed.pop(identity_of(status), None):
            entry.take_calls_of(closed)
        return entry

    def _hold_root(self, tid: int) -> str:
        """Return a link to a thread's root directory, through which its mounts can be reached after it has ended."""
        if (namespace := os.stat(link := f"/proc/{tid}/ns/mnt").st_ino) not in self._root_by_namespace:
            self._held.callback(os.close, os.open(link, os.O_RDONLY))  # the paths of its files would be lost with it
            self._held.callback(os.close, root := os.open(f"/proc/{tid}/root", os.O_PATH))
            self._root_by_namespace[namespace] = path_of(root)
        return self._root_by_namespace[namespace]

    def _changed_entry(self, call: SuspendedCall, may_be_new: bool) -> _Entry | None:
        if call.number in _TRUNCATIONS_BY_PATH:
            return self._truncated_entry(call, may_be_new)
        if call.number == Syscall.MMAP and files.state_of_descriptor(call)[1] & os.O_ACCMODE != os.O_RDWR:
            return None
        if call.number in (*files.WRITES, *files.COPIES, Syscall.MMAP, Syscall.FTRUNCATE, Syscall.FALLOCATE):
            return self._entry(call.tid, files.link_of(call), may_be_new)
        return None

    def _truncated_entry(self, call: SuspendedCall, may_be_new: bool) -> _Entry | None:
        try:
            (path,), flags = files.paths_of(call)
            if (
                call.number != Syscall.TRUNCATE and flags & (os.O_TRUNC | os.O_EXCL) != os.O_TRUNC
            ) or not path.is_file():
                return None
            handle = os.open(path, os.O_PATH)
        except OSError:
            return None
        try:
            if not self.location.name_of_link(call.tid, link := path_of(handle)):
                return self._entry(call.tid, link, may_be_new=False)
            with suppress(OSError):  # an overlay copies the file up, which can change its inode number
                os.close(os.open(link, os.O_WRONLY | os.O_NONBLOCK))
            return self._entry(call.tid, link, may_be_new)
        finally:
            os.close(handle)

    def _prune(self, caller: int) -> None:
        """Close the files that have been deleted for good, and the synced files that have not changed recently."""
        has_grown = len(self._entries) > 2 * max(self._open_after_pruning, _RECENT_FILES)
        if not has_grown and self._last_call_at < self._pruned_at + _PRUNE_SECONDS:
            return
        removed = self._entry_log.removed_files()
        for rank, (identity, entry) in enumerate(sorted(self._entries.items(), key=lambda item: -item[1].changed_at)):
            if identity in removed:
                continue
            if os.fstat(entry.file.descriptor).st_nlink:
                entry.catch_up(caller)
                if rank < _RECENT_FILES or not entry.is_synced:
                    continue
                self._closed[identity] = entry
            self._close(identity)
        self._pruned_at = self._last_call_at
        self._open_after_pruning = len(self._entries)

    def _close(self, identity: Identity) -> None:
        entry = self._entries.pop(identity)
        self._direct.discard(entry)
        entry.file.close()

    # Changes

    def _change(self, call: SuspendedCall, entry: _Entry, is_durable: bool) -> None:
        file = entry.file
        entry.changed_at = self._last_call_at
        entry.has_new_blocks |= call.number not in files.WRITES
        if call.number == Syscall.MMAP:
            entry.may_be_mapped = True
            entry.mapping_seen_at = self._last_call_at
            entry.is_mapped |= bool(call.arguments[2] & mmap.PROT_WRITE)
            if entry.is_mapped and entry.is_tracked:
                file.map()
        elif is_durable:
            self._entry_log.commit()
            file.write_synchronously(call)
        elif call.number in (*files.WRITES, *files.COPIES):
            self._write(call, entry)
        elif not entry.is_tracked:
            return
        elif call.number == Syscall.FALLOCATE:
            mode, start, length = call.arguments[1:4]
            file.write(start, start + length if mode & _ZEROES_RANGE else start)
            if mode & _MOVES_REST:
                file.write_synchronously(call)
            elif not mode & _KEEP_SIZE and start + length > file.size:
                file.resize(call, file.size)
        elif size := call.arguments[1] if call.number in (Syscall.TRUNCATE, Syscall.FTRUNCATE) else 0:
            file.resize(call, size)
        elif file.size:
            file.resize(call, 0)

    def _write(self, call: SuspendedCall, entry: _Entry) -> None:
        offset, flags = files.state_of_descriptor(call)
        write = files.describe_write(call, offset, flags)
        entry.write_times.append(self._last_call_at)
        if files.descriptor_of(call) in (1, 2):
            entry.output_times.append(self._last_call_at)
        start = entry.file.size if write.offset is None else write.offset
        if files.is_synchronous(call, flags):
            entry.sync_times.append(self._last_call_at)
            self._flush_cache()
            entry.file.write_synchronously(call, start, start + write.length if write.is_positioned else END)
        elif entry.is_tracked:
            entry.file.write(start, start + write.length, write.is_positioned)
            if write.is_direct:
                self._direct.add(entry)

    def _change_entries(self, call: SuspendedCall, is_durable: bool) -> None:
        """Handle a call that may create, rename or delete a directory entry."""
        verb = files.PATH_CALLS[call.number].verb
        try:
            paths, flags = files.paths_of(call)
            if verb == "open" and not flags & os.O_CREAT:
                return
            names, shown = zip(*(self.location.locate_entry(call.tid, path) for path in paths), strict=True)
            if all(names) and not is_durable:
                root = self._hold_root(call.tid)
                if os.path.samefile(f"{root}{shown[0].parent}", paths[0].parent):  # the thread may have called `chroot`
                    self._entry_log.add(call, root, shown)
                else:
                    self._entry_log.commit()
            elif any(names):
                self._entry_log.commit()
            if verb in ("rename", "delete"):
                self._replace_file(paths[0].lstat(), paths[-1].lstat())
        except (FileNotFoundError, NotADirectoryError):
            pass  # the call will fail, or replaces no file
        except OSError:  # a change that was missed must not lie between two that are undone
            self._entry_log.commit()

    def _replace_file(self, source: os.stat_result, target: os.stat_result) -> None:
        """Let a renamed file continue the history of the file that it replaces. For a delete, both are the same."""
        entry, replaced = (
            self._entries.get(identity_of(status)) or self._closed.get(identity_of(status))
            for status in (source, target)
        )
        if entry and entry is not replaced:
            entry.size_at_replacement = source.st_size
            if replaced:
                entry.take_calls_of(replaced)
        if target.st_nlink == 1:  # another file may get its inode number
            self._closed.pop(identity_of(target), None)

    # Syncs

    def _sync(self, call: SuspendedCall) -> None:
        if call.number in (Syscall.SYNC, Syscall.SYNCFS):
            self.sync_all()
        elif call.number == Syscall.MSYNC:
            self._sync_mappings(call)
        elif stat.S_IFMT((status := os.stat(files.link_of(call))).st_mode) in (stat.S_IFREG, stat.S_IFDIR):
            entry = self._known_entry(call.tid, status)
            if self._entry_log and self._may_commit(call, entry):
                self._entry_log.commit()
            self._flush_direct_writes()
            if entry:
                entry.has_new_blocks = False
                entry.size_at_replacement = 0
                entry.sync_times.append(self._last_call_at)
                # Linux would have failed the sync of an untold descriptor. It succeeds here, so the program may rely on it.
                is_untold = entry.untold and (process_id(call.tid), files.descriptor_of(call)) in entry.untold
                self._notice_unmapping(call.tid, entry)
                entry.file.sync(spares_failed=not is_untold)

    def _may_commit(self, call: SuspendedCall, entry: _Entry | None) -> bool:
        """Return whether a sync may commit the journal. An `fdatasync` does not need to, unless the file has new blocks."""
        if call.number != Syscall.FDATASYNC or entry is None or entry.has_new_blocks or self._direct - {entry}:
            return True
        return not entry.file.has_only_overwrites()

    def _notice_unmapping(self, tid: int, entry: _Entry) -> None:
        """Each sync of a mapped file reads all of it. InnoDB syncs its log at each commit, and maps it only to recover."""
        if entry.file.is_mapped and self._last_call_at > entry.mapping_seen_at + _MAPPING_SECONDS:
            entry.mapping_seen_at = self._last_call_at
            descriptor = entry.file.descriptor
            if not (_may_map(tid, descriptor) or any(_may_map(other, descriptor) for other in self._processes())):
                entry.file.unmap()

    def _sync_mappings(self, call: SuspendedCall) -> None:
        self._entry_log.commit()
        for path, start, end in files.mapped_ranges(call):
            try:
                status = os.stat(f"/proc/{call.tid}/root{path}")
            except OSError:  # the file may have another name
                entries = [entry for entry in self._entries.values() if entry.may_be_mapped]
            else:
                entries = list(filter(None, [self._known_entry(call.tid, status)]))
            for entry in entries:
                self._flush_cache()
                entry.sync_times.append(self._last_call_at)
                entry.file.sync(start, end)

    def _flush_cache(self) -> None:
        """Handle a sync that may commit the journal."""
        self._entry_log.commit()
        self._flush_direct_writes()

    def _flush_direct_writes(self) -> None:
        while self._direct:
            self._direct.pop().file.sync(spares_failed=True)

    def sync_all(self) -> None:
        self._direct.clear()
        self._entry_log.commit()
        for entry in self._entries.values():
            entry.catch_up(caller=0)
            entry.file.sync()

    def sync_path(self, path: str) -> None:
        """Handle a sync that another program has made. If the replica has just moved the file, all its files are synced."""
        for tid in self._processes():
            with suppress(OSError):
                if entry := self._known_entry(0, os.stat(f"/proc/{tid}/root{path}")):
                    entry.file.sync()
                self._flush_cache()
                return
        self.sync_all()

    def _fail_sync(self, call: SuspendedCall) -> None:
        if call.number not in (Syscall.FSYNC, Syscall.FDATASYNC):
            return
        if entry := self._known_entry(call.tid, status := os.stat(files.link_of(call))):
            if entry.file.fail_sync():
                entry.untold = {
                    opened for tid in {call.tid, *self._processes()} for opened in _descriptors_of(tid, status)
                }
            entry.untold.discard((process_id(call.tid), files.descriptor_of(call)))

    # Restarts

    def suspend(self) -> None:
        """Keep only the unsynced changes of the stopped replica, and release its mounts. Its next start has new mounts."""
        removed = self._entry_log.removed_files()
        for identity, entry in list(self._entries.items()):
            entry.catch_up(caller=None)
            can_return = identity in removed or os.fstat(entry.file.descriptor).st_nlink
            if entry.is_tracked and can_return and not entry.file.is_synced:
                entry.path_at_stop = entry.path_at_stop or os.readlink(path_of(entry.file.descriptor))
            else:
                self._close(identity)
        self._closed.clear()
        self._release_mounts()
        self._is_suspended = True

    def resume(self, tid: int) -> None:
        """Continue in the mounts of a thread that is about to start the programs. Without a `suspend`, begin an empty log."""
        if not self._is_suspended:
            self.clear()
            return
        try:
            root = self._hold_root(tid)
        except OSError:  # the thread has been killed, and the next start tries again
            return
        self._entry_log.move_to(root)
        for identity, entry in list(self._entries.items()):
            if not os.fstat(entry.file.descriptor).st_nlink:
                continue
            path = self.location.remaining_path(tid, entry.path_at_stop, os.fstat(entry.file.descriptor))
            entry.path_at_stop = ""
            if entry.file.reopen(root + path):  # a new overlay has another device number
                self._entries[identity_of(os.fstat(entry.file.descriptor))] = self._entries.pop(identity)
            else:  # its syncs might be missed
                self._close(identity)
        self._is_suspended = False

    # The end of the replica

    def take(self, since: float) -> tuple[Any, ...]:
        """Describe the files of the stopped replica. They stay open, and unchanged by later calls, until `clear`.

        Returns why the log cannot be trusted, each `LoggedFile`, the inode number and the `LoggedFile.calls` of each
        closed file, and each `EntryChange`.
        """
        if self._is_suspended:  # it was killed before its programs began, so its mounts are unknown
            self.clear()
        logged = [self._describe(entry, since) for entry in self._entries.values()]
        closed = [(inode, entry.count_calls(since)) for (_, inode), entry in self._closed.items()]
        changes = self._entry_log.changes()
        failure = self.failure or ("" if self._entry_log.is_complete else _TOO_MANY_REMOVED)
        self._set_aside()
        return failure, logged, closed, changes

    def _set_aside(self) -> None:
        """Begin an empty log. The present files stay open until `clear`."""
        for entry in self._entries.values():
            self._held.callback(entry.file.close)
        self._held.callback(self._entry_log.commit)
        self._entry_log = EntryLog()
        for collection in (self._entries, self._closed, self._direct):
            collection.clear()

    def _describe(self, entry: _Entry, since: float) -> LoggedFile:
        entry.catch_up(caller=None)
        return LoggedFile(
            path_of(entry.file.descriptor),
            entry.is_tracked,
            entry.is_mapped,
            entry.has_unseen_mapping,
            entry in self._direct,
            entry.size_at_replacement,
            entry.count_calls(since),
            entry.file.unsynced_changes(),
        )

    def clear(self) -> None:
        """Release all files, which then count as synced."""
        self._set_aside()
        self._release_mounts()
        self._is_suspended = False
        self.failure = ""

    def _release_mounts(self) -> None:
        self._held.close()
        self._root_by_namespace.clear()


def _may_map(tid: int, descriptor: int) -> bool:
    """Return whether a thread's process may have mapped a file. An overlay can show another inode number in `maps`."""
    try:
        maps = Path(f"/proc/{tid}/maps").read_bytes()
    except OSError:
        return True
    name = os.fsencode(Path(path_of(descriptor)).readlink().name)
    return b" %d " % os.fstat(descriptor).st_ino in maps or b"/" + name in maps


def _descriptors_of(tid: int, status: os.stat_result) -> list[tuple[int, int]]:
    """Return the descriptors by which a thread's process has a file open."""
    opened = []
    with suppress(FileNotFoundError, ProcessLookupError):
        for link in Path(f"/proc/{tid}/fd").iterdir():
            with suppress(FileNotFoundError):
                if os.path.samestat(link.stat(), status):
                    opened.append((process_id(tid), int(link.name)))
    return opened
