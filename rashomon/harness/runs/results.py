"""The result of a run: its verdict, and the file `results.json`.

The file is one JSON object::

    {"format": 1,
     "campaign", "case", "seed", "cluster", "replicas", "machine", "expect":   as in run.yaml,
     "system", "workload":     {"name", "options"},
     "nemesis":                its name,
     "verdict":                "valid", "violation" or "unknown",
     "as_expected":            true or false,
     "expected_anomalies", "tolerated_anomalies":   those that `expect` names, as lists,
     "anomalies":              the names of the anomalies of a violation, as `expect` would name them,
     "mismatch":               how these differ from the expected ones, one sentence, or null,
     "silent_replicas":        the replicas that served no operation after healing, as ["n3"],
     "reason":                 the reason of the verdict, one sentence,
     "rests_on":               what a `valid` rests on, one sentence; null for other verdicts,
     "caveats":                why a verdict without a violation proves less than that, sentences,
     "headline":               what happened and why, in at most ten words; empty before the report is written,
     "question":               what to ask about the user's own client before the system is blamed; empty if nothing,
     "client_checked":         whether `rashomon check-client` has found no mistake in the client,
     "kept":                   {"replicas", "sentence"}: who kept a write that was in danger, if that is proved; or null,
     "gone":                   how many acknowledged operations are gone, and when they were acknowledged; or null,
     "interrupted":            whether the user ended the run early,
     "error":                  why the run itself failed, one sentence, or null,
     "tainted":                why the network can't be trusted, one sentence, or null,
     "started":                when, ISO 8601 in UTC,
     "seconds":                {"setup", "work", "recovery", "check", "report", "total",
                                "first_operation", "after_last_operation"},
     "operations":             {"ok", "fail", "info", "by_function": {"read": {"ok", "fail", "info"}}},
     "client_errors":          the 20 most frequent kinds of errors that operations ended with:
                               [{"f": "read", "error": "IndexError", "place": "client.py:14",
                                 "text": "IndexError (client.py:14): list index out of range",
                                 "is_mistake": true, "count": 771, "without_fault": 702}],
                               and "while_connecting": true if the error came before the operation was sent,
     "log_warnings":           the 10 most frequent kinds of warnings and errors that replicas logged only during the run:
                               [{"text": the first one, "count": 14, "may_be_more": whether a log was too long to be read,
                                 "replicas": ["n1"], "first_seconds": 3.2, "faults": those before that, as "kill n3"}],
     "checks":                 the result of each checker, see rashomon.harness.checkers.result.CheckResult; its "allowed"
                               has the anomalies that the demanded isolation level allows,
     "findings_total":         how many findings they have,
     "faults":                 {"injected", "verified", "ineffective", "unverified"},
     "audit":                  why the history is invalid, sentences,
     "notes":                  what else a reader should know, sentences,
     "replay":                 the command that repeats the run,
     "versions":               {"rashomon", "python", ...}}

Durations are null if the run didn't get that far. `recovery` lasts from the end of all healing until an operation succeeds
that was sent after it, `first_operation` from the start of the run to the first success, and `after_last_operation` from the
last answer to the end. An operation without completion counts as `info`.
"""

from __future__ import annotations

import json
import logging
import platform
import shlex
import time
from array import array
from collections import Counter
from collections.abc import Iterable, Sequence
from contextlib import suppress
from dataclasses import dataclass, field
from datetime import datetime
from importlib.metadata import PackageNotFoundError, version
from pathlib import Path
from typing import Any

from rashomon.harness.campaign.expectation import Expectation, anomalies_of
from rashomon.harness.checkers.error_counts import ErrorCount, count_errors
from rashomon.harness.checkers.liveness import Liveness
from rashomon.harness.checkers.result import CheckResult, Verdict, worst
from rashomon.harness.errors import RunFailed
from rashomon.harness.files import write_atomically
from rashomon.harness.history.events import FINAL_READS, HARNESS, NEMESIS, WORK_OVER, Event, SavedHistory
from rashomon.harness.history.faults import find_injections
from rashomon.harness.history.operations import count_operations
from rashomon.harness.report.log_summary import new_warnings
from rashomon.harness.runs.checked_clients import has_passed
from rashomon.harness.runs.rests_on import CRASH, LEADER, NETWORK, caveats, rests_on
from rashomon.harness.spec import RunSpec
from rashomon.harness.systems.by_name import make_system

_log = logging.getLogger(__name__)

FORMAT = 1
SECONDS = ("setup", "work", "recovery", "check", "report", "total", "first_operation", "after_last_operation")
_MOST_ERRORS = 20
MANY = 20
"""So many operations of one function without any success are no accident."""
_PACKAGES = ("rashomon", "flask", "requests", "urllib3", "waitress", "toxiproxy-python")


@dataclass
class RunRecord:
    """Everything that goes into `results.json`, collected during the run."""

    spec: RunSpec
    folder: Path
    started: datetime
    operations: dict[str, Any] = field(default_factory=lambda: count_operations(()))
    errors: list[ErrorCount] = field(default_factory=list)
    """The kinds of errors that operations ended with, the most frequent first."""
    log_warnings: list[dict[str, Any]] = field(default_factory=list)
    faults: dict[str, int] = field(default_factory=lambda: count_faults(()))
    rests_on: str | None = None
    """What the verdict rests on, if it is `valid`."""
    caveats: list[str] = field(default_factory=list)
    headline: str = ""
    question: str = ""
    kept: dict[str, Any] | None = None
    """Which replicas kept a write that was in danger, if that is proved."""
    checks: list[CheckResult] = field(default_factory=list)
    audit: list[str] = field(default_factory=list)
    notes: list[str] = field(default_factory=list)
    seconds: dict[str, float | None] = field(default_factory=lambda: dict.fromkeys(SECONDS))
    interrupted: bool = False
    error: str | None = None
    tainted: str | None = None
    last_operation: float | None = None
    """When the last operation returned, in seconds since the start of the run."""
    began: float = field(default_factory=time.monotonic)

    def elapsed(self) -> float:
        """Return the seconds since the start of the run."""
        return round(time.monotonic() - self.began, 3)

    def note(self, sentence: str) -> None:
        """Add a note to the results, and log it."""
        _log.warning("%s", sentence)
        self.notes.append(sentence)

    def saved_history(self) -> Sequence[Event]:
        """Open the history file. If it is damaged, the reason is recorded in `audit`."""
        path = self.folder / "history.jsonl"
        if not path.exists():
            return ()
        history = SavedHistory(path)
        if history.error is not None:
            self.audit = [history.error]
        return history

    def read(self, history: Sequence[Event]) -> None:
        """Take operations, faults and notes from the history."""
        self.operations = count_operations(history)
        self.errors = count_errors(history)
        others: list[Event] = []
        successes = array("q")
        for event in history:
            if event.get("process") in (NEMESIS, HARNESS):
                others.append(event)
            elif event.get("type") == "ok":
                successes.append(event["time"])
        self.rests_on = self._rests_on(successes, others)
        self.caveats = caveats(history)
        self.faults = count_faults(others)
        with suppress(OSError):
            self.log_warnings = new_warnings(self.folder, find_injections(others), min(successes, default=0))
        self.notes = [*notes_in(others), *self.notes]

    def results(self) -> dict[str, Any]:
        """Return the content of `results.json`."""
        spec = self.spec
        verdict, reason = self._verdict(self.operations["ok"])
        expectation = Expectation.of(spec)
        anomalies = anomalies_of(self.checks) if verdict == "violation" else []
        liveness = next((check.statistics for check in self.checks if check.checker == Liveness.name), {})
        return {
            "format": FORMAT,
            "campaign": spec.campaign,
            "case": spec.case,
            "seed": spec.seed,
            "cluster": spec.cluster,
            "replicas": spec.replicas,
            "system": spec.system.model_dump(mode="json"),
            "machine": spec.machine,
            "workload": spec.workload.model_dump(mode="json"),
            "nemesis": spec.nemesis.name,
            "expect": spec.expect,
            "verdict": verdict,
            "as_expected": expectation.is_met(verdict, anomalies) and self.error is None,
            "expected_anomalies": list(expectation.anomalies),
            "tolerated_anomalies": list(expectation.tolerated),
            "anomalies": anomalies,
            "mismatch": expectation.mismatch(anomalies),
            "silent_replicas": list(liveness.get("silent_replicas", ())),
            "reason": reason,
            "rests_on": self.rests_on if verdict == "valid" else None,
            "caveats": self.caveats if verdict != "violation" else [],
            "headline": self.headline,
            "question": self.question,
            "client_checked": has_passed(spec.system.name),
            "kept": self.kept,
            "gone": next((check.gone for check in self.checks if check.gone and verdict == "violation"), None),
            "interrupted": self.interrupted,
            "error": self.error,
            "tainted": self.tainted,
            "started": self.started.isoformat(timespec="milliseconds"),
            "seconds": self.seconds,
            "operations": self.operations,
            "client_errors": [error.as_json() for error in self.errors[:_MOST_ERRORS]],
            "log_warnings": self.log_warnings,
            "checks": [check.as_json() for check in self.checks],
            "findings_total": sum(len(check.findings) for check in self.checks),
            "faults": self.faults,
            "audit": self.audit,
            "notes": self.notes,
            "replay": shlex.join(["rashomon", "replay", str(self.folder)]),
            "versions": versions(),
        }

    def _rests_on(self, successes: Sequence[int], others: Sequence[Event]) -> str:
        spec = self.spec
        leader_role = make_system(spec.system.name, spec.system.options, spec.machine).leader_role
        network, tried = spec.simulation, set()
        if network.lost or network.duplicated or network.late or network.overtaking or spec.scenario:
            tried.add(NETWORK)
        if spec.cluster_kind.has_virtual_time and network.liveness_seconds:  # the test of liveness kills replicas
            tried |= {CRASH, LEADER}
        return rests_on(successes, others, leader_role, tried)

    def _verdict(self, succeeded: int) -> tuple[Verdict, str]:
        """Return the verdict and its reason. If the history can't be trusted it is `unknown`, whatever the checkers found."""
        if self.error is not None:
            return "unknown", f"the run failed: {self.error}"
        if self.audit:
            return "unknown", f"the history breaks the rules of histories: {self.audit[0]}"
        if self.tainted is not None:
            return "unknown", f"the network of this run can't be trusted: {self.tainted}"
        verdict = worst(check.verdict for check in self.checks)
        decisive = [check for check in self.checks if check.verdict == verdict]
        if verdict == "violation":
            return verdict, decisive[0].findings[0].sentence if decisive[0].findings else decisive[0].sentence
        if succeeded < self.spec.minimum_operations:
            early = "the run was ended early, and " if self.interrupted else ""
            least = self.spec.minimum_operations
            return "unknown", f"{early}only {succeeded} operations succeeded: fewer than {least} prove nothing"
        for f, counts in self.operations["by_function"].items():
            tried = counts["fail"] + counts["info"]
            if self.spec.minimum_operations and not counts["ok"] and tried >= MANY:
                why = next((f" ({error.text})" for error in self.errors if error.f == f), "")
                return "unknown", f"none of {tried:,} {f} operations succeeded{why}: the others prove little"
        if not decisive:
            return "unknown", "no checker judged this run"
        return verdict, decisive[0].sentence


def count_faults(events: Iterable[Event]) -> dict[str, int]:
    """Count the injections, and how many of them were measured to have taken effect."""
    proofs = Counter(injection.proof for injection in find_injections(events))
    injected, verified, ineffective = proofs.total(), proofs["verified"], proofs["ineffective"]
    return {
        "injected": injected,
        "verified": verified,
        "ineffective": ineffective,
        "unverified": injected - verified - ineffective,
    }


def notes_in(events: Iterable[Event]) -> list[str]:
    """Return the notes of the harness in a history, without those that mark the phases of the run."""
    notes = [
        str(event.get("value")) for event in events if event.get("process") == HARNESS and event.get("f") == "note"
    ]
    return [note for note in notes if note not in (WORK_OVER, FINAL_READS)]


def versions() -> dict[str, str]:
    """Return the versions of Python, of the system and of the packages that matter."""
    known = {"python": platform.python_version(), "system": platform.platform(terse=True)}
    for package in _PACKAGES:
        try:
            known[package] = version(package)
        except PackageNotFoundError:
            continue
    return known


def write_results(folder: Path, results: dict[str, Any]) -> None:
    """Write `results.json`, completely or not at all. Raises `RunFailed` if it can't be written."""
    path = folder / "results.json"
    try:
        write_atomically(path, json.dumps(results, indent=1, ensure_ascii=False) + "\n")
    except OSError as error:
        raise RunFailed(f"cannot write {path} ({error.strerror}): free some space, then run again") from error
