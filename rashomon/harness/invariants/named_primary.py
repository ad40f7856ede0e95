"""The invariants of a primary-backup group whose views are chosen by an external configuration service.

See Lamport, Malkhi and Zhou, "Vertical Paxos" (2009).

- An entry is committed when all members of a view have it on disk, as do the replicas that are joining that view.
- The primary of a new view has every committed entry.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import Any

from rashomon.harness.invariants.replicated_log import LogInvariants
from rashomon.node.protocol import Record

NOTHING_LOST = "a new primary has everything that was decided before"


class JournaledLog:
    """The view and the log of a group member, as reconstructed from its journal."""

    def __init__(self) -> None:
        self.view = 0
        self.last_by_view: dict[int, int] = {}
        """The index of the last entry on the replica's disk in each view that it has joined."""
        self.commands: dict[int, Any] = {}
        """The command at each log index, including commands that a snapshot has replaced."""


class NamedPrimaryInvariants(LogInvariants):
    messages = frozenset()

    def setup(self) -> None:
        super().setup()
        self.logs = {replica: JournaledLog() for replica in self.replicas}
        self.views: dict[int, Mapping[str, Any]] = {}
        """The primary and members of each view, by view number, as chosen by the configuration service (the `map` group)."""
        self.joining: dict[int, Sequence[str]] = {}
        """The replicas that the primary has asked the configuration service to add, by view number."""
        self.add_view({"number": 1, "primary": self.replicas[0], "members": list(self.replicas)})

    def add_view(self, view: Mapping[str, Any]) -> None:
        """Record a new view that the configuration service has committed."""
        self.views[view["number"]] = view

    def latest_members(self) -> Sequence[str]:
        """Return the members of the latest view. Other replicas may lack committed entries, and cannot take over."""
        return list(self.views[max(self.views)]["members"])

    def on_start(self, replica: str, records: Sequence[Record]) -> None:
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
        log = self.logs[replica]
        view = record["view"]
        if record["type"] == "entry":
            log.commands[record["index"]] = record["command"]
            if "joining" in record:
                self.joining[view] = record["joining"]
        elif view > log.view:
            primary = self.views[view]["primary"]
            if replica != primary:  # a backup copies the log of the view's primary
                log.commands = dict(self.logs[primary].commands)
        log.last_by_view[view] = record["index"]
        log.view = view

    def _decide(self, view: int) -> None:
        """Execute the entries that all members of the view, and all joining replicas, have on disk."""
        primary = self.views[view]["primary"]
        members = [*self.views[view]["members"], *self.joining.get(view, ())]
        logs = [self.logs[name] for name in members]
        if self.logs[primary].view != view or any(view not in log.last_by_view for log in logs):
            return
        # A backup's acknowledgment still counts after the backup has joined a later view, which may be further ahead.
        last = min(log.last_by_view[view] for log in logs)
        if last < self.last_index and all(log.view == view for log in logs):
            self.violated(
                NOTHING_LOST,
                f"{primary} started view {view} without all committed entries.\n"
                f"Entry {self.last_index} was already committed, but the view starts at entry {last}.",
                primary,
            )
        for index in range(self.last_index + 1, last + 1):
            self.execute(index, "log", index, self.logs[primary].commands[index])
            self.finish_index(index)
