"""Starts and controls a call server, the program in `harness/call_server/` that injects clock and disk faults."""

from __future__ import annotations

import errno
import json
import os
import platform
import re
import select
import socket
import subprocess
import sys
import threading
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import ExitStack, closing, contextmanager, suppress
from typing import Any, Protocol

from rashomon.common.files import python_path
from rashomon.faults.cluster import ClusterError
from rashomon.harness.clusters.executables import executable_command
from rashomon.harness.clusters.executables.call_filter import INSIDE
from rashomon.harness.systems.place import Environment

_SERVER = "rashomon.harness.call_server.server"
_OLDEST_KERNEL = (5, 9)  # reports when the last process under a seccomp filter has ended
_OLDEST_KERNEL_TO_DEFER_SIGNALS = (5, 19)
NEW_LISTENER = 8  # flags of seccomp(2)
_WAIT_KILLABLE_RECV = 32
_RESPONSE_SECONDS = 30.0
_MAX_PACKET_BYTES = 1 << 18

SpawnServer = Callable[[Sequence[str], Mapping[str, str], int], subprocess.Popen[bytes]]
"""A function that starts a command with additional environment variables and an inherited descriptor."""


class ListenerExists(ClusterError):
    """The harness has inherited a seccomp filter with a listener, and Linux allows only one."""


class CallServers(Protocol):
    """The call server of a cluster, or the call servers of its containers."""

    def request(self, request: str, **arguments: Any) -> Any:
        """Send one of the requests of `call_server/server.py`, and return the response. Raises `ClusterError`."""


class CallConnection:
    """The connection to a call server. The flags choose the calls that it intercepts. Thread-safe.

    With `disks`, a signal cannot fail a call on a file that the server has received, as with a real disk. `points` and `undo`
    need `disks`.
    """

    def __init__(
        self,
        spawn: SpawnServer,
        *,
        clocks: bool = False,
        disks: bool = False,
        points: bool = False,
        undo: bool = False,
    ) -> None:
        self.filter_flags = NEW_LISTENER
        if disks and _kernel_version(platform.release()) >= _OLDEST_KERNEL_TO_DEFER_SIGNALS:
            self.filter_flags |= _WAIT_KILLABLE_RECV
        self._lock = threading.Lock()
        self._socket, theirs = socket.socketpair(socket.AF_UNIX, socket.SOCK_SEQPACKET)
        try:
            with theirs:
                command = [sys.executable, "-S", "-m", _SERVER, str(theirs.fileno())]
                self._server = spawn(command, {"PYTHONPATH": python_path()}, theirs.fileno())
            self.filter = bytes.fromhex(self.request("filter", clocks=clocks, disks=disks, points=points, undo=undo))
        except BaseException:
            self.close()
            raise

    @property
    def descriptor(self) -> int:
        """The descriptor that the commands of `wrap` must inherit."""
        return self._socket.fileno()

    def wrap(self, replica: str, command: Sequence[str]) -> list[str]:
        """Return a command line that runs a replica's supervisor, so that the calls of its programs reach the server."""
        arguments = [str(self.descriptor), replica, self.filter.hex(), str(self.filter_flags)]
        if command[:-1] == executable_command("inside"):
            command = [INSIDE, command[-1]]
        return [*executable_command("call_filter"), *arguments, *command]

    def add_container(self, replica: str, pid: int, listener: int) -> None:
        """Pass the server the listener of the filter that the main process of a container has installed."""
        request = {"request": "started", "replica": replica, "pid": pid, "is_container": True}
        socket.send_fds(self._socket, [json.dumps(request).encode()], [listener])

    def run(self, replica: str, command: Sequence[str]) -> subprocess.CompletedProcess[str]:
        """Run a short test program with the faults of a replica. Raises `ListenerExists`."""
        done = subprocess.run(
            self.wrap(replica, command),
            pass_fds=[self.descriptor],
            capture_output=True,
            text=True,
            timeout=_RESPONSE_SECONDS,
            check=False,
        )
        if done.returncode == errno.EBUSY:
            raise ListenerExists(
                "another program already intercepts this process's system calls with a seccomp listener, and Linux allows "
                "only one: on WSL2, remove `networkingMode=mirrored` from .wslconfig; elsewhere, run Rashomon outside of "
                "the sandbox or container that has the listener"
            )
        return done

    @property
    def failure(self) -> str | None:
        """An error message if the server has ended, which makes system calls of the replicas fail. Otherwise None."""
        if self._server.poll() is None:
            return None
        return f"the call server ended with exit code {self._server.returncode}: see calls.log"

    def request(self, request: str, **arguments: Any) -> Any:
        # A timeout on the socket would also make the copies that replicas inherit non-blocking.
        with self._lock:
            with suppress(OSError):
                self._socket.send(json.dumps({"request": request, **arguments}).encode())
                poller = select.poll()
                poller.register(self._socket, select.POLLIN)
                response = bytearray()
                while poller.poll(_RESPONSE_SECONDS * 1000) and (packet := self._socket.recv(_MAX_PACKET_BYTES)):
                    response += packet
                    if packet.endswith(b"\n"):
                        return json.loads(response)
            self._server.kill()  # a late response would be mistaken for that of the next request
            raise ClusterError("the call server does not respond: see calls.log")

    def close(self) -> None:
        self._socket.close()


def why_no_call_server(only_files: bool = False) -> str | None:
    """Return why a call server cannot work on this CPU or kernel and what is needed, or None.

    On arm64, it can handle `only_files` of local processes, because clocks and containers need machine code.
    """
    machine = platform.machine()
    is_ported = only_files and machine == "aarch64" and platform.system() == "Linux"
    return why_no_call_server_on(platform.system(), "x86_64" if is_ported else machine, platform.release())


def why_no_call_server_on(system: str, machine: str, release: str) -> str | None:
    """Like `why_no_call_server`, for a machine that is described as by `uname`."""
    if (system, machine) != ("Linux", "x86_64") or sys.maxsize < 2**32:
        return f"this is {system} on {machine}: use Linux on x86-64 with a 64-bit Python"
    if _kernel_version(release) < _OLDEST_KERNEL:
        return "the kernel is too old: use Linux {}.{} or later".format(*_OLDEST_KERNEL)
    return None


def _kernel_version(release: str) -> tuple[int, ...]:
    return tuple(map(int, re.findall(r"\d+", release)[:2]))


@contextmanager
def temporary_call_server(**options: bool) -> Iterator[CallConnection]:
    """Run a call server that belongs to no cluster, to test whether this machine allows it."""
    with ExitStack() as stack:

        def spawn(command: Sequence[str], variables: Environment, descriptor: int) -> subprocess.Popen[bytes]:
            environment = {**os.environ, **variables}
            server = subprocess.Popen(command, env=environment, pass_fds=[descriptor], start_new_session=True)
            stack.enter_context(server)
            stack.callback(server.kill)
            return server

        yield stack.enter_context(closing(CallConnection(spawn, **options)))
