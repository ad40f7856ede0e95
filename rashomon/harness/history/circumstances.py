"""What faults have actually met, as opposed to what was planned for them.

A run measures `FaultCircumstances` for each fault (`diagnosis/exposure.py`). The rules for `held`, the evidence of a cell, the
list of what never occurred, and the confirmation of a fix all read this one structure.
"""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from dataclasses import dataclass, field
from typing import Final

from rashomon.harness.text import counted, list_first

DEQUEUE: Final = "dequeue"
ENQUEUE: Final = "enqueue"
CLEAN_EXIT: Final = "clean exit"
EARLIER_RESTART: Final = "replica that had restarted before"
PARTIAL_FILE: Final = "partly written file"
EVENT_BY_FILE_STATE: Final = {"zeros": "tail of zeros in a file", "torn": "torn append", "hole": "hole in a file"}
MIB: Final = 2**20
_MAX_FILES = 8
_FEW_WRITES = 100
"""A fix often slows a store down, so a repeat may have fewer writes than its finding, unless it has fewer than this."""


@dataclass(frozen=True, kw_only=True)
class FaultCircumstances:
    """What one or several faults have met. Changes count if they were acknowledged before the fault ended."""

    faults: int = 0
    """The number of faults. It is 0 for the time before the first fault."""
    writes: int = 0
    """The number of writes."""
    lasting_writes: int = 0
    """The number of writes whose loss the final reads would have shown."""
    lasting_deletes: int = 0
    """The same for deletes."""
    missed_writes: int = 0
    """The number of lasting writes during the fault."""
    written_bytes: int | None = None
    """The size of all written values, for the fault that met the most. None for simulated replicas."""
    events: list[str] = field(default_factory=list)
    """The kinds of change before the fault, an earlier restart, a `clean exit`, and the states in which files were left."""
    fault_names: list[str] = field(default_factory=list)
    """The names of the faults, such as `disk-slow`."""
    idle_seconds: float = 0.0
    """The time from the last write to the fault, for the fault that came soonest after a write."""
    failed_exits: int = 0
    """The number of replicas whose shutdown ended with an error."""
    spared_replica: bool = False
    """Whether each restart left some replica running."""
    data_files: list[str] = field(default_factory=list)
    """The files with the store's data that a power loss has reached."""
    renamed_files: list[str] = field(default_factory=list)
    """Those of them whose rename was not synced, and was not undone."""

    @classmethod
    def total(cls, parts: Sequence[FaultCircumstances], *, of_one_run: bool) -> FaultCircumstances:
        """Add up several faults. Those of one run have met the same changes, which count once."""

        def add(counts: Iterable[int]) -> int:
            return max(counts, default=0) if of_one_run else sum(counts)

        return cls(
            faults=sum(part.faults for part in parts),
            writes=add(part.writes for part in parts),
            lasting_writes=add(part.lasting_writes for part in parts),
            lasting_deletes=add(part.lasting_deletes for part in parts),
            missed_writes=add(part.missed_writes for part in parts),
            written_bytes=max((part.written_bytes for part in parts if part.written_bytes is not None), default=None),
            events=sorted({event for part in parts for event in part.events}),
            fault_names=sorted({name for part in parts for name in part.fault_names}),
            idle_seconds=min((part.idle_seconds for part in parts), default=0.0),
            failed_exits=sum(part.failed_exits for part in parts),
            spared_replica=bool(parts) and all(part.spared_replica for part in parts),
            data_files=sorted({file for part in parts for file in part.data_files})[:_MAX_FILES],
            renamed_files=sorted({file for part in parts for file in part.renamed_files})[:_MAX_FILES],
        )

    @classmethod
    def common(cls, parts: Sequence[FaultCircumstances]) -> FaultCircumstances:
        """Return the events and the amount of data that each of several runs has had."""
        events = [event for event in parts[0].events if all(event in part.events for part in parts)]
        written_bytes = min(part.written_bytes or 0 for part in parts)
        return cls(events=events, writes=min(part.writes for part in parts), written_bytes=written_bytes)

    def lacks(self, needed: FaultCircumstances) -> list[str]:
        """Return phrases such as `no torn append` for the events and the amount of data that these faults have not met."""
        phrases = [f"no {event}" for event in needed.events if event not in self.events]
        needed_bytes = needed.written_bytes or 0
        written_bytes = self.written_bytes or 0
        if needed_bytes >= MIB and 2 * written_bytes < needed_bytes:
            phrases.append(f"only {format_size(written_bytes)} of data instead of {format_size(needed_bytes)}")
        elif self.writes < _FEW_WRITES <= 2 * needed.writes and 2 * self.writes < needed.writes:
            phrases.append(f"fewer than half of {counted(needed.writes, 'write')}")
        return phrases

    @property
    def lacks_dequeue(self) -> bool:
        return ENQUEUE in self.events and DEQUEUE not in self.events

    def describe_renames(self) -> str:
        files = list_first(self.renamed_files, 1, "file")
        return f"a real power loss could undo the unsynced rename of {files}, but the simulated one did not"


def format_size(size_bytes: int) -> str:
    if size_bytes >= MIB:
        return f"{size_bytes / MIB:.1f} MiB"
    return f"{size_bytes // 1024} KiB" if size_bytes >= 1024 else counted(size_bytes, "byte")
