"""Seeded bugs for the `partitioned` protocol, which runs two-phase commit across replicated groups."""

from __future__ import annotations

from collections.abc import Collection, Iterable
from typing import Any

from rashomon.node.bugs import Bug
from rashomon.node.protocols.group import Group
from rashomon.node.protocols.partitioned.courses import Course
from rashomon.node.protocols.partitioned.group_state import GroupState, Result, Step
from rashomon.node.protocols.partitioned.named_primary import NamedPrimaryOptions
from rashomon.node.protocols.partitioned.placement import MAP
from rashomon.node.protocols.partitioned.protocol import Partitioned
from rashomon.node.protocols.partitioned.views import MapCommands


class _BroadcastsBeforeLogging(Course):
    def decide(self, commit: bool, outcome: Result) -> None:
        self.tell(commit, outcome)
        super().decide(commit, outcome)


class ToldBeforeDecided(Bug, Partitioned):
    mistake = "The home group's leader tells the other groups to commit before the decision is in the log."
    rule = (
        "A decision is an entry of the home group's log before anybody is told: the next leader may decide otherwise."
    )
    shows_under = ("kill", "partition")
    course = _BroadcastsBeforeLogging


class PreparedForgotten(Bug, Partitioned):
    mistake = "A new leader of a group forgets the transactions to which the group has said yes."
    rule = "A yes binds the group and not its leader: the next leader waits for the decision as well."
    shows_under = ("kill", "partition")

    def begin_to_lead(self, group: Group) -> None:
        super().begin_to_lead(group)
        if group.name != MAP:
            self._abort(group, [name for name in group.state.locked if name not in group.state.begun])

    def _abort(self, group: Group, transactions: Collection[str]) -> None:
        for transaction in transactions:
            client, _, rest = transaction.rpartition("/")
            request = {"client": client, "sequence": int(rest.partition(" ")[0])}
            value = {
                "transaction": transaction,
                **request,
                "commit": False,
                "outcome": ["fail", "there is a new leader"],
            }
            group.submit("finish", value, lambda _: None)


class AbortPresumed(PreparedForgotten):
    mistake = "A group that has said yes takes the transaction for aborted if the decision doesn't come soon."
    rule = "A group that has said yes waits for the decision, however long that takes: it may be to commit."
    shows_under = ("partition", "latency")

    def begin_to_lead(self, group: Group) -> None:
        Partitioned.begin_to_lead(self, group)

    def on_timer(self, name: str) -> None:
        if name == "tick":
            for group in self.groups.values():
                if group.name != MAP and group.is_leader:
                    doubtful = [name for name in group.state.locked if name not in group.state.begun]
                    self._abort(group, [name for name in doubtful if name in self._doubtful])
                    self._doubtful = doubtful
        super().on_timer(name)

    _doubtful: Collection[str] = ()
    """The transactions that were in doubt at the last tick."""


class _ReleasesLocks(GroupState):
    def _release(self) -> Any:
        return ["released"], [["release"]]

    def _apply_release(self) -> None:
        self.locked = {name: {**held, "keys": [], "writes": []} for name, held in self.locked.items()}


class LocksReleasedByNewLeader(Bug, Partitioned):
    mistake = "A new leader of a group keeps the group's promises to commit, but not the locks that belong to them."
    rule = "The locks of a transaction in doubt outlive the leader: until the decision, nobody else may use its keys."
    shows_under = ("kill", "partition")
    group_state = _ReleasesLocks

    def begin_to_lead(self, group: Group) -> None:
        super().begin_to_lead(group)
        if group.name != MAP:
            group.submit("release", {}, lambda _: None)


class _ReadsWithoutLocks(GroupState):
    def blocker(self, steps: Iterable[Step]) -> str | None:
        steps = list(steps)
        return None if all(f == "r" for f, _, _ in steps) else super().blocker(steps)


class ReadsBetweenCommits(Bug, Partitioned):
    mistake = "A transaction that only reads doesn't wait for locks."
    rule = "Between the decision and its arrival in a group, the group's values are old, and nobody may read them."
    shows_under = ()
    group_state = _ReadsWithoutLocks


class _MovesLockedRanges(GroupState):
    def is_in_doubt(self, shares: Collection[int]) -> bool:
        return False


class MovedWhilePrepared(Bug, Partitioned):
    mistake = "A group gives a range of keys to another group while a transaction in doubt has locks on them."
    rule = "A range moves when no transaction in doubt has a lock on it: else its changes would be made where the keys were."
    shows_under = ()
    group_state = _MovesLockedRanges


class _ImpatientMap(MapCommands):
    def seconds_to_wait(self, lease: NamedPrimaryOptions) -> float:
        return lease.failure_timeout_seconds


class NamedTooEarly(Bug, Partitioned):
    mistake = "The map names another primary as soon as it doesn't hear the old one, whose lease isn't over."
    rule = "Until its lease is over, a primary answers reads from its own state, and nobody else may change anything."
    shows_under = ("partition",)
    needs_options = {"groups": "primary-backup"}
    shows_at = {"partition": ("isolate-leader",)}
    shows_with = {"group_options": {"lease_seconds": 4}}
    hint_reason = "by default the two primaries overlap for about 0.3 s, and the options of groups are not drawn"
    map_commands = _ImpatientMap
