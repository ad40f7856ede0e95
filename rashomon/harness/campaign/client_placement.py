"""Makes sure that every replica gets a client that writes and a client that reads."""

from __future__ import annotations

import copy

from rashomon.harness.spec.run import RunSpec
from rashomon.harness.systems.system import System
from rashomon.harness.workloads.stale_reads import looks_for_stale_reads


def with_clients_for_all_replicas(case: RunSpec, system: System) -> RunSpec:
    """Raise the default number of clients if the cluster needs more, and record to how many replicas they are pinned.

    The case must have passed validation. It loses its `dedicated_readers` if it cannot show stale reads, since one campaign
    may have workloads of both kinds.
    """
    if case.clients.dedicated_readers and not looks_for_stale_reads(case):
        case = case.model_copy(update={"clients": case.clients.model_copy(update={"dedicated_readers": False})})
    clients = case.clients
    if clients.replica is not None or case.scenario is not None:
        return case
    serving = _count_serving_replicas(case, system)
    alternates_readers = clients.mode == "pinned" and case.workload.options.get("shared_keys") is True
    needed = 2 * serving if alternates_readers or clients.dedicated_readers else serving
    if "concurrency" not in clients.model_fields_set and clients.concurrency < needed:
        clients = clients.model_copy(update={"concurrency": needed})
    return case.model_copy(update={"clients": clients, "pinned_replicas": serving if alternates_readers else 0})


def _count_serving_replicas(case: RunSpec, system: System) -> int:
    with_parts = copy.copy(system)
    if case.parts:
        with_parts.parts = case.part_by_replica
    return sum(map(with_parts.serves_clients, case.replica_names))
