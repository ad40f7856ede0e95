"""Shifts the clocks of a local cluster's programs through a clock server, which is the program in `harness/clock_server/`."""

from __future__ import annotations

import json
import os
import platform
import re
import selectors
import socket
import subprocess
import sys
import threading
import time
from collections import Counter
from collections.abc import Callable, Mapping, Sequence
from contextlib import ExitStack, closing, suppress
from functools import cache
from pathlib import Path
from typing import Any

from rashomon.faults.cluster import ClusterError
from rashomon.faults.program_clocks import ClockObservation, ShiftedClock
from rashomon.harness.systems.builtin_replicas import python_path
from rashomon.harness.systems.death import last_line

_SERVER = "rashomon.harness.clock_server.server"
_LAUNCHER = Path(__file__).with_name("programs") / "clock_filter.py"
_OLDEST_KERNEL = (5, 9)  # reports when the last process under a seccomp filter has ended
_RESPONSE_SECONDS = 30.0
_MAX_RESPONSE_BYTES = 1 << 18
_OBSERVATION_DELAYS = (0.02, 0.1, 0.4)
"""The seconds to wait before each further look at a replica, while no program has read the clock or one is still starting."""

_PROBE = """
import ctypes, os
if os.geteuid():
    ctypes.CDLL(None).unshare(0x10000000)  # a user namespace, whose owner Yama allows to access its processes
os.system("date +%s")
"""
_PROBE_OFFSET_SECONDS = 86_400

SpawnServer = Callable[[Sequence[str], Mapping[str, str], int], subprocess.Popen[bytes]]
"""A function that starts a command with additional environment variables and an inherited descriptor."""


class ShiftedClocks:
    """The connection to a clock server. Implements `rashomon.faults.program_clocks.ProgramClocks`. Thread-safe."""

    def __init__(self, spawn: SpawnServer) -> None:
        self._lock = threading.RLock()
        self._monotonic_offsets_ns: Counter[str] = Counter()
        self._socket, theirs = socket.socketpair(socket.AF_UNIX, socket.SOCK_SEQPACKET)
        try:
            with theirs:
                command = [sys.executable, "-S", "-m", _SERVER, str(theirs.fileno())]
                self._server = spawn(command, {"PYTHONPATH": python_path()}, theirs.fileno())
            self._filter: str = self._request("filter")
        except BaseException:
            self.close()
            raise

    @property
    def descriptor(self) -> int:
        """The descriptor that the commands of `wrap` must inherit."""
        return self._socket.fileno()

    def wrap(self, replica: str, command: Sequence[str]) -> list[str]:
        """Return a command line that runs a replica's supervisor, so that the programs it starts see the replica's clocks."""
        return [sys.executable, "-IS", str(_LAUNCHER), str(self.descriptor), replica, self._filter, *command]

    @property
    def failure(self) -> str | None:
        """An error message if the server has ended, which makes system calls of the replicas fail. Otherwise None."""
        if self._server.poll() is None:
            return None
        return f"the clock server ended with exit code {self._server.returncode}: see clocks.log"

    def set_wall_offset(self, replica: str, seconds: float) -> None:
        self._request("set", replica=replica, clock="wall", offset_ns=round(seconds * 1e9))

    def advance_monotonic(self, replica: str, seconds: float) -> None:
        with self._lock:
            self._monotonic_offsets_ns[replica] += round(seconds * 1e9)
            self._request("set", replica=replica, clock="monotonic", offset_ns=self._monotonic_offsets_ns[replica])

    def observe(self, replica: str, clock: ShiftedClock) -> ClockObservation:
        seen = self._request("observe", replica=replica, clock=clock)
        unreached = seen["unreached"]
        for seconds in _OBSERVATION_DELAYS:
            if seen["readers"] and not unreached:
                break
            time.sleep(seconds)
            seen = self._request("observe", replica=replica, clock=clock)
            unreached = [process for process in unreached if process in seen["unreached"]]
        return ClockObservation(
            seen["offset_ns"] / 1e9,
            {name: ahead_ns / 1e9 for name, ahead_ns in seen["readers"].items()},
            seen["processes"],
            tuple(sorted({name for _, name in unreached})),
        )

    def _request(self, request: str, **arguments: Any) -> Any:
        # A timeout on the socket would also make the copies that replicas inherit non-blocking.
        with self._lock, selectors.DefaultSelector() as selector:
            with suppress(OSError):
                self._socket.send(json.dumps({"request": request, **arguments}).encode())
                selector.register(self._socket, selectors.EVENT_READ)
                if selector.select(_RESPONSE_SECONDS) and (response := self._socket.recv(_MAX_RESPONSE_BYTES)):
                    return json.loads(response)
            self._server.kill()  # a late response would be mistaken for that of the next request
            raise ClusterError("the clock server does not respond: see clocks.log")

    def close(self) -> None:
        self._socket.close()


@cache
def why_no_clock_shifts() -> str | None:
    """Return why this machine cannot shift the clocks of programs and what is needed, or None if it can.

    Containers and security modules can forbid any of the steps, so the test is to shift the clock of a small program.
    """
    system, machine = platform.system(), platform.machine()
    if (system, machine) != ("Linux", "x86_64") or sys.maxsize < 2**32:
        return f"this is {system} on {machine}: use Linux on x86-64 with a 64-bit Python"
    version = tuple(map(int, re.findall(r"\d+", platform.release())[:2]))
    if version < _OLDEST_KERNEL or not hasattr(os, "pidfd_open"):
        return "the kernel, or the one that Python was built for, is too old: use Linux {}.{} or later".format(
            *_OLDEST_KERNEL
        )
    try:
        problem = _probe()
    except (OSError, ClusterError, subprocess.TimeoutExpired) as error:
        problem = f"a test program could not be run: {type(error).__name__}"
    return problem and (
        f"this machine does not allow it ({problem}): it must permit seccomp notifications and writes to /proc/PID/mem, "
        "so check kernel.yama.ptrace_scope and the restrictions of any enclosing container"
    )


def _probe() -> str | None:
    with ExitStack() as stack:

        def spawn(command: Sequence[str], variables: Mapping[str, str], descriptor: int) -> subprocess.Popen[bytes]:
            environment = {**os.environ, **variables}
            server = subprocess.Popen(command, env=environment, pass_fds=[descriptor], start_new_session=True)
            stack.enter_context(server)
            stack.callback(server.kill)
            return server

        clocks = stack.enter_context(closing(ShiftedClocks(spawn)))
        clocks.set_wall_offset("probe", _PROBE_OFFSET_SECONDS)
        done = subprocess.run(
            clocks.wrap("probe", [sys.executable, "-ISc", _PROBE]),
            pass_fds=[clocks.descriptor],
            capture_output=True,
            text=True,
            timeout=_RESPONSE_SECONDS,
            check=False,
        )
    if done.stdout.strip().isdigit() and int(done.stdout) > time.time() + _PROBE_OFFSET_SECONDS / 2:
        return None
    return last_line(done.stderr) or "a test program still saw the true time"
