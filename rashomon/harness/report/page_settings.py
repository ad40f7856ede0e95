"""Prepares the settings that a report shows: the system, the workload and their options."""

from __future__ import annotations

from rashomon.harness.history.faults import RecordedInjection
from rashomon.harness.report.text import (
    as_sentences,
    format_options,
    name_with_options,
)
from rashomon.harness.run_result import RunResult


def setup_rows(result: RunResult, faults: list[RecordedInjection]) -> list[tuple[str, str, str]]:
    """Return a (title, name, options) tuple for the run's system, state machine, workload and faults."""
    bugs = [f"seeded bug: {bug}" for bug in as_sentences(result.system.bugs)]
    parts: tuple[tuple[str, str, list[str]], ...] = (
        ("System", result.system.name, [*bugs, format_options(result.system.options)]),
        ("State machine", result.machine, []),  # a run with transactions has none
        ("Workload", result.workload.name, [format_options(result.workload.options)]),
        ("Faults", result.nemesis, []),
    )
    rows = [
        (title, name_with_options(name), ", ".join(filter(None, details))) for title, name, details in parts if name
    ]
    kinds = list(dict.fromkeys(fault.fault for fault in faults))
    if rows and len(kinds) > 1:
        rows[-1] = (*rows[-1][:2], ", ".join(kinds))
    return rows
