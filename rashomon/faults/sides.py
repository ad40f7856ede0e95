"""The option `sides` of a partition, which names the replicas and services that stay together."""

from __future__ import annotations

import random
from collections.abc import Mapping, Sequence
from typing import NamedTuple

from rashomon.faults.cluster import Cluster, ClusterError
from rashomon.faults.fault import RunContext
from rashomon.faults.services import ServiceMap, services_of, targets_of
from rashomon.faults.targets import choose_targets, target_problem

Sides = Sequence[Sequence[str]]


class ChosenSides(NamedTuple):
    """The sides of one injection."""

    groups: list[list[str]]
    """The replicas and containers of each side. No side is empty, and the remaining side comes last."""
    note: str
    """An optional remark about how roles were resolved."""


def sides_problem(sides: Sides, run: RunContext) -> str | None:
    """Return an error message if the sides name something unknown or cannot divide the cluster, and None otherwise."""
    side_by_member: dict[str, int] = {}
    for number, side in enumerate(sides):
        for name in side:
            if problem := target_problem(name, run):
                return problem
            for member in _fixed_members(name, run.replicas, run.parts, run.services):
                if side_by_member.setdefault(member, number) != number:
                    return f"{member} is on two sides: name it only once"
    if len(sides) == 1 and len(side_by_member) == len(run.replicas) + len(run.services.others):
        return "everything is on the same side: leave out what belongs on the other side"
    return None


def choose_sides(sides: Sides, cluster: Cluster, rng: random.Random) -> ChosenSides:
    """Resolve the sides to replicas and containers. Raises `ClusterError` if everything ends up on one side.

    Names are placed first. Roles and keywords then choose among the rest, so `[[leader], [n2]]` leaves n2 on the second side
    even if n2 is the leader.
    """
    parts = {replica: cluster.part(replica) for replica in cluster.replicas}
    side_by_member: dict[str, int] = {}
    choices = []
    for number, side in enumerate(sides):
        for name in side:
            members = _fixed_members(name, cluster.replicas, parts, services_of(cluster))
            side_by_member |= dict.fromkeys(members, number)
            if not members:
                choices.append((number, name))
    notes = []
    for number, name in choices:
        chosen = choose_targets(name, cluster, rng, taken=side_by_member)
        notes.append(chosen.note)
        for member in chosen.replicas:
            if side_by_member.setdefault(member, number) != number:
                notes.append(f"{name} is {member}, which is already on another side")
    groups: list[list[str]] = [[] for _ in range(len(sides) + 1)]
    for member in targets_of(cluster):
        groups[side_by_member.get(member, len(sides))].append(member)
    groups = [group for group in groups if group]
    if len(groups) < 2:
        raise ClusterError("`sides` puts everything on the same side at this moment")
    return ChosenSides(groups, "; ".join(filter(None, notes)))


def _fixed_members(name: str, replicas: Sequence[str], parts: Mapping[str, str], services: ServiceMap) -> Sequence[str]:
    """Return everything that a replica, a service, a part or `all` covers. Empty if `name` needs a choice, as a role does."""
    matching = [replica for replica in replicas if name in (replica, parts.get(replica), "all")]
    return services.resolve(name) or matching
