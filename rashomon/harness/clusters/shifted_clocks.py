"""Shifts the clocks of a cluster's programs through a call server, which is the program in `harness/call_server/`."""

from __future__ import annotations

import subprocess
import sys
import threading
import time
from collections import Counter
from functools import cache

from rashomon.faults.cluster import ClusterError
from rashomon.faults.program_clocks import ClockObservation, ShiftedClock
from rashomon.harness.clusters.call_connection import (
    CallServers,
    ListenerExists,
    temporary_call_server,
    why_no_call_server,
)
from rashomon.harness.systems.death import last_line

_OBSERVATION_DELAYS = (0.02, 0.1, 0.4)
"""The seconds to wait before each further look at a replica, while no program has read the clock or one is still starting."""

_PROBE = """
import ctypes, os
if os.geteuid():
    ctypes.CDLL(None).unshare(0x10000000)  # a user namespace, whose owner Yama allows to access its processes
os.system("date +%s")
"""
_PROBE_OFFSET_SECONDS = 86_400


class ShiftedClocks:
    """The clocks that a call server shifts. Implements `rashomon.faults.program_clocks.ProgramClocks`. Thread-safe."""

    def __init__(self, server: CallServers) -> None:
        self._lock = threading.Lock()
        self._monotonic_offsets_ns: Counter[str] = Counter()
        self._request = server.request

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


@cache
def why_no_clock_shifts() -> str | None:
    """Return why this machine cannot shift the clocks of programs and what is needed, or None if it can.

    Containers and security modules can forbid any of the steps, so the test is to shift the clock of a small program.
    """
    if problem := why_no_call_server():
        return problem
    try:
        problem = _probe()
    except ListenerExists as error:
        return str(error)
    except (OSError, ClusterError, subprocess.TimeoutExpired) as error:
        problem = f"a test program could not be run: {type(error).__name__}"
    return problem and (
        f"this machine does not allow it ({problem}): it must permit seccomp notifications and writes to /proc/PID/mem, "
        "so check kernel.yama.ptrace_scope and the restrictions of any enclosing container"
    )


def _probe() -> str | None:
    with temporary_call_server(clocks=True) as server:
        ShiftedClocks(server).set_wall_offset("probe", _PROBE_OFFSET_SECONDS)
        done = server.run("probe", [sys.executable, "-ISc", _PROBE])
    if done.stdout.strip().isdigit() and int(done.stdout) > time.time() + _PROBE_OFFSET_SECONDS / 2:
        return None
    return last_line(done.stderr) or "a test program still saw the true time"
