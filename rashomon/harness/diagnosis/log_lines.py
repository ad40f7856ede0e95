"""Places the lines of the replicas' logs on the time axis of a run.

`log-times.jsonl` (see `rashomon.harness.engine.monitor`) samples the size of each log over time. A line gets the time
of the first sample that includes it. In virtual time, each line starts with its exact time instead. Lines from
before the run began are omitted.

A report shows at most `MAX_LINES` lines. If there are more, it prefers rare lines, and lines that closely follow a
fault or its healing. Lines that differ only in numbers count as repetitions.
"""

from __future__ import annotations

import re
from collections import Counter
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path

from rashomon.checking.history.events import SavedHistory
from rashomon.checking.history.faults import RecordedInjection
from rashomon.checking.history.values import as_integer
from rashomon.harness.systems.log_text import line_pattern, readable

MAX_LINES = 400
MAX_LOG_BYTES = 4_000_000
"""The maximum number of bytes that are read from each replica's log. The rest is ignored."""
_SOON_NS = 3_000_000_000
"""A log line within this many nanoseconds after a fault begins or ends is treated as a possible consequence of the fault."""

_VIRTUAL_TIME = re.compile(r"(-?\d{1,9}\.\d{6}) ")


@dataclass(frozen=True)
class LogLine:
    """A line that a replica wrote. `time` is in nanoseconds since the run began."""

    time: int
    replica: str
    text: str
    rank: int = 0
    """The line's priority for display. A lower rank means a more informative line, which is less likely to be hidden."""
    is_continuation: bool = False
    """Whether the line is indented, like those of a stack trace. Known only in virtual time."""


@dataclass
class LogLines:
    """The log lines that a report shows, sorted by time."""

    lines: list[LogLine]
    left_out: int
    """The number of log lines that were read but are not shown."""
    unread: list[str]
    """The replicas whose logs are too long to be read completely."""
    all_lines: list[LogLine]
    """Every line that was read, with those of each replica in their order."""


def read_log_lines(
    run: Path, faults: Sequence[RecordedInjection], limit: int = MAX_LINES, has_virtual_times: bool = False
) -> LogLines:
    """Return the most informative log lines of all replicas, with their times. Empty if the run recorded no log times."""
    lines: list[LogLine] = []
    unread: list[str] = []
    if has_virtual_times:
        logs, unread = read_virtual_logs(run)
        lines = [line for line in virtual_lines(logs) if line.time >= 0]
    for file, samples in logs_with_times(run):
        lines += timed_lines(file, samples)
        if file.stat().st_size > samples[0][0] + MAX_LOG_BYTES:
            unread.append(file.stem)
    chosen = _most_informative(lines, faults, limit)
    # The sort is stable, so simultaneous lines keep their order.
    return LogLines(sorted(chosen, key=lambda line: line.time), len(lines) - len(chosen), unread, lines)


def read_virtual_logs(run: Path) -> tuple[dict[str, list[str]], list[str]]:
    """Return the lines of each replica's log, and the replicas whose logs are too long to be read completely."""
    logs = {}
    unread = []
    for file in sorted((run / "logs").glob("*.log")):
        if file.is_file() and not file.is_symlink():
            with suppress(OSError), file.open("rb") as log:
                logs[file.stem] = log.read(MAX_LOG_BYTES).decode("utf-8", "replace").splitlines()
                unread += [file.stem] if log.read(1) else []
    return logs, unread


def split_virtual_time(log: Iterable[str]) -> Iterator[tuple[int, str]]:
    """Yield the time and the text of each line of a log in virtual time. A line without a time follows the one before it."""
    time_ns = 0
    for line in log:
        if match := _VIRTUAL_TIME.match(line):
            time_ns, line = round(float(match[1]) * 1e6) * 1000, line[match.end() :]
        yield time_ns, line


def virtual_lines(logs: Mapping[str, Iterable[str]]) -> list[LogLine]:
    """Merge the logs of a run in virtual time. The lines of the setup have negative times."""
    lines = [
        LogLine(time_ns, replica, text, is_continuation=line.startswith(("  ", "\t")))
        for replica, log in logs.items()
        for time_ns, line in split_virtual_time(log)
        if (text := readable(line))
    ]
    return sorted(lines, key=lambda line: line.time)


def logs_with_times(run: Path) -> list[tuple[Path, list[tuple[int, int]]]]:
    """Return each log file of a run that has size samples, together with its (size, time) samples."""
    times: dict[str, list[tuple[int, int]]] = {}
    try:
        for sample in SavedHistory(run / "log-times.jsonl"):
            time = as_integer(sample.get("time"))
            size = as_integer(sample.get("bytes"))
            if time is not None and size is not None:
                times.setdefault(str(sample.get("replica")), []).append((size, time))
    except OSError:
        return []
    files = sorted((run / "logs").glob("*.log"))
    return [(file, sorted(times[file.stem])) for file in files if file.stem in times and not file.is_symlink()]


def timed_lines(
    file: Path, samples: Sequence[tuple[int, int]], is_wanted: Callable[[str], bool] = bool
) -> Iterator[LogLine]:
    """Yield the log lines that were written between the first and the last sample of the log's size, each with its
    time.

    `samples` are (size, time) pairs. Empty lines, and lines for which `is_wanted` returns False, are skipped.
    """
    index = 1
    try:
        with file.open("rb") as log:
            end = log.seek(samples[0][0])
            for line in log.read(MAX_LOG_BYTES).splitlines(keepends=True):
                end += len(line)
                while index < len(samples) and samples[index][0] < end:
                    index += 1
                if index == len(samples):
                    return  # the remaining lines were written after the run
                if is_wanted(decoded := line.decode("utf-8", "replace")) and (text := readable(decoded)):
                    yield LogLine(samples[index][1], file.stem, text)
    except OSError:
        return  # keep the lines that were read so far


def _most_informative(lines: Sequence[LogLine], faults: Sequence[RecordedInjection], limit: int) -> list[LogLine]:
    """Rank log lines and return the best `limit` of them.

    A line ranks last if its replica has already logged three similar lines. Otherwise, lines soon after a fault or a
    healing come first, and among them the rarest.
    """
    fault_times = [time for fault in faults for time in (fault.began, fault.ended) if time is not None]
    kinds = [line_pattern(line.text) for line in lines]
    frequency = Counter(kinds)
    seen: Counter[tuple[str, str]] = Counter()
    keys = []
    for index, (line, kind) in enumerate(zip(lines, kinds, strict=True)):
        seen[line.replica, kind] += 1
        is_soon = any(0 <= line.time - time <= _SOON_NS for time in fault_times)
        keys.append((seen[line.replica, kind] > 3, not is_soon, frequency[kind], index))
    return [
        LogLine(lines[index].time, lines[index].replica, lines[index].text, rank)
        for rank, (*_, index) in enumerate(sorted(keys)[:limit])
    ]
