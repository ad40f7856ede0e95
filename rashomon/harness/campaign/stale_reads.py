"""Decides whether a case can show a stale read at all."""

from __future__ import annotations

from rashomon.harness.campaign.checks import checker_names
from rashomon.harness.checkers.isolation.models import MODEL_OF, ORDER_KINDS, TIME
from rashomon.harness.spec.run import RunSpec
from rashomon.harness.workloads import make_workload
from rashomon.harness.workloads.dedicated_readers import read_of
from rashomon.harness.workloads.workload import keys_of


def looks_for_stale_reads(spec: RunSpec) -> bool:
    """Return whether the workload has reads, and the checkers require them to see every acknowledged change."""
    level = str(spec.checks.options.get("isolation", {}).get("level"))
    has_real_time_order = level in MODEL_OF and TIME in ORDER_KINDS[MODEL_OF[level].order]
    if "linearizable" not in checker_names(spec) and not has_real_time_order:
        return False
    workload = make_workload(spec)
    return any(read_of(workload, key) for key in keys_of(workload.plan(0, 0)))


def without_useless_readers(case: RunSpec) -> RunSpec:
    """Turn off `dedicated_readers` if the case cannot show stale reads. One campaign may have workloads of both kinds."""
    if not case.clients.dedicated_readers or looks_for_stale_reads(case):
        return case
    return case.model_copy(update={"clients": case.clients.model_copy(update={"dedicated_readers": False})})
