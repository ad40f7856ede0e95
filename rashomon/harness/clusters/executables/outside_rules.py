"""Decides which connections may leave a Compose project: only those to the hosts in the description's `outside_hosts`."""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from dataclasses import dataclass
from fnmatch import fnmatchcase
from typing import Literal, NamedTuple


class OutsideConnection(NamedTuple):
    """The connections from one container to one port of a host outside the project."""

    host: str
    """The name that the program has resolved, or else the IP address."""
    port: int
    decision: Literal["allowed", "blocked"]

    @property
    def address(self) -> str:
        return f"{self.host}:{self.port}"


@dataclass(frozen=True)
class OutsideRules:
    """The rules for one project."""

    allowed: Sequence[str]
    """The patterns of `outside_hosts`."""

    def by_address(self, hosts: Sequence[str], port: int) -> OutsideConnection:
        """Decide about a target. `hosts` are its names, followed by its IP address."""
        *names, address = hosts
        # A packet does not show which name was used, so without a port, all names of the address have to be listed.
        unlisted = [name for name in names if not _is_listed([name], port, self.allowed)]
        with_port = [pattern for pattern in self.allowed if ":" in pattern]
        if (names and not unlisted) or _is_listed([address], port, self.allowed) or _is_listed(names, port, with_port):
            return OutsideConnection(hosts[0], port, "allowed")
        return OutsideConnection(unlisted[0] if unlisted else address, port, "blocked")


def _is_listed(hosts: Iterable[str], port: int, patterns: Iterable[str]) -> bool:
    """Return whether a pattern such as `db.example.com`, `*.example.com` or `*:5432` matches a port of one of the hosts."""
    forms = [form for host in hosts for form in (host, f"{host}:{port}")]
    return any(fnmatchcase(form, pattern.lower()) for pattern in patterns for form in forms)
