"""Free ports for the servers that tests start."""

from __future__ import annotations

from rashomon.harness.clusters.ports import PortLease

_PORTS_PER_LEASE = 40

_unused_ports: list[int] = []


def free_port() -> int:
    """Return a port that nothing listens on, and that no other test process or cluster will be given.

    The port stays leased until this process exits, so the caller may bind it at any time, or never.
    """
    if not _unused_ports:
        _unused_ports.extend(PortLease(_PORTS_PER_LEASE).ports)
    return _unused_ports.pop()
