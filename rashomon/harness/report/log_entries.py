"""Merges the replicas' log lines with faults and findings, for the chronological log of a report."""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from dataclasses import dataclass
from itertools import groupby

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
    folded: tuple[Entry, ...] = ()


def merge_with_events(lines: Sequence[LogLine], events: Iterable[Entry]) -> list[Entry]:
    """Merge log lines with faults and findings in time order.

    Three or more consecutive lines of low priority are collapsed into one entry.
    """
    entries: list[Entry] = []
    items: list[Entry | LogLine] = [*events, *lines]  # at equal times, events come before log lines
    for is_minor, group in groupby(sorted(items, key=lambda item: item.time), _is_minor):
        run = [item if isinstance(item, Entry) else Entry("log", item.time, item.text, item.replica) for item in group]
        if is_minor and len(run) >= _MIN_COLLAPSED_LINES:
            entries.append(Entry("log", run[0].time, "", folded=tuple(run)))
        else:
            entries += run
    return entries


def _is_minor(item: Entry | LogLine) -> bool:
    return isinstance(item, LogLine) and item.rank >= _MAX_EXPANDED_LINES
