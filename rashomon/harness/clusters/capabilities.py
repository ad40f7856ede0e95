"""Checks which cluster features this machine supports.

The cluster modules are imported only when needed, because they cannot be imported on Windows, where simulated runs must
still work.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from contextvars import ContextVar

from rashomon.faults.cluster_kinds import CLUSTER_KINDS
from rashomon.faults.fault import RunContext
from rashomon.harness.clusters.call_connection import why_no_call_server
from rashomon.harness.clusters.disks.support import why_no_disk_errors
from rashomon.harness.clusters.shifted_clocks import why_no_clock_shifts
from rashomon.harness.systems.external import ExternalSystem
from rashomon.harness.systems.system import System

_assumes_namespaces = ContextVar("assumes_namespaces", default=False)


@contextmanager
def assuming_namespaces() -> Iterator[None]:
    """Within the block, validate campaigns as if this machine allowed network namespaces.

    This separates errors in a campaign from cases that only this machine cannot run.
    """
    token = _assumes_namespaces.set(True)
    try:
        yield
    finally:
        _assumes_namespaces.reset(token)


def uses_network_namespaces(kind: str, system: System) -> bool:
    """Return whether each replica gets its own network namespace, in which faults can affect individual packets."""
    if system.network_namespaces != "optional":
        return system.network_namespaces == "required"
    if not CLUSTER_KINDS[kind].runs_on_this_machine:
        return False
    if _assumes_namespaces.get():
        return True
    # This import fails on Windows, where simulated runs must still work.
    from rashomon.harness.clusters.networks import wire_process

    return wire_process.why_no_namespaces() is None


def run_context(
    kind: str, replicas: tuple[str, ...], system: System, name: str, parts: Mapping[str, str], hits_packets: bool
) -> RunContext:
    """Return the facts from which a fault decides whether a cluster supports it. `name` names the system in messages."""
    can_be_simulated = any(CLUSTER_KINDS[other].has_virtual_time for other in CLUSTER_KINDS.keys() & system.clusters)
    return RunContext(
        kind,
        replicas,
        name,
        system.leader_role,
        system.has_clocks,
        system.records_syncs,
        hits_packets,
        system.is_attached,
        parts,
        system.changes_members,
        system.roles,
        can_be_simulated=can_be_simulated and not system.has_program_clocks,  # these would have the same limits there
        runs_scripts=system.runs_scripts,
        is_described=isinstance(system, ExternalSystem),
        has_containers=system.needs_docker,
        problem_of_upgrade=system.problem_of_upgrade,
        membership_requirements=system.membership_requirements,
        has_program_clocks=system.has_program_clocks,
        why_no_clock_shifts=why_no_call_server if system.needs_docker else why_no_clock_shifts,
        why_no_disk_errors=why_no_call_server if system.needs_docker else why_no_disk_errors,
        erases_own_data=system.begin_run_erases,
        services=system.services(len(replicas)),
    )
