"""The result of a run, as `rashomon.harness.runs.run.run` returns it and `results.json` stores it.

The file is one JSON object: `"format": 2`, followed by the fields of `RunResult` in their order. `RunResult.as_json`
produces it, and `rashomon.harness.report.run_directory.read_results` reads it.
"""

from __future__ import annotations

from dataclasses import KW_ONLY, asdict, dataclass, field, fields, is_dataclass
from pathlib import Path
from typing import Any, Literal

from rashomon.checking.checkers.diagnosis import AcceptedDamage, Behavior
from rashomon.checking.checkers.result import CheckResult, Finding, Verdict
from rashomon.checking.checkers.run.error_counts import ErrorCount
from rashomon.checking.history.counts import Counts, RunCounts
from rashomon.checking.history.faults import RecordedInjection
from rashomon.checking.history.message_counts import MessageCounts
from rashomon.checking.history.operations import OperationCounts
from rashomon.harness.campaign.expectation import Expectation
from rashomon.harness.spec.run import Named, SystemSpec

FORMAT = 2
_NOT_STORED = ("directory", "injections")
CASE_FIELDS = (
    *("campaign", "case", "seed", "cluster", "replicas", "system", "machine", "workload", "nemesis"),
    *("expect", "expected_anomalies", "tolerated_anomalies"),
)
"""The fields of `RunResult` that `run.yaml` has too."""


@dataclass(frozen=True)
class Durations:
    """How long each phase of a run took, in seconds. A duration is None if the run did not reach that phase."""

    setup: float | None = None
    """The time that it took to start the cluster."""
    work: float | None = None
    """The time during which clients sent operations and faults were injected."""
    recovery: float | None = None
    """The time from the healing of the last fault until the first success of an operation that was sent after the healing."""
    check: float | None = None
    """The time that the checkers took."""
    report: float | None = None
    """The time that it took to write the report."""
    total: float | None = None
    """The duration of the whole run."""
    first_operation: float | None = None
    """The time from the start of the run until the first successful operation."""
    after_last_operation: float | None = None
    """The time from the last response until the end of the run."""
    formation: float | None = field(default=None, kw_only=True)
    """The time from the end of `setup` until an external system had acknowledged a write, and its replicas had returned it.

    None if no write succeeded within `ready_seconds`.
    """


@dataclass(frozen=True)
class FaultCounts:
    """How many faults were injected, and what the measurements of their effect showed."""

    injected: int = 0
    """The total number of fault injections."""
    verified: int = 0
    """The number of injections for which a measurement confirmed the effect."""
    ineffective: int = 0
    """The number of injections for which a measurement showed no effect."""
    unverified: int = 0
    """The number of injections that are neither verified nor ineffective, for example because nothing could be measured."""


@dataclass(frozen=True)
class LogWarning:
    """A group of similar warnings or errors in the replicas' logs, of a kind that was not logged before the clients
    started.
    """

    text: str
    """The first log line of the group."""
    count: int
    """The number of log lines in the group."""
    may_be_more: bool
    """Whether `count` may be too low, because a log was too long to be read completely."""
    replicas: list[str]
    """The replicas that logged these lines."""
    first_seconds: float
    """When the group's first line was logged, in seconds since the start of the run."""
    faults: list[str]
    """The faults, such as `kill n3`, that were active when the group's first line was logged, or else the last fault
    before it.
    """


@dataclass(frozen=True)
class SurvivingWrite:
    """The proof that an acknowledged write survived a fault of the replica that acknowledged it."""

    replicas: list[str]
    """The replicas that kept the write."""
    sentence: str
    """A sentence that describes how the write survived the fault."""


@dataclass(frozen=True, kw_only=True)
class Damage:
    """The findings of a run that have the same anomaly, faults and cause."""

    guarantee: str
    """The guarantee that the findings violate, such as `writes are kept`."""
    anomaly: str
    """The name of the anomaly."""
    faults: list[str] = field(default_factory=list)
    """The kinds of fault that the proofs can depend on, such as `network`. Empty if they ended before the first fault."""
    were_all_down: bool = False
    """Whether one of these faults stopped all replicas."""
    cause: str = ""
    """The kind of cause, such as `too few copies` or the error of a failed start. Empty if the run shows none."""
    finding: int = 0
    """The index of the first of these findings in `RunResult.findings`."""
    is_confirmed: bool = True
    """False if data was missing when the run stopped waiting for it, before `recovery_seconds` had passed."""
    met: Counts | None = field(default=None, compare=False)
    """What the faults behind the first finding have met. None without such faults, and in earlier versions."""
    behaviors: list[Behavior] = field(default_factory=list, compare=False)
    """What `accept` would have to cover for all these findings. Empty if no entry can accept one of them."""
    model: str = field(default="", compare=False)
    """The consistency model that the first finding contradicts, such as `linearizable`. Empty if it concerns none."""
    error: str = field(default="", compare=False)
    """If the first finding is a crash, how the replica ended, and the words of its error that are the same in every run."""
    cause_rules: list[str] = field(default_factory=list, compare=False)
    """The values of `Symptom.cause_rule` among the findings. Empty in earlier versions."""


@dataclass(frozen=True, kw_only=True)
class GuaranteeTest:
    """What a run has shown about one guarantee under one kind of fault, apart from its findings."""

    guarantee: str
    """The guarantee, such as `writes are kept`."""
    faults: str
    """The kind of fault, such as `network` or `no fault`."""
    outcome: Literal["held", "unknown", "measured", "silent"] = "unknown"
    """`measured` applies to anomalies that are allowed, and `silent` to replicas that never served again."""
    stale_ms: float = 0.0
    """With `measured`, the staleness of the worst read, in milliseconds."""
    elements: int = 0
    """With `measured`, the number of a queue's elements that were duplicated, or out of order."""
    replicas: list[str] = field(default_factory=list)
    """With `silent`, the replicas."""
    reason: str = ""
    """With `unknown`, the name of the first rule for `held` that the run does not meet, such as `no later restart`."""
    detail: str = ""
    """With `held`, the count of what has passed. Otherwise, the facts behind `reason`, if any. Version 0.4.0 stored none."""
    met: Counts | None = None
    """With `held`, what the faults that meet all rules have met. Earlier versions did not store it."""


@dataclass(frozen=True, kw_only=True)
class MissedTest:
    """A guarantee of which a run could not have seen a violation under one kind of fault."""

    guarantee: str
    """The guarantee, such as `writes are kept`."""
    faults: str
    """The kind of fault, such as `crash`."""
    reason: str
    """The name of the first rule for `held` that the run does not meet, such as `all replicas down`."""


@dataclass(frozen=True, kw_only=True)
class RunGuarantees:
    """The part of a consistency report that one run contributes."""

    names: list[str] = field(default_factory=list)
    """The guarantees that apply to the workload and its checkers."""
    tests: list[GuaranteeTest] = field(default_factory=list)
    """An entry for each guarantee and kind of fault for which the run has a result."""
    damage: list[Damage] = field(default_factory=list)
    """The violations, the worst first."""
    missed: list[MissedTest] = field(default_factory=list)
    """An entry for each other combination of a guarantee and a kind of fault that the run had."""
    doubts: list[str] = field(default_factory=list)
    """The names of the unmet rules that concern the system's client, and therefore its other runs too."""
    passed: dict[str, list[str]] = field(default_factory=dict)
    """For each guarantee, the kinds of fault that met all rules except those about the schedule and the client."""

    obstacles: dict[str, dict[str, str]] = field(default_factory=dict)
    """For each guarantee and other kind of fault, the name of the rule that keeps it out of `passed`."""
    leaders: list[str] = field(default_factory=list)
    """What faults have to hit: `leader`, or each replica that may be the leader. Empty if nothing is required."""
    met: dict[str, Counts] = field(default_factory=dict)
    """For each kind of fault, what those with a measured effect have met. Earlier versions did not store it."""
    accepted: list[AcceptedDamage] = field(default_factory=list)
    """See `RunResult.accepted`."""
    model: str = ""
    """The consistency model that the history satisfies apart from accepted findings, such as `linearizable`. May be empty."""
    operations: int = 0
    """The number of successful operations. Earlier versions did not store it."""
    operations_during_faults: int = 0
    """Those of them that completed while a verified fault was in effect."""

    def passed_kinds(self, guarantee: str) -> set[str]:
        """Return the kinds of fault under which the run is a conclusive repeat of a finding that it did not show."""
        tests = (test for test in self.tests if test.guarantee == guarantee)
        return {
            *self.passed.get(guarantee, ()),
            *(test.faults for test in tests if test.outcome in ("held", "measured")),
        }


@dataclass(frozen=True)
class RunResult:
    """The verdict of one run, with its findings and statistics.

    A field has its default value if a stored run lacks it, because the run is old, incomplete or damaged.
    """

    directory: Path
    """The directory that holds the files of the run. This field is not stored in `results.json`."""

    # These fields describe the case, and are copied from run.yaml.
    campaign: str = ""
    """The name of the campaign."""
    case: str = ""
    """The name of the case, such as `raft, register, kill, seed 1`."""
    seed: int | None = None
    """The random seed of the run."""
    cluster: str = ""
    """The kind of cluster: `local`, `docker` or `simulated`."""
    replicas: int | None = None
    """The number of replicas."""
    system: SystemSpec = field(default_factory=lambda: SystemSpec(name=""))
    """The system under test: its name, its options and its seeded bugs."""
    machine: str = ""
    """The name of the replicated state machine. Empty if the workload has none."""
    workload: Named = field(default_factory=lambda: Named(name=""))
    """The name and options of the workload."""
    nemesis: str = ""
    """The name of the run's set of faults, such as `kill` or `none`."""
    expect: Verdict = "valid"
    """The verdict that the campaign expects: `valid`, `violation` or `unknown`."""

    verdict: Verdict = "unknown"
    """The verdict of the run: `valid`, `violation` or `unknown`."""
    as_expected: bool = False
    """Whether the case passes: the verdict and the anomalies match the campaign's `expect`.

    Always false if the run failed or was interrupted, or if its client failed its check and it has no violation.
    """
    expected_anomalies: list[str] = field(default_factory=list)
    """The anomalies that the campaign lists under `expect: {violation: ...}`. At least one of them must occur."""
    tolerated_anomalies: list[str] = field(default_factory=list)
    """The anomalies that the campaign lists under `expect: {tolerate: ...}`. They may accompany an expected anomaly."""
    anomalies: list[str] = field(default_factory=list)
    """The names of the anomalies that were found, as used in `expect`. Empty unless the verdict is `violation`."""
    mismatch: str | None = None
    """A sentence that says how the anomalies found differ from the expected ones. None if there is no such difference."""
    silent_replicas: list[str] = field(default_factory=list)
    """The replicas that served no operation after all faults were healed."""
    failover_seconds: float | None = None
    """The longest failover time, as `require` measures it. It is a lower bound if no write succeeded after a fault, and
    None if no write was sent.
    """
    failover: str | None = None
    """The longest failover time with its fault, such as `1.140 s after kill #1 of n2 (leader)`.

    None unless another replica took over after that fault, and a replica that the fault had spared ended the wait.
    """
    reason: str = ""
    """The reason for the verdict. For a violation, this is the text of the first finding."""
    rests_on: str | None = None
    """A summary of the operations and faults that support a `valid` verdict. None for other verdicts."""
    caveats: list[str] = field(default_factory=list)
    """What `accept` has matched. Unless the verdict is `violation`, also what the run did not test or could not show."""
    headline: str = ""
    """A headline of a few words that says what happened in the run. Empty until the report is written."""
    question: str = ""
    """A question that helps users rule out a bug in their client before they blame the system. Empty if none applies."""
    client_checked: bool = False
    """Whether the system's client has passed `rashomon check-client`."""
    kept: SurvivingWrite | None = None
    """Evidence from a simulated run that an acknowledged write survived a fault of the replica that acknowledged it.

    None if the run has no such evidence.
    """
    gone: str | None = None
    """A sentence that says how many acknowledged operations were lost, and when they were acknowledged.

    None unless the verdict is `violation` and a checker found such a loss.
    """
    interrupted: bool = False
    """Whether the user stopped the run early, for example with Ctrl-C."""
    error: str | None = None
    """Why the run itself failed, for example because the cluster did not start, or None."""
    tainted: str | None = None
    """Why the state of the network links is uncertain, for example after a proxy failed. If set, the verdict is `unknown`."""
    started: str = ""
    """The time at which the run started, in ISO 8601 format and UTC."""
    seconds: Durations = field(default_factory=Durations)
    """How long each phase of the run took, in seconds."""
    operations: OperationCounts = field(default_factory=OperationCounts)
    """The number of operations with each outcome, in total and per function."""
    messages: MessageCounts | None = None
    """The number of messages that programs and their clients sent. None for other systems."""
    client_errors: list[ErrorCount] = field(default_factory=list)
    """The 20 most frequent kinds of errors that operations ended with, and how often each occurred."""
    log_warnings: list[LogWarning] = field(default_factory=list)
    """The 10 most frequent kinds of warnings and errors in the replicas' logs, except kinds seen before the clients
    started.

    Kinds that first appeared before the first successful operation are ranked last.
    """
    checks: list[CheckResult] = field(default_factory=list)
    """The result of each checker, with its verdict, findings and statistics."""
    findings_total: int = 0
    """The number of findings. A proof that several checkers report counts once."""
    faults: FaultCounts | None = None
    """How many faults were injected, and for how many of them an effect was measured."""
    audit: list[str] = field(default_factory=list)
    """The ways in which the recorded history is malformed. If there are any, the verdict is `unknown`."""
    notes: list[str] = field(default_factory=list)
    """Remarks about the run, such as that it ended early."""
    replay: str = ""
    """The shell command that repeats the run. For an interactive run, the command repeats only the check."""
    replayable: bool | None = None
    """Whether a second run printed the same bytes at the same virtual times.

    None if there was no second run. Only programs and servers that have a finding in virtual time are run twice.
    """
    divergence: str | None = None
    """The first difference between the two runs, and its likely cause. None unless `replayable` is false."""
    interactive: bool = False
    """Whether a Python program chose the operations and faults through `rashomon.cluster`."""
    proxy: str | None = None
    """The name and version of the proxy server that carried the links, such as `Toxiproxy 2.12.0`. None if there was none."""
    versions: dict[str, str] = field(default_factory=dict)
    """The versions of Python, the operating system and the main packages."""

    injections: list[RecordedInjection] = field(default_factory=list, compare=False, repr=False)
    """The injected faults. They are stored only in the history, so this list is empty in a result read from
    `results.json`.
    """

    # Newer fields are keyword-only, so that the positional parameters of this class and its subclasses keep their order.
    _: KW_ONLY
    client_bug: str | None = None
    """The bug that `rashomon check-client` found in the system's client. If set, the verdict is not `valid`."""
    unmet: str | None = None
    """The name of the condition for `valid` that the run does not meet, if that is the reason for its verdict."""
    guarantees: RunGuarantees | None = None
    """Which guarantees held under which faults. None for scenarios, flows and interactive runs."""
    headline_detail: str = ""
    """The part of `headline` that says more than the name of the anomaly, usually its cause. It can be empty."""
    missed_stale_reads: bool = False
    """Whether faults offered a chance to see a stale read, and no client took it."""
    counts: RunCounts | None = None
    """The successful operations by role and kind, before, during and after each fault. None for scenarios, flows and
    interactive runs.
    """
    accepted: list[AcceptedDamage] = field(default_factory=list)
    """What the entries of `accept` have matched. It does not affect the verdict."""

    def __post_init__(self) -> None:
        if describe_disqualification(self):
            object.__setattr__(self, "as_expected", False)

    @property
    def expectation(self) -> Expectation:
        return Expectation(self.expect, tuple(self.expected_anomalies), tuple(self.tolerated_anomalies))

    @property
    def findings(self) -> list[Finding]:
        """The findings of all checkers."""
        return [finding for check in self.checks for finding in check.findings]

    @property
    def behaviors(self) -> list[Behavior]:
        """What `accept` would have to cover, for those findings that an entry can accept."""
        return [behavior for finding in self.findings if finding.diagnosis for behavior in finding.diagnosis.behaviors]

    @property
    def allowed(self) -> list[Finding]:
        """The anomalies that occurred but are allowed by the required isolation level."""
        return [finding for check in self.checks for finding in check.allowed]

    @property
    def report(self) -> Path:
        """The path of the HTML report. If the report could not be written, `notes` says why."""
        return self.directory / "report.html"

    def statistics(self, checker: str) -> dict[str, Any]:
        """Return the statistics of a checker; empty if it did not run."""
        return next((check.statistics for check in self.checks if check.checker == checker), {})

    def as_json(self) -> dict[str, Any]:
        """Return the content of `results.json`."""
        names = [stored.name for stored in fields(self) if stored.name not in _NOT_STORED]
        return {"format": FORMAT, **{name: _as_json(getattr(self, name)) for name in names}}


def describe_disqualification(result: RunResult) -> str | None:
    """Return why a run does not pass whatever its case expects, or None if only the expectation decides."""
    if result.error:
        return "the run failed"
    if result.interrupted:
        return "interrupted"
    return "the client failed its check" if result.client_bug and result.verdict != "violation" else None


def describe_unexpected(result: RunResult) -> str:
    """Return a few words that say why a run is not as expected, such as `expected: valid` or `interrupted`."""
    is_otherwise_met = result.expectation.is_met(result.verdict, result.anomalies)
    return (is_otherwise_met and describe_disqualification(result)) or f"expected: {result.expectation}"


def _as_json(value: object) -> object:
    if isinstance(value, list):
        return [_as_json(entry) for entry in value]
    if isinstance(value, Named):
        return value.model_dump(mode="json")
    if isinstance(value, CheckResult | ErrorCount):
        return value.as_json()
    return asdict(value) if is_dataclass(value) and not isinstance(value, type) else value
