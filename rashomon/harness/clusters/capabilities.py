"""Checks which cluster features this machine supports.

The cluster modules are imported only when needed, because they cannot be imported on Windows, where simulated runs must
still work.
"""

from __future__ import annotations

import os
import sys
from collections.abc import Iterator, Mapping
from contextlib import contextmanager, suppress
from contextvars import ContextVar
from functools import partial
from pathlib import Path
from typing import Any

from rashomon.common.errors import MissingAbility
from rashomon.faults.cluster_kinds import CLUSTER_KINDS
from rashomon.faults.fault import RunContext
from rashomon.harness.clusters.call_connection import why_no_call_server
from rashomon.harness.clusters.disks.support import why_no_disk_errors
from rashomon.harness.clusters.shifted_clocks import why_no_clock_shifts
from rashomon.harness.systems.abilities import problem_of_upgrade
from rashomon.harness.systems.interception import Interception, interception_for
from rashomon.harness.systems.promotion_commands import can_promote
from rashomon.harness.systems.system import System

_assumes_namespaces = ContextVar("assumes_namespaces", default=False)
_NAMESPACE_SETTINGS = (
    ("kernel.apparmor_restrict_unprivileged_userns", "1", "0"),
    ("kernel.unprivileged_userns_clone", "0", "1"),
    ("user.max_user_namespaces", "0", "10000"),
)
"""Each kernel setting that can forbid user namespaces, with the value that does so and a value that allows them."""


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
    if system.traits.network_namespaces != "optional":
        return system.traits.network_namespaces == "required"
    if not CLUSTER_KINDS[kind].runs_on_this_machine:
        return False
    if _assumes_namespaces.get():
        return True
    # This import fails on Windows, where simulated runs must still work.
    from rashomon.harness.clusters.networks import wire_process

    return wire_process.why_no_namespaces() is None


def how_to_allow_namespaces() -> str:
    """Return the command or the advice for a machine that cannot create network namespaces."""
    if sys.platform != "linux":
        return "use a Linux virtual machine"
    for setting, forbidding, allowing in _NAMESPACE_SETTINGS:
        with suppress(OSError):
            if Path("/proc/sys", *setting.split(".")).read_text().strip() == forbidding:
                return f"run `sudo sysctl -w {setting}={allowing}`"
    if Path("/dev/net/tun").exists() and not os.access("/dev/net/tun", os.R_OK | os.W_OK):
        return "run `sudo chmod 666 /dev/net/tun`"
    return (
        "if this is a container, start it with `--cap-add SYS_ADMIN --cap-add NET_ADMIN --device /dev/net/tun "
        "--security-opt apparmor=unconfined`"
    )


def require_namespaces(system: System, name: str) -> None:
    """Raise `MissingAbility` if the system's replicas are local processes that need network namespaces, and this machine
    has none. `name` names the system in the message.
    """
    if system.traits.network_namespaces != "required" or system.traits.is_attached or system.traits.needs_docker:
        return
    from rashomon.harness.clusters.networks import wire_process  # unavailable on Windows

    if reason := wire_process.why_no_namespaces():
        raise MissingAbility(
            f"{name} needs network namespaces to start its replicas with `run`, and this machine has none ({reason}): "
            f"{how_to_allow_namespaces()}, or test a Compose project or a running cluster instead"
        )


def why_no_container_interception() -> str | None:
    """Return why faults cannot reach the clocks and files of containers, or None. On another system than Linux, the
    containers run in a virtual machine, and the runner repeats this check there.
    """
    return why_no_call_server() if sys.platform == "linux" else None


def why_not_on_this_processor(system: System, faults: Mapping[str, Mapping[str, Any]]) -> str | None:
    """Return why this processor or kernel rules out one of the faults, which map names to options, or None."""
    needs = [interception_for(fault, options) for fault, options in faults.items()]
    if system.traits.needs_docker:
        return why_no_container_interception() if any(needs) else None
    is_intercepted = any(need & (Interception.CLOCKS | Interception.DISK_CALLS) for need in needs)
    only_files = not any(Interception.CLOCKS in need for need in needs)
    return why_no_call_server(only_files) if is_intercepted and system.traits.has_program_clocks else None


def run_context(
    kind: str, replicas: tuple[str, ...], system: System, name: str, parts: Mapping[str, str], hits_packets: bool
) -> RunContext:
    """Return the facts from which a fault decides whether a cluster supports it. `name` names the system in messages."""
    traits = system.traits
    can_be_simulated = any(CLUSTER_KINDS[other].has_virtual_time for other in CLUSTER_KINDS.keys() & system.clusters)
    return RunContext(
        kind,
        replicas,
        name,
        system.leader_role,
        traits.has_clocks,
        traits.records_syncs,
        hits_packets,
        traits.is_attached,
        parts,
        system.changes_members,
        system.roles,
        can_be_simulated=can_be_simulated and not traits.has_program_clocks,  # these would have the same limits there
        runs_scripts=traits.runs_scripts,
        has_promote_command=can_promote(system),
        may_observe_roles=system.client_interface is not None,
        can_trace_writes=system.client_interface is not None,
        has_containers=system.traits.needs_docker,
        problem_of_upgrade=partial(problem_of_upgrade, system),
        membership_requirements=traits.membership_requirements,
        has_program_clocks=traits.has_program_clocks,
        why_no_clock_shifts=why_no_container_interception if system.traits.needs_docker else why_no_clock_shifts,
        why_no_disk_errors=why_no_container_interception if system.traits.needs_docker else why_no_disk_errors,
        erases_own_data=system.replica_traits.begin_run_erases,
        services=system.services(len(replicas)),
    )
