"""Measures how hard a run has tested the system, and says what the valid runs of a search have covered together."""

from __future__ import annotations

from collections.abc import Iterator, Sequence

from rashomon.harness.explore.real.plan import Plan
from rashomon.harness.explore.real.state import RunCoverage
from rashomon.harness.explore.real.values import describe_kinds
from rashomon.harness.history.faults import RecordedInjection
from rashomon.harness.history.operations import HistoryOperation
from rashomon.harness.spec.run import RunSpec
from rashomon.harness.text import join_names
from rashomon.harness.workloads.value_kinds import kind_of


def measure_coverage(
    case: RunSpec, injections: Sequence[RecordedInjection], writes: Sequence[HistoryOperation]
) -> RunCoverage:
    """Return the coverage of a run. Only the faults whose effect was measured count."""
    effective = [injection for injection in injections if injection.proof == "verified"]
    periods = [(injection.began, injection.healing_at) for injection in effective if injection.healing_at is not None]
    acknowledged = [(write.call_ns, write.return_ns or 0) for write in writes if write.type == "ok"]
    counts = [sum(began <= call and end <= ended for call, end in acknowledged) for began, ended in periods]
    written_kinds = {kind_of(write.value) for write in writes if write.type == "ok"}
    return RunCoverage(
        faults=sorted({injection.fault for injection in effective}),
        longest_fault_seconds=round(max((ended - began for began, ended in periods), default=0) / 1e9, 1),
        writes_during_fault=max(counts, default=0),
        value_kinds=[kind for kind in case.workload.options.get("value_kinds", ()) if kind in written_kinds],
    )


def describe_changed_values(plan: Plan) -> Iterator[str]:
    """Yield a warning if the system has acknowledged kinds of value that it never returned unchanged."""
    results = [result for acceptance in plan.learned.values.values() for result in acceptance.items()]
    if kinds := describe_kinds(kind for kind, result in results if result == "changed"):
        yield (
            f"{plan.subject.name} acknowledged {join_names(kinds)}, but never returned them unchanged, so the search "
            "left them out. Check whether the system or its client changes these values."
        )


def describe_unused_faults(plan: Plan, runs: Sequence[RunCoverage]) -> Iterator[str]:
    """Yield a sentence about the possible faults that the search does not use."""
    if runs and (left_out := [fault for fault in plan.possible_faults() if plan.subject.allowed(fault, {}) is None]):
        used = {fault for run in runs for fault in run.faults}
        key = "faults" if "faults" in plan.subject.entry else "survives"
        if names := ", ".join(fault for fault in left_out if fault not in used):
            yield f"Faults that the search leaves out: {names}. To add one, list it under `{key}`."
