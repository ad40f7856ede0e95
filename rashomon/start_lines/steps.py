"""Runs the lines that follow a replica's line, and may act on that replica."""

from __future__ import annotations

import json
import os
import re
import secrets
import socket
from collections.abc import Callable, Collection, Iterator
from contextlib import ExitStack, suppress
from dataclasses import replace
from pathlib import Path
from typing import Any

from rashomon.harness import linux
from rashomon.harness.clusters import replica_processes
from rashomon.harness.clusters.children import Children
from rashomon.harness.clusters.executables import executable_command
from rashomon.harness.clusters.executables.listening_ports import read_listeners
from rashomon.harness.systems.place import Programs
from rashomon.harness.systems.start_lines.scripts import LIBRARY, RUN_FILE, SHELL_DIRECTORY, LineScript
from rashomon.start_lines.executables.borrowed_files import ReplicaView
from rashomon.start_lines.executables.neighbors import MAX_MESSAGE_BYTES, SYNC, ReplicaUsage
from rashomon.start_lines.executables.stand_ins import ReplicaProcess

_EXECUTABLES = Path(__file__).resolve().with_name("executables")
_NEIGHBORS = executable_command("neighbors", _EXECUTABLES)
_ROOM_FOR_COMMAND_LINES = " " * 4096
"""A stand-in overwrites its own arguments with those of its process."""
_HOLD = f"""set -m; exec 9<"$0"
while read -ru 9 script; do
    (bash -c '{RUN_FILE}' "$script"; code=$?; echo $code >"$script.code"; exit $code) 9<&- &
done
sync -f .; set +m; wait $! 2>/dev/null"""
"""The program of a `HeldReplica`. Its lines' files count as synced, like those of any step."""


def is_own_process(pid: int) -> bool:
    """Return whether a process wraps a line or stands in for another process, so that it is none of the line's programs."""
    arguments = " ".join(replica_processes.arguments_of(pid))
    is_stand_in = replica_processes.directory_of(pid) == str(_EXECUTABLES)
    return is_stand_in or any(text in arguments for text in (str(LIBRARY), _HOLD, _NEIGHBORS[-1]))


class Neighbors:
    """Gives one line the files and the processes of some running replicas, with `executables/neighbors.py`."""

    def __init__(
        self, children: Children, replicas: Collection[str], sync: Callable[..., None] = lambda *_: None
    ) -> None:
        """`sync` gets the replica and the path of a file that the line syncs, or no arguments for a whole file system."""
        self.signalled: set[str] = set()
        """The replicas to which the line has sent a signal."""
        self.usage: ReplicaUsage | None = None if replicas else ReplicaUsage({}, "", False)
        """What the line has done to the replicas. It is set when the line has ended, or `detach` has taken effect."""
        self._children = children
        self._replicas = replicas
        self._sync = sync
        self._config = children.directory.resolve() / SHELL_DIRECTORY / f"neighbors-{secrets.token_hex(8)}"
        self._stack = ExitStack()
        self._descriptors: list[int] = []
        self._process_by_descriptor: dict[int, tuple[str, int]] = {}
        self._socket, self._lines_socket = map(self._stack.enter_context, socket.socketpair(type=socket.SOCK_SEQPACKET))
        self._socket.setblocking(False)

    def given_to(self, programs: Programs) -> Programs:
        if not self._replicas:
            return programs
        config: dict[str, Any] = {
            "command": programs.commands["line"],
            "layer": str(programs.folder.resolve()),
            "replicas": [],
            "processes": [],
            "harness": self._lines_socket.fileno(),
            "detach": str(self._config.with_suffix(".detach")),
        }
        for replica in self._replicas:
            with suppress(OSError):  # it has just exited, which the caller is about to notice
                config["replicas"].append(self._view_of(replica))
                config["processes"] += self._processes_of(replica)
        self._config.parent.mkdir(mode=0o700, exist_ok=True)
        self._config.write_text(json.dumps(config), "ascii")
        command = [*_NEIGHBORS, str(self._config), _ROOM_FOR_COMMAND_LINES]
        files = [self._lines_socket.fileno(), *self._descriptors]
        return replace(programs, commands={"line": command}, files=files, installs_filter=True)

    def serve(self) -> None:
        """Carry out the signals and syncs for which the line waits."""
        with suppress(BlockingIOError):
            while not isinstance(message := json.loads(self._socket.recv(MAX_MESSAGE_BYTES)), dict):
                if message[0] == SYNC:
                    self._sync(*message[1:])
                else:
                    self._signal(*message)
                self._socket.send(b".")
            self.usage = ReplicaUsage(**message)

    def _signal(self, descriptor: int, number: int) -> None:
        replica, pid = self._process_by_descriptor[descriptor]
        self.signalled.add(replica)
        if pid in replica_processes.descendants(self._supervisor_of(replica)):
            with suppress(ProcessLookupError):
                os.kill(pid, number)

    def detach(self) -> None:
        """Ask that the line be separated from the replicas. `serve` then sets `usage`."""
        self._config.with_suffix(".detach").touch()

    def close(self) -> None:
        self._stack.close()

    def _supervisor_of(self, replica: str) -> int:
        child = self._children.get(replica)
        assert child is not None
        return child.pid

    def _keep(self, descriptor: int) -> int:
        self._stack.callback(os.close, descriptor)
        self._descriptors.append(descriptor)
        return descriptor

    def _view_of(self, replica: str) -> ReplicaView:
        supervisor = self._supervisor_of(replica)
        return ReplicaView(
            layer=str(self._children.directory.resolve() / replica),
            root=self._keep(os.open(f"/proc/{supervisor}/root", os.O_PATH)),
            mounts=self._keep(os.open(f"/proc/{supervisor}/ns/mnt", os.O_RDONLY)),
            locked_paths=[path for pid in replica_processes.descendants(supervisor) for path in _locked_files(pid)],
            is_listening=bool(read_listeners(supervisor)),
        )

    def _processes_of(self, replica: str) -> Iterator[ReplicaProcess]:
        for pid in replica_processes.descendants(self._supervisor_of(replica))[1:]:
            with suppress(OSError):  # the process has exited
                status = dict(re.findall(r"(\w+):\t(.*)", Path(f"/proc/{pid}/status").read_text(errors="replace")))
                if not is_own_process(pid):
                    descriptor = self._keep(linux.open_process(pid))
                    self._process_by_descriptor[descriptor] = replica, pid
                    inner_id = int(status["NSpid"].split()[-1])
                    user = int(status["Uid"].split()[0])
                    command_line = "\0".join(replica_processes.arguments_of(pid))
                    yield ReplicaProcess(
                        inner_id, user if os.geteuid() == 0 else 0, status["Name"], command_line, descriptor
                    )


def _locked_files(pid: int) -> Iterator[str]:
    for descriptor, path in replica_processes.open_files(pid).items():
        with suppress(OSError):  # the file has been closed
            if b"\nlock:" in Path(f"/proc/{pid}/fdinfo/{descriptor}").read_bytes():
                yield path


class HeldReplica:
    """Keeps a replica up during the set-up, even while its server is stopped, and runs lines as part of it.

    The replica's program is a shell that reads the names of scripts from a pipe. A server that such a script starts is
    therefore in the replica's network, and its files and clock are intercepted like those of the first server.
    """

    def __init__(self, cluster: Path) -> None:
        self._path = cluster.resolve() / f"held-{secrets.token_hex(4)}"
        os.mkfifo(self._path)
        self._pipe = self._path.open("r+b", buffering=0)
        self._latest: LineScript | None = None

    @property
    def command(self) -> list[str]:
        return ["bash", "-c", _HOLD, str(self._path)]

    def run(self, script: LineScript, text: str, saves_state: bool) -> None:
        script.write(text, saves_state)
        self._pipe.write(bytes(script.path) + b"\n")
        self._latest = script

    def end_if_failed(self) -> None:
        """Let the replica exit with the code of its latest line, if that line has failed."""
        if self._latest and self._latest.exit_code():
            self.close()

    def close(self) -> None:
        """Let the replica end with its last process, like any other."""
        self._pipe.close()
