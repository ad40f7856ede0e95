"""Coordinates two-phase commits and range moves on the leader of a group.

All durable state is in the groups' replicated logs. A coordinator only drives a transaction from one log entry to the
next, so a new leader can resume it at any step.

    begin (home)   ->   lock (each other group, in order)   ->   decide (home)   ->   finish (the others)   ->   forget (home)
    move (map)     ->   give (old group)                    ->   take (new group)                           ->   moved (map)

A transaction takes its locks in the order of the groups, and takes all locks within a group at once. Transactions
therefore cannot deadlock.
"""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass, field
from typing import Any

from rashomon.node.protocol import Outcome
from rashomon.node.protocols.group import Group
from rashomon.node.protocols.partitioned.command_sender import CommandSender
from rashomon.node.protocols.partitioned.group_state import Result


class TransactionCoordinator:
    """Runs two-phase commit for one transaction. Lives on the leader of the transaction's home group."""

    def __init__(self, home: Group, command_sender: CommandSender, transaction: str, vote_seconds: float) -> None:
        self.home = home
        self.sender = command_sender
        self.transaction = transaction
        self.vote_seconds = vote_seconds
        begun = home.state.begun[transaction]
        self.request = {"client": begun["client"], "sequence": begun["sequence"]}
        self.steps: list[Any] = begun["steps"]
        self.parts: dict[str, Sequence[int]] = begun["parts"]
        self.others = [group for group in self.parts if group != home.name]
        self.votes: dict[str, Sequence[Any]] = {}
        """The results of the steps that each group has executed, for the groups that have voted yes."""
        self.unacknowledged_groups: set[str] = set(self.others)
        """The participating groups that have not yet acknowledged the decision."""
        self.pending_commands: list[int] = []
        self.is_stuck = False
        """Whether the home group failed to commit a log entry, so that this coordinator must be replaced by a new
        instance.
        """
        if begun["decision"] is None:
            self.lock_next()
        else:
            self.broadcast_decision(*begun["decision"])

    def cancel(self) -> None:
        for number in self.pending_commands:
            self.sender.cancel(number)

    # ---- phase 1

    def lock_next(self) -> None:
        """Request the next group's vote, or decide to commit if all groups have voted yes."""
        begun = self.home.state.begun.get(self.transaction)
        if begun is None or begun["decision"] is not None:  # another leader has already decided
            self.is_stuck = True
            return
        group = next((group for group in self.others if group not in self.votes), None)
        if group is None:
            self.decide(True, ["ok", self.result()])
            return
        part = [self.steps[index] for index in self.parts[group]]
        value = {"transaction": self.transaction, **self.request, "steps": part}
        self.pending_commands = [
            self.sender.send_command(group, "lock", value, lambda vote: self.on_vote(group, vote), self.vote_seconds)
        ]

    def on_vote(self, group: str, vote: Result | None) -> None:
        match vote:
            case ["yes", results]:
                self.votes[group] = results
                self.lock_next()
            case ["no", reason]:
                self.decide(False, reason)
            case _:
                self.decide(False, ["fail", f"{group} gave no vote within {self.vote_seconds:g} s"])

    def result(self) -> list[Any]:
        """Assemble the result of the whole transaction: its steps in their original order, with the values that were read."""
        votes = dict(self.votes)
        steps = list(self.steps)
        if self.home.name in self.parts:
            votes[self.home.name] = self.home.state.locked[self.transaction]["result"]
        for group, indexes in self.parts.items():
            for index, step in zip(indexes, votes[group], strict=True):
                steps[index] = step
        return steps

    # ---- the decision, and phase 2

    def decide(self, commit: bool, outcome: Result) -> None:
        value = {"transaction": self.transaction, "commit": commit, "outcome": outcome}
        self.home.submit("decide", value, self.on_decided)

    def on_decided(self, outcome: Outcome) -> None:
        if outcome.type == "ok" and outcome.result[0] == "decided":
            self.broadcast_decision(*outcome.result[1:])
        else:
            self.is_stuck = True

    def broadcast_decision(self, commit: bool, outcome: Result) -> None:
        """Send the decision to all other participating groups, retrying until each has acknowledged it."""
        value = {"transaction": self.transaction, **self.request, "commit": commit, "outcome": outcome}
        self.pending_commands = [
            self.sender.send_command(
                group,
                "finish",
                value,
                lambda _, group=group: self.on_decision_acknowledged(group),  # type: ignore[misc]
            )
            for group in self.others
        ]

    def on_decision_acknowledged(self, group: str) -> None:
        self.unacknowledged_groups.discard(group)
        if not self.unacknowledged_groups:
            self.home.submit("forget", {"transactions": [self.transaction]}, self.on_forgotten)

    def on_forgotten(self, outcome: Outcome) -> None:
        self.is_stuck = outcome.type != "ok"


@dataclass
class TransactionCoordinators:
    """Keeps a coordinator running for each unfinished transaction of a home group, while this replica leads that group."""

    home: Group
    sender: CommandSender
    vote_seconds: float
    coordinator_class: type[TransactionCoordinator] = TransactionCoordinator
    coordinators: dict[str, TransactionCoordinator] = field(default_factory=dict)

    def update(self) -> None:
        begun = self.home.state.begun if self.home.is_leader else {}
        for transaction, coordinator in list(self.coordinators.items()):
            if coordinator.is_stuck or transaction not in begun:
                coordinator.cancel()
                del self.coordinators[transaction]
        for transaction in begun:
            if transaction not in self.coordinators:
                self.coordinators[transaction] = self.coordinator_class(
                    self.home, self.sender, transaction, self.vote_seconds
                )


@dataclass
class RangeMover:
    """Moves a range of keys from one group to another. Runs on the leader of the `map` group."""

    map: Group
    sender: CommandSender
    number: int = 0
    """The number of the range move in progress, or 0 if there is none."""
    pending_command: int = 0

    def update(self) -> None:
        move = self.map.state.move if self.map.is_leader else None
        number = move["number"] if move else 0
        if number == self.number:
            return
        self.sender.cancel(self.pending_command)
        self.number = number
        if move:
            value = {"number": number, "shares": move["shares"]}
            self.pending_command = self.sender.send_command(
                move["from"], "give", value, lambda result: self.on_given(move["to"], result)
            )

    def on_given(self, to: str, result: Result | None) -> None:
        assert result is not None
        if result[0] == "given":
            self.pending_command = self.sender.send_command(to, "take", result[1], lambda _: self.on_taken())

    def on_taken(self) -> None:
        self.map.submit("moved", {"number": self.number}, self.on_moved)

    def on_moved(self, outcome: Outcome) -> None:
        if outcome.type != "ok":
            self.number = 0  # the next call of `update` restarts the move
