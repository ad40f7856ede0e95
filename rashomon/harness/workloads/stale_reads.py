"""Decides whether a case can show a stale read at all."""

from __future__ import annotations

from rashomon.checking.checkers.isolation.models import MODEL_OF, ORDER_KINDS, TIME
from rashomon.harness.spec.run import RunSpec
from rashomon.harness.workloads import WORKLOADS, make_workload
from rashomon.harness.workloads.workload import keys_of, read_of


def looks_for_stale_reads(spec: RunSpec) -> bool:
    """Return whether the workload has reads, and the checkers require them to see every acknowledged change."""
    level = str(spec.checks.options.get("isolation", {}).get("level"))
    has_real_time_order = level in MODEL_OF and TIME in ORDER_KINDS[MODEL_OF[level].order]
    checkers = spec.checks.checkers or WORKLOADS[spec.workload.name].checkers_for(spec.workload.options)
    if "linearizable" not in checkers and not has_real_time_order:
        return False
    workload = make_workload(spec)
    return any(read_of(workload, key) for key in keys_of(workload.plan(0, 0)))
