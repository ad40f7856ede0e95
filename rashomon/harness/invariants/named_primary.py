"""The invariants of a group whose primary is named by others (Lamport, Malkhi and Zhou, "Vertical Paxos", 2009).

all members      an entry is decided when all members of a view have it on disk
nothing lost     a replica that begins a view has every decided entry
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import Any

from rashomon.harness.invariants.replicated_log import LogInvariants
from rashomon.node.protocol import Record

NOTHING_LOST = "a new primary has everything that was decided before"


class JournaledLog:
    """What the journal of a replica says."""

    def __init__(self) -> None:
        self.view = 0
        self.last = 0
        """The last entry on disk."""
        self.commands: dict[int, Any] = {}
        """By index, also those that a snapshot has replaced."""


class NamedPrimaryInvariants(LogInvariants):
    messages = frozenset()

    def setup(self) -> None:
        super().setup()
        self.logs = {replica: JournaledLog() for replica in self.replicas}
        self.views: dict[int, Mapping[str, Any]] = {}
        """By number: primary and members, as the map has named them."""
        self.add_view({"number": 1, "primary": self.replicas[0], "members": list(self.replicas)})

    def add_view(self, view: Mapping[str, Any]) -> None:
        """The map has decided that this view begins."""
        self.views[view["number"]] = view

    def on_start(self, replica: str, records: Sequence[Record]) -> None:
        self.logs[replica].last = 0
        for record in records:
            self._read(replica, record)
        if records:
            self._decide(self.logs[replica].view)

    def on_compact(self, replica: str, records: Sequence[Record]) -> None:
        self.on_start(replica, records)

    def on_record(self, replica: str, record: Record) -> None:
        self._read(replica, record)
        self._decide(record["view"])

    def _read(self, replica: str, record: Record) -> None:
        log, view = self.logs[replica], record["view"]
        if record["type"] == "entry":
            log.last = record["index"]
            log.commands[log.last] = record["command"]
        else:
            if view > log.view:
                self._begin_view(replica, log, view)
            log.last = record["index"]
        log.view = view

    def _begin_view(self, replica: str, log: JournaledLog, view: int) -> None:
        """The replica takes over what the primary of the view has; the primary keeps what it had."""
        primary = self.views[view]["primary"]
        if replica != primary:
            log.commands = dict(self.logs[primary].commands)

    def _decide(self, view: int) -> None:
        """Execute what all members of the view have."""
        primary, members = self.views[view]["primary"], self.views[view]["members"]
        if any(self.logs[name].view != view for name in members):
            return
        last = min(self.logs[name].last for name in members)
        if last < self.last_place:
            self.violated(
                NOTHING_LOST,
                f"{primary} begins view {view} with entry {last}, and entry {self.last_place} was decided before",
                primary,
            )
        for place in range(self.last_place + 1, last + 1):
            self.execute(place, "log", place, self.logs[primary].commands[place])
            self.finish_place(place)
