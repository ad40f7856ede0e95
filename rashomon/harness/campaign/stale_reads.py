"""Decides whether a case can show a stale read at all."""

from __future__ import annotations

from rashomon.harness.campaign.checks import checker_names
from rashomon.harness.checkers.isolation.models import MODEL_OF, ORDER_KINDS, TIME
from rashomon.harness.spec.run import RunSpec
from rashomon.harness.workloads import make_workload
from rashomon.harness.workloads.workload import keys_of, read_of


def looks_for_stale_reads(spec: RunSpec) -> bool:
    """Return whether the workload has reads, and the checkers require them to see every acknowledged change."""
    level = str(spec.checks.options.get("isolation", {}).get("level"))
    has_real_time_order = level in MODEL_OF and TIME in ORDER_KINDS[MODEL_OF[level].order]
    if "linearizable" not in checker_names(spec) and not has_real_time_order:
        return False
    workload = make_workload(spec)
    return any(read_of(workload, key) for key in keys_of(workload.plan(0, 0)))


def with_useful_reads(case: RunSpec) -> RunSpec:
    """Aim reads at cut-off replicas, or turn off `dedicated_readers` if the case cannot show stale reads.

    One campaign may have workloads of both kinds. An aimed read may wait for its timeout, which would distort limits.
    """
    if case.clients.dedicated_readers:
        clients = case.clients.model_copy(update={"dedicated_readers": looks_for_stale_reads(case)})
        return case if clients.dedicated_readers else case.model_copy(update={"clients": clients})
    has_free_clients = case.scenario is None and not case.require and case.clients.replica is None
    can_be_cut = case.replicas > 1 and bool(case.nemesis.streams)
    return case.model_copy(update={"aims_reads": has_free_clients and can_be_cut and looks_for_stale_reads(case)})
