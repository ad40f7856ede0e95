"""The facts about a system's client that are known before the client runs."""

from __future__ import annotations

from typing import Protocol

NON_OPERATION_METHODS = {"connect", "close", "role", "members", "join", "leave"}
"""The methods of a client class that manage connections or the cluster, as opposed to performing operations."""


class ClientInterface(Protocol):
    """Describes a system's client without running it: its name, its methods and its configuration errors. Campaigns are
    validated against this information.
    """

    @property
    def client_name(self) -> str:
        """The name of the client in error messages."""

    @property
    def methods(self) -> frozenset[str] | None:
        """The names of the client's methods, or None if they are unknown."""

    @property
    def described_operations(self) -> frozenset[str]:
        """The methods that are meant to be sent by a workload, without helpers and those that manage the cluster."""

    @property
    def problem_of_environment(self) -> str | None:
        """Why the client cannot work with the current environment variables, or None."""

    def problem_of_call(self, function: str, arguments: int) -> str | None:
        """Return why the client's method cannot be called with this many arguments, or None."""
