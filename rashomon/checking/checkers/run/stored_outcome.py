"""Applies what a run has stored about itself to a later check of its history."""

from __future__ import annotations

import json
import mmap
from collections.abc import Iterable
from dataclasses import replace
from pathlib import Path
from typing import Any

from rashomon.checking.checkers.result import CheckResult
from rashomon.checking.checkers.run.conditions import (
    BALLAST_KEPT,
    CALLS_WORKED,
    RESPONSES_UNDERSTOOD,
    STAYED_INSIDE,
    Circumstances,
    decide,
)
from rashomon.checking.history.events import NEW_RESPONSE, Event, SavedHistory
from rashomon.checking.history.formats.directories import RUN_HISTORY
from rashomon.checking.history.operations import count_operations
from rashomon.checking.history.values import single_line
from rashomon.common.errors import BadInput


def stored_circumstances(directory: Path) -> Circumstances:
    """Return the facts about a run that only its `results.json` has. They have their defaults if the file is missing."""
    stored = _stored_results(directory)

    def text(name: str) -> str | None:
        return single_line(value) if isinstance(value := stored.get(name), str) else None

    return Circumstances(text("error"), (), text("tainted"), stored.get("interrupted") is True, text("client_bug"))


def describe_lost_operations(directory: Path, events: Iterable[Event]) -> str:
    """Return a sentence if a run's history has fewer operations than the run has counted, and otherwise an empty string."""
    stored = _stored_results(directory).get("operations")
    counts = [stored.get(outcome) for outcome in ("ok", "fail", "info")] if isinstance(stored, dict) else []
    recorded = sum(count for count in counts if isinstance(count, int))
    if (left := count_operations(events).total) >= recorded:
        return ""
    return f"history.jsonl has only {left:,} of the {recorded:,} operations that the run recorded"


def reject_shortened_history(directory: Path, events: Iterable[Event]) -> None:
    """Raise `BadInput` if a run's history has lost operations, which could change the verdict either way."""
    if loss := describe_lost_operations(directory, events):
        raise BadInput(f"{directory}: {loss}: restore the file, or repeat the run with `rashomon replay`")


def with_stored_conditions(result: CheckResult, directory: Path) -> CheckResult:
    """Return the result of checking a run's history with any model. It is not `valid` if the run missed a condition."""
    reject_shortened_history(directory, SavedHistory(directory / RUN_HISTORY))
    stored = _stored_results(directory)
    doubts_findings = stored.get("unmet") in (STAYED_INSIDE, CALLS_WORKED, BALLAST_KEPT, RESPONSES_UNDERSTOOD)
    if result.verdict != "valid" and not doubts_findings:
        return result
    verdict, reason, unmet = decide([result], stored_circumstances(directory))
    if (verdict == "valid" or doubts_findings) and isinstance(unmet := stored.get("unmet"), str):
        reason = single_line(str(stored.get("reason")))
    return (
        replace(result, verdict="unknown", sentence=reason, findings=[], gone="", unmet=unmet)
        if isinstance(unmet, str)
        else result
    )


def without_presumed_violation(result: CheckResult, history: Path) -> CheckResult:
    """Return the result for a copy of a run's history. Only the check of a run reads a new response in both ways."""
    if result.verdict != "violation" or not history.is_file():
        return result
    with history.open("rb") as file, mmap.mmap(file.fileno(), 0, access=mmap.ACCESS_READ) as content:
        if content.find(f'"{NEW_RESPONSE}":{{"text":'.encode()) < 0:
            return result
    sentence = "a violation may rest on responses that the run's description did not list: check the run's directory"
    return replace(result, verdict="unknown", sentence=sentence, findings=[], gone="", unmet=RESPONSES_UNDERSTOOD)


def _stored_results(directory: Path) -> dict[str, Any]:
    path = directory / "results.json"
    try:
        stored = json.loads(path.read_bytes()) if path.is_file() else None
    except (OSError, ValueError, RecursionError):
        return {}
    return stored if isinstance(stored, dict) else {}
