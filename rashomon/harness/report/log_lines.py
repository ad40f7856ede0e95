"""What the replicas wrote into their logs, on the time axis of the run.

`log-times.jsonl` (see `rashomon.harness.engine.monitor`) says how long each log was at which time, so a line was written at the
first time at which the log contained it. Lines from before the run began are left out.

A page shows at most `MOST_LINES`. Of more, those stay that say something new, or come soon after a fault or its healing:
lines that differ only in numbers count as the same one.
"""

from __future__ import annotations

import json
import re
from collections import Counter
from collections.abc import Callable, Iterable, Iterator, Sequence
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

from rashomon.harness.history.events import SavedHistory
from rashomon.harness.history.faults import RecordedInjection
from rashomon.harness.report.text import as_integer, plain_text
from rashomon.harness.systems.death import COLOUR

MOST_LINES = 400
_MOST_UNFOLDED = 60
_FEWEST_FOLDED = 3
_MOST_CHARACTERS = 400
MOST_BYTES = 4_000_000
"""Of each log; the rest is not read."""
_SOON_NS = 3_000_000_000
"""How long after the begin or the end of a fault a line may be its consequence."""

_VARIABLE = re.compile(r"\b[0-9a-fA-F]{8,}\b|\d+")
_TIMESTAMP = re.compile(
    r"^(\d+:[A-Z] |\W*)"  # logs of Redis begin with the process and its role
    r"([a-z]*)"  # etcd writes `raft2026/12/23`
    r"(\d{4}[-/]\d\d[-/]\d\d[T ]|\d{1,2} [A-Z][a-z]{2} \d{4} |[A-Z][a-z]{2} +\d{1,2} )?"
    r"\d\d:\d\d:\d\d([.,]\d+)?( ?(Z|[+-]\d\d:?\d\d|UTC)\b)?[\]\s|*#:-]*"
)
"""At the beginning of a line. The second group is no part of the time."""


@dataclass(frozen=True)
class LogLine:
    """A line that a replica wrote. `time` is in nanoseconds since the run began."""

    time: int
    replica: str
    text: str
    rank: int = 0
    """The order in which lines get a place on the page: the lowest first."""


@dataclass
class LogLines:
    """The lines that a page shows, by time."""

    lines: list[LogLine] = field(default_factory=list)
    left_out: int = 0
    """How many more there are."""
    unread: list[str] = field(default_factory=list)
    """The replicas whose logs are too long to be read as a whole."""


@dataclass(frozen=True)
class Entry:
    """What happened at one time: a fault, a finding, a line of a log, or several lines that are folded."""

    kind: str
    """`fault`, `finding` or `log`."""
    time: int
    text: str
    replica: str = ""
    folded: tuple[LogLine, ...] = ()


def chronicle(lines: Sequence[LogLine], events: Iterable[Entry]) -> list[Entry]:
    """Return the lines between the faults and findings, by time. The less informative ones are folded where there are many."""
    entries: list[Entry] = []
    folded: list[LogLine] = []

    def unfold() -> None:
        if len(folded) >= _FEWEST_FOLDED:
            entries.append(Entry("log", folded[0].time, "", folded=tuple(folded)))
        else:
            entries.extend(Entry("log", line.time, line.text, line.replica) for line in folded)
        folded.clear()

    everything: list[Entry | LogLine] = [*events, *lines]  # of equal times the events come first
    for one in sorted(everything, key=lambda one: one.time):
        if isinstance(one, LogLine) and one.rank >= _MOST_UNFOLDED:
            folded.append(one)
            continue
        unfold()
        entries.append(one if isinstance(one, Entry) else Entry("log", one.time, one.text, one.replica))
    unfold()
    return entries


def read_log_lines(run: Path, faults: Sequence[RecordedInjection], most: int = MOST_LINES) -> LogLines:
    """Return the lines of all replicas whose times are known; none if no times were recorded."""
    found = LogLines()
    lines: list[LogLine] = []
    for file, samples in logs_with_times(run):
        lines += timed_lines(file, samples)
        if file.stat().st_size > samples[0][0] + MOST_BYTES:
            found.unread.append(file.stem)
    chosen = _most_informative(lines, faults, most)
    found.left_out = len(lines) - len(chosen)
    found.lines = sorted(chosen, key=lambda line: line.time)  # lines of one time stay in their order
    return found


def logs_with_times(run: Path) -> list[tuple[Path, list[tuple[int, int]]]]:
    """Return each log whose times were recorded, with its samples for `timed_lines`."""
    times: dict[str, list[tuple[int, int]]] = {}
    try:
        for sample in SavedHistory(run / "log-times.jsonl"):
            time, size = as_integer(sample.get("time")), as_integer(sample.get("bytes"))
            if time is not None and size is not None:
                times.setdefault(str(sample.get("replica")), []).append((size, time))
    except OSError:
        return []
    files = sorted((run / "logs").glob("*.log"))
    return [(file, sorted(times[file.stem])) for file in files if file.stem in times and not file.is_symlink()]


def timed_lines(
    file: Path, samples: Sequence[tuple[int, int]], is_wanted: Callable[[str], bool] = bool
) -> Iterator[LogLine]:
    """Yield the lines that the log got after the first sample. `samples` are sizes with their times."""
    place = 1
    try:
        with file.open("rb") as log:
            end = log.seek(samples[0][0])
            for line in log.read(MOST_BYTES).splitlines(keepends=True):
                end += len(line)
                while place < len(samples) and samples[place][0] < end:
                    place += 1
                if place == len(samples):
                    return  # written when the run was over
                if is_wanted(whole := line.decode("utf-8", "replace")) and (text := readable(whole)):
                    yield LogLine(samples[place][1], file.stem, text)
    except OSError:
        return  # what could be read is enough


def readable(line: str) -> str:
    """Return the line without its time, and of a JSON object the message with the other fields behind it."""
    line = COLOUR.sub("", line).strip()
    if line.startswith("{"):
        try:
            fields: dict[str, Any] = json.loads(line)
        except (ValueError, RecursionError):
            fields = {}
        for name in ("msg", "message"):
            if isinstance(message := fields.pop(name, None), str):
                others = [f"{key}={plain_text(value, 60)}" for key, value in fields.items() if key not in _USUAL_FIELDS]
                line = " ".join([message, *others])
                break
    return plain_text(_TIMESTAMP.sub(lambda found: f"{found[2]} " if found[2] else "", line, count=1), _MOST_CHARACTERS)


def kind_of(text: str) -> str:
    """Return what lines have in common that differ only in numbers."""
    return _VARIABLE.sub("#", text)


_USUAL_FIELDS = {"ts", "time", "timestamp", "level", "caller", "logger"}


def _most_informative(lines: Sequence[LogLine], faults: Sequence[RecordedInjection], most: int) -> list[LogLine]:
    """Return at most `most` lines with their ranks: first those after a fault or a healing, and of these the rare ones."""
    moments = [time for fault in faults for time in (fault.began, fault.ended) if time is not None]
    kinds = [kind_of(line.text) for line in lines]
    frequency = Counter(kinds)
    seen: Counter[tuple[str, str]] = Counter()
    keys = []
    for place, (line, kind) in enumerate(zip(lines, kinds, strict=True)):
        seen[line.replica, kind] += 1
        is_soon = any(0 <= line.time - moment <= _SOON_NS for moment in moments)
        keys.append((seen[line.replica, kind] > 3, not is_soon, frequency[kind], place))
    return [
        LogLine(lines[place].time, lines[place].replica, lines[place].text, rank)
        for rank, (*_, place) in enumerate(sorted(keys)[:most])
    ]
