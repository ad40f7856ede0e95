"""Finds the leader of a running cluster whose links may be cut.

A leader that has lost contact with its followers often continues to report the leader role. It is not the replica that a
user is waiting for after a partition, so it does not count as the leader here.
"""

from __future__ import annotations

from collections.abc import Collection, Mapping, Sequence
from typing import Any

from rashomon.faults.cluster import BLOCKING_MODES, Condition, Link, term_sort_key


def isolated_replicas(members: Sequence[str], conditions: Mapping[Link, Condition]) -> list[str]:
    """Return the members that cannot exchange messages with a majority of the members, because links are cut."""
    cut = {link for link, condition in conditions.items() if condition.mode in BLOCKING_MODES}

    def reachable(replica: str) -> int:
        return sum(Link(replica, other) not in cut and Link(other, replica) not in cut for other in members)

    return [replica for replica in members if 2 * reachable(replica) <= len(members)]


def current_leader(
    statuses: Mapping[str, Mapping[str, Any] | None], isolated: Collection[str], leader_role: str | None = None
) -> str | None:
    """Return the leader with the highest term that is not isolated, or None if there is no such leader.

    `statuses` has an entry for every replica. A leader reports `leader_role`, or names itself as the leader.
    """
    terms = {
        replica: term_sort_key(status.get("term"))
        for replica, status in statuses.items()
        if status and replica not in isolated
        if status.get("leader") == replica or status.get("role") == leader_role is not None
    }
    return max(terms, key=terms.__getitem__, default=None)
