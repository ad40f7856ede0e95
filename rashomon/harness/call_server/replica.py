"""The clock offsets of one replica: passes them on to its processes, and measures what those processes see."""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from contextlib import closing, suppress
from typing import Any

from rashomon.harness.call_server.machine_code import ClockKind
from rashomon.harness.call_server.process import (
    INACCESSIBLE,
    ProcessClocks,
    name_of,
    programs_in_container,
    programs_of,
)


class ReplicaOffsets:
    """The offsets of a replica's clocks. They outlive its processes, like the clock of a machine."""

    def __init__(self) -> None:
        self.offsets_ns = [0 for _ in ClockKind]
        self.supervisor: int | None = None
        """The pid of the replica's `inside.py`, or None while the replica is down."""
        self.is_container = False
        """Whether `supervisor` is the main process of a container instead, and so one of the replica's programs."""
        self._readers: dict[ClockKind, dict[str, int]] = {kind: {} for kind in ClockKind}
        """For each clock, the programs that have read it since it was set, and how far ahead their last reading was."""

    def set(self, kind: ClockKind, offset_ns: int) -> None:
        """Change an offset in all processes at the same moment.

        A process that reports a reading waits for the server. All processes are made to report before any offset changes, so
        none of them sees the old time after another has seen the new time.
        """
        self.offsets_ns[kind] = offset_ns
        self._readers[kind].clear()
        for _, process in _redirected(self.programs()):
            with suppress(*INACCESSIBLE):
                process.set_reporting(kind, True)
        self.synchronize()

    def synchronize(self) -> None:
        """Update the processes that have an outdated offset."""
        for _, process in _redirected(self.programs()):
            with suppress(*INACCESSIBLE):
                for kind in ClockKind:
                    if process.offset_ns(kind) != self.offsets_ns[kind]:
                        process.set_reporting(kind, True)
                        process.set_offset(kind, self.offsets_ns[kind])

    def record_reading(self, tid: int, kind: ClockKind, ahead_ns: int) -> None:
        """Record a reading that a process has reported. The process stops reporting once it computes the right time."""
        with suppress(*INACCESSIBLE), closing(ProcessClocks(tid)) as process:
            if ahead_ns == self.offsets_ns[kind]:
                process.set_reporting(kind, False)
                self._readers[kind][name_of(tid)] = ahead_ns
            else:
                process.set_offset(kind, self.offsets_ns[kind])

    def observe(self, kind: ClockKind) -> dict[str, Any]:
        """Return the reported readings of a clock, and check the offset in the memory of every process."""
        names_by_tid = self.programs()
        shifted = set()
        for tid, process in _redirected(names_by_tid):
            with suppress(*INACCESSIBLE):
                if process.offset_ns(kind) == self.offsets_ns[kind]:
                    shifted.add(tid)
        return {
            "offset_ns": self.offsets_ns[kind],
            "readers": self._readers[kind],
            "processes": len(names_by_tid),
            "unreached": [(tid, name) for tid, name in names_by_tid.items() if tid not in shifted],
        }

    def programs(self) -> dict[int, str]:
        """Return a live thread and the name of each of the replica's processes."""
        if self.supervisor is None:
            return {}
        return programs_in_container(self.supervisor) if self.is_container else programs_of(self.supervisor)


def _redirected(tids: Iterable[int]) -> Iterator[tuple[int, ProcessClocks]]:
    for tid in tids:
        with suppress(*INACCESSIBLE), closing(ProcessClocks(tid)) as process:
            if process.is_redirected:
                yield tid, process
