"""Sends every kind of operation of a search to a healthy cluster, and notes what each replica does."""

from __future__ import annotations

import time
from collections.abc import Callable
from contextlib import closing
from itertools import count
from typing import NamedTuple

from rashomon.harness.campaign.defaults import distinct_workloads, workload_options
from rashomon.harness.campaign.extension_rules import workload_rules
from rashomon.harness.clusters.cluster import RealCluster
from rashomon.harness.engine.monitor import leaders_among
from rashomon.harness.runs.service_probe import ServiceProbe, serving_members
from rashomon.harness.spec.run import Named
from rashomon.harness.systems.client import RequestId
from rashomon.harness.systems.external import ExternalSystem
from rashomon.harness.workloads import WORKLOADS
from rashomon.harness.workloads.workload import Memory, Workload, WorkloadTraits
from rashomon.node.machine import Operation
from rashomon.node.protocol import Outcome
from rashomon.node.registry import declared_traits
from rashomon.secrets.redact import redact

_TIMEOUT_SECONDS = 5.0
_PLANNED_OPERATIONS = 100
_MAX_ATTEMPTS = 4
_RETRY_SECONDS = 0.5


class HealthyCluster(NamedTuple):
    primaries: list[str]
    holders: list[str]
    """The replicas that have returned a new write."""
    ports_by_replica: dict[str, list[int]]
    error_by_function: dict[str, str]
    """The last error of each function that was sent, or an empty string if the function has succeeded."""


def try_operations(system: ExternalSystem, cluster: RealCluster, probe: ServiceProbe) -> HealthyCluster:
    """Examine a cluster whose formation the `probe` has awaited."""
    holders = sorted(probe.holders)
    writers = [replica for replica in serving_members(cluster) if probe.roles.serves(replica, True)]
    members = cluster.known_members
    primaries = leaders_among(cluster, members)
    if not primaries and len(writers) == 1 < len(cluster.serving_replicas):
        primaries = writers
    numbers = count()

    def send(operation: Operation) -> Outcome:
        """A primary may leave the reads to its standbys."""
        for replica in dict.fromkeys([*writers, *holders]):
            with closing(cluster.connect(_TIMEOUT_SECONDS)) as connections:
                outcome = connections.send(replica, operation, RequestId("operation trial", next(numbers)))
            if outcome.type == "ok":
                break
        return outcome

    error_by_function: dict[str, str] = {}
    for name in system.client_kind.search_workloads or distinct_workloads(system):
        if writers and not workload_rules(name).problem_of_client_check(name):  # flows test their own requests
            error_by_function = _try_workload(_workload_of_search(system, name), send) | error_by_function
    ports_by_replica = {replica: cluster.host.listening_ports(replica) for replica in members}
    return HealthyCluster(primaries, holders, ports_by_replica, error_by_function)


def _workload_of_search(system: ExternalSystem, name: str) -> Workload:
    workload_class: type[Workload] = WORKLOADS[name]
    deletes = declared_traits(workload_class, WorkloadTraits).delete_options if system.can_delete else {}
    options = workload_options(system, Named(name=name, options=dict(deletes)))
    return workload_class(workload_class.Options.model_validate(options), 1, 0)


def _try_workload(workload: Workload, send: Callable[[Operation], Outcome]) -> dict[str, str]:
    """Send the operations of one client in their order, but each function only until it has succeeded."""
    memory: Memory = {}
    errors_by_function: dict[str, list[str]] = {}
    for number in range(_PLANNED_OPERATIONS):
        operation = workload.bind(workload.plan(0, number), memory)
        errors = errors_by_function.setdefault(operation["f"], [])
        if all(errors) and len(errors) < _MAX_ATTEMPTS:
            time.sleep(_RETRY_SECONDS * len(errors))
            outcome = send(operation)
            errors.append("" if outcome.type == "ok" else redact(outcome.error or "no error message"))
            if outcome.type == "ok":
                workload.observe(operation, outcome.result, memory)
    return {function: errors[-1] for function, errors in errors_by_function.items()}
