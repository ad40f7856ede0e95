"""Reconstructs a Raft replica's term, vote and log from its journal, without sharing any code with the replica."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Any

Entry = list[Any]
"""A Raft log entry, `[term, payload]`. The payload is a client's request, `{"members": ...}`, or null for a no-op."""

Disks = dict[str, int]
"""A Raft configuration. Maps each member to the number of its disk, which changes when the replica is wiped."""

UNKNOWN_DISK = -1  # the disk number of a wiped replica until it records its new number


class JournalLog:
    """A Raft log whose indexes start at 1. Entries up to `last_removed` have been replaced by a snapshot."""

    def __init__(self) -> None:
        self.last_removed = self.last_index = 0
        self._removed_term = 0
        """The term of the last entry that a snapshot has replaced, or 0 if there is no snapshot."""
        self._entries: dict[int, Entry] = {}
        self.members: dict[int, Disks] = {}
        """The configurations in the log and its snapshot, by index in increasing order. The last configuration is in
        effect.
        """

    @property
    def last_term(self) -> int:
        return self._entries[self.last_index][0] if self._entries else self._removed_term

    def term(self, index: int) -> int | None:
        """Return the term of the entry at `index`, or None if the log does not contain that entry."""
        if index == self.last_removed:
            return self._removed_term
        entry = self._entries.get(index)
        return None if entry is None else entry[0]

    def __getitem__(self, index: int) -> Entry:
        return self._entries[index]

    def replace_from(self, first: int, entries: Sequence[Entry]) -> None:
        """Replace all entries from index `first` on. `first` must not exceed `last_index + 1`."""
        for index in range(first, self.last_index + 1):
            del self._entries[index]
        self._entries.update(enumerate(entries, first))
        self.last_index = first + len(entries) - 1
        if self.members:
            self.members = {index: disks for index, disks in self.members.items() if index < first}
        for index, entry in enumerate(entries, first):
            if type(entry[1]) is dict:
                self.members[index] = entry[1]["members"]

    def begin_after(self, index: int, term: int, members: Disks | None = None) -> None:
        """Install a snapshot that ends with the entry at `index` in `term`, and remove the entries that it covers.

        If the log does not contain that entry, the later entries are removed too. `members` is the snapshot's
        configuration, or None if the initial configuration is still in effect.
        """
        keeps_rest = self.term(index) == term
        self._entries = {
            position: entry for position, entry in self._entries.items() if keeps_rest and position > index
        }
        self.last_removed, self._removed_term = index, term
        self.last_index = max(self._entries, default=self.last_removed)
        later = {position: disks for position, disks in self.members.items() if keeps_rest and position > index}
        self.members = later if members is None else {index: members, **later}


def name_with_disk(replica: str, disk: int) -> str:
    """Return the replica's name, followed by its disk number if the replica has lost an earlier disk.

    A replica with a new disk counts as a different replica, because it has forgotten its votes and its log.
    """
    return f"{replica} with disk {disk}" if disk else replica


class JournalState:
    """The term, vote and log of a Raft replica, as reconstructed from its journal."""

    def __init__(self, replica: str, disk: int = 0) -> None:
        self.replica = replica
        self.term = 0
        self.voted: str | None = None
        self.use_disk(disk)
        self.log = JournalLog()

    def use_disk(self, number: int) -> None:
        self.disk, self.owner = number, name_with_disk(self.replica, number)
