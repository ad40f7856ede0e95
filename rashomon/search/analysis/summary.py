"""The summary of a search on real replicas. The terminal, the files for CI, the analysis and the home page only format it.

`summarize_state` needs only the saved search. `invocation.py` adds what only the running search knows.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from functools import cached_property

from rashomon.checking.checkers.diagnosis import AcceptedDamage
from rashomon.common.text import counted
from rashomon.harness.campaign.case_names import split_case
from rashomon.harness.diagnosis.consistency import ConsistencyTable
from rashomon.harness.outcome import Tally
from rashomon.search.analysis.consistency import accepted_damage, table_of_search
from rashomon.search.analysis.finding_summary import FindingSummary, summarize_earlier_finding, summarize_finding
from rashomon.search.real.state import Run, SearchFinding, SearchState, verdicts_of


@dataclass(frozen=True)
class SystemSummary:
    """The results of one system of a search."""

    name: str
    runs: list[Run]
    tally: Tally
    table: ConsistencyTable | None
    findings: list[SearchFinding]
    """The worst comes first."""
    accepted: list[AcceptedDamage]

    @property
    def has_failed(self) -> bool:
        """Whether the system has no verdict, and its latest run could not be carried out."""
        return self.tally.verdict == "unknown" and bool(self.runs) and self.runs[-1].verdict == "failed"

    @property
    def reason(self) -> str:
        """The worst finding, or else the reason for the verdict."""
        if self.findings:
            return self.findings[0].sentence
        if self.has_failed:
            return self.runs[-1].reason
        if self.tally.verdict == "valid":
            return f"{self.tally.counts['valid']} of {self.tally.runs} runs were valid"
        return self.tally.reason


@dataclass(frozen=True)
class SearchSummary:
    """What a search has found and tried. The fields with defaults are known only at the end of an invocation."""

    state: SearchState
    systems: dict[int, SystemSummary]
    """By the index of the system."""
    remarks: Sequence[str] = ()
    """Sentences about the search that readers need before they trust its results."""
    untried: Sequence[str] = ()
    """Sentences about what was not tried, apart from fault patterns."""
    changes: Sequence[str] = ()
    """A line for each finding and each entry of `accept`, which says whether it is new or gone."""
    promise_by_finding: Mapping[int, str] = field(default_factory=dict)
    """For each finding that a weaker promise would allow, the advice to make that promise."""
    advice: Sequence[str] = ()
    """The first such advice that no consistency report gives, if any."""

    @cached_property
    def findings(self) -> dict[int, FindingSummary]:
        """The distinct findings by their indexes, beginning with the worst."""
        return {index: summarize_finding(self.state, index) for index in self.state.worst_first()}

    @cached_property
    def earlier_findings(self) -> list[FindingSummary]:
        """The findings from before a change of the system that still count."""
        return [
            summarize_earlier_finding(self.state, earlier)
            for earlier in self.state.earlier_findings
            if earlier.is_pending
        ]

    @property
    def tables(self) -> list[ConsistencyTable]:
        return [system.table for system in self.systems.values() if system.table]

    @property
    def total(self) -> str:
        """The sentence that counts the findings, the runs and their verdicts."""
        state = self.state
        verdicts = verdicts_of(state.runs)
        if self.findings:
            found = counted(len(self.findings), "distinct finding")
        else:  # a violation that names no anomaly does not become a finding
            found = "A violation" if verdicts["violation"] else "No finding"
        counts = ", ".join(counted_verdicts(verdicts))
        total = f"{found} in {counted(state.run_count, 'run')} and {state.seconds / 60:.1f} min"
        return f"{total}: {counts}." if counts else f"{total}."

    @property
    def merges(self) -> list[str]:
        """A sentence for each finding that has turned out to be the same as another."""
        return [
            f"Finding {number + 1} is now part of finding {finding.merged_into + 1}."
            for number, finding in self.state.real_findings.items()
            if finding.merged_into is not None
        ]


def summarize_state(state: SearchState, name_by_subject: Mapping[int, str]) -> SearchSummary:
    """Return the summary of these systems of a search. This reads no file."""
    systems = {
        subject: SystemSummary(
            name,
            [run for run in state.runs if run.subject == subject],
            state.tally(subject, name),
            table_of_search(state, subject, name),
            state.findings_of(subject),
            accepted_damage(state, subject),
        )
        for subject, name in name_by_subject.items()
    }
    return SearchSummary(state, systems)


def saved_names(state: SearchState) -> dict[int, str]:
    """Return the name of each system that has a run or a finding, by its index."""
    name_by_subject = {run.subject: split_case(run.case).system for run in reversed(state.runs)}
    for finding in (*state.findings, *(earlier.finding for earlier in state.earlier_findings)):
        name_by_subject.setdefault(finding.subject, finding.best.choice.system)
    return dict(sorted(name_by_subject.items()))


def counted_verdicts(verdicts: Counter[str]) -> list[str]:
    """Format each verdict with its count, the most frequent first: `2 violations`, `1 valid`."""
    return [
        counted(count, verdict, "violations" if verdict == "violation" else verdict)
        for verdict, count in verdicts.most_common()
    ]
