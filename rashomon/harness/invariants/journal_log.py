"""The log that the journal of a Raft replica describes. The judge reads it without the code with which replicas keep theirs."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Any

Entry = list[Any]
"""`[term, request]`: the term of the leader that wrote it, and a client's request, `{"members": ...}`, or null for a no-op."""

Disks = dict[str, int]
"""By member: the number of its disk."""


class JournalLog:
    """Entries by index, from 1 on. Those up to `last_removed` are gone: a snapshot replaces them."""

    def __init__(self) -> None:
        self.last_removed = self.last_index = 0
        self._removed_term = 0
        """The term of the last removed entry; 0 if there is none."""
        self._entries: dict[int, Entry] = {}
        self.members: dict[int, Disks] = {}
        """By index: the members that an entry names, or a snapshot. In order; the last one counts."""

    @property
    def last_term(self) -> int:
        return self._entries[self.last_index][0] if self._entries else self._removed_term

    def term(self, index: int) -> int | None:
        """Return the term of an entry; None if it isn't there."""
        if index == self.last_removed:
            return self._removed_term
        entry = self._entries.get(index)
        return None if entry is None else entry[0]

    def __getitem__(self, index: int) -> Entry:
        return self._entries[index]

    def replace_from(self, first: int, entries: Sequence[Entry]) -> None:
        """Replace everything from `first` on, which is at most one beyond the end."""
        for index in range(first, self.last_index + 1):
            del self._entries[index]
        self._entries.update(enumerate(entries, first))
        self.last_index = first + len(entries) - 1
        if self.members:
            self.members = {index: disks for index, disks in self.members.items() if index < first}
        for entry in entries:
            if type(entry[1]) is dict:
                self._note_members(first, entries)
                break

    def _note_members(self, first: int, entries: Sequence[Entry]) -> None:
        for index, entry in enumerate(entries, first):
            if isinstance(entry[1], dict):
                self.members[index] = entry[1]["members"]

    def begin_after(self, index: int, term: int, members: Disks | None = None) -> None:
        """Remove all entries up to `index`, which is of this term. If the log has another entry there, remove all.

        `members` are those of the snapshot; None if the first ones have not changed up to there.
        """
        keeps_rest = self.term(index) == term
        self._entries = {place: entry for place, entry in self._entries.items() if keeps_rest and place > index}
        self.last_removed, self._removed_term = index, term
        self.last_index = max(self._entries, default=self.last_removed)
        later = {place: disks for place, disks in self.members.items() if keeps_rest and place > index}
        self.members = later if members is None else {index: members, **later}
