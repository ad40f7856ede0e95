"""The result of a run, as `rashomon.harness.runs.run.run` returns it and `results.json` stores it.

The file is one JSON object: `"format": 1`, followed by the fields of `RunResult` in their order. `RunResult.as_json`
produces it, and `rashomon.harness.report.run_folder.read_results` reads it.
"""

from __future__ import annotations

from dataclasses import asdict, dataclass, field, fields, is_dataclass
from pathlib import Path
from typing import Any

from rashomon.harness.campaign.expectation import Expectation
from rashomon.harness.checkers.error_counts import ErrorCount
from rashomon.harness.checkers.result import CheckResult, Finding, Verdict
from rashomon.harness.history.faults import RecordedInjection
from rashomon.harness.history.operations import OperationCounts
from rashomon.harness.spec import Named, SystemSpec

FORMAT = 1
_NOT_STORED = ("directory", "injections")


@dataclass(frozen=True)
class Durations:
    """How long the parts of a run took, in seconds. A duration is None if the run did not get that far."""

    setup: float | None = None
    work: float | None = None
    recovery: float | None = None
    """From the end of all healing until an operation succeeds that was sent after it."""
    check: float | None = None
    report: float | None = None
    total: float | None = None
    first_operation: float | None = None
    """From the start of the run to the first success."""
    after_last_operation: float | None = None
    """From the last response to the end of the run."""


@dataclass(frozen=True)
class FaultCounts:
    """How many faults were injected, and what the measurements of their effect showed."""

    injected: int = 0
    verified: int = 0
    ineffective: int = 0
    unverified: int = 0


@dataclass(frozen=True)
class LogWarning:
    """A kind of warning or error that replicas logged only while the clients were running."""

    text: str
    """The first line of this kind."""
    count: int
    may_be_more: bool
    """Whether a log was too long to be read completely."""
    replicas: list[str]
    first_seconds: float
    faults: list[str]
    """The faults that preceded the first line, such as `kill n3`."""


@dataclass(frozen=True)
class SurvivingWrite:
    """The proof that an acknowledged write survived a fault of the replica that acknowledged it."""

    replicas: list[str]
    """The replicas that kept the write."""
    sentence: str


@dataclass(frozen=True)
class RunResult:
    """The verdict of one run, with its findings and statistics.

    A field has its default value if a stored run lacks it, because the run is old, incomplete or damaged.
    """

    directory: Path
    """The directory with the files of the run. Not stored."""

    # The case, as in run.yaml.
    campaign: str = ""
    case: str = ""
    seed: int | None = None
    cluster: str = ""
    replicas: int | None = None
    system: SystemSpec = field(default_factory=lambda: SystemSpec(name=""))
    machine: str = ""
    workload: Named = field(default_factory=lambda: Named(name=""))
    nemesis: str = ""
    expect: Verdict = "valid"

    verdict: Verdict = "unknown"
    as_expected: bool = False
    expected_anomalies: list[str] = field(default_factory=list)
    tolerated_anomalies: list[str] = field(default_factory=list)
    anomalies: list[str] = field(default_factory=list)
    """The anomalies of a violation, by the names that `expect` uses."""
    mismatch: str | None = None
    """How `anomalies` differ from the expected anomalies."""
    silent_replicas: list[str] = field(default_factory=list)
    """The replicas that served no operation after healing."""
    reason: str = ""
    """The reason for the verdict, in one sentence."""
    rests_on: str | None = None
    """The evidence behind the verdict `valid`; None for other verdicts."""
    caveats: list[str] = field(default_factory=list)
    """Limitations of a verdict other than `violation`."""
    headline: str = ""
    """What happened and why, in at most ten words. Empty until the report is written."""
    question: str = ""
    """What users should check in their client before they blame the system. Empty if there is nothing to check."""
    client_checked: bool = False
    """Whether the client has passed `rashomon check-client`."""
    kept: SurvivingWrite | None = None
    gone: str | None = None
    """How many acknowledged operations were lost, and when they were acknowledged."""
    interrupted: bool = False
    """Whether the user ended the run early."""
    error: str | None = None
    """Why the run itself failed."""
    tainted: str | None = None
    """Why the network cannot be trusted."""
    started: str = ""
    """The start of the run, in ISO 8601 and UTC."""
    seconds: Durations = field(default_factory=Durations)
    operations: OperationCounts = field(default_factory=OperationCounts)
    client_errors: list[ErrorCount] = field(default_factory=list)
    """The 20 most frequent kinds of errors that operations ended with."""
    log_warnings: list[LogWarning] = field(default_factory=list)
    """The 10 most frequent kinds."""
    checks: list[CheckResult] = field(default_factory=list)
    findings_total: int = 0
    faults: FaultCounts | None = None
    audit: list[str] = field(default_factory=list)
    """Why the history is malformed."""
    notes: list[str] = field(default_factory=list)
    replay: str = ""
    """The command that repeats the run."""
    versions: dict[str, str] = field(default_factory=dict)
    """The versions of Python, the operating system and the main packages."""

    injections: list[RecordedInjection] = field(default_factory=list, compare=False, repr=False)
    """The injected faults. Not stored, and so empty in a result that was read from a file: the history has them."""

    @property
    def expectation(self) -> Expectation:
        return Expectation(self.expect, tuple(self.expected_anomalies), tuple(self.tolerated_anomalies))

    @property
    def findings(self) -> list[Finding]:
        """The findings of all checkers."""
        return [finding for check in self.checks for finding in check.findings]

    @property
    def allowed(self) -> list[Finding]:
        """The anomalies that occurred, but that the demanded isolation level allows."""
        return [finding for check in self.checks for finding in check.allowed]

    @property
    def report(self) -> Path:
        """The path of the HTML report. If the report could not be written, a note says why."""
        return self.directory / "report.html"

    def statistics(self, checker: str) -> dict[str, Any]:
        """Return the statistics of a checker; empty if it did not run."""
        return next((check.statistics for check in self.checks if check.checker == checker), {})

    def as_json(self) -> dict[str, Any]:
        """Return the content of `results.json`."""
        names = [stored.name for stored in fields(self) if stored.name not in _NOT_STORED]
        return {"format": FORMAT, **{name: _as_json(getattr(self, name)) for name in names}}


def _as_json(value: object) -> object:
    if isinstance(value, list):
        return [_as_json(entry) for entry in value]
    if isinstance(value, Named):
        return value.model_dump(mode="json")
    if isinstance(value, CheckResult | ErrorCount):
        return value.as_json()
    return asdict(value) if is_dataclass(value) and not isinstance(value, type) else value
