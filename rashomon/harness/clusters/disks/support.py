"""Tests whether this machine can fail the writes of a program."""

from __future__ import annotations

import subprocess
import tempfile
from functools import cache
from pathlib import Path

from rashomon.faults.cluster import ClusterError
from rashomon.harness.clusters.call_connection import ListenerExists, temporary_call_server, why_no_call_server
from rashomon.harness.systems.death import last_line


@cache
def why_no_disk_errors() -> str | None:
    """Return why this machine cannot intercept writes and syncs and what is needed, or None if it can."""
    if problem := why_no_call_server(only_files=True):
        return problem
    try:
        with tempfile.TemporaryDirectory() as name, temporary_call_server(disks=True) as server:
            file = Path(name, "probe").resolve()
            server.request("disk", replica="probe", settings={"directory": str(file.parent), "full": True})
            done = server.run("probe", ["sh", "-c", 'echo data > "$0" || echo rejected', str(file)])
            if done.stdout.endswith("rejected\n"):
                return None
            problem = last_line(done.stderr) or "a test program could still write"
    except ListenerExists as error:
        return str(error)
    except (OSError, ClusterError, subprocess.TimeoutExpired) as error:
        problem = f"a test program could not be run: {type(error).__name__}"
    return f"this machine does not allow it ({problem}): permit seccomp notifications in any enclosing container"
