"""The journal of a database's changed rows. Triggers write it within the application's transactions."""

from __future__ import annotations

from abc import ABC, abstractmethod
from collections import Counter
from collections.abc import Iterator, Sequence
from itertools import cycle
from typing import Any, NamedTuple

from rashomon.flows.database.client import SqlError

Row = dict[str, Any]

MATERIALIZED_VIEW = "a materialized view has no triggers"
TOO_MANY_ROWS = "more than"
"""The beginning of the reason in `unobserved` for a table that is too large to be copied."""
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

    @property
    def key(self) -> tuple[str, ...]:
        """The primary key as text, before the change if the row existed."""
        row = self.old or self.new or {}
        return tuple(str(row.get(column)) for column in self.table.key)


IdRanges = Iterator[int]


def new_id_ranges() -> IdRanges:
    """Return the starts of the ranges that give each sequence of a run its own large numbers."""
    return cycle(range(_FIRST_ID, MAX_MOVED_ID, _RANGE_SIZE))


class RowImage(NamedTuple):
    """The exact content of a row. Each dialect has its own notation for the table and the text."""

    table: str
    text: str


RowDelta = Counter[RowImage]
"""How many copies of each row were added, or removed if negative. Deltas can be summed in any order."""


def difference(first: RowDelta, second: RowDelta) -> RowDelta:
    """Subtract two deltas. Unlike the operator of `Counter`, this keeps negative counts."""
    return RowDelta({row: count for row in (*first, *second) if (count := first[row] - second[row])})


class UnrestorableRows(Exception):
    """Rows cannot be restored exactly, and another attempt would not help."""


class RowRestorer(ABC):
    """Restores the tables that one transaction can reach. After a `SqlError`, a call can be repeated."""

    @abstractmethod
    def prepare(self) -> None:
        """Check the login's privileges, and remember the values of the sequences."""

    @abstractmethod
    def take_delta(self) -> RowDelta:
        """Clear the journal, and return the sum of its entries."""

    @abstractmethod
    def restore(self, delta: RowDelta, attempt: int) -> None:
        """Undo and clear the journal's entries, and apply `delta`, in one transaction.

        The journal also records these writes, and thereby verifies them. `attempt` counts from 0, and selects the locks.
        """

    @abstractmethod
    def reset_ids(self) -> None:
        """Give the sequences the values that they had at `prepare`."""


class RowJournal(ABC):
    """The journal of all databases in one server. Every method except `close` can raise `SqlError`."""

    def __init__(self) -> None:
        self.observed: set[str] = set()
        """The names of the tables that have got their triggers."""
        self.installations: list[str] = []
        """The same names in the order of time. A name is repeated for each partition, and when its triggers are replaced."""
        self.unobserved: dict[str, str] = {}
        """The reason for each table, or other part of the data, whose changes the journal lacks."""
        self.caveats: dict[str, str] = {}
        """For each table that is restored only in part, a predicate such as "is unlogged"."""
        self.altered: set[str] = set()
        """The tables that are no longer restored, because they were altered or dropped."""
        self._is_initialized = False

    def require_initialized(self) -> None:
        """Raise `SqlError` until the server listens on TCP.

        The official images run their init files in a temporary server, which has only the Unix socket.
        """
        if not (self._is_initialized or self._listens_on_tcp()):
            raise SqlError("it does not listen on TCP, so it may still be running its init files")
        self._is_initialized = True

    @abstractmethod
    def _listens_on_tcp(self) -> bool: ...

    def _record_attempt(self, table: str, problem: str | None) -> None:
        """Record whether a table has got its triggers."""
        if problem:
            self.unobserved[table] = problem
        else:
            if table not in self.observed:  # otherwise the problem may be that of another partition
                self.unobserved.pop(table, None)
            self.observed.add(table)
            self.installations.append(table)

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
    def is_standby(self) -> bool:
        """Return whether the server is read-only."""

    @abstractmethod
    def restorers(self) -> Sequence[RowRestorer]:
        """Return the restorers of the observed tables. Later calls return the same objects, and those of new databases."""

    @abstractmethod
    def close(self) -> None: ...
