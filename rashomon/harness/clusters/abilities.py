"""What this machine can have. Nothing is imported before it is asked for: simulated runs work on Windows, too."""

from __future__ import annotations

from rashomon.faults.cluster_kinds import CLUSTER_KINDS
from rashomon.harness.systems.system import System


def has_networks(kind: str, system: System) -> bool:
    """Return whether each replica gets a network of its own, in which faults hit single packets."""
    if system.network_namespaces != "optional":
        return system.network_namespaces == "required"
    if not CLUSTER_KINDS[kind].runs_on_this_machine:
        return False
    from rashomon.harness.clusters.networks import (
        wire_process,  # not on Windows, where simulated runs work all the same
    )

    return wire_process.why_no_networks() is None


def check_packages(kind: str) -> None:
    """Raise `ClusterError` if a Python package is not installed that clusters of this kind need."""
    if CLUSTER_KINDS[kind].needs_docker:
        import rashomon.harness.clusters.hosts.docker.engine  # noqa: F401
