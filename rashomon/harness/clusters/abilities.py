"""What this machine can have. Nothing is imported before it is asked for: simulated runs work on Windows, too."""

from __future__ import annotations

from rashomon.harness.systems.described import DescribedSystem
from rashomon.harness.systems.shipped_replicas import ShippedReplicas
from rashomon.harness.systems.system import System


def has_networks(kind: str, system: System) -> bool:
    """Return whether each replica gets a network of its own, in which faults hit single packets.

    Described systems need that. The shipped replicas have it where this machine allows it, and else proxies.
    """
    if kind != "local" or not isinstance(system, ShippedReplicas):
        return isinstance(system, DescribedSystem)
    from rashomon.harness.clusters.networks import (
        wire_process,  # not on Windows, where simulated runs work all the same
    )

    return wire_process.why_no_networks() is None


def check_packages(kind: str) -> None:
    """Raise `ClusterError` if a Python package is not installed that clusters of this kind need."""
    if kind == "docker":
        import rashomon.harness.clusters.hosts.docker.engine  # noqa: F401
