"""Assigns replicas to groups, and assigns the initial ranges of keys to those groups.

The key space is divided into `SHARES` equal hash slots, called shares, by a checksum of the key. Each group owns a
range of shares.
"""

from __future__ import annotations

import zlib
from collections.abc import Mapping, Sequence

from rashomon.node.protocol import SERVER, SPARE, Io

MAP = "map"
"""The name of the group that stores the map from shares (hash slots) to groups."""
COORDINATOR = "coordinator"
"""The name of the one-replica group that decides all multi-group transactions when `coordinator: single` is set."""

SHARES = 60
"""The number of hash slots ("shares") in the key space. It divides evenly among 2, 3, 4, 5 or 6 groups."""
_GROUP_SIZE = 3

Groups = Mapping[str, Sequence[str]]
"""The members of each group, by group name. The `map` group comes first, and the order is the same on all replicas."""


def share_of(key: str) -> int:
    return zlib.crc32(key.encode("utf-8", "surrogatepass")) % SHARES


def groups_of(io: Io) -> Groups:
    """Return the groups of a cluster.

    If the campaign divides the replicas into named parts, each part is a group. Otherwise the groups depend on the
    number of replicas:

        9 replicas       map: n1 n2 n3, group 1: n4 n5 n6, group 2: n7 n8 n9
        12 replicas      the same, and group 3: n10 n11 n12
        8 or fewer       every replica is a member of the map, of group 1 and of group 2

    Raises ValueError unless the named parts are `map` and at least one other group.
    """
    parts: dict[str, list[str]] = {}
    for replica in io.replicas:
        if io.parts[replica] != SPARE:
            parts.setdefault(io.parts[replica], []).append(replica)
    if set(parts) != {SERVER}:
        if MAP not in parts or len(parts) < 2:
            raise ValueError(
                f"the protocol `partitioned` needs a group named {MAP!r} and at least one other group in `replicas`, "
                f"but the groups are: {', '.join(parts)}"
            )
        return {name: tuple(parts[name]) for name in sorted(parts, key=lambda name: name != MAP)}
    servers = parts[SERVER]
    if len(servers) < 3 * _GROUP_SIZE:
        return {name: tuple(servers) for name in (MAP, "group 1", "group 2")}
    count = len(servers) // _GROUP_SIZE
    firsts = [number * _GROUP_SIZE for number in range(count)]
    members = [tuple(servers[first:last]) for first, last in zip(firsts, [*firsts[1:], len(servers)], strict=True)]
    return {MAP if number == 0 else f"group {number}": names for number, names in enumerate(members)}


def first_owners(groups: Groups, ranges: Mapping[str, tuple[int, int]]) -> list[str | None]:
    """Return the initial owner of each share (hash slot).

    `ranges` maps each group to its first and last share. If it is empty, the shares are divided equally. Raises
    ValueError for an unknown group, an invalid range, or overlapping ranges.
    """
    names = [name for name in groups if name != MAP]
    if not ranges:
        return [names[share * len(names) // SHARES] for share in range(SHARES)]
    owners: list[str | None] = [None] * SHARES
    for name, (first, last) in ranges.items():
        if name not in names:
            raise ValueError(f"ranges: there is no group {name!r}; the groups are {', '.join(names)}")
        if not 0 <= first <= last < SHARES:
            raise ValueError(
                f"ranges: {name} needs a first and a last hash slot between 0 and {SHARES - 1}, not {first} and {last}"
            )
        for share in range(first, last + 1):
            if owners[share] is not None:
                raise ValueError(f"ranges: hash slot {share} is assigned to both {owners[share]} and {name}")
            owners[share] = name
    return owners


def shares_of(owners: Sequence[str | None], group: str) -> list[int]:
    return [share for share, owner in enumerate(owners) if owner == group]
