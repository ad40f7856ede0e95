"""The state of a search on real replicas, as it is stored in `explore-real.json`."""

from __future__ import annotations

import math
from abc import abstractmethod
from collections import Counter
from collections.abc import Iterable
from dataclasses import replace
from itertools import accumulate
from typing import Annotated, Any, Literal

from pydantic import BaseModel, BeforeValidator, Field, SerializeAsAny

from rashomon.checking.checkers.diagnosis import Behavior
from rashomon.checking.checkers.guarantees import LOSSES, guarantee_of, severity_rank
from rashomon.checking.checkers.result import Verdict
from rashomon.checking.checkers.run.liveness import NO_PROGRESS
from rashomon.checking.history.ballast import BallastRecord
from rashomon.checking.history.counts import Counts
from rashomon.checking.history.point_coverage import PointCoverage
from rashomon.checking.history.request_steps import Exchange
from rashomon.checking.history.scenes import SCENE_CAUSE
from rashomon.common.crash_points import HeldCall
from rashomon.common.text import counted
from rashomon.harness.campaign.expectation import Expectation
from rashomon.harness.campaign.recurrence import Recurrence
from rashomon.harness.diagnosis.fault_kinds import NO_FAULT
from rashomon.harness.diagnosis.held_rules import DECIDED, TRACKED_FILES
from rashomon.harness.diagnosis.symptoms import symptom_of
from rashomon.harness.extensions import FLOWS_EXTENSION, load_part
from rashomon.harness.outcome import ExecutedRun, SetAside, Tally
from rashomon.harness.run_result import Damage, RunGuarantees
from rashomon.harness.spec.accept import Symptom
from rashomon.harness.systems.measured import Measured
from rashomon.harness.workloads.value_kinds import ValueKind
from rashomon.search.real.choice import Allowances, RunChoice
from rashomon.search.real.sightings import DamageSighting
from rashomon.search.real.values import Acceptance

REPETITIONS = 4
USUAL_RECOVERY_SECONDS = 60
_MAX_RECOVERY_SECONDS = 3600
_RECOVERY_FACTOR = 3
_MAX_NAMED_POINTS = 3
_PHRASE_BY_CONTROL = {
    "untried": "not tried without partly written files yet",
    "shown": "it also occurs if each file returns to its last sync",
    "absent": "a run without partly written files did not show it",
    "inconclusive": "the run without partly written files proved nothing",
}

Purpose = Literal[
    "shape",  # fault patterns or random episodes
    "moment",  # a fault at a log line, in earlier versions
    "points",
    "point isolation",
    "flow",
    "step",
    "control",
    "isolation",
    "first try",
    "repetition",
    "reduction",
    "regression",
    "recheck",
    "confirmation",
    "values",
    "scenes",
    "client check",
]


class Learned(BaseModel):
    """What the measurement and the runs so far have shown about a system, and later runs adapt to."""

    max_clients: int | None = Field(default=None, ge=1)
    """None unless more clients have overwhelmed the healthy cluster."""
    measured: Measured | None = None
    """From the description, or from the start of the search. Earlier versions did not store it."""
    failover_seconds: float | None = Field(default=None, ge=0, le=1e9)
    """The failover that faults wait for: the measured one, unless `search.py` has corrected it. 0 if none comes."""
    restart_seconds: float = Field(default=0.0, ge=0, le=1e9)
    needs_settling: bool = False
    """Whether a new cluster has not failed over although the measured one did, as if new members had no vote at first."""
    cluster_seconds: float | None = Field(default=None, ge=0, le=1e9)
    """The shortest time that a run of a pattern took outside its working phase: mostly for the start and the final reads."""
    changes_files: bool = False
    """Whether a replica has changed a file while the clients worked."""
    outlasts_clean_stops: bool = False
    """Whether a clean stop had to kill a replica, such as a container's first process that ignores the signal."""
    has_leader: bool | None = None
    """Whether only one replica acknowledges writes, or reports being the leader."""
    values: dict[str, dict[ValueKind, Acceptance]] = {}
    """For each workload, how the healthy cluster treats each kind of value."""
    value_tests: dict[str, int] = {}
    """For each workload, the number of runs that have tested its values."""
    allowances: Allowances = Allowances()
    ballast: BallastRecord | None = None
    """The result of the latest run that wrote ballast before its faults."""

    def adopt(self, measured: Measured) -> None:
        self.measured = measured
        self.restart_seconds = measured.restart_seconds or measured.start_seconds
        if measured.failover_seconds is not None:
            self.failover_seconds = max(measured.failover_seconds, 0.1)
        elif measured.no_failover_within_seconds is not None:
            self.failover_seconds = 0.0

    @property
    def recovery_seconds(self) -> int:
        """How long a run waits for the cluster to recover. That may take a restart and a failover."""
        seconds = math.ceil(_RECOVERY_FACTOR * (self.restart_seconds + (self.failover_seconds or 0.0)))
        return min(max(seconds, USUAL_RECOVERY_SECONDS), _MAX_RECOVERY_SECONDS)


class Run(BaseModel):
    """The record of one completed run in `explore-real.json`, or the total of several (see `folding.py`)."""

    subject: int
    purpose: Purpose
    case: str
    verdict: Verdict | Literal["failed"]
    reason: str
    folder: str
    anomalies: list[str] = []
    settings: list[str] = []
    """See `settings_of`. Earlier versions did not store them."""
    set_aside: SetAside | None = "earlier"
    """The reason for disregarding the run if it has no verdict, or None. Earlier versions did not store it."""
    overhead_seconds: float | None = Field(default=None, ge=0, le=1e9)
    """The time that the run took beyond its expected working phase: mostly for the start, the final reads and the checks."""
    guarantees: RunGuarantees | None = None
    findings: list[int] = []
    """The indexes of the findings that the run showed, except those of flows. Earlier versions did not store them."""
    doubted: list[Damage] = []
    """The damage that the run showed next to other clusters, and that has not recurred alone. The worst comes first."""
    contradiction: str = ""
    """How the run has differed from the measured times, and what follows from that."""
    due_repeat: RunChoice | None = None
    """The run with which the next invocation settles the doubts about this run."""
    due_attempt: int = Field(default=1, ge=1)
    count: int = Field(default=1, ge=1, le=10**7)
    """The number of runs. In a total, `guarantees` covers all of them, and the rest describes the first."""
    number: int | None = None
    """The number under which the run was printed. None if no earlier run has been folded since."""

    @property
    def is_unsettled(self) -> bool:
        """Whether the run keeps the verdict `unknown` until it has been repeated."""
        return self.set_aside in ("missing", "earlier") and self.due_repeat is not None

    def dismiss_stall(self) -> None:
        self.doubted = [damage for damage in self.doubted if damage.anomaly != NO_PROGRESS]

    def as_executed(self, number: int) -> ExecutedRun:
        set_aside = self.set_aside if self.verdict in ("unknown", "failed") and not self.is_unsettled else None
        return ExecutedRun(
            f"run {number}", self.verdict, self.reason, self.anomalies, self.settings, set_aside, times=self.count
        )


def verdicts_of(runs: Iterable[Run]) -> Counter[str]:
    return Counter(run.verdict for run in runs for _ in range(run.count))


class Version(BaseModel):
    """A candidate run for reproducing a finding, with the number of attempts and the seeds that reproduced the finding."""

    choice: RunChoice
    change: str = ""
    tried: int = 0
    showed: list[int] = []

    @property
    def next_choice(self) -> RunChoice:
        return replace(self.choice, seed=self.choice.seed + self.tried + 1)


class Reduction(BaseModel):
    """The progress of reducing a finding (see `reduce.py`)."""

    stage: Literal["control", "isolation", "finished", "shown by control", "inconclusive"] = "control"
    """How far the isolation of a step or of crash points has come. In the last two stages, the control has ended it."""
    tried: int = Field(default=0, ge=0)
    """The number of isolating runs since the stage or the finding's best version changed."""
    suspected_episodes: list[int] = []
    """If the finding's run has several episodes, the indexes of those to try alone, the likeliest first."""
    smaller: Version | None = None
    """The smaller version that is being tried after the repetitions."""
    rejected: list[str] = []
    """The changes that have made the finding rarer."""
    without_partial_writes: Literal["untried", "shown", "absent", "inconclusive"] = "untried"
    """The result of the run whose power losses leave no partly written files."""


class SuspectedStep(BaseModel):
    """What is known about the step of a request that causes a finding."""

    suspect: int | None = None
    """The index of the fault that the timing suggests."""
    operations: int = Field(default=0, ge=0, le=10**9)
    """The number of operations in the run that showed the finding."""
    is_confirmed: bool = False
    """Whether the finding's sentence names the step."""


class PointProgress(BaseModel):
    """What one kind of run at crash points has achieved so far (see `point_search.py`)."""

    coverage: PointCoverage = PointCoverage()
    is_promising: bool = True
    """Whether the latest run has tried a point for the first time, and had no finding worse than a stale read."""
    runs: int = 0
    fails_with_partial_writes: bool = False
    """Whether a run with partly written files had a finding. Later runs have none, because it could hide other bugs."""
    has_passed: bool = False
    """Whether any of the runs was valid."""
    failures: int = 0
    why_no_points: str = ""
    """The reason of the latest run that saw no point."""
    is_over: bool = False
    """Whether such runs have no points, or only repeat a finding."""
    fatal_points: list[str] = []
    """For each run in which a replica could not start again, the likeliest point. Later runs avoid these points."""


class SuspectedPoints(BaseModel):
    """What is known about the crash points that cause a finding."""

    suspects: list[list[HeldCall]]
    """The result of `suspects_of` for the latest run that showed the finding."""
    harmless: list[list[str]] = []
    """The points of each run that did not show the finding."""
    crashes: list[HeldCall] = []
    """One crash for each point of the smallest run that has shown the finding again."""

    def were_harmless(self, suspects: list[HeldCall]) -> bool:
        points = {held.point for held in suspects}
        return any(points.issubset(harmless) for harmless in self.harmless)


class SearchFinding(BaseModel):
    """A violation that has a number in a search: a `RealFinding`, or the `FlowFinding` of the package `flows`."""

    subject: int
    anomalies: list[str]
    sentence: str
    folder: str
    """The directory of the run that first showed the finding, or later of the latest run of `best` that reproduced it."""
    best: Version
    headline: str = ""
    """What has happened, in one line. It is stored for an invocation that lacks the directory of the run."""

    @property
    def recurrence(self) -> Recurrence:
        return Recurrence(shown=len(self.best.showed), runs=self.best.tried)

    @property
    @abstractmethod
    def rank(self) -> tuple[int, int, int]:
        """The key that sorts the worst finding first."""

    @abstractmethod
    def complete_campaign(self, campaign: dict[str, Any]) -> None:
        """Adapt the campaign that repeats `best` and expects the anomalies, before it is saved for the user."""


class RealFinding(SearchFinding):
    """A violation that the search repeats and reduces, with the progress of that work."""

    runs: int = 1
    """The number of search runs that showed this finding, not counting repetitions and reductions."""
    changes: list[str] = []
    """The reductions that have led to `best`."""
    reduction: Reduction = Reduction()
    isolation: SuspectedStep | None = None
    """None unless a run with steps discovered the finding."""
    points: SuspectedPoints | None = None
    """None unless a run at crash points discovered the finding."""
    accompanying: list[str] = []
    """The other anomalies of the runs that showed the finding."""
    sightings: list[Damage] = []
    """The distinct damage with which runs have shown the finding."""
    met: Counts | None = None
    """What the faults have met in every run that showed the finding. None if one of these runs has not recorded it."""
    anchor: int | None = Field(default=None, ge=0)
    """The index in `SearchState.sightings` that ties the finding to its group. None in earlier versions."""
    merged_into: int | None = Field(default=None, ge=0)
    """The index of the finding that is reported instead, if later runs have shown that both are the same."""
    cause: str = ""
    """The kind of the finding's cause, or an empty string if no run has shown it."""
    proof: int = Field(default=0, ge=0)
    """The index of the finding among those of the run in `folder`."""
    was_awaited: bool = False
    """Whether a run has shown the finding after the full wait for missing data."""
    behaviors: list[Behavior] = []
    """What `accept` would have to cover for all runs of the finding. Empty if only its file can accept it."""
    accept_line: str = ""
    """The narrowest line that accepts the finding. Earlier versions did not store it."""

    @property
    def guarantee(self) -> str:
        """The guarantee whose violation is the worst part of the finding."""
        guarantees = [sighting.guarantee for sighting in self.sightings] or map(guarantee_of, self.anomalies or [""])
        return min(guarantees, key=severity_rank)

    @property
    def rank(self) -> tuple[int, int, int]:
        return 0, 0, severity_rank(self.guarantee)

    @property
    def symptoms(self) -> list[Symptom]:
        return [
            symptom_of(damage, damage.cause, rule, self.best.choice.workload)
            for damage in self.sightings
            for rule in damage.cause_rules or [""]
        ]

    def complete_campaign(self, campaign: dict[str, Any]) -> None:
        campaign["expect"] = {"violation": self.main_anomalies}
        if tolerated := sorted({*self.anomalies, *self.accompanying} - {*self.main_anomalies}):
            campaign["expect"]["tolerate"] = tolerated
        campaign["description"] = f"{', '.join(self.anomalies)}: {self.reproduction}"
        campaign["until_violation"] = True
        if self.isolation and self.isolation.is_confirmed:
            campaign["absent_without_faults"] = self.anomalies
        if self.symptoms:
            campaign["symptoms"] = [symptom.model_dump(exclude_defaults=True) for symptom in self.symptoms]

    def start_over(self, choice: RunChoice) -> None:
        """Make another run the one that is repeated and reduced."""
        self.best = Version(choice=choice)
        self.reduction = Reduction()
        self.points = None
        self.changes = []

    def keep(self, version: Version) -> None:
        """Continue with a smaller version that has shown the finding."""
        self.best = version
        self.reduction.tried = 0
        self.reduction.suspected_episodes = []
        if version.change:
            self.changes.append(version.change)

    @property
    def confirmed_crashes(self) -> list[HeldCall]:
        """The few crashes that have sufficed to show the finding again, although kills on a timer did not."""
        is_isolated = 0 < len(self.best.choice.points) <= _MAX_NAMED_POINTS
        return self.points.crashes if self.points and is_isolated else []

    @property
    def main_anomalies(self) -> list[str]:
        """The anomalies of which a repetition must show one. A milder anomaly does not stand in for a loss of data."""
        return [name for name in self.anomalies if name in LOSSES] or self.anomalies

    @property
    def absent_without_faults(self) -> list[str]:
        """The finding's anomalies if a run without faults has not shown them, and otherwise none."""
        return self.anomalies if self.isolation and self.reduction.stage in ("isolation", "finished") else []

    @property
    def is_scene(self) -> bool:
        """Whether a generated scene shows the finding. Its own run has then shrunk and repeated it."""
        return self.cause.startswith(SCENE_CAUSE)

    @property
    def is_repeated(self) -> bool:
        return self.is_scene or self.best.tried >= REPETITIONS

    @property
    def reproduction(self) -> str:
        """A phrase that says how often the finding has recurred, and whether its step is known."""
        if self.is_scene:
            return "shrunk and repeated within its run"
        showed, tried = len(self.best.showed), self.best.tried
        phrase = f"reproduced in {showed} of {counted(tried, 'run')}" if tried else "not repeated yet"
        if not tried and self.reduction.tried and self.best.choice.episodes and not (self.isolation or self.points):
            runs = counted(self.reduction.tried, "run")
            phrase = (
                f"{runs} with only some of its faults did not reproduce it; the whole run has not been repeated yet"
            )
        control = self.reduction.without_partial_writes
        if self.points and (self.best.choice.has_partial_writes or control == "shown"):
            phrase += f"; {_PHRASE_BY_CONTROL[control]}"
        if self.points and self.best.choice.points and not self.confirmed_crashes:
            return f"{phrase}; its crash point has not been isolated"
        if self.isolation is None:
            return phrase
        if self.isolation.is_confirmed:
            return f"{phrase}; a run without faults did not show it"
        reason = {
            "finished": ": no single message reproduced the finding",
            "shown by control": ": the finding also occurs without any fault",
            "inconclusive": ": the run without faults proved nothing",
        }.get(self.reduction.stage, " yet, which takes more runs")
        return f"{phrase}; could not isolate the message{reason}"

    @property
    def is_reduced(self) -> bool:
        return self.is_repeated and self.reduction.smaller is None


class EarlierFinding(BaseModel):
    """A finding of an earlier version of the system, and its repeats with the current version (see `rechecks.py`)."""

    finding: RealFinding
    number: int = Field(ge=0)
    """Its index in the search that found it."""
    attempts: int = Field(default=0, ge=0)
    valid: int = Field(default=0, ge=0)
    """The number of conclusive repeats."""
    inconclusive_by_reason: dict[str, int] = {}
    """The number of other repeats."""
    recurred_as: int | None = None
    """The index of the finding of this search that shows the same damage."""
    known_points: list[str] = []
    """The crash points that the search which found it has seen. Earlier versions did not store them."""
    known_doubts: list[str] = []
    """The `RunGuarantees.doubts` of that search. They did not hide the finding, whereas a new habit of the client could."""
    new_points: list[str] = []
    """The crash points that the latest repeat has seen instead of the finding's own."""

    @property
    def needed(self) -> int:
        """The number of conclusive repeats after which it no longer counts."""
        return self.finding.recurrence.needed_repeats

    @property
    def is_pending(self) -> bool:
        """Whether it still counts, although no run of the current version has shown it."""
        return self.recurred_as is None and self.valid < self.needed


class LoadedFiles(BaseModel):
    """The files that the replicas of a system were seen to use (see `loaded_files.py`)."""

    digests: dict[str, str] = {}
    """By path, which is relative to the description within the project. A name without a slash is on the `PATH`."""
    written: list[str] = []
    """The relative paths of the data and the logs in the project."""
    is_observed: bool = True
    """False if the replicas could not be watched, so that `digests` has the project's code and configuration instead."""


def _parse_finding(saved: object) -> object:
    if not isinstance(saved, dict):
        return saved
    finding_class = load_part(FLOWS_EXTENSION.finding) if saved.get("kind") == "flow" else RealFinding
    return finding_class.model_validate(saved)


def _parse_flows(saved: object) -> object:
    return None if saved is None else load_part(FLOWS_EXTENSION.progress).model_validate(saved)


class SearchState(BaseModel):
    """The content of `explore-real.json`."""

    format: Literal[4] = 4
    fingerprint: str
    """A hash of the campaign and the files of its systems. A search is resumed only if the hash is unchanged."""
    digests: dict[str, str] = {}
    """The hashes that `fingerprint` combines, by file name. Earlier versions did not store them."""
    programs: dict[str, str] = {}
    """The digests of the declared programs, images and service configurations. Earlier versions did not store them."""
    loaded_files: dict[int, LoadedFiles] = {}
    """By the index of the system. Earlier versions did not store them."""
    seed: int
    seconds: float = 0.0
    seconds_by_subject: dict[int, float] = {}
    """The time that the runs of each system have taken. Earlier versions did not store it."""
    draws_by_subject: dict[int, int] = {}
    """The number of the next random run of each system."""
    runs: list[Run] = []
    findings: list[Annotated[SerializeAsAny[SearchFinding], BeforeValidator(_parse_finding)]] = []
    """Every finding that has been given a number. `distinct_findings` leaves out those that were merged."""
    sightings: list[DamageSighting] = []
    """The damage of all runs, except those of flows. Earlier versions did not store it."""
    earlier_findings: list[EarlierFinding] = []
    accepted_findings: list[RealFinding] = []
    """The worst runs that `accept` covers (see `accepted.py`)."""
    first_tries: dict[str, str] = {}
    """The result of first running each workload without faults: why it gets no further runs, or "" if it passed.

    The key is the index of the system and the name of the workload, such as `0 log`.
    """
    shapes_with_findings: list[str] = []
    """The fault patterns that have produced a finding, each with the index of its system: `0 the leader is paused`."""
    runs_by_shape: dict[str, int] = {}
    """The number of runs of each fault pattern, with keys as in `shapes_with_findings`. Earlier versions did not store it."""
    earlier_runs_by_shape: dict[str, int] = {}
    """The same for the searches in earlier versions of the system."""
    undecided_shapes: list[str] = []
    """The fault patterns that have had a run without a verdict, with keys as in `shapes_with_findings`."""
    exchanges: dict[int, list[Exchange]] = {}
    """The exchanges of a request, by the index of the system."""
    learned: dict[int, Learned] = {}
    """By the index of the system."""
    step_runs: list[str] = []
    """The finished runs of `steps.py`, with keys as in `shapes_with_findings`."""
    point_runs: dict[str, PointProgress] = {}
    """The runs of `point_runs.py`, with keys as in `shapes_with_findings`."""
    reached_points: list[str] = []
    """The crash points that the replicas of any run have reached. Earlier versions did not store them."""
    flows: Annotated[SerializeAsAny[BaseModel] | None, BeforeValidator(_parse_flows)] = None
    """The `FlowState` of the package `flows`. None if the search has no flows."""
    expectations: list[Expectation] = []
    """The expected outcome for each system, for readers of the file. Earlier versions did not store it."""
    fault_kinds: dict[int, list[str]] = {}
    """The columns of each system's consistency report, including those that no run has reached."""
    unknown_kinds: dict[int, list[str]] = {}
    """For each system, the `excluded_kinds` whose open cells are `unknown`, because the replicas do not restart."""
    required_kinds: dict[int, list[str]] = {}
    """For each system, the kinds of fault that have to take effect before it can pass. Earlier versions did not store them."""
    first_pass_seconds_left: float = Field(default=0.0, ge=0, le=1e9)
    """The expected time of the runs that remain until each kind of fault has been tried on each system."""
    excluded_kinds: dict[int, dict[str, str]] = {}
    """The columns that no run will fill, each with the reason. Earlier versions did not store them."""

    @property
    def run_count(self) -> int:
        """The number of runs, including those that were folded into totals."""
        return sum(run.count for run in self.runs)

    def numbered_runs(self) -> list[tuple[int, Run]]:
        """Return the runs with their numbers, which begin at 1. A total has the number of its first run."""
        positions = accumulate(run.count for run in self.runs)
        return [(run.number or position, run) for position, run in zip(positions, self.runs, strict=True)]

    @property
    def real_findings(self) -> dict[int, RealFinding]:
        """The findings that the search repeats and reduces, by their indexes. Merged findings are included."""
        return {number: finding for number, finding in enumerate(self.findings) if isinstance(finding, RealFinding)}

    def distinct_findings(self) -> dict[int, SearchFinding]:
        """Return the findings that have not been merged into another, by their indexes."""
        merged = {number for number, finding in self.real_findings.items() if finding.merged_into is not None}
        return {number: finding for number, finding in enumerate(self.findings) if number not in merged}

    def distinct_real_findings(self) -> dict[int, RealFinding]:
        return {number: finding for number, finding in self.real_findings.items() if finding.merged_into is None}

    def findings_of(self, subject: int) -> list[SearchFinding]:
        """Return the distinct findings of a system, beginning with the worst."""
        return [self.findings[number] for number in self.worst_first() if self.findings[number].subject == subject]

    def worst_first(self) -> list[int]:
        """Return the indexes of the distinct findings, beginning with the worst."""
        return sorted(self.distinct_findings(), key=lambda number: self.findings[number].rank)

    def tally(self, subject: int, name: str = "") -> Tally:
        """Return the tally of the runs of one system."""
        expectation = dict(enumerate(self.expectations)).get(subject, Expectation())
        # The first violation is the tally's reason, so runs that name a confirmed cause come first, and then the worst.
        real = self.real_findings.values()
        confirmed = {finding.folder for finding in real if finding.isolation and finding.isolation.is_confirmed}
        findings = self.findings_of(subject)
        worst = {finding.folder for finding in findings[:1] if isinstance(finding, RealFinding)}
        numbered = sorted(
            self.numbered_runs(), key=lambda item: (item[1].folder not in confirmed, item[1].folder not in worst)
        )
        runs = (run.as_executed(number) for number, run in numbered if run.subject == subject)
        found = (name for finding in findings for name in finding.anomalies)
        tally = Tally.of(name, expectation, runs, dict.fromkeys(found))
        tally.reason_by_untested_kind = self._untested_kinds(subject)
        tried = {kind for run in self.runs if run.subject == subject and run.guarantees for kind in run.guarantees.met}
        tally.untried_kinds = [kind for kind in self.required_kinds.get(subject, ()) if kind not in tried]
        if self.first_pass_seconds_left:  # a further minute covers the analysis, and runs that cannot skip idle time
            tally.first_pass_minutes = math.ceil((self.seconds + self.first_pass_seconds_left) / 60) + 1
        for earlier in self.earlier_findings:
            if earlier.is_pending and (finding := earlier.finding).subject == subject:
                label = f"earlier finding {earlier.number + 1}"
                tally.count(ExecutedRun(label, "violation", finding.sentence, finding.anomalies))
        return tally

    def _untested_kinds(self, subject: int) -> dict[str, str]:
        """Return why each kind of fault is untested, if the replicas do not restart after it, or no run could decide it."""
        runs = [run for run in self.runs if run.subject == subject]
        tests = [test for run in runs if run.guarantees for test in run.guarantees.tests]
        decided = {test.faults for test in tests if test.outcome != "unknown"}
        summaries = (run.guarantees for run in runs if run.set_aside == "accepted")
        decided.update(
            kind for summary in summaries if summary for damage in summary.accepted for kind in damage.faults
        )
        reasons = {kind: self.excluded_kinds[subject][kind] for kind in self.unknown_kinds.get(subject, ())}
        for rule in (TRACKED_FILES, DECIDED):
            for test in tests:
                if test.reason == rule.name and test.faults not in {*decided, NO_FAULT}:
                    reasons.setdefault(test.faults, rule.explain(test.detail))
        return reasons

    def set_aside_earlier_doubts(self) -> None:
        """Keep a run that could not be checked, perhaps because the machine was busy, from deciding all later invocations."""
        for run in (run for run in self.runs if run.due_repeat is None):
            run.dismiss_stall()
            if not run.doubted:
                run.set_aside = run.set_aside or "earlier"
