"""The log of a Raft replica: numbered entries, of which the oldest may have been replaced by a snapshot."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Any

Entry = list[Any]
"""A Raft log entry, `[term, command]`. The term is that of the leader that created it. The command is one of these:

    [client, sequence, operation]     a client's request
    {"members": {"n1": 0, "n2": 0}}   a new configuration; see `rashomon.node.protocols.raft_members`
    null                              a no-op
"""


class RaftLog:
    """The in-memory Raft log, from index `last_removed + 1` to `last_index`. Indexes start at 1, and index 0 has term 0."""

    def __init__(self) -> None:
        self.last_removed = 0
        """The index of the last entry that was discarded because a snapshot covers it, or 0 if there is none."""
        self._last_removed_term = 0
        self._entries: list[Entry] = []

    @property
    def last_index(self) -> int:
        return self.last_removed + len(self._entries)

    @property
    def last_term(self) -> int:
        return self._entries[-1][0] if self._entries else self._last_removed_term

    def term(self, index: int) -> int | None:
        """Return the term of the entry at `index`, or None if the entry does not exist or precedes `last_removed`."""
        if index == self.last_removed:
            return self._last_removed_term
        if self.last_removed < index <= self.last_index:
            term: int = self._entries[index - self.last_removed - 1][0]
            return term
        return None

    def __getitem__(self, index: int) -> Entry:
        if not self.last_removed < index <= self.last_index:
            raise KeyError(index)
        return self._entries[index - self.last_removed - 1]

    def entries(self, first: int, last: int) -> list[Entry]:
        """Return the entries from index `first` to `last` inclusive, or fewer if the log ends before `last`. Entry
        `first` must not have been discarded.
        """
        return self._entries[first - self.last_removed - 1 : last - self.last_removed]

    def replace_from(self, first: int, entries: Sequence[Entry]) -> None:
        """Replace all entries from index `first` on with `entries`. `first` must not exceed `last_index + 1`."""
        del self._entries[first - self.last_removed - 1 :]
        self._entries.extend(entries)

    def first_of_its_term(self, index: int) -> int:
        """Return the index of the earliest entry in the log that has the same term as the entry at `index`."""
        term = self.term(index)
        while index - 1 > self.last_removed and self.term(index - 1) == term:
            index -= 1
        return index

    def remove_up_to(self, index: int) -> None:
        """Discard the entries up to and including `index`, unless they have already been discarded."""
        if index > self.last_removed:
            term = self.term(index)
            assert term is not None, f"entry {index} doesn't exist"
            del self._entries[: index - self.last_removed]
            self.last_removed, self._last_removed_term = index, term

    def reset(self, index: int, term: int) -> None:
        """Discard all entries, and continue the log after a snapshot whose last entry has this index and term."""
        self._entries.clear()
        self.last_removed, self._last_removed_term = index, term
