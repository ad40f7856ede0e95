"""Cluster membership: the set of replicas that currently count toward majorities.

Not every replica is a member. A cluster can also have spares, caches and replicas that have left. The membership is
part of the replicated state, and can change during a run. These rules keep a membership change safe:

- **Catch up before voting.** A new replica counts in no majority until it has the members' data.
- **Make one change at a time.** A change may begin only after the previous change is committed, and after the leader
  has committed an entry of its own term. Otherwise two majorities may have no member in common.
- **A replica uses a new membership as soon as the change is in its log**, whether or not it is committed. If the entry
  is overwritten, the change is undone.
- **A replica that lost its disk is a new replica.** It has forgotten its promises, so it must leave and join again.
- **A removed replica must not disrupt the cluster.** It may not know that it was removed, and may keep requesting
  votes.
"""

from __future__ import annotations

from collections.abc import Collection, Iterable, Iterator


class Members:
    """The members of a cluster. During a membership change it can hold two groups, and a quorum then needs a majority
    of both.

    >>> Members(["n1", "n2", "n3"]).majority
    2
    >>> Members(["n1", "n2", "n3"], ["n3", "n4", "n5"]).agree({"n1", "n2", "n3"})
    False
    """

    __slots__ = ("groups",)

    def __init__(self, *groups: Iterable[str]) -> None:
        self.groups = tuple(frozenset(group) for group in groups)

    @property
    def majority(self) -> int:
        """The size of a majority of the members. With two groups, it is the majority of the larger group."""
        return max(len(group) // 2 + 1 for group in self.groups)

    def agree(self, replicas: Collection[str]) -> bool:
        """Return whether `replicas` includes a majority of each group. Replicas that are not members are ignored."""
        return all(2 * len(group.intersection(replicas)) > len(group) for group in self.groups)

    def __contains__(self, replica: object) -> bool:
        return any(replica in group for group in self.groups)

    def __iter__(self) -> Iterator[str]:
        """Iterate over all members in numeric order, so that every replica sees the same order."""
        return iter(sorted(frozenset().union(*self.groups), key=lambda name: (len(name), name)))

    def __len__(self) -> int:
        return len(frozenset().union(*self.groups))

    def __eq__(self, other: object) -> bool:
        return isinstance(other, Members) and self.groups == other.groups

    def __hash__(self) -> int:
        return hash(self.groups)

    def __repr__(self) -> str:
        return f"Members({', '.join(repr(sorted(group)) for group in self.groups)})"
