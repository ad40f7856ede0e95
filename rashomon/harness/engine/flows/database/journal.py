"""The journal of a database's changed rows. Triggers write it within the application's transactions."""

from __future__ import annotations

from abc import ABC, abstractmethod
from typing import Any, NamedTuple

Row = dict[str, Any]

INSTALL_ATTEMPTS = 3
"""How often adding triggers to a table may fail. A migration or a vacuum can lock the table for a while."""
MIN_DISTINCT_ID = 10_000_000
"""Numbers of this size are not equal by coincidence."""
_FIRST_ID = 317_130_001
_RANGE_SIZE = 1_000_000
_RANGE_COUNT = 1_200
MAX_MOVED_ID = _FIRST_ID + _RANGE_COUNT * _RANGE_SIZE
"""All ranges fit into a signed 32-bit integer, and lie below the current Unix time."""


class ObservedTable(NamedTuple):
    name: str
    """The name in the observer's output."""
    key: tuple[str, ...]
    """The columns of the primary key, if there is one."""
    references: tuple[str, ...] = ()
    """The columns of the foreign keys."""


class RowChange(NamedTuple):
    """An entry of the journal. An insertion has no `old` row, and a deletion has no `new` row."""

    entry: str
    """Identifies the entry until the journal is cleared. A cascaded change has the entry of its cause."""
    table: ObservedTable
    old: Row | None
    new: Row | None


class IdRanges:
    """Gives each sequence of a run its own range of large numbers."""

    def __init__(self) -> None:
        self._used = 0

    def next_start(self) -> int:
        start = _FIRST_ID + self._used % _RANGE_COUNT * _RANGE_SIZE
        self._used += 1
        return start


class RowJournal(ABC):
    """The journal of all databases in one server. Every method except `close` can raise `SqlError`."""

    def __init__(self) -> None:
        self.observed: set[str] = set()
        """The names of the tables that have got their triggers."""
        self.unobserved: dict[str, str] = {}
        """The reason for each table, or other part of the data, whose changes the journal lacks."""

    def _record_attempt(self, table: str, problem: str | None) -> None:
        """Record whether a table has got its triggers."""
        if problem:
            self.unobserved[table] = problem
        else:
            if table not in self.observed:  # otherwise the problem may be that of another partition
                self.unobserved.pop(table, None)
            self.observed.add(table)

    @abstractmethod
    def install(self) -> None:
        """Add triggers to the tables that are new or altered. This is fast if there are none."""

    @abstractmethod
    def move_ids(self, ranges: IdRanges) -> None:
        """Move each sequence to its own range, once, if its columns can hold such numbers."""

    @abstractmethod
    def read(self) -> list[RowChange]:
        """Return the committed changes since `clear`, the oldest first."""

    @abstractmethod
    def clear(self) -> None:
        """Remove the committed changes, without waiting for open transactions."""

    @abstractmethod
    def close(self) -> None: ...
