"""Runs a step of the start lines as if it shared its machine with the running replicas, and exits with the step's code.

`borrowed_files.py` shares their files, and `stand_ins.py` their processes. A seccomp filter holds the step whenever an exchange
is due, so that one command can edit a file and have it reloaded, or cause a file and read it:

    connect     the step's changes are pushed before it talks to a server, and likewise before a signal is passed on
    wait4       the replicas' changes are pulled after each command. They are also pulled ten times per second
    syncs       the harness is told, because the undo log of a power loss cannot see the calls of a step

This file runs below `inside.py`, and imports only the standard library and its neighbors. Its first argument is a JSON file:

    command     the step
    layer       the directory that receives the step's changes
    replicas    the fields of a `ReplicaView` for each replica
    processes   the fields of a `ReplicaProcess` for each of their processes
    harness     a socket on which this process sends `[PIDFD, SIGNAL]`, `["sync"]` or `["sync", REPLICA, PATH]`, and waits
                for the harness to do that
    detach      a file that the harness creates if the line turns out to be a replica. The line then gets its private view back

When the line has ended or is detached, this process sends the fields of its `ReplicaUsage` to the harness.
"""

from __future__ import annotations

import ctypes
import fcntl
import json
import os
import re
import select
import socket
import struct
import subprocess
import sys
import time
from collections.abc import Iterable
from contextlib import suppress
from pathlib import Path
from typing import TYPE_CHECKING, Any, NamedTuple

if TYPE_CHECKING or __package__:
    from rashomon.start_lines.executables import borrowed_files, stand_ins
else:
    import borrowed_files
    import stand_ins

SOCKET_USE = "uses the Unix socket"
SYNC = "sync"
MAX_MESSAGE_BYTES = 65_536
_PULL_SECONDS = 0.1
_SET_MODE_FILTER, _NEW_LISTENER, _NOTIFY, _ALLOW = 1, 8, 0x7FC00000, 0x7FFF0000
_LOAD_WORD, _JUMP_IF_EQUAL, _RETURN = 0x20, 0x15, 0x06
_RECEIVE, _SEND, _CONTINUE = 0xC0502100, 0xC0182101, 1
_NOTIFICATION = struct.Struct("QIIiIQ6Q")
_EVENT = struct.Struct("iIII")
_IN_ACCESS = 1


class ReplicaUsage(NamedTuple):
    """What a line has done that only a step can do."""

    use_by_replica: dict[str, str]
    """A phrase such as `reads /data/id, which n1 has written`. The key is empty if the replica is not known."""
    edited_file: str
    """A file that the line has changed before it sent a signal."""
    has_used_directory: bool


class _Calls(NamedTuple):
    """The numbers of system calls on one architecture."""

    architecture: int
    seccomp: int
    connect: int
    wait4: int
    file_syncs: tuple[int, int]
    """`fsync` and `fdatasync`."""
    whole_syncs: tuple[int, int]
    """`sync` and `syncfs`."""


_CALLS_BY_MACHINE = {
    "x86_64": _Calls(0xC000003E, 317, 42, 61, (74, 75), (162, 306)),
    "aarch64": _Calls(0xC00000B7, 277, 203, 260, (82, 83), (81, 267)),
}

_libc = ctypes.CDLL(None, use_errno=True)


def _start_held(command: list[str], calls: _Calls) -> tuple[subprocess.Popen[bytes], int]:
    """Start a command under the filter, and return it with the filter's listener; see seccomp_unotify(2)."""
    held = (calls.connect, calls.wait4, *calls.file_syncs, *calls.whole_syncs)
    instructions = [
        (_LOAD_WORD, 0, 0, 4),  # the architecture
        (_JUMP_IF_EQUAL, 0, len(held) + 1, calls.architecture),
        (_LOAD_WORD, 0, 0, 0),  # the number of the call
        *((_JUMP_IF_EQUAL, len(held) - index, 0, number) for index, number in enumerate(held)),
        (_RETURN, 0, 0, _ALLOW),
        (_RETURN, 0, 0, _NOTIFY),
    ]
    program = ctypes.create_string_buffer(b"".join(struct.pack("HBBI", *fields) for fields in instructions))
    sock_fprog = struct.pack("HP", len(instructions), ctypes.addressof(program))
    ours, theirs = socket.socketpair()

    def install() -> None:
        listener = _libc.syscall(calls.seccomp, _SET_MODE_FILTER, _NEW_LISTENER, sock_fprog)
        if listener < 0:
            os.write(2, f"cannot install a seccomp filter: {os.strerror(ctypes.get_errno())}\n".encode())
            os._exit(1)
        socket.send_fds(theirs, [b"."], [listener])

    with theirs:
        process = subprocess.Popen(command, preexec_fn=install)
    _, listeners, *_ = socket.recv_fds(ours, 1, 1)
    return process, listeners[0] if listeners else sys.exit(1)


class _ReadWatch:
    """Notices which files are read; see inotify(7). Each view has its own events, even for a linked file."""

    def __init__(self) -> None:
        self._descriptor = _libc.inotify_init1(os.O_NONBLOCK | os.O_CLOEXEC)
        self._directory_by_watch: dict[int, str] = {}

    def add(self, paths: Iterable[str]) -> None:
        for directory in {path.rpartition("/")[0] for path in paths}.difference(self._directory_by_watch.values()):
            watch = _libc.inotify_add_watch(self._descriptor, os.fsencode(directory), _IN_ACCESS)
            self._directory_by_watch[watch] = directory

    def new_reads(self) -> set[str]:
        paths = set()
        events = b""
        with suppress(OSError):  # there are no more events
            while events := events or os.read(self._descriptor, 65_536):
                watch, _, _, length = _EVENT.unpack_from(events)
                name = events[_EVENT.size : _EVENT.size + length].rstrip(b"\0")
                paths.add(f"{self._directory_by_watch.get(watch)}/{os.fsdecode(name)}")
                events = events[_EVENT.size + length :]
        return paths


class _SharingStep:
    def __init__(self, config: dict[str, Any], notes: Path) -> None:
        self._calls = _CALLS_BY_MACHINE[os.uname().machine]
        self._request = Path(config["detach"])
        self._harness = socket.socket(fileno=config["harness"])
        self._stand_ins = stand_ins.StandIns([stand_ins.ReplicaProcess(*fields) for fields in config["processes"]])
        replicas = [borrowed_files.ReplicaView(*fields) for fields in config["replicas"]]
        self._files = borrowed_files.BorrowedFiles(config["layer"], replicas, notes)
        self._watch = _ReadWatch()
        self._copies: set[str] = set()
        self._use_by_replica: dict[str, str] = {}
        self._edited_file = ""
        self._is_attached = True
        self._next_pull = 0.0
        project = Path.cwd()
        self._pull()
        os.chdir(project)
        self._shell, self._listener = _start_held(config["command"], self._calls)

    def run(self) -> int:
        """Serve the step until it has failed, or all its processes have ended. Returns its exit code."""
        poller = select.poll()
        for descriptor in (self._listener, self._stand_ins.reports, *self._stand_ins.id_by_descriptor):
            poller.register(descriptor, select.POLLIN)
        while not self._shell.poll():
            events = dict(poller.poll(_PULL_SECONDS * 1000 / 4))
            if events.get(self._listener, 0) & select.POLLHUP:
                break
            self._pass_signals()
            if ended := list(events.keys() - {self._listener, self._stand_ins.reports}):
                self._pull()  # a server that has ended has also removed its PID file
                self._stand_ins.dismiss([pidfd for pidfd in ended if pidfd in self._stand_ins.id_by_descriptor])
                for descriptor in ended:
                    poller.unregister(descriptor)
            if self._listener in events:
                self._serve_call()
            if time.monotonic() > self._next_pull:
                self._pull()
            if self._is_attached and self._request.exists():
                self._detach()
        self._detach()
        return self._shell.wait()

    def _serve_call(self) -> None:
        notification = bytearray(_NOTIFICATION.size)
        try:
            fcntl.ioctl(self._listener, _RECEIVE, notification)
        except FileNotFoundError:  # a signal has interrupted the call
            return
        identifier, pid, _, number, _, _, descriptor, address, length, *_ = _NOTIFICATION.unpack(notification)
        if number == self._calls.connect:
            self._push()
            self._note_connection(pid, address, length)
        elif number == self._calls.wait4:
            self._pull()
        elif self._is_attached:
            self._pass_sync(number, pid, descriptor)
        with suppress(FileNotFoundError):
            fcntl.ioctl(self._listener, _SEND, struct.pack("QqiI", identifier, 0, 0, _CONTINUE))

    def _pass_sync(self, number: int, pid: int, descriptor: int) -> None:
        if number in self._calls.whole_syncs:
            self._ask_harness([SYNC])
        elif owner := self._files.owner_of(os.path.realpath(f"/proc/{pid}/fd/{descriptor}")):
            self._ask_harness([SYNC, *owner])

    def _ask_harness(self, request: object) -> None:
        self._harness.send(json.dumps(request).encode())
        self._harness.recv(MAX_MESSAGE_BYTES)

    def _pull(self) -> None:
        began = time.monotonic()
        if self._is_attached:
            self._note_reads()
            self._files.pull()
            self._watch.add(self._files.inode_by_path)
        self._next_pull = time.monotonic() + max(_PULL_SECONDS, 3 * (time.monotonic() - began))

    def _push(self) -> None:
        if self._is_attached:
            self._note_reads()
            self._copies.update(self._files.push())
            self._watch.add(self._copies)

    def _pass_signals(self) -> None:
        for descriptor, number in self._stand_ins.signals():
            self._push()
            self._edited_file = self._edited_file or _own_path(min(self._copies, default=""))
            self._ask_harness([descriptor, number])

    def _note_reads(self) -> None:
        for path in sorted(self._watch.new_reads()):
            if path.startswith(f"{Path.home()}/."):  # the state of tools such as npm
                continue
            if path in self._files.inode_by_path:
                owner = self._files.owner_by_path[path]
                self._use_by_replica.setdefault(owner, f"reads {path}, which {owner} has written")
            elif path in self._copies:
                self._use_by_replica.setdefault("", f"writes {_own_path(path)}, which another replica reads")

    def _note_connection(self, pid: int, address: int, length: int) -> None:
        with suppress(OSError, ValueError), Path(f"/proc/{pid}/mem").open("rb", buffering=0) as memory:
            sockaddr = os.pread(memory.fileno(), length & 0xFF, address)
            if int.from_bytes(sockaddr[:2], sys.byteorder) == socket.AF_UNIX:
                path = Path(f"/proc/{pid}/cwd", os.fsdecode(sockaddr[2:].partition(b"\0")[0])).resolve()
                if str(path) in self._files.mounted:
                    owner = self._files.owner_by_path[str(path)]
                    self._use_by_replica.setdefault(owner, f"{SOCKET_USE} {path} of {owner}")

    def _detach(self) -> None:
        if self._is_attached:
            self._push()
            self._stand_ins.dismiss(list(self._stand_ins.id_by_descriptor))
            self._pass_signals()
            self._note_reads()
            self._files.give_back()
            self._is_attached = False
            usage = ReplicaUsage(self._use_by_replica, self._edited_file, self._files.has_used_directory)
            self._harness.send(json.dumps(usage._asdict()).encode())


def _own_path(copy: str) -> str:
    """Return the path at which a replica sees one of the copies that `BorrowedFiles.push` returns."""
    return re.sub(r"^/proc/self/fd/\d+", "", copy)


def main() -> None:
    config = Path(sys.argv[1])
    code = _SharingStep(json.loads(config.read_bytes()), config.parent).run()
    sys.exit(code if code >= 0 else 128 - code)
