"""Prepares the tables of a report: availability and recovery."""

from __future__ import annotations

from dataclasses import dataclass
from typing import Any

from rashomon.harness.report.text import (
    as_dictionaries,
    as_integer,
    as_number,
    plain_text,
)
from rashomon.harness.run_result import RunResult

_SHOWN_ELSEWHERE = {
    "operations",
    "succeeded",
    "success_fraction",
    "longest_unavailable_seconds",
    "longest_unavailable_window",
    "failover_seconds",
    "recoveries",
    "progress",
    "seconds",
}


def availability_statistics(result: RunResult) -> dict[str, Any]:
    """Return the statistics of the availability checker, except those that the report shows elsewhere."""
    statistics = result.statistics("availability")
    return {name: value for name, value in statistics.items() if name not in _SHOWN_ELSEWHERE}


@dataclass(frozen=True)
class RecoveryRow:
    """The throughput during one fault, and the time that the cluster took to recover from it."""

    number: str
    fault: str
    counted: str
    """The period from the fault taking effect until its healing began, formatted for display. Empty if unknown."""
    per_second: float | None
    """Successful operations per second while the fault was in effect."""
    seconds: float | None
    """The time from the end of the healing to the next successful operation, or None if no operation succeeded."""
    share: float
    """The recovery time as a percentage of the run's longest recovery time. It sets the length of the bar."""


def _format_period(progress: dict[str, Any]) -> str:
    begin, end = as_number(progress.get("from")), as_number(progress.get("to"))
    return "" if begin is None or end is None else f"{begin:.3f} to {end:.3f} s"


def recovery_rows(result: RunResult) -> list[RecoveryRow]:
    availability = result.statistics("availability")
    recoveries = as_dictionaries(availability.get("recoveries"))
    progress = {as_integer(entry.get("number")): entry for entry in as_dictionaries(availability.get("progress"))}
    longest = max((as_number(entry.get("seconds")) or 0.0 for entry in recoveries), default=0.0)
    return [
        RecoveryRow(
            number=plain_text(entry.get("number"), 20),
            fault=plain_text(entry.get("fault"), 60),
            counted=_format_period(counts := progress.get(as_integer(entry.get("number")), {})),
            per_second=as_number(counts.get("per_second")),
            seconds=(length := as_number(entry.get("seconds"))),
            share=0.0 if not longest or length is None else round(length / longest * 100, 1),
        )
        for entry in recoveries
    ]
