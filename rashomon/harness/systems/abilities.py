"""The abilities that only some systems have. Generic code tests for an ability with `isinstance`."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Literal, Protocol, runtime_checkable

from rashomon.faults.cluster import Ping, WipeResult
from rashomon.faults.traits import OptionsByName
from rashomon.harness.systems.place import ClockOffset, Place
from rashomon.harness.systems.system import System
from rashomon.node.protocol import Outcome


@runtime_checkable
class Controllable(Protocol):
    """A system whose replicas obey the harness at their control port. Methods raise `ClusterError` if a replica does not."""

    def ping_peer(self, place: Place, peer: str, timeout_seconds: float) -> Ping:
        """Make the replica at `place` ping another replica, to measure the link between them."""

    def start_message_log(self, place: Place) -> ClockOffset:
        """Make a replica record the messages that it sends and receives."""

    def read_message_log(self, place: Place) -> bytes:
        """Return a replica's `rashomon.node.message_log`."""

    def erase(self, place: Place) -> WipeResult:
        """Make a running replica erase its stored data."""

    def set_clock(self, place: Place, offset_seconds: float, rate: float) -> None:
        """Set the offset and the rate of the replica's clock, to simulate clock skew."""


@runtime_checkable
class Reconfigurable(Protocol):
    """A system that can send requests to change its members. `System.changes_members` says whether they can succeed."""

    def change_members(
        self, place: Place, f: Literal["join", "leave"], other: Place, timeout_seconds: float
    ) -> Outcome:
        """Send one request to the replica at `place` to add (`join`) or remove (`leave`) the replica `other`.

        See `rashomon.node.protocol.Protocol.on_change` for the meaning of the outcome.
        """


@runtime_checkable
class StartsWithMembers(Protocol):
    """A system whose replicas get the list of members when they start."""

    def starts_anew(self, replica: str, members: Sequence[str]) -> bool:
        """Notify the system that `replica` has joined or left. `members` is the new member list, or is empty if the
        replica has left.

        Returns whether the cluster must empty the replica's directory and restart the replica for the change to take
        effect.
        """

    def found_again(self) -> None:
        """Notify the system that all replicas are being restarted with empty directories to form a new cluster."""


@runtime_checkable
class OwnsResources(Protocol):
    """An already running system in which a cluster creates something, such as a table."""

    def check_access(self) -> None:
        """Raise `BadInput` or `RunFailed` if the system is unreachable, or rejects the login."""

    def acquire_resources(self) -> None:
        """Create what a cluster needs. Called before clients start."""

    def describe_lost_resources(self) -> str | None:
        """Return why a run can have no findings, if its resources were not made to survive what has happened."""

    def release_resources(self) -> None:
        """Undo `acquire_resources`, even if it failed or was never called. Called after all clients have ended."""


@runtime_checkable
class Upgradable(Protocol):
    """A system whose replicas may be able to run with different options."""

    def problem_of_upgrade(self, changes: OptionsByName) -> str | None:
        """Return why single replicas cannot be restarted with these changes to the options, or None."""

    def missing_for_upgrade(self, changes: OptionsByName) -> str | None:
        """Return a message that names the software which these changed options need and this machine lacks, or None."""

    def with_options(self, changes: OptionsByName) -> System:
        """Return a shallow copy of the system with changed options, from which an upgraded replica is started."""


def describe_lost_resources(system: System) -> str | None:
    return system.describe_lost_resources() if isinstance(system, OwnsResources) else None


def problem_of_upgrade(system: System, changes: OptionsByName) -> str | None:
    return system.problem_of_upgrade(changes) if isinstance(system, Upgradable) else describe_fixed_options(system)


def missing_for_upgrade(system: System, changes: OptionsByName) -> str | None:
    return system.missing_for_upgrade(changes) if isinstance(system, Upgradable) else None


def describe_fixed_options(system: System) -> str:
    """Return the message for an upgrade of a system whose replicas cannot run with different options."""
    return (
        f"the replicas of {system.title_for_people} can't run with different options, which needs a system description "
        "with `run` or `compose`: use `kill` to restart replicas unchanged"
    )
