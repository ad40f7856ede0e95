"""Builds the consistency report of a search on real replicas from its saved state."""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import replace
from pathlib import PurePath

from rashomon.checking.checkers.diagnosis import AcceptedDamage
from rashomon.checking.checkers.guarantees import TRANSACTIONS_ISOLATED, WRITES_KEPT
from rashomon.common.text import join_names
from rashomon.harness.diagnosis.consistency import ConsistencyTable, TableBuilder
from rashomon.search.real.choice import Allowances
from rashomon.search.real.state import Learned, SearchState


def table_of_search(state: SearchState, subject: int, system: str) -> ConsistencyTable | None:
    """Return the table of one system, or None if none of its runs has a workload that the table describes."""
    builder = TableBuilder(system, set(state.fault_kinds.get(subject, ())), state.excluded_kinds.get(subject, {}))
    learned = state.learned.get(subject, Learned())
    builder.can_fail_over = bool(learned.failover_seconds)
    allowances = learned.allowances
    builder.weakened = _weakened_guarantees(allowances)
    for run in (run for run in state.runs if run.subject == subject):
        builder.add_tests(run.verdict, run.guarantees, PurePath(run.folder).name if run.count == 1 else "", run.count)
        for damage in run.doubted:
            builder.add_doubt(damage)
    for number, finding in state.distinct_real_findings().items():
        for sighting in finding.sightings if finding.subject == subject else ():
            builder.add_finding(f"finding {number + 1}", sighting, PurePath(finding.folder).name)
    for earlier in state.earlier_findings:
        finding = earlier.finding
        for sighting in finding.sightings if earlier.is_pending and finding.subject == subject else ():
            builder.add_finding(f"earlier finding {earlier.number + 1}", sighting, PurePath(finding.folder).name)
    table = builder.build(state.tally(subject))
    return table and replace(table, advice=(*describe_allowances(allowances), *table.advice))


def accepted_damage(state: SearchState, subject: int) -> list[AcceptedDamage]:
    """Return what the entries of `accept` have matched in the runs of one system."""
    runs = (run for run in state.runs if run.subject == subject)
    return [damage for run in runs if run.guarantees for damage in run.guarantees.accepted]


def _weakened_guarantees(allowances: Allowances) -> list[str]:
    return [*([WRITES_KEPT] if allowances.consistency else ()), *([TRANSACTIONS_ISOLATED] if allowances.levels else ())]


def describe_allowances(allowances: Allowances) -> Iterator[str]:
    """Yield sentences that say against what the later runs are checked, with the line that would declare it."""
    lines = [f"consistency: {allowances.consistency}"] if allowances.consistency else []
    if allowances.levels:
        lines.append(f"levels: {{{', '.join(map(': '.join, sorted(allowances.levels.items())))}}}")
    for line in lines:
        yield (
            f"A promise was broken without a fault, so later runs are checked against `{line}`. If the system is designed "
            "that way, put that into its description or the campaign."
        )
    if files := join_names(allowances.synced_files):
        yield f"An accepted failed start has occurred, so later power losses spare {files}."
    if allowances.synced_setup:
        yield (
            "A power loss has damaged a file from before the first request, so later runs count such files as written back "
            "(`synced_setup: true`)."
        )
