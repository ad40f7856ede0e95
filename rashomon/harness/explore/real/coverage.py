"""Measures how hard a run has tested the system."""

from __future__ import annotations

from collections.abc import Sequence

from rashomon.harness.explore.real.state import RunCoverage
from rashomon.harness.history.faults import RecordedInjection
from rashomon.harness.history.operations import HistoryOperation
from rashomon.harness.spec.run import RunSpec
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
