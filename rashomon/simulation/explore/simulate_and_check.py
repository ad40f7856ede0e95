"""Simulates one run and checks it, in memory. Nothing is saved."""

from __future__ import annotations

import threading
import time
from dataclasses import dataclass, field, replace
from typing import NamedTuple

from rashomon.checking.checkers import CHECKERS
from rashomon.checking.checkers.checker import CheckerTraits
from rashomon.checking.checkers.diagnosis import AcceptedDamage
from rashomon.checking.checkers.result import CheckResult
from rashomon.checking.checkers.run.conditions import causes_first
from rashomon.checking.checkers.run.liveness import CRASHED, NO_PROGRESS
from rashomon.checking.history.faults import find_injections
from rashomon.checking.history.validate import validate
from rashomon.common.errors import BadInput, RunFailed
from rashomon.harness.campaign.checks import make_checkers
from rashomon.harness.campaign.expectation import anomalies_of
from rashomon.harness.diagnosis.acceptance.known_findings import KnownFindings
from rashomon.harness.diagnosis.guarantees import GuaranteeEvidence, has_guarantees
from rashomon.harness.outcome import SetAside, check_set_aside, settings_of
from rashomon.harness.run_result import RunGuarantees
from rashomon.harness.runs.stale_read_chance import has_missed_chance
from rashomon.harness.spec.run import RunSpec
from rashomon.harness.systems.by_name import system_of
from rashomon.node.registry import declared_traits
from rashomon.simulation.explore.coverage import Coverage, count_configuration, count_events
from rashomon.simulation.explore.subject_kinds import subject_kind
from rashomon.simulation.runs.real_time_checks import rule_out_delays, serial_check_options
from rashomon.simulation.simulator.programs.mistakes import ProgramMistake
from rashomon.simulation.simulator.run import SimulationResult, simulate

_MEASUREMENTS = ("availability", "faults")
"""The checkers that are skipped during exploration, because they only take measurements and never report findings."""

_Proof = tuple[tuple[int, int], ...]


class FindingKind(NamedTuple):
    """A checker and an anomaly name, such as `linearizable: stale read`. The findings of one bug usually have the same
    kind.
    """

    checker: str
    anomaly: str

    @property
    def is_stall(self) -> bool:
        """Whether the finding is that the cluster stopped making progress, which is detected only at the end of a run."""
        return self.anomaly == NO_PROGRESS

    @property
    def is_crash(self) -> bool:
        return self.anomaly == CRASHED

    @property
    def is_about_performance(self) -> bool:
        """Whether the finding, such as a slow failover, says something only about the cluster as it is configured."""
        return declared_traits(CHECKERS.trusted(self.checker), CheckerTraits).measures_performance

    def __str__(self) -> str:
        return f"{self.checker}: {self.anomaly}"


@dataclass(frozen=True)
class RunFinding:
    """The kind, text and time of a finding in one simulated run."""

    kind: FindingKind
    sentence: str
    time_ns: int | None = None
    """The time of the last event that proves the finding, in nanoseconds on the history's clock. None if it is unknown."""
    detector_wrong: bool = False
    """Whether a live replica was suspected to be dead in this run. Some protocols do not promise to tolerate that."""
    crash_signature: str = ""
    """For a crash of a program, the words that identify its error."""
    proof: _Proof = ()
    """The process and the invocation time of each operation that proves the finding."""
    first_success_ns: int = 0
    """The time at which the first operation of the run succeeded, or 0."""
    keys: frozenset[str] = frozenset()
    """The keys of the operations that prove the finding."""
    other_proofs: tuple[_Proof, ...] = ()
    """The proofs of the run's later findings of the same kind."""
    keeps_operations: bool = False
    """Whether shrinking may remove no operation, because a run without operations has such a finding too."""

    def reproduces(self, other: RunFinding) -> bool:
        """Return whether this finding counts as a reproduction of `other`.

        The two findings must have the same kind. If a live replica was suspected dead in this finding's run, that must
        also have happened in the run of `other`. A program must crash with the same error.
        """
        is_same_error = other.crash_signature in ("", self.crash_signature)
        return self.kind == other.kind and is_same_error and self.detector_wrong <= other.detector_wrong


@dataclass(frozen=True)
class ExploredRun:
    """Findings, coverage and counts of one run."""

    findings: tuple[RunFinding, ...] = ()
    """The first finding of each kind in the run."""
    undecided: tuple[str, ...] = ()
    """The reasons why the run could not be checked completely, such as a checker's time limit, with one sentence each."""
    coverage: Coverage = field(default_factory=Coverage)
    virtual_seconds: float = 0.0
    seconds: float = 0.0
    """The real time that the run took, in seconds."""
    anomalies: tuple[str, ...] = ()
    """The names of the anomalies that were found, as used in a campaign's `expect`."""
    recording: SimulationResult | None = None
    """The history and logs of a program's run with a finding, which may be impossible to repeat."""
    shortcoming: str | None = None
    """Why the run tested too little to be `valid` by itself, or None."""
    set_aside: SetAside = "operations"
    """The kind of the shortcoming."""
    settings: tuple[str, ...] = ()
    """See `settings_of`."""
    guarantees: RunGuarantees | None = None


def explore_run(case: RunSpec, seed: int) -> ExploredRun:
    """Generate, simulate and check the run for one seed. Any exception indicates a bug in Rashomon or in the protocol."""
    began = time.monotonic()
    subject = subject_kind(case)
    spec = subject.generate_run(case, seed)
    coverage = Coverage()
    count_configuration(coverage, spec)
    settings = settings_of(spec, case.explore.options if case.explore else ())
    try:
        simulated = subject.simulate(spec)
    except RunFailed as error:
        seconds = time.monotonic() - began
        return ExploredRun(undecided=(str(error),), coverage=coverage, seconds=seconds, settings=settings)
    count_events(coverage, simulated)
    results, accepted = _run_checkers(spec, simulated, None)
    findings, undecided = _summarize(simulated, results)
    seconds = time.monotonic() - began
    recording = simulated if findings and subject.may_not_repeat else None
    anomalies = tuple(anomalies_of(results, spec.expected_anomalies))
    run = ExploredRun(
        findings, undecided, coverage, simulated.virtual_seconds, seconds, anomalies, recording, settings=settings
    )
    if guarantees := _guarantees(spec, simulated, results, is_sound=not undecided):
        run = replace(run, guarantees=replace(guarantees, accepted=accepted))
    for result in results:
        if set_aside := check_set_aside(result):
            return replace(run, shortcoming=result.sentence, set_aside=set_aside)
    return run


def _guarantees(
    spec: RunSpec, simulated: SimulationResult, results: list[CheckResult], is_sound: bool
) -> RunGuarantees | None:
    if not has_guarantees(spec):
        return None
    injections = find_injections(simulated.events)
    leader_role = system_of(spec).leader_role
    missed_stale_reads = has_missed_chance(spec, simulated.events, injections, leader_role)
    return GuaranteeEvidence(spec, simulated.events, injections, missed_stale_reads).summarize(results, is_sound)


def findings_of(
    spec: RunSpec, stop_at_violation: bool = False, interrupt: threading.Event | None = None
) -> tuple[RunFinding, ...]:
    """Simulate a run and return its findings. The result is empty if the run fails or `interrupt` is set.

    With `stop_at_violation`, the run ends at the first violation of an invariant.
    """
    try:
        simulated = simulate(spec, stop_at_violation=stop_at_violation, statuses=bool(spec.accept), interrupt=interrupt)
        rule_out_delays(spec, simulated, interrupt)
        findings = check_run(spec, simulated, interrupt)[0]
    except (BadInput, ProgramMistake, RunFailed):
        return ()
    return () if interrupt is not None and interrupt.is_set() else findings


def same_finding(
    spec: RunSpec, finding: RunFinding, interrupt: threading.Event, stop_at_violation: bool = False
) -> RunFinding | None:
    """Simulate a run and return its first finding that reproduces `finding` (see `RunFinding.reproduces`), or None."""
    findings = findings_of(spec, stop_at_violation, interrupt)
    return next((candidate for candidate in findings if candidate.reproduces(finding)), None)


def has_finding(spec: RunSpec, kind: FindingKind, stop_at_violation: bool = False) -> bool:
    """Simulate a run and return whether it has a finding of this kind."""
    return any(finding.kind == kind for finding in findings_of(spec, stop_at_violation))


def simulate_and_check(
    spec: RunSpec, interrupt: threading.Event | None = None, until_ns: int | None = None
) -> tuple[SimulationResult, tuple[RunFinding, ...]]:
    """Simulate a run with tracing up to `until_ns`, and return the result and its findings.

    If `interrupt` is set, the simulation and the check stop early and return what they have so far.
    """
    simulated = simulate(spec, trace=True, interrupt=interrupt, until_ns=until_ns)
    return simulated, check_run(spec, simulated, interrupt)[0]


def check_run(
    spec: RunSpec, simulated: SimulationResult, interrupt: threading.Event | None = None
) -> tuple[tuple[RunFinding, ...], tuple[str, ...]]:
    """Return the first finding of each kind, and a sentence for each checker that could not decide."""
    return _summarize(simulated, _run_checkers(spec, simulated, interrupt)[0])


def _summarize(
    simulated: SimulationResult, results: list[CheckResult]
) -> tuple[tuple[RunFinding, ...], tuple[str, ...]]:
    findings: dict[FindingKind, RunFinding] = {}
    undecided = [f"the history is malformed: {sentence}" for sentence in validate(simulated.events)[:1]]
    for result in results:
        for finding in result.findings if result.verdict == "violation" else ():
            kind = FindingKind(finding.checker, finding.anomaly)
            detector_wrong = simulated.detector_wrong is not None
            signature = simulated.crash_signature if kind.is_crash else ""
            proof = tuple(
                (operation.get("process", -1), operation.get("call") or 0) for operation in finding.operations
            )
            if kind in findings:
                findings[kind] = replace(findings[kind], other_proofs=(*findings[kind].other_proofs, proof))
            else:
                findings[kind] = RunFinding(
                    kind,
                    finding.sentence,
                    finding.prefix_end,
                    detector_wrong,
                    signature,
                    proof,
                    simulated.first_success_ns,
                    frozenset(str(operation.get("key")) for operation in finding.operations),
                )
    for result in sorted(results, key=causes_first):
        if result.verdict == "unknown" and not check_set_aside(result):
            undecided.append(f"{result.checker}: {result.sentence}")
    return tuple(findings.values()), tuple(undecided)


def _run_checkers(
    spec: RunSpec, simulated: SimulationResult, interrupt: threading.Event | None
) -> tuple[list[CheckResult], list[AcceptedDamage]]:
    options = serial_check_options(spec, interrupt)
    acceptance = KnownFindings(spec, simulated.events, lambda: simulated.statuses)
    results = acceptance.check(make_checkers(spec, without=_MEASUREMENTS), options)
    return results, acceptance.accepted()
