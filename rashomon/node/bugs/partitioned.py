"""Seeded bugs for the `partitioned` protocol, which runs two-phase commit across replicated groups."""

from __future__ import annotations

from collections.abc import Collection, Iterable
from typing import Any

from rashomon.node.bugs import Bug
from rashomon.node.protocols.group import Group
from rashomon.node.protocols.partitioned.coordinator import TransactionCoordinator
from rashomon.node.protocols.partitioned.group_state import GroupState, Result, Step
from rashomon.node.protocols.partitioned.named_primary import NamedPrimaryOptions
from rashomon.node.protocols.partitioned.placement import MAP
from rashomon.node.protocols.partitioned.protocol import Partitioned
from rashomon.node.protocols.partitioned.views import MapCommands


class _BroadcastsBeforeLogging(TransactionCoordinator):
    def decide(self, commit: bool, outcome: Result) -> None:
        self.broadcast_decision(commit, outcome)
        super().decide(commit, outcome)


class ToldBeforeDecided(Bug, Partitioned):
    mistake = "The coordinator tells the other groups to commit before its decision is in its own group's log."
    rule = (
        "A decision must be in the coordinating group's log before it is announced. Otherwise the group's next "
        "leader may decide differently."
    )
    shows_under = ("kill", "partition")
    coordinator_class = _BroadcastsBeforeLogging


class PreparedForgotten(Bug, Partitioned):
    mistake = "A group's new leader forgets the transactions for which the group has voted yes."
    rule = "A yes vote binds the whole group, so the next leader must also wait for the decision."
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
    mistake = "A group that has voted yes aborts the transaction if the decision does not arrive soon."
    rule = (
        "A group that has voted yes must wait for the decision, however long that takes, because the decision may be "
        "to commit."
    )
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
    mistake = "A group's new leader keeps the prepared transactions, but releases their locks."
    rule = "A prepared transaction must keep its locks until the decision, even if the leader changes."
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
    mistake = "A read-only transaction does not wait for locks."
    rule = (
        "Reads must wait for locks, because a group's values are stale from the commit decision until that decision "
        "reaches the group."
    )
    group_state = _ReadsWithoutLocks


class _MovesLockedRanges(GroupState):
    def is_in_doubt(self, shares: Collection[int]) -> bool:
        return False


class MovedWhilePrepared(Bug, Partitioned):
    mistake = "A group hands a key range to another group while a prepared transaction holds locks in that range."
    rule = (
        "A range may move only when no prepared transaction holds a lock in it. Otherwise the transaction's writes "
        "are applied in the old group."
    )
    group_state = _MovesLockedRanges


class _ImpatientMap(MapCommands):
    def seconds_to_wait(self, lease: NamedPrimaryOptions) -> float:
        return lease.failure_timeout_seconds


class NamedTooEarly(Bug, Partitioned):
    mistake = (
        "The map service appoints a new primary as soon as the old primary is silent, before the old primary's lease "
        "has expired."
    )
    rule = (
        "No other replica may accept writes until the old lease has expired, because the old primary serves reads "
        "locally until then."
    )
    shows_under = ("partition",)
    needs_options = {"groups": "primary-backup"}
    shows_at = {"partition": ("isolate-leader",)}
    shows_with = {"group_options": {"lease_seconds": 4}}
    hint_reason = "by default the two primaries overlap for only about 0.3 s, and `group_options` is not randomized"
    map_commands = _ImpatientMap
