"""Merges the replicas' log lines with faults and findings, for the chronological log of a report."""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from dataclasses import dataclass

from rashomon.harness.diagnosis.log_lines import LogLine

_MAX_EXPANDED_LINES = 60
_MIN_COLLAPSED_LINES = 3


@dataclass(frozen=True)
class Entry:
    """One entry in a report's chronological log: a fault, a finding, a log line, or a collapsed group of log lines."""

    kind: str
    """The type of entry: `fault`, `finding` or `log`."""
    time: int
    text: str
    replica: str = ""
    folded: tuple[LogLine, ...] = ()


def merge_with_events(lines: Sequence[LogLine], events: Iterable[Entry]) -> list[Entry]:
    """Merge log lines with faults and findings in time order.

    Three or more consecutive lines of low priority are collapsed into one entry.
    """
    entries: list[Entry] = []
    folded: list[LogLine] = []

    def flush_folded() -> None:
        if len(folded) >= _MIN_COLLAPSED_LINES:
            entries.append(Entry("log", folded[0].time, "", folded=tuple(folded)))
        else:
            entries.extend(Entry("log", line.time, line.text, line.replica) for line in folded)
        folded.clear()

    items: list[Entry | LogLine] = [*events, *lines]  # at equal times, events come before log lines
    for item in sorted(items, key=lambda item: item.time):
        if isinstance(item, LogLine) and item.rank >= _MAX_EXPANDED_LINES:
            folded.append(item)
            continue
        flush_folded()
        entries.append(item if isinstance(item, Entry) else Entry("log", item.time, item.text, item.replica))
    flush_folded()
    return entries
