"""Reads the home page's entry for a run directory."""

from __future__ import annotations

import hashlib
import json
import time
from contextlib import suppress
from dataclasses import replace
from pathlib import Path

from rashomon.harness.files import is_locked, read_end
from rashomon.harness.report.summary import (
    longest_outage,
    outcome_line,
    read_listed_run,
    seed_text,
    silent_sentence,
    system_name,
    verified_faults,
)
from rashomon.harness.report.text import (
    as_dictionary,
    as_integer,
    format_count,
    format_seconds,
    name_with_options,
    shorten_with_length,
)
from rashomon.harness.run_result import RunResult
from rashomon.harness.text import capitalize
from rashomon.home.entry import ResultEntry, start_time

QUIET_SECONDS = 10.0
"""A run without results and without a lock counts as running until its files have not changed for this long.

The lock is not visible if an earlier version or another machine writes the run.
"""
_HISTORY_TAIL_BYTES = 16 * 1024


def read_run(directory: Path, path: str) -> ResultEntry:
    """Return the entry of a run. `path` is the directory relative to the results directory."""
    is_running = is_locked(directory)  # check this first: if the run ends meanwhile, its results are complete
    listed = read_listed_run(directory)
    run, status = listed.result, listed.status
    settings = (
        run.replicas,
        name_with_options(run.system.name, run.system.options, run.system.bugs),
        name_with_options(run.workload.name, run.workload.options),
    )
    entry = ResultEntry(
        path=path,
        started=start_time(directory, run.started),
        status=status,
        headline=_headline(run),
        case=run.case,
        as_expected=run.as_expected,
        expected=str(run.expectation),
        note=_note(run),
        system=system_name(run),
        workload=name_with_options(run.workload.name),
        cluster=run.cluster,
        faults=run.nemesis,
        verified_faults=f"{verified} verified" if (verified := verified_faults(run)) else "",
        seed=seed_text(run),
        figures="" if status in ("damaged", "incomplete") else _figures(run),
        anomalies=tuple(dict.fromkeys(run.anomalies)),
        settings=hashlib.sha256(repr(settings).encode()).hexdigest()[:12],
        tries_next_seed=listed.tries_next_seed,
        guarantees=run.guarantees,
    )
    if is_running or (status == "incomplete" and _changed_recently(directory)):
        progress = _progress(directory, entry.started)
        return replace(entry, status="running", headline=progress, note="", anomalies=())
    return entry


def _headline(run: RunResult) -> str:
    """Return the run's outcome. For a violation of an earlier version, which has no headline, name the first anomaly."""
    text = run.anomalies[0] if run.anomalies and not run.headline else ""
    return shorten_with_length(capitalize(text) or outcome_line(run), 240)


def _note(run: RunResult) -> str:
    notes = (
        run.mismatch,
        "the run was interrupted" if run.interrupted else "",
        "no fault had a measured effect" if run.faults and run.faults.injected and not run.faults.verified else "",
        silent_sentence(run),
    )
    return "; ".join(filter(None, notes))


def _figures(run: RunResult) -> str:
    ok, fail, info = map(format_count, run.operations.by_outcome().values())
    outage = longest_outage(run)
    figures = (
        f"{ok} ok, {fail} fail, {info} unknown outcome",
        "" if outage is None else f"longest outage {format_seconds(outage)}",
        "" if run.seconds.total is None else f"took {format_seconds(run.seconds.total)}",
    )
    return " · ".join(filter(None, figures))


def _changed_recently(directory: Path) -> bool:
    for path in (directory / "run.yaml", directory / "history.jsonl", directory / "harness.log"):
        with suppress(OSError):
            if abs(time.time() - path.stat().st_mtime) < QUIET_SECONDS:
                return True
    return False


def _progress(directory: Path, started: float) -> str:
    """Describe a run in progress, such as `Running for 12 s, 3,402 events so far`."""
    events = _count_events(directory / "history.jsonl")
    elapsed = format_seconds(max(1, round(time.time() - started)))
    return f"Running for {elapsed}" + (f", {events:,} events so far" if events else "")


def _count_events(history: Path) -> int:
    """Return the number of events in a growing history, from the index in its last complete line. 0 if it is unknown."""
    with suppress(OSError, ValueError, IndexError, RecursionError):
        last_line = read_end(history, _HISTORY_TAIL_BYTES).split("\n")[-2]
        index = as_integer(as_dictionary(json.loads(last_line)).get("index"))
        return 0 if index is None else index + 1
    return 0
