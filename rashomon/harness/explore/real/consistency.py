"""Builds the consistency report of a search on real replicas from its saved state."""

from __future__ import annotations

from pathlib import PurePath

from rashomon.harness.explore.real.state import SearchState
from rashomon.harness.report.consistency import ConsistencyTable, TableBuilder


def table_of_search(state: SearchState, subject: int, system: str) -> ConsistencyTable | None:
    """Return the table of one system, or None if none of its runs has a workload that the table describes."""
    builder = TableBuilder(system, set(state.fault_kinds.get(subject, ())))
    runs = [run for run in state.runs if run.subject == subject]
    if not any(run.guarantees for run in runs):
        return None
    for run in runs:
        if run.guarantees is not None:
            builder.add_tests(run.guarantees, PurePath(run.folder).name)
    for number, finding in enumerate(state.findings):
        for sighting in finding.sightings if finding.subject == subject else ():
            builder.add_finding(f"finding {number + 1}", sighting, PurePath(finding.folder).name)
    for earlier in state.earlier_findings:
        finding = earlier.finding
        for sighting in finding.sightings if earlier.is_pending and finding.subject == subject else ():
            builder.add_finding(f"earlier finding {earlier.number + 1}", sighting, PurePath(finding.folder).name)
    return builder.build()
