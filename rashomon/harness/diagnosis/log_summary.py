"""Summarizes the replicas' logs: new warnings and errors, and the line that was logged when the cluster stalled.

Lines that differ only in numbers are of the same kind. A kind is new if no replica logged it before the clients
started.

At most 4 MB of each log are read. Warnings that began before the first successful operation are listed last, because a
replica may still have been starting.
"""

from __future__ import annotations

import re
from collections import Counter
from collections.abc import Collection, Iterator, Sequence
from dataclasses import replace
from pathlib import Path

from rashomon.checking.history.faults import RecordedInjection
from rashomon.checking.history.values import plain_text
from rashomon.harness.diagnosis.log_lines import MAX_LOG_BYTES, LogLine, logs_with_times, timed_lines
from rashomon.harness.run_result import LogWarning
from rashomon.harness.systems.death import ANSI_COLOR
from rashomon.harness.systems.log_text import line_pattern, readable

_MAX_KINDS = 10
_MAX_LINE_LENGTH = 200
_LEVEL_CHARACTERS = 120
_TRACEBACK = "Traceback (most recent call last):"
"""The first line of a Python traceback. A summary quotes only the part of a log line that precedes this text.

The text can appear in the middle of a line if two threads write at once. Quoting it would suggest that Rashomon itself
had crashed.
"""
_BEFORE_STALL_NS = 500_000_000
"""The cause of a stall may be logged up to this many nanoseconds before the last successful response arrives."""

_LEVEL = re.compile(
    r"(?P<minor>\b(?:INFO?|DEBUG|DBG|TRACE|NOTICE|LOG|DETAIL|STATEMENT|HINT)\b|(?i:[\[<](?:info|information|note|debug|trace)[\]>])"
    r'|(?i:(?:level|severity)"?[=:] ?"?(?:info|debug|trace))|"s":"[ID]|^I\d{4} | [IDNV](?: \| |> ))'
    r"|\b(?:WARN|WARNING|WRN|ERROR|ERR|FATAL|FTL|PANIC|CRITICAL|SEVERE)\b"
    r'|(?i:(?:^|[\[<]|(?:level|severity)"?[=:] ?"?)(?:warn|warning|error|fatal|panic|critical)\b)'
    r'|"s":"[WEF]"|^[WEF]\d{4} | [WECF](?: \| |> )|\.\d{3} # '  # MongoDB, glog, etcd and Tarantool, Redis
    r"|^[\w.]*(?:Error|Exception)\b"
)
"""Matches the first severity level in a log line, so that `INFO retrying after ERROR` does not count as a warning."""
_WORD = re.compile(r"[A-Za-z]{2,}")
_BANNER = re.compile(
    r"\.\d{3} # (?:oO0Oo|\w+ version=|Configuration loaded|Server initialized"
    r"|Warning: no config file|Sentinel ID is|\+monitor )"
)
"""Matches the startup messages that Redis always logs at warning level."""


def is_warning(line: str) -> bool:
    """Return whether a log line has the severity of a warning or higher, or names an exception."""
    level = _LEVEL.search(ANSI_COLOR.sub("", line[:_LEVEL_CHARACTERS]))
    return level is not None and level["minor"] is None and not _BANNER.search(line[:_LEVEL_CHARACTERS])


def new_warnings(run: Path, faults: Sequence[RecordedInjection], first_success: int = 0) -> list[LogWarning]:
    """Return the most frequent kinds of warnings and errors that replicas logged only after the clients had started.

    Kinds that first appeared before `first_success` (the time of the first successful operation) are listed last,
    because a replica may still have been starting then.
    """
    logs = logs_with_times(run)
    usual = {line_pattern(readable(line)) for line in _lines_before(logs) if is_warning(line)}
    kinds: dict[str, list[LogLine]] = {}
    for file, samples in logs:
        for line in timed_lines(file, samples, is_warning):
            text = line.text.partition(_TRACEBACK)[0]
            if (kind := line_pattern(text)) not in usual:
                kinds.setdefault(kind, []).append(replace(line, text=text))
    truncated = {file.stem for file, samples in logs if samples[-1][0] - samples[0][0] > MAX_LOG_BYTES}

    def rank(lines: list[LogLine]) -> tuple[bool, int]:
        return min(line.time for line in lines) < first_success, -len(lines)

    warnings = []
    for lines in sorted(kinds.values(), key=rank)[:_MAX_KINDS]:
        first = min(lines, key=lambda line: line.time)
        before = [fault for fault in faults if fault.begun_at <= first.time and fault.proof != "failed"]
        active = [fault for fault in before if fault.ended is None or fault.ended >= first.time]
        last = sorted(before, key=lambda fault: fault.ended or 0)[-1:]
        warnings.append(
            LogWarning(
                text=plain_text(first.text, _MAX_LINE_LENGTH),
                count=len(lines),
                may_be_more=bool(truncated),
                replicas=sorted({line.replica for line in lines}),
                first_seconds=round(first.time / 1e9, 3),
                faults=[" ".join([fault.fault, *fault.targets]) for fault in active or last],
            )
        )
    return warnings


def describe_stall_from_logs(run: Path, replicas: Collection[str], last_success: int) -> str | None:
    """Return a sentence that quotes a line that every replica began to log when operations stopped succeeding.

    If there are several such lines, the first warning is preferred. A line does not count if a later one replaces it, as
    `state: ok` replaces `state: fail`. Returns None if there is no such line.
    """
    logs = logs_with_times(run)
    lines = sorted((line for log in logs for line in timed_lines(*log)), key=lambda line: line.time)
    usual = {line_pattern(readable(line)) for line in _lines_before(logs)}
    usual |= {line_pattern(line.text) for line in lines if line.time < last_success - _BEFORE_STALL_NS}
    latest_by_subject = {(line.replica, _subject(line.text)): line_pattern(line.text) for line in lines}
    writers = Counter(kind for _, kind in {(replica, kind) for (replica, _), kind in latest_by_subject.items()})
    common = [
        line for line in lines if (kind := line_pattern(line.text)) not in usual and writers[kind] >= len(replicas)
    ]
    if not common:
        return None
    warnings = {line.text for log in logs for line in timed_lines(*log, is_warning)}
    line = next((line for line in common if line.text in warnings), common[0])
    who = "all replicas" if len(replicas) > 1 else line.replica
    last = max(other.time for other in common if line_pattern(other.text) == line_pattern(line.text))
    began, ended = f"{line.time / 1e9:.1f} s", f"{last / 1e9:.1f} s"
    when = f"at {began}" if began == ended else f"between {began} and {ended}"
    return (
        f"the last success was at {last_success / 1e9:.1f} s, and {when} {who} logged "
        f'"{plain_text(line.text, _MAX_LINE_LENGTH)}"'
    )


def _subject(text: str) -> str:
    """Return what a log line is about: its words without the level and the last word, which often names a state."""
    words = _WORD.findall(line_pattern(_LEVEL.sub(" ", text)))
    return " ".join(words[:-1]) or line_pattern(text)


def _lines_before(logs: Sequence[tuple[Path, Sequence[tuple[int, int]]]]) -> Iterator[str]:
    """Yield the lines that the replicas had logged before the clients started."""
    for file, samples in logs:
        with file.open("rb") as log:
            yield from log.read(min(samples[0][0], MAX_LOG_BYTES)).decode("utf-8", "replace").splitlines()
