"""Collects what happens during a run, derives its verdict, and writes `results.json`."""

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
from dataclasses import dataclass, field, fields
from datetime import datetime
from importlib.metadata import PackageNotFoundError, version
from pathlib import Path
from typing import Any

from rashomon.harness.campaign.checks import check_options, checker_names
from rashomon.harness.campaign.expectation import Expectation, anomalies_of
from rashomon.harness.checkers.availability import Availability
from rashomon.harness.checkers.checker import run_checker
from rashomon.harness.checkers.error_counts import ErrorCount, count_errors
from rashomon.harness.checkers.final_reads import final_reads_begin
from rashomon.harness.checkers.liveness import Liveness
from rashomon.harness.checkers.result import CheckResult, Verdict, worst
from rashomon.harness.errors import RunFailed
from rashomon.harness.files import write_atomically
from rashomon.harness.history.events import FINAL_READS, HARNESS, NEMESIS, WORK_OVER, Event, SavedHistory
from rashomon.harness.history.faults import RecordedInjection, find_injections
from rashomon.harness.history.message_counts import MessageCounts, message_counts
from rashomon.harness.history.operations import OperationCounts, count_operations
from rashomon.harness.report.log_summary import new_warnings
from rashomon.harness.run_result import Durations, FaultCounts, LogWarning, RunResult, SurvivingWrite
from rashomon.harness.runs.checked_clients import has_passed
from rashomon.harness.runs.evidence_summary import CRASH, LEADER, NETWORK, caveats, summarize_evidence
from rashomon.harness.spec import RunSpec
from rashomon.harness.systems.by_name import make_system
from rashomon.harness.workloads import WORKLOADS

_log = logging.getLogger(__name__)

SECONDS = tuple(duration.name for duration in fields(Durations))
_MAX_ERROR_KINDS = 20
MIN_FAILED_ATTEMPTS = 20
"""If this many operations of one type are attempted and none succeeds, that is treated as a problem rather than bad luck."""
_PACKAGES = ("rashomon", "flask", "requests", "urllib3", "waitress", "toxiproxy-python")


@dataclass
class RunRecord:
    """Everything that goes into `results.json`, collected during the run."""

    spec: RunSpec
    directory: Path
    started: datetime
    operations: OperationCounts = field(default_factory=OperationCounts)
    errors: list[ErrorCount] = field(default_factory=list)
    """The kinds of errors that operations ended with, the most frequent first."""
    messages: MessageCounts | None = None
    log_warnings: list[LogWarning] = field(default_factory=list)
    injections: list[RecordedInjection] = field(default_factory=list)
    evidence_summary: str | None = None
    """A sentence about the operations and faults that the run tested. It is shown if the verdict is `valid`."""
    caveats: list[str] = field(default_factory=list)
    headline: str = ""
    question: str = ""
    kept: SurvivingWrite | None = None
    """The replicas that preserved a write after a fault hit the replica that acknowledged it. None unless this was proved."""
    checks: list[CheckResult] = field(default_factory=list)
    availability: dict[str, Any] = field(default_factory=dict)
    """The statistics of the `availability` checker, if the case does not list it. Every run reports its failover time."""
    audit: list[str] = field(default_factory=list)
    notes: list[str] = field(default_factory=list)
    seconds: dict[str, float | None] = field(default_factory=lambda: dict.fromkeys(SECONDS))
    interrupted: bool = False
    client_bug: str | None = None
    """The bug that the client check found in the system's client."""
    has_final_reads: bool = False
    """Whether the history shows that the final reads began."""
    error: str | None = None
    tainted: str | None = None
    replayable: bool | None = None
    divergence: str | None = None
    proxy: str | None = None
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
        path = self.directory / "history.jsonl"
        if not path.exists():
            return ()
        history = SavedHistory(path)
        if history.error is not None:
            self.audit = [history.error]
        return history

    def read(self, history: Sequence[Event]) -> None:
        """Extract the operation counts, errors, faults and notes from the history, and the warnings from the replicas'
        logs.
        """
        self.operations = count_operations(history)
        self.errors = count_errors(history)
        non_client_events: list[Event] = []
        successes = array("q")
        for event in history:
            if event.get("process") in (NEMESIS, HARNESS):
                non_client_events.append(event)
            elif event.get("type") == "ok":
                successes.append(event["time"])
        self.evidence_summary = self._summarize_evidence(successes, non_client_events)
        self.caveats = caveats(history)
        self.messages = message_counts(non_client_events)
        self.has_final_reads = final_reads_begin(non_client_events) is not None
        self.injections = find_injections(non_client_events)
        if self.injections and Availability.name not in checker_names(self.spec):
            self.availability = run_checker(Availability(), history, check_options(self.spec)).statistics
        with suppress(OSError):
            self.log_warnings = new_warnings(self.directory, self.injections, min(successes, default=0))
        self.notes = [*notes_in(non_client_events), *self.notes]

    def results(self) -> RunResult:
        """Return the result of the run so far."""
        spec = self.spec
        verdict, reason = self._verdict(self.operations.ok)
        expectation = Expectation.from_spec(spec)
        anomalies = anomalies_of(self.checks, spec.expected_anomalies) if verdict == "violation" else []
        statistics = {check.checker: check.statistics for check in self.checks}
        liveness, availability = statistics.get(Liveness.name, {}), statistics.get(Availability.name, self.availability)
        return RunResult(
            directory=self.directory,
            campaign=spec.campaign,
            case=spec.case,
            seed=spec.seed,
            cluster=spec.cluster,
            replicas=spec.replicas,
            system=spec.system,
            machine=spec.machine,
            workload=spec.workload,
            nemesis=spec.nemesis.name,
            expect=spec.expect,
            verdict=verdict,
            as_expected=expectation.is_met(verdict, anomalies) and self.error is None,
            expected_anomalies=list(expectation.anomalies),
            tolerated_anomalies=list(expectation.tolerated),
            anomalies=anomalies,
            mismatch=expectation.mismatch(anomalies),
            silent_replicas=list(liveness.get("silent_replicas", ())),
            failover_seconds=availability.get("failover_seconds"),
            failover=availability.get("failover"),
            reason=reason,
            rests_on=self.evidence_summary if verdict == "valid" else None,
            caveats=[*self._describe_interruption(), *self.caveats] if verdict != "violation" else [],
            headline=self.headline,
            question=self.question,
            client_checked=has_passed(spec.system.name),
            kept=self.kept,
            gone=next((check.gone for check in self.checks if check.gone and verdict == "violation"), None),
            interrupted=self.interrupted,
            error=self.error,
            tainted=self.tainted,
            started=self.started.isoformat(timespec="milliseconds"),
            seconds=Durations(**self.seconds),
            operations=self.operations,
            messages=self.messages,
            client_errors=self.errors[:_MAX_ERROR_KINDS],
            log_warnings=self.log_warnings,
            checks=self.checks,
            findings_total=sum(len(check.findings) for check in self.checks),
            faults=count_faults(self.injections),
            audit=self.audit,
            notes=self.notes,
            replay=shlex.join(["rashomon", "check" if spec.interactive else "replay", str(self.directory)]),
            replayable=self.replayable,
            divergence=self.divergence,
            interactive=spec.interactive,
            proxy=self.proxy,
            versions=versions(),
            injections=self.injections,
            client_bug=self.client_bug,
        )

    def _describe_interruption(self) -> list[str]:
        """Return a caveat about what an interrupted run did not check. The list is empty for a run that finished."""
        if not self.interrupted or not self.checks:
            return []
        if self.has_final_reads:
            return ["the run was interrupted, so its final reads may be incomplete and may have missed a lost write"]
        if self.spec.scenario is not None and not self.spec.patient_final_reads:
            return ["the run was interrupted, so later operations of the scenario may not have been sent"]
        return [
            "not checked: whether acknowledged writes were kept, because the run was interrupted before its final reads"
        ]

    def _summarize_evidence(self, successes: Sequence[int], non_client_events: Sequence[Event]) -> str:
        spec = self.spec
        leader_role = make_system(spec.system.name, spec.system.options, spec.machine).leader_role
        network, tried = spec.simulation, set()
        if network.lost or network.duplicated or network.late or network.overtaking or spec.scenario:
            tried.add(NETWORK)
        if spec.cluster_kind.simulates_protocol and network.liveness_seconds:  # the liveness test kills replicas
            tried |= {CRASH, LEADER}
        return summarize_evidence(successes, non_client_events, leader_role, tried)

    def _verdict(self, succeeded: int) -> tuple[Verdict, str]:
        """Return the verdict and its reason. If the history cannot be trusted, the verdict is `unknown` despite any
        findings.
        """
        if self.error is not None:
            return "unknown", f"the run failed: {self.error}"
        if self.audit:
            return "unknown", f"the history is malformed: {self.audit[0]}"
        if self.tainted is not None:
            return "unknown", f"the network of this run can't be trusted: {self.tainted}"
        verdict = worst(check.verdict for check in self.checks)
        decisive = [check for check in self.checks if check.verdict == verdict]
        if verdict == "violation":
            return verdict, decisive[0].findings[0].sentence if decisive[0].findings else decisive[0].sentence
        if succeeded < self.spec.minimum_operations:
            early = "the run ended early, and " if self.interrupted else ""
            minimum = self.spec.minimum_operations
            return "unknown", f"{early}only {succeeded} operations succeeded, but a verdict needs at least {minimum}"
        workload = WORKLOADS.trusted(self.spec.workload.name)
        min_attempts = 1 if getattr(workload, "every_function_must_succeed", False) else MIN_FAILED_ATTEMPTS
        for f, counts in self.operations.by_function.items():
            tried = counts.unsuccessful
            if self.spec.minimum_operations and not counts.ok and tried >= min_attempts:
                why = next((f" ({error.text})" for error in self.errors if error.f == f), "")
                return "unknown", f"none of {tried:,} {f} operations succeeded{why}, so the run proves little"
        if not decisive:
            return "unknown", "no checker was run"
        if verdict == "valid" and self.interrupted:
            return "unknown", "the run was interrupted, so it may have missed a violation"
        if verdict == "valid" and self.client_bug:
            return "unknown", f"the client failed its check, so the run proves nothing: {self.client_bug}"
        return verdict, decisive[0].sentence


def count_faults(injections: Iterable[RecordedInjection]) -> FaultCounts:
    """Count the injections, and how many of them were measured to have taken effect."""
    proofs = Counter(injection.proof for injection in injections)
    injected, verified, ineffective = proofs.total(), proofs["verified"], proofs["ineffective"]
    return FaultCounts(injected, verified, ineffective, unverified=injected - verified - ineffective)


def notes_in(events: Iterable[Event]) -> list[str]:
    """Return the notes that the harness wrote into a history, except the notes that mark the phases of the run."""
    notes = [
        str(event.get("value")) for event in events if event.get("process") == HARNESS and event.get("f") == "note"
    ]
    return [note for note in notes if note not in (WORK_OVER, FINAL_READS)]


def versions() -> dict[str, str]:
    """Return the versions of Python, the operating system and the main packages."""
    known = {"python": platform.python_version(), "system": platform.platform(terse=True)}
    for package in _PACKAGES:
        try:
            known[package] = version(package)
        except PackageNotFoundError:
            continue
    return known


def write_results(result: RunResult) -> None:
    """Write `results.json` atomically. Raises `RunFailed` if the file cannot be written."""
    path = result.directory / "results.json"
    try:
        write_atomically(path, json.dumps(result.as_json(), indent=1, ensure_ascii=False) + "\n")
    except OSError as error:
        raise RunFailed(f"cannot write {path} ({error.strerror}): free some space, then run again") from error
