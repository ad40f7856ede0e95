"""Folds the runs of earlier invocations into totals, so that a search needs no more time or space as it ages.

A total is a `Run` whose `count` is above 1, and whose `guarantees` are the sum of those of its runs. Code that reads
`SearchState.runs` thus needs no special case, unless it counts runs. Only runs with the same kind of result are added up,
whatever their faults were. The number of totals therefore does not depend on the schedule.
"""

from __future__ import annotations

from collections.abc import Hashable, Sequence
from dataclasses import replace
from operator import attrgetter

from rashomon.checking.history.counts import Counts
from rashomon.checking.history.operations import grouped
from rashomon.harness.diagnosis.acceptance.entries import add_up, needed_by_all
from rashomon.harness.diagnosis.symptoms import all_cause_rules
from rashomon.harness.run_result import GuaranteeTest, RunGuarantees
from rashomon.search.real.sightings import DamageSighting
from rashomon.search.real.state import Run, SearchState

RECENT_RUNS = 30
"""This many of the latest runs keep their own records."""

_kind_of_run = attrgetter("subject", "purpose", "verdict", "set_aside")
_kind_of_sighting = attrgetter("key", "damage.anomaly", "damage.cause", "damage.is_confirmed", "was_awaited")
_kind_of_test = attrgetter("guarantee", "faults", "outcome", "reason")


def fold_runs(state: SearchState) -> None:
    """Add up the older runs. A run keeps its record if it is the example of a finding, or if a doubt about it is open."""
    runs = state.runs
    sightings_by_run = grouped(state.sightings, attrgetter("run"))
    findings = state.real_findings.values()
    anchors = [(finding, state.sightings[finding.anchor]) for finding in findings if finding.anchor is not None]
    examples = {finding.folder for finding in state.findings}
    anchored = {anchor.run for _, anchor in anchors}

    def kind_of(index: int) -> Hashable:
        run = runs[index]
        if (
            index >= len(runs) - RECENT_RUNS
            or run.folder in examples
            or index in anchored
            or run.due_repeat
            or run.doubted
        ):
            return index
        shown = run.guarantees or RunGuarantees()
        damage = [(_kind_of_sighting(item), *item.damage.faults) for item in sightings_by_run[index]]
        checks = shown.model, bool(shown.operations), *shown.names, *shown.doubts, *shown.leaders
        return _kind_of_run(run), *run.settings, *run.anomalies, *checks, *damage

    groups = grouped(range(len(runs)), kind_of).values()
    for number, run in state.numbered_runs():
        run.number = number
    state.runs = [_total([runs[index] for index in indexes]) for indexes in groups]
    state.sightings = [sighting for sighting in state.sightings if sighting.is_settled]
    for position, indexes in enumerate(groups):
        for same in zip(*(sightings_by_run[index] for index in indexes), strict=True):
            state.sightings.append(_add_to_first(same, position))
    for finding, anchor in anchors:
        finding.anchor = state.sightings.index(anchor)


def _total(runs: Sequence[Run]) -> Run:
    first = runs[0]
    first.count = sum(run.count for run in runs)
    if shown := [run.guarantees for run in runs if run.guarantees]:
        first.guarantees = _total_guarantees(shown)
    return first


def _total_guarantees(parts: Sequence[RunGuarantees]) -> RunGuarantees:
    tests = grouped((test for part in parts for test in part.tests), _kind_of_test)
    accepted = (damage for part in parts for damage in part.accepted)
    same_accepted = grouped(accepted, lambda damage: (damage.entry, damage.reason, damage.guarantee, *damage.faults))
    return replace(
        parts[0],
        tests=list(map(_total_test, tests.values())),
        missed=list(dict.fromkeys(test for part in parts for test in part.missed)),
        met={
            kind: Counts.total([part.met[kind] for part in parts if kind in part.met], of_one_run=False)
            for kind in dict.fromkeys(kind for part in parts for kind in part.met)
        },
        accepted=list(map(add_up, same_accepted.values())),
        operations=sum(part.operations for part in parts),
        operations_during_faults=sum(part.operations_during_faults for part in parts),
    )


def _total_test(tests: Sequence[GuaranteeTest]) -> GuaranteeTest:
    """Return the test with the worst measurement, and with the counts of all."""
    worst = max(tests, key=lambda test: (test.stale_ms or test.elements, bool(test.detail)))
    met = [test.met for test in tests if test.met]
    return replace(worst, met=Counts.total(met, of_one_run=False) if met else None)


def _add_to_first(sightings: Sequence[DamageSighting], run: int) -> DamageSighting:
    """Make the first of several equal sightings stand for all, as a sighting of the run with the index `run`."""
    first = sightings[0]
    met = [sighting.damage.met for sighting in sightings if sighting.damage.met]
    first.run = run
    first.search_runs = sum(sighting.search_runs for sighting in sightings)
    first.damage = replace(
        first.damage,
        met=replace(met[0], by_name=Counts.common(met).by_name) if len(met) == len(sightings) else None,
        behaviors=needed_by_all([sighting.damage.behaviors for sighting in sightings]),
        cause_rules=all_cause_rules(sighting.damage for sighting in sightings),
    )
    return first
