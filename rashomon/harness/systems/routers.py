"""The roles that a description declares with `routers`.

Clients use only the routers. The *backends* behind them hold the data: faults aim at them, and one of them may be the leader.
A router is never the leader, and a random choice of replicas passes over it.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import Protocol, runtime_checkable

from rashomon.harness.spec.run import RunSpec
from rashomon.harness.systems.system import System


@runtime_checkable
class Routed(Protocol):
    """A system that may have routers."""

    @property
    def routers(self) -> Sequence[str]:
        """The names of the routers, or of their kinds."""

    def is_backend(self, replica: str) -> bool: ...


def has_routers(system: System) -> bool:
    return isinstance(system, Routed) and bool(system.routers)


def is_backend(system: System, replica: str) -> bool:
    """Return whether a replica of a running system holds data behind a router."""
    return isinstance(system, Routed) and system.is_backend(replica)


def routers_of(system: System, case: RunSpec) -> list[str]:
    declared = system.routers if isinstance(system, Routed) else ()
    return [replica for replica, kind in case.part_by_replica.items() if replica in declared or kind in declared]


def members_behind_routers(system: System, case: RunSpec) -> list[str]:
    """Return the initial members of a case, except for its routers."""
    routers = routers_of(system, case)
    return [replica for replica in case.initial_members if replica not in routers]
