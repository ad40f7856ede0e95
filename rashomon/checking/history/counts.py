"""The counts of a run: its successful operations around each fault, and what its faults have met.

`diagnosis/count_table.py` counts the former, and `diagnosis/exposure.py` the latter. The evidence of a cell, its zeros, and the
confirmation of a fix read only these counts. A count that was not measured is absent, and never zero.
"""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass, field
from typing import Final

DEQUEUE: Final = "dequeue"
ENQUEUE: Final = "enqueue"
MIB: Final = 2**20
_MAX_FILES = 8

# The names in `Counts.by_name`. They are stored, and must never change. A write is *lasting* if it was never overwritten,
# and was read after healing. Changes count if they were acknowledged before the fault ended.
FAULTS: Final = "faults"
WRITES: Final = "earlier write"
WRITTEN_BYTES: Final = "written bytes"
LASTING_WRITES: Final = "lasting write"
LASTING_DELETES: Final = "lasting delete"
LASTING_OVERWRITES: Final = "lasting overwrite"
RECENT_WRITES: Final = "recent write"
LATER_READS: Final = "later read"
WRITES_DURING: Final = "write during fault"
WRITES_ELSEWHERE: Final = "write at another replica"
MISSED_WRITES: Final = "missed writes"
CAUGHT_UP_READS: Final = "read of a replica that had missed writes"
TAKEOVERS: Final = "takeover"
LEADER_HITS: Final = "leader hit"
TOTAL_OUTAGES: Final = "all replicas down"
RESTARTS_FROM_DISK: Final = "restart from disk"
DISK_ERRORS: Final = "disk error"
CLEAN_EXITS: Final = "clean exit"
EARLIER_RESTARTS: Final = "replica that had restarted before"
PARTIAL_FILES: Final = "partly written file"
EARLIER_RUNS: Final = "runs of an earlier format"
COUNT_BY_FILE_STATE: Final = {"zeros": "tail of zeros in a file", "torn": "torn append", "hole": "hole in a file"}

Successes = dict[str, dict[str, int]]
"""The number of successful operations, by the replica's role or name, and then by the name of their kind. Without zeros."""


@dataclass(frozen=True)
class CountedKind:
    """A function, or for transactions, whether they write, and their SQL level."""

    name: str
    """For example `read`, `cas without effect` or `writing transaction at serializable`."""
    is_write: bool = False
    """Whether such an operation changes data."""
    level: str = ""
    """The level of a transaction in a run that mixes levels."""

    @property
    def is_read(self) -> bool:
        return not self.is_write or self.name == DEQUEUE

    @classmethod
    def of_transaction(cls, is_write: bool, level: str) -> CountedKind:
        name = "writing transaction" if is_write else "read-only transaction"
        return cls(f"{name} at {level}" if level else name, is_write, level)


@dataclass(frozen=True, kw_only=True)
class FaultRow:
    """The operations that succeeded during one fault, and after it."""

    number: int
    """The number of the injection."""
    kind: str
    """The kind of fault, such as `network`."""
    had_effect: bool = False
    """Whether an effect of the fault was measured."""
    during: Successes = field(default_factory=dict)
    """Until the healing began."""
    after: Successes = field(default_factory=dict)
    """From then until the next fault, or else the final reads."""
    takeovers: int | None = None
    """The number of other replicas that became the leader. None if the leader is unknown, or the fault stopped all replicas."""


@dataclass(frozen=True, kw_only=True)
class RunCounts:
    """A run's table of counts. An operation counts at the time of its response, under the role that was last observed."""

    kinds: list[CountedKind] = field(default_factory=list)
    """The kinds of operation that were sent."""
    before: Successes = field(default_factory=dict)
    """Before the first fault."""
    faults: list[FaultRow] = field(default_factory=list)
    """A row for each fault. If faults overlap, so do their rows."""
    final: Successes = field(default_factory=dict)
    """The final reads."""
    total: Successes = field(default_factory=dict)
    """The whole run. It also names the roles or replicas that have served nothing."""

    @property
    def unread(self) -> list[str]:
        """The roles or replicas at which no read has succeeded."""
        reads = {kind.name for kind in self.kinds if kind.is_read}
        return [role for role, row in self.total.items() if reads.isdisjoint(row)]


@dataclass(frozen=True, kw_only=True)
class Counts:
    """What one or several faults have met, or the time before the first fault."""

    by_name: dict[str, int] = field(default_factory=dict)
    """By the names above, and by the name of each kind of write: those before the fault, or for an SQL level, since then."""
    fault_names: list[str] = field(default_factory=list)
    """The names of the faults, such as `disk-slow`."""
    data_files: list[str] = field(default_factory=list)
    """The files with the store's data that a power loss has reached."""
    unread: list[str] = field(default_factory=list)
    """The roles or replicas at which no read has succeeded in any of the runs."""

    __iter__ = None  # otherwise Python would iterate through `__getitem__`, without an end

    def __getitem__(self, name: str) -> int:
        return self.by_name.get(name, 0)

    def is_zero(self, name: str) -> bool:
        """Return whether a count was measured, and is zero."""
        return self.by_name.get(name) == 0

    @classmethod
    def total(cls, parts: Sequence[Counts], *, of_one_run: bool) -> Counts:
        """Add up several faults. Those of one run have met the same operations, so the largest of their counts stands."""
        by_name: dict[str, int] = {}
        for part in parts:
            for name, count in part.by_name.items():
                is_sum = name == FAULTS or not (of_one_run or name == WRITTEN_BYTES)
                by_name[name] = by_name.get(name, 0) + count if is_sum else max(by_name.get(name, 0), count)
        return cls(
            by_name=by_name,
            fault_names=sorted({name for part in parts for name in part.fault_names}),
            data_files=sorted({file for part in parts for file in part.data_files})[:_MAX_FILES],
            unread=[role for first in parts[:1] for role in first.unread if all(role in part.unread for part in parts)],
        )

    @classmethod
    def common(cls, parts: Sequence[Counts]) -> Counts:
        """Return the counts that each of several runs has reached."""
        return cls(by_name={name: min(part[name] for part in parts) for name in parts[0].by_name})
