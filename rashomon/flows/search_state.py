"""What a search records about flows: their runs and outcomes, their findings, and the progress that it saves."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from typing import Any, Literal, NamedTuple

from pydantic import BaseModel

from rashomon.checking.history.flow_trials import FindingKey, PairProgress, Schedule, UnfinishedRecording
from rashomon.faults.traits import OptionsByName
from rashomon.search.real.state import SearchFinding, SearchState
from rashomon.search.real.trials import RunOutcome, Trial


@dataclass(frozen=True)
class FlowRun(Trial):
    """A run of a flow or a recording that the search wants to have executed."""

    settled: frozenset[Schedule] | None = None
    """If the run continues a flow whose time was up, the schedules that need no further trial."""
    progress_by_pair: Mapping[str, PairProgress] = field(default_factory=dict)
    """How far earlier invocations have come with each pair of a recording."""


class FlowViolation(NamedTuple):
    """A finding of a single run, which has no number in the search yet."""

    anomaly: str
    sentence: str
    options: OptionsByName
    """The workload's options that select the finding's schedule."""
    harm: int = 0
    damage: Sequence[str] = ()


class UnfinishedFlow(NamedTuple):
    """What the run of a flow or a recording had achieved when its time was up."""

    settled: frozenset[Schedule]
    has_anomaly: bool
    recording: UnfinishedRecording | None = None


@dataclass(frozen=True)
class FlowOutcome(RunOutcome):
    """The result of executing a `FlowRun`."""

    violations: Sequence[FlowViolation] = ()
    unfinished: UnfinishedFlow | None = None
    notes: Sequence[str] = ()
    """The notes of the `flows` checker."""
    limits: Sequence[str] = ()
    """The notes that limit the verdict: all those of a valid run, and otherwise the reasons for an early end."""

    @property
    def has_flow_findings(self) -> bool:
        return bool(self.violations)

    @classmethod
    def of(cls, outcome: RunOutcome) -> FlowOutcome:
        """Return any outcome as that of a flow. A run that has failed has only the general fields."""
        return cls(**vars(outcome))


class FlowFinding(SearchFinding):
    """A race or a half-done request. Its run has repeated it, and `best` has only its schedule, so no reduction follows."""

    kind: Literal["flow"] = "flow"
    harm: int = 0
    """The value of the finding's `Harm`."""
    damage: list[str] = []
    """The names of the fields with the worst damage."""

    @property
    def key(self) -> FindingKey:
        options = self.best.choice.workload_options
        pair = tuple(options.get("pair", ()))
        return FindingKey(
            options["flow"], pair, options.get("hold", ""), self.anomalies[0], options.get("checkpoint", "")
        )

    @property
    def rank(self) -> tuple[int, int, int]:
        return self.harm, -len(self.damage), 0

    def complete_campaign(self, campaign: dict[str, Any]) -> None:
        if campaign["faults"] == "none":
            del campaign["faults"]


class FlowState(BaseModel):
    """The part of a saved search that belongs to flows. Its keys are the `pattern_key` of each `FlowRun`."""

    decided_runs: list[str] = []
    """The runs that had a verdict, oldest first."""
    unfinished_recordings: dict[str, dict[str, PairProgress]] = {}
    """The progress of each pair, for the runs of a recording whose time was up."""


def flow_findings(state: SearchState) -> dict[int, FlowFinding]:
    """Return the findings of flows by their indexes among all findings of a search."""
    return {number: finding for number, finding in enumerate(state.findings) if isinstance(finding, FlowFinding)}


def number_of_finding(state: SearchState, subject: int, key: FindingKey) -> int | None:
    """Return the index of a flow's finding, or None if the search does not have it yet."""
    for number, finding in flow_findings(state).items():
        if finding.subject == subject and finding.key == key:
            return number
    return None
