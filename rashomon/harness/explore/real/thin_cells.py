"""Adds a run for each kind of fault under which a guarantee has held on thin evidence.

The run repeats a fault pattern of that kind, but lets the clients work for longer before its first fault.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from dataclasses import replace

from rashomon.harness.diagnosis.cell_evidence import faults_in_plural, needs_more_work
from rashomon.harness.explore.real.consistency import table_of_search
from rashomon.harness.explore.real.plan import Plan
from rashomon.harness.explore.real.stages import has_plain_schedule, with_longer_start
from rashomon.harness.explore.real.state import SearchState
from rashomon.harness.explore.real.trials import Trial

_EXTRA_SECONDS = 8


def strengthening_trials(plan: Plan, state: SearchState, subject: int, planned: Sequence[Trial]) -> Iterator[Trial]:
    """Yield the remaining runs for the system with the index `subject`. `planned` is its first pass."""
    table = table_of_search(state, subject, "")
    for row in table.rows if table else ():
        for cell in row.cells:
            name = f"{faults_in_plural(cell.faults)} after more operations"
            if f"{subject} {name}" in state.runs_by_shape or cell.met is None:
                continue
            if not needs_more_work(row.guarantee, cell.faults, cell.met):
                continue
            earned = _patterns_that_held(state, subject, row.guarantee, cell.faults)
            similar = (
                trial for trial in planned if has_plain_schedule(trial) and cell.faults in trial.choice.fault_kinds
            )
            for trial in sorted(similar, key=lambda trial: trial.words not in earned):
                choice = with_longer_start(trial.choice, _EXTRA_SECONDS)
                is_possible = choice.seconds <= plan.subject.max_seconds and not plan.subject.why_impossible(choice)
                if is_possible and trial.pattern_key not in state.shapes_with_findings:
                    yield Trial("shape", subject, replace(choice, seed=choice.seed + 1), name, is_first_pass=True)
                    break


def _patterns_that_held(state: SearchState, subject: int, guarantee: str, kind: str) -> set[str]:
    return {
        pattern
        for run in state.runs
        if run.subject == subject and run.guarantees
        if any(
            (test.guarantee, test.faults, test.outcome) == (guarantee, kind, "held") for test in run.guarantees.tests
        )
        for pattern in run.patterns
    }
