"""The runs that a search on real replicas asks for, their outcomes, and the interface of a search for one kind of bug."""

from __future__ import annotations

from collections.abc import Hashable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from typing import Literal, Protocol

from rashomon.checking.checkers.guarantees import MISSING_DELETE, MISSING_WRITE
from rashomon.checking.checkers.result import Verdict
from rashomon.checking.history.ballast import BallastRecord
from rashomon.checking.history.point_coverage import PointCoverage
from rashomon.checking.history.request_steps import Exchange
from rashomon.harness.diagnosis.explanation.request_steps import StepFinding
from rashomon.harness.outcome import SetAside
from rashomon.harness.run_result import Damage, RunGuarantees
from rashomon.harness.workloads.value_kinds import ValueKind
from rashomon.search.real.choice import Allowances, RunChoice
from rashomon.search.real.point_suspects import Suspects
from rashomon.search.real.state import Purpose
from rashomon.search.real.values import Acceptance

ISOLATING: tuple[Purpose, ...] = ("control", "isolation", "point isolation")
_ALWAYS_ALONE: tuple[Purpose, ...] = ("flow", "step", "recheck", "regression", "values")


@dataclass(frozen=True)
class Trial:
    """A run that the search wants to have executed, together with its purpose."""

    purpose: Purpose
    subject: int
    choice: RunChoice
    words: str = ""
    """The name of the fault pattern, the workload of a first try or of a test of values, the change that a reduction
    makes, or the anomalies that a regression run showed before.
    """
    number: int = 0
    """The index of the random run, finding or recorded run of this trial, depending on `purpose`."""
    is_first_pass: bool = False
    """Whether the run comes from `Plan.first_pass`, and therefore has no `number`."""
    is_opening: bool = False
    """See `GeneratedRun.is_opening`."""
    absent_without_faults: Sequence[str] = ()
    """The anomalies that the same run without faults did not show, for the campaign key of this name."""
    confirms: int | None = None
    """The index of a run that may have suffered from our own load, if this run repeats it alone or with fewer clients."""
    attempt: int = 1
    """How often that run has then been repeated, including this time."""
    needs_machine: bool = False
    """Whether the load of other clusters would make the outcome meaningless."""
    later: tuple[Trial, ...] = ()
    """The runs whose patterns have become later episodes of this one."""
    phase: str = field(default="", compare=False)
    """The phase of `schedule.py` that has chosen the run."""

    @property
    def may_share_machine(self) -> bool:
        return not (self.needs_machine or self.purpose in _ALWAYS_ALONE or self.choice.has_limits)

    @property
    def examines_finding(self) -> bool:
        """Whether the run is a version of the known finding with the index `number`."""
        return self.purpose in (*ISOLATING, "repetition", "reduction")

    @property
    def series(self) -> Hashable:
        """The series of runs in which each depends on the outcome of the previous, so that they cannot overlap."""
        return self.number if self.examines_finding else (self.purpose, self.pattern_key, self.number)

    @property
    def pattern_key(self) -> str:
        """The fault pattern with the index of its system, as `SearchState` stores it: `0 the leader is paused`."""
        return f"{self.subject} {self.words}"


@dataclass(frozen=True)
class RunOutcome:
    """The result of executing a `Trial`: its verdict, its anomalies, and what later runs adapt to."""

    verdict: Verdict | Literal["failed"]
    reason: str
    folder: str
    anomalies: Sequence[str] = ()
    has_changed_files: bool = False
    overhead_seconds: float | None = None
    seconds: float | None = field(default=None, kw_only=True)
    exchanges: Sequence[Exchange] = ()
    """The exchanges of the request that the run watched, if its faults had steps."""
    step_findings: Mapping[str, StepFinding] = field(default_factory=dict)
    """The finding that represents each anomaly, if the run's faults had steps."""
    operations: int = 0
    has_doubts: bool = False
    """Whether a checker's verdict was `unknown`, so that an anomaly may have gone unnoticed."""
    is_overloaded: bool = False
    """Whether the clients were too many for their own process, or for the healthy cluster."""
    failover_seconds: float | None = None
    """The longest time from an outage of the leader until another replica took a write."""
    seconds_without_failover: float = 0.0
    """The longest such outage in which none did."""
    recovery_seconds: float = 0.0
    cluster_seconds: float | None = None
    """See `Learned.cluster_seconds`."""
    setup_seconds: float = 0.0
    injections: int = 0
    """The number of faults that the run injected before it ended."""
    suspected_injections: Mapping[int, list[int]] = field(default_factory=dict)
    """The numbers of the faults that can explain each of the findings in `sentences`, if the run had several episodes."""
    acceptance: dict[ValueKind, Acceptance] = field(default_factory=dict)
    """How the system has treated each kind of value, if the run's purpose is `values`."""
    set_aside: SetAside | None = None
    doubted: list[Damage] = field(default_factory=list)
    """See `Run.doubted`."""
    missed_chance: str = ""
    """The warning that the run could not have seen a stale read, if it is valid and has that warning."""
    order_anomalies: Sequence[str] = ()
    """The anomalies that depend only on the order of operations, and therefore not on the speed of the machine."""
    guarantees: RunGuarantees | None = None
    proved: Damage | None = None
    """The first violation that does not depend on the wait for missing data, even if it is only the effect of a loss."""
    sentences: Mapping[int, str] = field(default_factory=dict)
    """The text of the findings that the damage in `guarantees` refers to."""
    faults_took_effect: bool = False
    """Whether the effect of each of the run's faults was measured. True if it has none."""
    ineffective_kinds: Sequence[str] = ()
    """The kinds of the faults whose effect was not measured."""
    has_forced_stop: bool = False
    """Whether a clean stop had to kill a replica."""
    was_interrupted: bool = False
    was_announced: bool = False
    """Whether a violation was printed while the run lasted."""
    failed_after_violation: bool = False
    allowances: Allowances = field(default_factory=Allowances)
    """What later runs have to allow, so that the findings of this run do not hide others."""
    ballast: BallastRecord | None = None
    points: PointCoverage = field(default_factory=PointCoverage)
    suspects: Mapping[int, list[Suspects]] = field(default_factory=dict)
    """The result of `suspects_of` for the findings in `sentences`, if the run had crash points."""

    @property
    def has_flow_findings(self) -> bool:
        """Whether the run showed findings of flows, which are printed with their run."""
        return False

    @property
    def has_accepted(self) -> bool:
        return bool(self.guarantees and self.guarantees.accepted)

    @property
    def confirmed_anomalies(self) -> list[str]:
        """The anomalies, without the missing data for which the run did not wait."""
        return [name for name in self.anomalies if name not in (MISSING_WRITE, MISSING_DELETE)]


class TargetedSearch(Protocol):
    """A source of runs. It keeps its progress in the `SearchState`."""

    purposes: tuple[Purpose, ...]
    """The purposes of its trials. No other part of the search uses them."""

    def trials(self) -> Iterator[Trial]:
        """Yield the remaining runs that are known so far, the most urgent first."""

    def record(self, trial: Trial, outcome: RunOutcome) -> None:
        """Record a run that did not fail."""
