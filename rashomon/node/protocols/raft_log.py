"""The log of a Raft replica: numbered entries, of which the oldest may have been replaced by a snapshot."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Any

Entry = list[Any]
"""`[term, command]`: the term of the leader that wrote it, and what it says:

    [client, sequence, operation]     a client's request
    {"members": {"n1": 0, "n2": 0}}   these are the members from here on, see `rashomon.node.protocols.raft_members`
    null                              nothing: a no-op
"""


class RaftLog:
    """Entries `last_removed + 1` to `last_index`, in memory. Indices begin at 1; index 0, before everything, has term 0."""

    def __init__(self) -> None:
        self.last_removed = 0
        """The index of the last entry that was removed, because a snapshot replaces it; 0 if none was."""
        self._last_removed_term = 0
        self._entries: list[Entry] = []

    @property
    def last_index(self) -> int:
        return self.last_removed + len(self._entries)

    @property
    def last_term(self) -> int:
        return self._entries[-1][0] if self._entries else self._last_removed_term

    def term(self, index: int) -> int | None:
        """The term of an entry; None if it was removed or doesn't exist."""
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
        """The entries from `first` to `last`, or to the end; `first` must not have been removed."""
        return self._entries[first - self.last_removed - 1 : last - self.last_removed]

    def replace_from(self, first: int, entries: Sequence[Entry]) -> None:
        """Replace everything from `first` on by `entries`. `first` is at most one beyond the end."""
        del self._entries[first - self.last_removed - 1 :]
        self._entries.extend(entries)

    def first_of_its_term(self, index: int) -> int:
        """The index of the first entry in the run of entries of one term that contains `index`."""
        term = self.term(index)
        while index - 1 > self.last_removed and self.term(index - 1) == term:
            index -= 1
        return index

    def remove_up_to(self, index: int) -> None:
        """Remove the entries up to `index`, if they are still there."""
        if index > self.last_removed:
            term = self.term(index)
            assert term is not None, f"entry {index} doesn't exist"
            del self._entries[: index - self.last_removed]
            self.last_removed, self._last_removed_term = index, term

    def reset(self, index: int, term: int) -> None:
        """Remove all entries. The log goes on after the entry `index`, which is of this term."""
        self._entries.clear()
        self.last_removed, self._last_removed_term = index, term
