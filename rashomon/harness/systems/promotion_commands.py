"""The keys `promote` and `rejoin` of a description, as the rest of the harness sees them."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Literal, Protocol, runtime_checkable

from rashomon.harness.systems.system import System

OperatorCommand = Literal["promote", "rejoin"]


@runtime_checkable
class Operated(Protocol):
    """A system whose operator may be able to promote a replica."""

    @property
    def operator_commands(self) -> Mapping[OperatorCommand, str | Mapping[str, str]]:
        """The command for all replicas, or the command of each."""

    @property
    def fences_old_primary(self) -> bool: ...


def can_promote(system: System) -> bool:
    return isinstance(system, Operated) and bool(system.operator_commands["promote"])


def fences_old_primary(system: System) -> bool:
    """Return whether the system promises to survive a promotion while its primary runs."""
    return isinstance(system, Operated) and system.fences_old_primary


def command_of(system: System, name: OperatorCommand, replica: str) -> str:
    """Return the command for a replica, or an empty string if it has none."""
    commands = system.operator_commands[name] if isinstance(system, Operated) else ""
    return commands if isinstance(commands, str) else commands.get(replica, "")
