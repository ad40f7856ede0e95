"""Where a replica runs, and which programs it consists of. A cluster and a `System` exchange these records."""

from __future__ import annotations

import socket
from collections.abc import Callable, Mapping, Sequence
from dataclasses import KW_ONLY, dataclass, field
from pathlib import Path
from typing import NamedTuple

from rashomon.faults.cluster import ClusterError

HOST = "127.0.0.1"
"""The address on which processes listen if they have no network namespace."""
PING_SECONDS = 1.0
"""The timeout for health checks and status requests that the harness sends to a replica."""

Environment = Mapping[str, str]
"""The values of environment variables by name."""

Connect = Callable[[tuple[str, int], float], socket.socket]
"""A function that opens a TCP connection, like `socket.create_connection`. It takes `(host, port)` and a timeout in
seconds, and raises `OSError` on failure.
"""


@dataclass(frozen=True)
class Place:
    """The name, addresses and data directory that a cluster assigns to one replica, and the addresses of its peers."""

    replica: str
    """The replica's name: `n1`, `n2`, and so on."""
    host: str
    """The address on which the replica must listen."""
    port: int
    """The port on which the replica must listen. Clients and other replicas connect to it over links that faults can
    affect, and the harness connects directly.
    """
    control_port: int
    """An optional second port, without a proxy, on which the replica can serve requests from the harness."""
    folder: Path = Path()
    """The replica's data directory. It is empty when a run begins, and is preserved when the replica is killed."""
    peers: Mapping[str, str] = field(default_factory=dict)
    """Maps each other replica to the address that this replica must use to reach it. In a cluster with proxies, this is
    the `host:port` of the proxy for that link. With network namespaces, it is the peer's host name, followed by the
    port for built-in replicas.
    """
    token: str = ""
    """A secret that the harness sends with its requests to `control_port`, so that the replica can reject requests from
    anyone else.
    """
    ends_with_stdin: bool = False
    """Whether the replica should exit when its standard input is closed, which happens when the harness dies."""
    connect: Connect = socket.create_connection
    """The function with which the harness opens a direct TCP connection to the replica, bypassing the links that faults
    affect.
    """
    start: int = 1
    """The number of times that the replica has been started since the cluster was created, including this start."""

    @property
    def temporary(self) -> Path:
        """The directory that serves as the replica's private `/tmp`, if the cluster provides a private `/tmp`."""
        return self.folder.with_name(f"{self.replica}.tmp")

    @property
    def shared(self) -> Path:
        """The directory in which a description's `setup` script creates files for all replicas."""
        return self.folder.with_name("shared")


@dataclass(frozen=True)
class Programs:
    """The programs that make up one replica, and the settings with which they run."""

    commands: Mapping[str, Sequence[str]]
    """The command line of each program, by name. The replica is down as soon as any of its programs exits."""
    environment: Environment
    folder: Path
    """The working directory of the programs."""
    user: str = ""
    """The user account that runs the programs. Empty for the current user."""
    prepare: str = ""
    """A shell script that initializes the working directory while it is still empty."""
    temporary: Path | None = None
    """The directory that the programs see as `/tmp`, or None if they have no private `/tmp`."""
    _: KW_ONLY
    project: Path | None = None
    """For a start line, the directory in which it runs. `folder` then receives its changes to any file, and the line may
    leave a daemon behind.
    """
    has_open_input: bool = False
    """Whether a read of the standard input waits, as at an unused terminal, instead of finding its end."""
    files: Sequence[int] = ()
    """The file descriptors that the programs inherit."""
    installs_filter: bool = False
    """Whether the programs need a seccomp listener, so that they cannot run under that of the call server."""
    own_lines: str = ""
    """For the start line of a replica, the user's lines that have the same effect as `commands` without Rashomon."""


class ProgramEnded(ClusterError):
    """A program exited during startup. The message is the last line of its log, and may be empty."""

    def __init__(self, reason: str, exit_code: int) -> None:
        super().__init__(reason)
        self.exit_code = exit_code


RunClients = Callable[[str, Sequence[str], Mapping[str, str]], Path]
"""A function that starts a program in the network of the clients or of the harness. See
`rashomon.harness.clusters.networks.network.ClusterNetwork.run_clients`.
"""


class ClockOffset(NamedTuple):
    """How far a replica's monotonic clock is ahead of this process's. Containers on a Mac use a virtual machine's."""

    offset_ns: int = 0
    uncertainty_ns: int = 0
