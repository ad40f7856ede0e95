"""Makes sure that every replica gets a client that writes and a client that reads."""

from __future__ import annotations

import copy

from rashomon.harness.spec.run import RunSpec
from rashomon.harness.systems.system import System


def with_clients_for_all_replicas(case: RunSpec, system: System) -> RunSpec:
    """Raise the default number of clients if the cluster needs more, and record to how many replicas they are pinned.

    The case must have passed validation.
    """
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
