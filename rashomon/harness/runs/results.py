"""Collects what happens during a run, derives its verdict, and writes `results.json`.

This module also summarizes the evidence behind the verdict `valid`, so that readers know how much the run proves:

    4,147 ok operations (1,203 during faults); 9 faults took effect (7 kill, 2 pause); not tested: network faults, leader faults

A category is listed as not tested only if the history shows that for certain. `caveats` lists outages that weaken the
verdict:

    no operation succeeded during 1 of 9 faults, until healing began: kill #6 (13.7 to 15.2 s)
    no operation succeeded for 15.2 s (5.2 to 20.4 s)
    no operation succeeded during 1 of 9 faults (kill #6), and once for 15.2 s (5.2 to 20.4 s)
"""

from __future__ import annotations

import json
import logging
import platform
import shlex
import time
from array import array
from collections import Counter
from collections.abc import Collection, Iterable, Iterator, Sequence
from contextlib import suppress
from dataclasses import dataclass, field, fields, replace
from datetime import datetime
from importlib.metadata import PackageNotFoundError, version
from operator import itemgetter
from pathlib import Path
from typing import Any

from rashomon.checking.checkers.checker import run_checker
from rashomon.checking.checkers.diagnosis import AcceptedDamage
from rashomon.checking.checkers.result import CheckResult, distinct_findings
from rashomon.checking.checkers.run.availability import Availability, measure
from rashomon.checking.checkers.run.conditions import RESPONSES_UNDERSTOOD, UNDECLARED_MODEL, Circumstances, decide
from rashomon.checking.checkers.run.error_counts import ErrorCount, count_errors
from rashomon.checking.checkers.run.fault_evidence import describe_failed_healings
from rashomon.checking.checkers.run.liveness import Liveness
from rashomon.checking.checkers.run.operation_evidence import has_declarations
from rashomon.checking.history.events import (
    FINAL_READS,
    HARNESS,
    NEMESIS,
    WORK_OVER,
    Event,
    SavedHistory,
    recorded_by_harness,
)
from rashomon.checking.history.faults import RecordedInjection, find_injections
from rashomon.checking.history.message_counts import MessageCounts, message_counts
from rashomon.checking.history.operations import OperationCounts, count_operations
from rashomon.common.errors import RunFailed
from rashomon.common.fault_catalog import recorded_fault_traits
from rashomon.common.files import write_atomically
from rashomon.common.text import counted, list_first
from rashomon.faults.traits import NETWORK_CATEGORIES
from rashomon.harness.campaign.checks import check_options, checker_names
from rashomon.harness.campaign.expectation import Expectation, anomalies_of
from rashomon.harness.campaign.unsent_operations import describe_unsent_operations
from rashomon.harness.clusters.disks.restart_files import RestartArchive
from rashomon.harness.clusters.recording import RecordedTraffic
from rashomon.harness.diagnosis.acceptance.entries import summarize_accepted
from rashomon.harness.diagnosis.count_table import count_during_faults
from rashomon.harness.diagnosis.guarantees import GuaranteeEvidence, has_guarantees
from rashomon.harness.diagnosis.log_summary import new_warnings
from rashomon.harness.run_result import Durations, FaultCounts, LogWarning, RunGuarantees, RunResult, SurvivingWrite
from rashomon.harness.runs.checked_clients import has_passed
from rashomon.harness.runs.stale_read_chance import describe_missed_chance, has_missed_chance
from rashomon.harness.spec.run import RunSpec
from rashomon.harness.systems.by_name import system_of

_log = logging.getLogger(__name__)

SECONDS = tuple(duration.name for duration in fields(Durations))
_MAX_ERROR_KINDS = 20
_PACKAGES = ("rashomon", "flask", "requests", "urllib3", "waitress", "toxiproxy-python")

_SHORT_FAULT_SECONDS = 1.0
"""A fault shorter than this is not reported as an outage, because no operation may have had time to succeed."""
_LONG_OUTAGE_SECONDS = 5.0
_MAX_LISTED = 3
NETWORK, CRASH, LEADER = "network faults", "crashes", "leader faults"


def summarize_evidence(
    successes: Sequence[int],
    events: Sequence[Event],
    leader_role: str | None,
    also_tested: Collection[str] = (),
    *,
    unsent: Sequence[str] = (),
) -> str:
    """Return one sentence that says how many operations succeeded, which faults took effect, and what was not tested.

    `successes` are the times at which operations succeeded. `events` are the events of the nemesis and the harness.
    `leader_role` is the system's name for its leader role, or None. `also_tested` lists the categories (`NETWORK`,
    `CRASH`, `LEADER`) that the run exercised without an injection. `unsent` names the described operations that the
    run never sent.
    """
    injections = find_injections(events)
    total = counted(len(successes), "ok operation")
    if not injections:
        return _with_untested(f"{total}; no fault was injected", unsent)
    verified = [injection for injection in injections if injection.proof == "verified"]
    during = count_during_faults(successes, injections)
    counts = Counter(injection.fault for injection in verified)
    kinds = ", ".join(f"{count} {fault}" for fault, count in counts.most_common())
    number = counted(len(verified), "fault")
    effective = f"{number} took effect ({kinds})" if kinds else "no fault had a measurable effect"
    possible = [injection for injection in injections if not injection.had_no_effect]
    untested = [category for category in _untested_categories(possible, leader_role) if category not in also_tested]
    sentence = f"{total} ({during:,} during faults); {effective}"
    return _with_untested(sentence, [*untested, *unsent])


def _with_untested(sentence: str, untested: Sequence[str]) -> str:
    return f"{sentence}; not tested: {', '.join(untested)}" if untested else sentence


def caveats(history: Sequence[Event]) -> list[str]:
    """Return warnings about long outages and failed healings, which make a verdict weaker than the run's size suggests."""
    injections = find_injections(history)
    return list(filter(None, [_describe_outages(history, injections), describe_failed_healings(injections)]))


def _describe_outages(history: Sequence[Event], injections: Sequence[RecordedInjection]) -> str:
    if not (measured := measure(history)):
        return ""
    longest = ""
    if (measured["longest_unavailable_seconds"] or 0) >= _LONG_OUTAGE_SECONDS:
        begin, end = measured["longest_unavailable_window"]
        longest = f"for {end - begin:.1f} s ({begin:.1f} to {end:.1f} s)"
    verified = {injection.number for injection in injections if injection.proof == "verified"}
    faults = [fault for fault in measured["progress"] if fault["number"] in verified]
    period_by_title = {
        f"{fault['fault']} #{fault['number']}": f"{fault['from']:.1f} to {fault['to']:.1f} s"
        for fault in faults
        if not fault["succeeded"] and fault["busy_seconds"] >= _SHORT_FAULT_SECONDS
    }
    if not period_by_title:
        return longest and f"no operation succeeded {longest}"
    opening = f"no operation succeeded during {len(period_by_title)} of {counted(len(faults), 'fault')}"
    if longest:
        return f"{opening} ({list_first(list(period_by_title), _MAX_LISTED)}), and once {longest}"
    outages = [f"{title} ({period})" for title, period in period_by_title.items()]
    return f"{opening}, until healing began: {list_first(outages, _MAX_LISTED)}"


def _untested_categories(injections: Sequence[RecordedInjection], leader_role: str | None) -> Iterator[str]:
    categories = {recorded_fault_traits(injection.fault).category for injection in injections}
    if None not in categories:  # a fault without a category could belong to any category
        if categories.isdisjoint(NETWORK_CATEGORIES):
            yield NETWORK
        if "crash" not in categories:
            yield CRASH
    if leader_role is not None and all(injection.spared(leader_role) for injection in injections):
        yield LEADER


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
    guarantee_evidence: GuaranteeEvidence | None = None
    caveats: list[str] = field(default_factory=list)
    missed_stale_reads: bool = False
    headline: str = ""
    headline_detail: str = ""
    question: str = ""
    kept: SurvivingWrite | None = None
    """The replicas that preserved a write after a fault hit the replica that acknowledged it. None unless this was proved."""
    checks: list[CheckResult] = field(default_factory=list)
    accepted: list[AcceptedDamage] = field(default_factory=list)
    availability: dict[str, Any] = field(default_factory=dict)
    """The statistics of the `availability` checker, if the case does not list it. Every run reports its failover time."""
    audit: list[str] = field(default_factory=list)
    notes: list[str] = field(default_factory=list)
    seconds: dict[str, float | None] = field(default_factory=lambda: dict.fromkeys(SECONDS))
    interrupted: bool = False
    client_bug: str | None = None
    """The bug that the client check found in the system's client."""
    error: str | None = None
    tainted: str | None = None
    replayable: bool | None = None
    divergence: str | None = None
    proxy: str | None = None
    product_versions: dict[str, str] = field(default_factory=dict)
    restart_archive: RestartArchive = field(default_factory=RestartArchive)
    recording: RecordedTraffic | None = None
    why_not_recorded: str = ""
    """Why the traffic of a real cluster could not be recorded. Empty if it was recorded, or was not needed."""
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
        spec = self.spec
        leader_role = system_of(spec).leader_role
        self.evidence_summary = self._summarize_evidence(successes, non_client_events, leader_role)
        self.caveats = caveats(history)
        self.messages = message_counts(non_client_events)
        self.injections = find_injections(non_client_events)
        self.missed_stale_reads = has_missed_chance(spec, history, self.injections, leader_role)
        if self.missed_stale_reads:
            self.caveats.append(describe_missed_chance(spec))
        if has_guarantees(spec):
            statuses = saved_statuses(self.directory)
            self.guarantee_evidence = GuaranteeEvidence(
                spec, history, self.injections, self.missed_stale_reads, statuses
            )
        if self.injections and Availability.name not in checker_names(self.spec):
            self.availability = run_checker(Availability(), history, check_options(self.spec)).statistics
        with suppress(OSError):
            self.log_warnings = new_warnings(self.directory, self.injections, min(successes, default=0))
        self.notes = [*notes_in(non_client_events), *self.notes]
        if successes and self.spec.minimum_operations and not has_declarations(check_options(self.spec).model):
            self.notes.append(UNDECLARED_MODEL)

    def results(self) -> RunResult:
        """Return the result of the run so far."""
        spec = self.spec
        circumstances = Circumstances(self.error, self.audit, self.tainted, self.interrupted, self.client_bug)
        verdict, reason, unmet = decide(self.checks, circumstances)
        expectation = Expectation.from_spec(spec)
        anomalies = anomalies_of(self.checks, spec.expected_anomalies) if verdict == "violation" else []
        statistics = {check.checker: check.statistics for check in self.checks}
        liveness = statistics.get(Liveness.name, {})
        availability = statistics.get(Availability.name, self.availability)
        doubts = [check.sentence for check in self.checks if check.unmet == RESPONSES_UNDERSTOOD]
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
            failover=self._failover(availability),
            reason=reason,
            rests_on=self.evidence_summary if verdict == "valid" else None,
            caveats=[*summarize_accepted(self.accepted), *(self.caveats if verdict != "violation" else ())],
            missed_stale_reads=self.missed_stale_reads,
            headline=self.headline,
            headline_detail=self.headline_detail,
            question=self.question,
            client_checked=has_passed(spec.system.name, spec.cluster_kind.runs_servers),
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
            findings_total=len(distinct_findings(self.checks)),
            faults=count_faults(self.injections),
            audit=self.audit,
            notes=[*self.notes, *(doubts if verdict == "violation" else ())],
            replay=shlex.join(["rashomon", "check" if spec.interactive else "replay", str(self.directory)]),
            replayable=self.replayable,
            divergence=self.divergence,
            interactive=spec.interactive,
            proxy=self.proxy,
            versions=self.product_versions | versions(),
            injections=self.injections,
            client_bug=self.client_bug,
            unmet=unmet,
            accepted=self.accepted,
            guarantees=self._guarantees(circumstances),
            counts=self.guarantee_evidence.counts if self.guarantee_evidence else None,
        )

    def _failover(self, availability: dict[str, Any]) -> str | None:
        """Return the longest wait for a write, if it was a failover. These two waits are none:

        n1 (leader) is paused;  healing;  n1 acknowledges a write
        n1 (leader) is cut off;  n1 acknowledges a write;  n2 takes over
        """
        rows = self.guarantee_evidence.counts.faults if self.guarantee_evidence else ()
        hit = {row.number: fault.targets for row, fault in zip(rows, self.injections, strict=False) if row.takeovers}
        wait = max(availability.get("failovers", ()), key=itemgetter("seconds"), default=None)
        is_failover = wait and wait["number"] in hit and wait["replica"] not in (None, *hit[wait["number"]])
        return availability["failover"] if is_failover else None

    def _guarantees(self, circumstances: Circumstances) -> RunGuarantees | None:
        if self.guarantee_evidence is None or circumstances.distrust or not self.checks:
            return None
        summary = self.guarantee_evidence.summarize(self.checks, is_sound=not (self.interrupted or self.client_bug))
        return replace(summary, accepted=self.accepted)

    def _summarize_evidence(
        self, successes: Sequence[int], non_client_events: Sequence[Event], leader_role: str | None
    ) -> str:
        spec = self.spec
        tried = set()
        if spec.simulation.is_unreliable or spec.scenario:
            tried.add(NETWORK)
        # The liveness test kills replicas.
        if spec.cluster_kind.simulates_protocol and spec.simulation.liveness_seconds:
            tried |= {CRASH, LEADER}
        system = system_of(spec)
        unsent = describe_unsent_operations(spec, system, self.operations.by_function)
        return summarize_evidence(successes, non_client_events, leader_role, tried, unsent=unsent)


def saved_statuses(directory: Path) -> list[Event]:
    return list(SavedHistory(path)) if (path := directory / "statuses.jsonl").exists() else []


def count_faults(injections: Sequence[RecordedInjection]) -> FaultCounts:
    """Count the injections, and how many of them were measured to have taken effect."""
    verified = sum(injection.proof == "verified" for injection in injections)
    ineffective = sum(injection.had_no_effect for injection in injections)
    return FaultCounts(len(injections), verified, ineffective, unverified=len(injections) - verified - ineffective)


def notes_in(events: Iterable[Event]) -> list[str]:
    """Return the notes that the harness wrote into a history, except the notes that mark the phases of the run."""
    notes = [str(event.get("value")) for event in recorded_by_harness(events, "note")]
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
