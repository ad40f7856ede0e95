"""Collects the content of an analysis from a saved search and its run directories."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterator, Sequence
from contextlib import suppress
from dataclasses import dataclass, replace
from pathlib import Path
from typing import NamedTuple

import yaml

from rashomon.checking.history.operations import grouped
from rashomon.harness.campaign.case_names import split_case
from rashomon.harness.diagnosis.acceptance.entries import summarize_accepted
from rashomon.harness.diagnosis.consistency import ConsistencyTable
from rashomon.harness.diagnosis.fault_kinds import POWER_LOSS, in_order
from rashomon.harness.outcome import Tally
from rashomon.harness.report.run_directory import read_results
from rashomon.harness.run_result import RunResult
from rashomon.search.analysis.availability import ServiceTimes, measure_availability
from rashomon.search.analysis.findings import AnalyzedFinding, analyze_findings
from rashomon.search.analysis.isolation import LevelRow, table_of_levels
from rashomon.search.analysis.secrets import Secrets
from rashomon.search.analysis.stored_setup import read_setup
from rashomon.search.analysis.summary import SearchSummary, saved_names, summarize_state
from rashomon.search.analysis.tested_system import TestedSystem, campaign_text, describe_systems
from rashomon.search.real.resume import campaign_path
from rashomon.search.real.saved_runs import find_run
from rashomon.search.real.search import Search
from rashomon.search.real.state import Run, SearchState, verdicts_of

_MAX_PROOFS = 25
_REPEATS = ("repetition", "reduction", "control", "isolation", "point isolation", "recheck", "regression")


class TriedPattern(NamedTuple):
    """The runs that had the same faults."""

    faults: str
    workloads: list[str]
    verdicts: Counter[str]
    findings: list[str]


@dataclass
class SystemAnalysis:
    """One system of a search, with its results."""

    setup: TestedSystem
    results: list[RunResult]
    """Those of the runs whose directories still exist."""
    tally: Tally
    table: ConsistencyTable | None
    availability: ServiceTimes
    findings: list[AnalyzedFinding]
    patterns: list[TriedPattern]
    levels: list[LevelRow]
    accepted: list[str]
    """A sentence for each entry of `accept` that has matched."""

    @property
    def limits(self) -> Iterator[str]:
        """The sentences about the limits of the method that apply to this system."""
        yield from self.setup.limits
        cells = self.table.cells if self.table else []
        if any(cell.faults == POWER_LOSS and cell.state != "not tested" for cell in cells):
            yield (
                "A power loss was simulated by discarding what the replica had written and not synced, and by undoing "
                "the creations, renames and deletes that ext4 would lose. Other file systems can lose more of those. "
                "Only an append was ever left partly written, never an overwrite or a write to preallocated space. "
                "Linux usually writes data back after about 30 seconds, so a finding may need a power loss before that."
            )
        if any(cell.state == "measured" for cell in cells):
            yield "The description allows some anomalies, such as stale reads, so their cells only say how bad they were."


@dataclass
class Analysis:
    """The content of `report.html` and `summary.md`. Its strings may contain secrets until `secrets` has hidden them."""

    directory: Path
    summary: SearchSummary
    systems: list[SystemAnalysis]
    findings: list[AnalyzedFinding]
    secrets: Secrets
    sample: RunResult | None
    """The result of any run, for the date and the machine."""
    has_setup: bool = False
    """False if it was built from the saved search alone."""

    @property
    def limits(self) -> list[str]:
        """The sentences about the limits of the method that apply to this search."""
        limits = list(dict.fromkeys(limit for system in self.systems for limit in system.limits))
        if self.summary.state.earlier_findings:
            limits.append(
                "The repeats of an earlier finding only recreate its situation. They also pass if a change has merely made "
                "the bug rarer, or made it need more data. If a fix has made that situation impossible, they cannot confirm it."
            )
        return limits

    def system_of(self, finding: AnalyzedFinding) -> SystemAnalysis:
        return next(system for system in self.systems if any(own is finding for own in system.findings))


def analyze_search(search: Search, summary: SearchSummary, directory: Path) -> Analysis:
    """Return the analysis of a search that this process has executed."""
    setups, secrets = describe_systems(search)
    return replace(_analyze(summary, directory, dict(enumerate(setups)), secrets), has_setup=True)


def analyze_saved_search(state: SearchState, directory: Path) -> Analysis:
    """Return the analysis of a search without its set-up. This reads only the results."""
    name_by_subject = saved_names(state)
    setups = {subject: TestedSystem(name) for subject, name in name_by_subject.items()}
    return _analyze(summarize_state(state, name_by_subject), directory, setups, Secrets())


def _analyze(summary: SearchSummary, directory: Path, setups: dict[int, TestedSystem], secrets: Secrets) -> Analysis:
    findings = analyze_findings(summary, directory, _MAX_PROOFS)
    systems = []
    for subject, setup in setups.items():
        system = summary.systems[subject]
        own = [finding for finding in findings if finding.summary.saved.subject == subject]
        for finding in own:
            _complete(finding, setup, system.table, directory, secrets)
        paths = filter(None, (find_run(directory, run.folder) for run in system.runs))
        results = [read_results(path, []) for path in paths]
        if latest := next((result for result in reversed(results) if result.checks), None):
            setup.stored = read_setup(latest, setup.file_name, secrets)
        systems.append(
            SystemAnalysis(
                setup,
                results,
                system.tally,
                system.table,
                measure_availability(system.runs, directory, len(setups)),
                own,
                _tried_patterns(system.runs, summary.state),
                table_of_levels(results),
                summarize_accepted(system.accepted),
            )
        )
    sample = next((system.results[-1] for system in systems if system.results), None)
    return Analysis(directory, summary, systems, findings, secrets, sample)


def _complete(
    finding: AnalyzedFinding, setup: TestedSystem, table: ConsistencyTable | None, directory: Path, secrets: Secrets
) -> None:
    """Add what the finding's system and the search's directory know about it."""
    cells = table.cells if table else []
    finding.kinds = in_order(
        cell.faults for cell in cells if finding.summary.label in (entry.text for entry in cell.evidence)
    )
    if finding.proof:
        finding.stored = read_setup(finding.proof.result, setup.file_name, secrets)
    if finding.summary.index is None:
        return
    path = campaign_path(directory, finding.summary.index)
    with suppress(OSError, ValueError, yaml.YAMLError):
        if path.is_file() and not path.is_symlink():
            finding.campaign = campaign_text(path.read_text("utf-8"), setup, secrets)


def finding_labels(run: Run, state: SearchState) -> list[str]:
    """Return the labels of the findings that a run has shown, under the numbers that they have after merging."""
    indexes = {index for index, finding in enumerate(state.findings) if finding.folder == run.folder}
    indexes.update(index for index in run.findings if 0 <= index < len(state.findings))
    real = state.real_findings
    merged = (real[index].merged_into if index in real else None for index in indexes)
    current = {index if into is None else into for index, into in zip(indexes, merged, strict=True)}
    return [f"finding {index + 1}" for index in sorted(current)]


def _tried_patterns(runs: Sequence[Run], state: SearchState) -> list[TriedPattern]:
    first_tries = (run for run in runs if run.purpose not in _REPEATS)
    return [
        TriedPattern(
            faults,
            list(dict.fromkeys(split_case(run.case).workload for run in same)),
            verdicts_of(same),
            list(dict.fromkeys(label for run in same for label in finding_labels(run, state))),
        )
        for faults, same in grouped(first_tries, _faults_of).items()
    ]


def _faults_of(run: Run) -> str:
    return split_case(run.case).faults if run.count == 1 else "various faults in earlier invocations"
