"""Measures a system whose description has no `measured` before its first run, on the cluster of the client's check."""

from __future__ import annotations

import logging
import secrets
import threading
import time

from rashomon.faults.cluster import ClusterError
from rashomon.harness.explore.real.plan import Plan
from rashomon.harness.explore.real.playbook import DEFAULT_FAULTS
from rashomon.harness.explore.real.preliminary import PreliminaryCluster
from rashomon.harness.fault_catalog import fault_traits
from rashomon.harness.runs.measurement import Measurement, NotServing, write_function
from rashomon.harness.runs.real import CreateCluster, create_cluster
from rashomon.harness.spec.run import RunSpec
from rashomon.harness.systems.by_name import make_system
from rashomon.harness.systems.external_loader import load_external_system
from rashomon.harness.systems.measured import Measured

_log = logging.getLogger(__name__)


def can_be_measured(plan: Plan) -> bool:
    """Return whether a system may have a failover that the search can cause, and that a probe can see."""
    subject = plan.subject
    system = subject.system
    if system.is_attached or not (subject.workloads and write_function(system)):
        return False
    case = subject.cases[0]
    has_outages = any(subject.allowed(fault, {}) for fault in DEFAULT_FAULTS if fault_traits(fault).outage_phrase)
    may_be_application = subject.services.others and not system.leader_role
    return has_outages and case.replicas > 1 and not (case.cluster_kind.is_simulated or may_be_application)


def measure(plan: Plan, preliminary: PreliminaryCluster, interrupt: threading.Event) -> Measured:
    """Return the times of a system. Raises `ClusterError` if even a cluster without tracing cannot be measured."""
    case = plan.subject.case(plan.without_faults(plan.subject.first_workload))
    may_kill = plan.subject.allowed("kill", {}) is not None
    try:
        return _measure_on(preliminary.creator_for(case), case, preliminary.start_seconds, may_kill, interrupt)
    except ClusterError as error:
        was_traced = preliminary.is_traced
        preliminary.close()
        if interrupt.is_set() or not was_traced:
            raise
        _log.info("the traced cluster could not be measured: %s", error)
    return _measure_on(create_cluster, case, 0.0, may_kill, interrupt)


def _measure_on(
    create: CreateCluster, case: RunSpec, start_seconds: float, may_kill: bool, interrupt: threading.Event
) -> Measured:
    """Pause the leader until another replica takes over, and restart it. `start_seconds` is 0 for a new cluster."""
    system = make_system(case.system.name, case.system.options)
    system.parts = case.part_by_replica if case.parts else {}
    description = load_external_system(case.system.name).description
    began = time.monotonic()
    with create(case.cluster, case.replicas, system) as cluster:
        cluster.begin_run(secrets.token_hex(8), case.seed)
        measurement = Measurement(cluster, description, lambda activity: None, interrupt)
        measurement.form(start_seconds or time.monotonic() - began)
        if not measurement.healthy.takes_writes:
            raise ClusterError(f"no write succeeded ({measurement.write_error})")
        leader = measurement.fail_over()
        if interrupt.is_set():
            raise ClusterError("the measurement was interrupted")
        try:
            if may_kill:
                measurement.restart([leader or cluster.replicas[0]], is_clean=False)
            elif leader:
                cluster.resume(leader)
        except NotServing:  # the runs will show that
            cluster.is_kept = False
        return measurement.result
