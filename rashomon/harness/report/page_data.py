"""Encodes the data for a report's interactive plots as compact JSON.

Times are microseconds since the run began. Operations are sorted by invocation time and stored as columns of integers,
which `readModel` in model.js decodes:

    call, index            the difference from the previous operation
    took                   the duration, or -1 if the operation never completed
    outcome                0: ok, 1: fail, 2: info
    process, f, key, ...   an index into the string table of the same name, or -1 for no value
"""

from __future__ import annotations

import json
import math
from collections import defaultdict
from collections.abc import Iterable, Sequence
from typing import Any

from markupsafe import Markup

from rashomon.checking.history.events import Event
from rashomon.checking.history.faults import RecordedInjection
from rashomon.harness.diagnosis.fault_timeline import Note, RoleInterval, final_reads_begin
from rashomon.harness.diagnosis.log_lines import LogLine
from rashomon.harness.report.operations import OUTCOMES, DisplayedOperation, pair_leniently
from rashomon.harness.report.pictures.finding import FindingView
from rashomon.harness.report.run_directory import RunDirectory
from rashomon.harness.report.text import format_seconds, plain_text

_TEXT_COLUMNS = ("process", "f", "key", "replica", "value", "result", "error")
"""The fields of an operation that are strings. Results share the table of values."""

_MAX_BUCKETS = 1000

_StringTable = dict[str, int]
"""The index of each distinct string, in order of first use."""


_QUANTILE_BY_NAME = {"Median latency": 0.5, "95th percentile": 0.95, "Longest latency": 1.0}


def page_data(
    operations: Sequence[DisplayedOperation],
    faults: Sequence[RecordedInjection],
    intervals: Sequence[RoleInterval],
    notes: Sequence[Note],
    findings: Sequence[FindingView],
    replicas: Sequence[str],
    end: int,
    total: int,
    log: Sequence[LogLine] = (),
) -> dict[str, Any]:
    """Return all data for a report's timeline. `end` is the run's end in nanoseconds, and `total` its number of
    operations.
    """
    texts: dict[str, _StringTable] = {name: {} for name in _TEXT_COLUMNS if name != "result"}
    final_reads = final_reads_begin(notes)
    return {
        "end": max(1, _micro(end)),
        "operations": _columns(operations, texts),
        "texts": {name: list(table) for name, table in texts.items()},
        "covered": _covered(operations, total),
        "total": total,
        "faults": [_fault(fault) for fault in faults],
        "replicas": list(replicas),
        "roles": [_role(interval) for interval in intervals],
        "notes": [{"time": _micro(note.time), "text": note.text, "replica": note.replica} for note in notes],
        "log": [
            {"time": _micro(line.time), "replica": line.replica, "text": line.text, "rank": line.rank} for line in log
        ],
        "finalReads": None if final_reads is None else _micro(final_reads),
        "findings": [_finding(finding, operations, texts["key"]) for finding in findings],
    }


def time_axis_data(run: RunDirectory) -> dict[str, Any]:
    """Return how the timeline labels its axis, and the name of the history file.

    The axis of a run starts at zero. The clock of another tool may start anywhere, so the axis then starts at `origin`,
    the second in which the history begins. Without timestamps, the axis shows the numbers of the `lines`, or
    else of the events.
    """
    first = 0 if run.is_run else min((event["time"] for event in run.events), default=0)
    return {
        "file": plain_text(run.checked.name) if run.checked else "history.jsonl",
        "origin": first // 10**9 * 10**6,
        "hasTimes": run.has_times,
        "lines": list(run.checked.lines) if run.checked else [],
    }


def whole_run_series(events: Iterable[Event], origin: int, end: int) -> dict[str, Any]:
    """Return the throughput and latency of a run that has too many operations for the page. All times are microseconds.

    A bucket is a whole number of seconds wide. Its row has its number, the count of each outcome, and the latency quantiles.
    """
    width = 10**6 * (1 + (end - origin) // (_MAX_BUCKETS * 10**6))
    durations_by_bucket: defaultdict[int, dict[str, list[int]]] = defaultdict(lambda: {name: [] for name in OUTCOMES})
    for invoked, completed in pair_leniently(events):
        if completed:
            durations = durations_by_bucket[(_micro(completed["time"]) - origin) // width]
            durations[completed["type"]].append(_micro(completed["time"] - invoked["time"]))
    rows = [
        [bucket, *map(len, durations.values()), *latency_quantiles(durations["ok"])]
        for bucket, durations in durations_by_bucket.items()
    ]
    return {"width": width, "rows": rows}


def script_json(data: Any) -> Markup:
    """Encode data as JSON for a `<script>` element, escaped so that no string in it can close the element or open another."""
    text = json.dumps(data, ensure_ascii=False, allow_nan=False, separators=(",", ":"))
    for character in "<>&\u2028\u2029":
        text = text.replace(character, f"\\u{ord(character):04x}")
    return Markup(text)


def _micro(nanoseconds: int) -> int:
    return round(nanoseconds / 1000)


def _covered(operations: Sequence[DisplayedOperation], total: int) -> list[int] | None:
    """Return the time span of the operations that the report includes, or None if it includes all operations of the run."""
    if len(operations) == total or not operations:
        return None
    return [_micro(operations[0].call), _micro(operations[-1].call)]


def _columns(operations: Sequence[DisplayedOperation], texts: dict[str, _StringTable]) -> dict[str, list[int]]:
    columns: dict[str, list[int]] = {name: [] for name in ("call", "took", "outcome", "index", *_TEXT_COLUMNS)}
    call = index = 0
    for operation in operations:
        called = _micro(operation.call)
        returned = operation.returned
        columns["call"].append(called - call)
        columns["took"].append(-1 if returned is None else max(0, _micro(returned) - called))
        columns["outcome"].append(OUTCOMES.index(operation.outcome))
        columns["index"].append((operation.index or 0) - index)
        for name in _TEXT_COLUMNS:
            table = texts["value" if name == "result" else name]
            text = getattr(operation, name)
            columns[name].append(-1 if text is None else table.setdefault(text, len(table)))
        call = called
        index = operation.index or 0
    return columns


def _fault(fault: RecordedInjection) -> dict[str, Any]:
    return {
        "number": fault.number,
        "fault": plain_text(fault.fault, 60),
        "from": _micro(fault.began),
        "to": None if fault.ended is None else _micro(fault.ended),
        "description": plain_text(fault.description, 300),
        "targets": plain_text(fault.targets_with_roles),
        "state": fault.proof,
        "injected": plain_text(fault.detail),
        "healState": fault.healing,
        "healed": plain_text(fault.healing_detail),
    }


def _role(interval: RoleInterval) -> dict[str, Any]:
    return {
        "replica": interval.replica,
        "from": _micro(interval.began),
        "to": _micro(interval.ended),
        "state": interval.state,
        "role": interval.role,
        "isLeader": interval.is_leader,
        "leader": interval.leader,
        "term": interval.term,
        "commit": interval.commit_index,
    }


def _finding(finding: FindingView, shown: Sequence[DisplayedOperation], keys: _StringTable) -> dict[str, Any]:
    wanted = {(operation.process, _micro(operation.call)) for operation in finding.operations}
    rows = [row for row, operation in enumerate(shown) if (operation.process, _micro(operation.call)) in wanted]
    return {
        "anomaly": finding.lines.label,
        "key": keys.get(finding.key or "", -1),
        "from": _micro(finding.began),
        "to": _micro(finding.ended),
        "rows": rows,
    }


# The rates and latencies of a period of a run, for its live page and for a comparison of two runs.


def performance_figures(operations: Iterable[DisplayedOperation], began_ns: int, ended_ns: int) -> dict[str, str]:
    """Return the formatted figures of the operations that completed in a period. Only successes have a latency."""
    latencies: list[float] = []
    others = 0
    for operation in operations:
        if operation.returned is None or not began_ns <= operation.returned <= ended_ns:
            continue
        if operation.outcome == "ok":
            latencies.append((operation.returned - operation.call) / 1e9)
        else:
            others += 1
    seconds = max(1, ended_ns - began_ns) / 1e9
    figures = {"Successes": f"{len(latencies) / seconds:,.1f}/s", "Failed or unknown": f"{others / seconds:,.1f}/s"}
    return figures | dict(zip(_QUANTILE_BY_NAME, map(format_seconds, latency_quantiles(latencies)), strict=True))


def latency_quantiles(latencies: Iterable[float]) -> list[float | None]:
    """Return the median, the 95th percentile and the maximum. Each is None if there are no latencies."""
    ordered = sorted(latencies)
    return [ordered[math.ceil(share * len(ordered)) - 1] if ordered else None for share in _QUANTILE_BY_NAME.values()]
