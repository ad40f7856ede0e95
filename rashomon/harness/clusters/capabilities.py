"""Checks which cluster features this machine supports.

The cluster modules are imported only when needed, because they cannot be imported on Windows, where simulated runs must
still work.
"""

from __future__ import annotations

from rashomon.faults.cluster_kinds import CLUSTER_KINDS
from rashomon.harness.systems.system import System


def uses_network_namespaces(kind: str, system: System) -> bool:
    """Return whether each replica gets its own network namespace, in which faults can affect individual packets."""
    if system.network_namespaces != "optional":
        return system.network_namespaces == "required"
    if not CLUSTER_KINDS[kind].runs_on_this_machine:
        return False
    # This import fails on Windows, where simulated runs must still work.
    from rashomon.harness.clusters.networks import wire_process

    return wire_process.why_no_namespaces() is None
