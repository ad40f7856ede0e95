"""Decides whether a case can show a stale read at all."""

from __future__ import annotations

from rashomon.harness.campaign.checks import checker_names
from rashomon.harness.spec.run import RunSpec
from rashomon.harness.workloads import make_workload
from rashomon.harness.workloads.dedicated_readers import read_of
from rashomon.harness.workloads.workload import keys_of
from rashomon.harness.yaml_document import validation_error


def looks_for_stale_reads(spec: RunSpec) -> bool:
    """Return whether the workload has reads, and the checkers require them to see every acknowledged change."""
    level = str(spec.checks.options.get("isolation", {}).get("level"))
    has_real_time_order = level.startswith(("strict-", "strong-")) and "session" not in level
    if "linearizable" not in checker_names(spec) and not has_real_time_order:
        return False
    workload = make_workload(spec)
    return any(read_of(workload, key) for key in keys_of(workload.plan(0, 0)))


def check_dedicated_readers(case: RunSpec) -> None:
    if case.clients.dedicated_readers and not looks_for_stale_reads(case):
        sentence = (
            f"the workload {case.workload.name} has no final reads here, or its checkers allow stale reads: "
            "remove `dedicated_readers`"
        )
        raise validation_error(sentence, "clients", "dedicated_readers")
