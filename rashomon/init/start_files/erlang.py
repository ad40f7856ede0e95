"""Finds the two things that the first Erlang node on a machine creates for all others: the port mapper and the cookie.

Inside one replica, `epmd` would share that replica's faults, and the other replicas could not read the cookie.
"""

from __future__ import annotations

import os
import pwd
import shlex
from collections.abc import Sequence
from pathlib import Path

from rashomon.harness.clusters import replica_processes
from rashomon.harness.clusters.executables.listening_ports import Listener
from rashomon.harness.systems.start_lines.lines import StartLine


def port_mapper_line(pids: Sequence[int], listeners: Sequence[Listener]) -> StartLine | None:
    """Return a line that starts `epmd` for all replicas, if that program is among the processes of a line."""
    for pid in pids:
        program = replica_processes.executable_of(pid)
        if Path(program).name == "epmd" and (held := _listeners_of(pid, listeners)):
            return StartLine(run=f"{shlex.quote(program)} -port {held[0].port}", shared_ports=[held[0].port])
    return None


def cookie_line(pids: Sequence[int], changes: Path, steps: Path) -> StartLine | None:
    """Return a step that creates a cookie for all replicas, if a line has created its own in `changes`."""
    for pid in filter(_is_node, pids):
        home = replica_processes.environment_of(pid).get("HOME", "")
        cookie = Path("/", replica_processes.directory_of(pid), home, ".erlang.cookie").resolve()
        copy = changes / cookie.relative_to("/")
        if copy.is_file() and not (steps / cookie.relative_to("/")).is_file():
            user = copy.stat().st_uid
            owner = [] if user == os.geteuid() else ["-o", pwd.getpwuid(user).pw_name]
            install = shlex.join(["install", "-D", "-m", "400", *owner, "/dev/stdin", str(cookie)])
            return StartLine(run=f"head -c 20 /dev/urandom | base32 | {install}")
    return None


def listeners_of_tools(pids: Sequence[int], listeners: Sequence[Listener]) -> list[Listener]:
    """Return the sockets of hidden nodes that run a script, such as `rabbitmqctl`, which listen only until they are done."""
    tools = [pid for pid in filter(_is_node, pids) if {"-hidden", "escript"} <= {*replica_processes.arguments_of(pid)}]
    return [listener for pid in tools for listener in _listeners_of(pid, listeners)]


def _is_node(pid: int) -> bool:
    return Path(replica_processes.executable_of(pid)).stem == "beam"


def _listeners_of(pid: int, listeners: Sequence[Listener]) -> list[Listener]:
    files = replica_processes.open_files(pid).values()
    return [listener for listener in listeners if f"socket:[{listener.inode}]" in files]
