"""The state of a search on real replicas, as it is stored in `explore-real.json`."""

from __future__ import annotations

from typing import Literal

from pydantic import BaseModel, Field

from rashomon.harness.campaign.expectation import Expectation
from rashomon.harness.checkers.result import Verdict
from rashomon.harness.explore.real.subject import Entry
from rashomon.harness.history.request_steps import Exchange
from rashomon.harness.text import counted

REPETITIONS = 4

Purpose = Literal["shape", "moment", "step", "isolation", "first try", "repetition", "reduction", "regression"]


class Run(BaseModel):
    """The record of one completed run in `explore-real.json`."""

    subject: int
    purpose: Purpose
    case: str
    verdict: Verdict | Literal["failed"]
    reason: str
    folder: str
    anomalies: list[str] = []
    has_limits: bool = False
    overhead_seconds: float | None = Field(default=None, ge=0, le=1e9)
    """The time that the run took outside its working phase: for the start, the final reads and the checks."""


class SavedTrigger(BaseModel):
    """A trigger event that the search has observed, with how often it occurred and how often it was used to trigger a
    fault.
    """

    subject: int
    trigger: dict[str, str]
    count: int
    seen_in: Entry
    """The first run in which the event occurred. A run without a finding is preferred."""
    keeps_faults: bool
    """Whether runs that wait for this event may also inject the faults of `seen_in`. False if `seen_in` had a finding,
    since its faults would only cause that finding again.
    """
    tried: int = 0
    next_reaction: int = 0


class Version(BaseModel):
    """A candidate run for reproducing a finding, with the number of attempts and the seeds that reproduced the finding."""

    entry: Entry
    change: str = ""
    tried: int = 0
    showed: list[int] = []

    @property
    def next_entry(self) -> Entry:
        return {**self.entry, "seeds": self.entry["seeds"] + self.tried + 1}


class RealFinding(BaseModel):
    """A violation that was found on real replicas, with the progress of reproducing and reducing it."""

    subject: int
    anomalies: list[str]
    sentence: str
    folder: str
    """The directory of the run that first showed the finding, or later of the latest run of `best` that reproduced it."""
    runs: int = 1
    """The number of search runs that showed this finding, not counting repetitions and reductions."""
    best: Version
    smaller: Version | None = None
    """The smaller version that is currently being tested, or None."""
    changes: list[str] = []
    refused: list[str] = []
    step_run: str = ""
    """The name of the run with many steps that showed the finding, until its single step has reproduced it."""

    @property
    def is_repeated(self) -> bool:
        return self.best.tried >= REPETITIONS

    @property
    def reproduction(self) -> str:
        """A phrase that says how often the finding has recurred."""
        showed, tried = len(self.best.showed), self.best.tried
        return f"reproduced in {showed} of {counted(tried, 'run')}" if tried else "not repeated yet"

    @property
    def is_reduced(self) -> bool:
        return self.is_repeated and self.smaller is None


class SearchState(BaseModel):
    """The content of `explore-real.json`."""

    format: Literal[1] = 1
    fingerprint: str
    """A hash of the campaign and the files of its systems. A search is resumed only if the hash is unchanged."""
    digests: dict[str, str] = {}
    """The hashes that `fingerprint` combines, by file name. Earlier versions did not store them."""
    seed: int
    seconds: float = 0.0
    draws: int = 0
    runs: list[Run] = []
    findings: list[RealFinding] = []
    moments: list[SavedTrigger] = []
    first_tries: dict[str, str] = {}
    """The result of first running each workload without faults: why the workload is skipped, or "" if it passed.

    The key is the index of the system and the name of the workload, such as `0 log`.
    """
    shapes_with_findings: list[str] = []
    """The fault patterns that have produced a finding, each with the index of its system: `0 the leader is paused`."""
    runs_by_shape: dict[str, int] = {}
    """The number of runs of each fault pattern, with keys as in `shapes_with_findings`. Earlier versions did not store it."""
    exchanges: dict[int, list[Exchange]] = {}
    """The exchanges of a request, by the index of the system."""
    step_runs: list[str] = []
    """The finished runs of `steps.py`, with keys as in `shapes_with_findings`."""
    expectations: list[Expectation] = []
    """The expected outcome for each system, for readers of the file. Earlier versions did not store it."""

    def anomalies(self, subject: int) -> list[str]:
        """Return the anomalies found in one system.

        Runs that only test whether the client supports a workload are excluded, since their anomalies may come from
        misusing the client.
        """
        names = [name for finding in self.findings if finding.subject == subject for name in finding.anomalies]
        runs = [run for run in self.runs if run.subject == subject and run.purpose != "first try"]
        return list(dict.fromkeys([*names, *(name for run in runs for name in run.anomalies)]))

    def verdict(self, subject: int) -> Verdict:
        """Return the verdict of the search for one system."""
        if any(finding.subject == subject for finding in self.findings):
            return "violation"
        return "unknown" if self.is_undecided(subject) else "valid"

    def is_undecided(self, subject: int) -> bool:
        """Return whether a system has no finding, but at most half of its runs, or none of its runs with limits, were valid."""
        runs = [run for run in self.runs if run.subject == subject and run.purpose in ("shape", "moment", "step")]
        verdicts, with_limits = [run.verdict for run in runs], [run.verdict for run in runs if run.has_limits]
        are_limits_undecided = bool(with_limits) and "valid" not in with_limits
        has_finding = any(finding.subject == subject for finding in self.findings)
        return not has_finding and (are_limits_undecided or 2 * verdicts.count("valid") <= len(verdicts))
