"""Waits until the new cluster of a run has formed, which `service_probe.py` decides, and passes on the roles that it has shown.

The writes precede the history. If a workload has no separate keys, `engine/opening.py` waits for its first change instead.
"""

from __future__ import annotations

from collections.abc import Sequence

from rashomon.checking.checkers.run.client_observations import POSSIBLE_LEADERS
from rashomon.checking.checkers.run.liveness import observation
from rashomon.common.text import join_names
from rashomon.harness.campaign.defaults import functions_of
from rashomon.harness.clusters.cluster import RealCluster
from rashomon.harness.engine.addressing import client_chooses_server
from rashomon.harness.engine.monitor import leaders_among
from rashomon.harness.engine.run_part import ActiveRun
from rashomon.harness.extensions import workload_extension
from rashomon.harness.runs.client_probes import write_and_read_among
from rashomon.harness.runs.real_part import RealRunPart
from rashomon.harness.runs.service_probe import REPLICATION_SECONDS, ServiceProbe, serving_members
from rashomon.harness.spec.run import RunSpec
from rashomon.harness.systems.measured import stored_times
from rashomon.harness.workloads import WORKLOADS, workloads_with_operation

_FIRST_VALUE = 4_712_001


def probe_functions(spec: RunSpec) -> tuple[str, str] | None:
    """Return the workload's functions that store and show a value. A user's workload may give them another meaning."""
    functions = write_and_read_among(functions_of(spec.workload.name))
    is_known = functions is not None and WORKLOADS[spec.workload.name] in workloads_with_operation(functions[0])
    return functions if is_known else None


def replicas_of_clients(cluster: RealCluster, spec: RunSpec) -> Sequence[str]:
    if spec.clients.replica:
        return [spec.clients.replica]
    if spec.clients.mode == "leader" and cluster.leader_role:
        return leaders_among(cluster, serving_members(cluster))
    return serving_members(cluster)


class Formation(RealRunPart):
    def after_start(self) -> None:
        started = self.started
        spec = self.spec
        self._cluster = cluster = started.cluster
        write, read = probe_functions(spec) or ("", "")
        is_needed = not (spec.interactive or spec.has_request_steps or workload_extension(spec.workload.name).phases)
        self._has_own_keys = is_needed and read == "read"  # a queue may ignore the key
        self.seconds_for_workload = cluster.ready_seconds if is_needed and not self._has_own_keys else 0.0
        """How long the faults have to wait for the workload's first change."""
        self._stays_empty = spec.clients.after_first_fault or spec.clients.idle
        f = "read" if self._stays_empty else write
        self._probe = ServiceProbe(cluster, started.runtime, f, spec.clients.timeout_seconds, _FIRST_VALUE)
        self.roles = self._probe.roles
        started.observed_leaders = self.roles.leaders
        if self._has_own_keys:
            started.record.seconds["formation"] = seconds = self._wait(started.record.elapsed())
            started.seconds_outside_setup += seconds or 0

    def _wait(self, setup_seconds: float) -> float | None:
        """Return the seconds until the cluster had formed, or None if no write has succeeded within `ready_seconds`.

        If the store has to stay empty, a successful read takes the place of the write.
        """
        cluster = self._cluster
        runtime = self.started.runtime
        began = runtime.now()
        if not self._probe.await_write(replicas_of_clients(cluster, self.spec), cluster.ready_seconds):
            return None
        if not self._stays_empty and len(serving_members(cluster)) > 1:
            if client_chooses_server(self.spec):  # another replica may serve the read, so it shows no replication
                runtime.wait(REPLICATION_SECONDS, None, lambda _: not runtime.interrupted)
            measured = stored_times(cluster.system)
            copies = measured.copies if measured else None
            self._probe.await_copies(REPLICATION_SECONDS, copies, setup_seconds + runtime.now() - began)
        return round(runtime.now() - began, 3)

    def before_work(self, run: ActiveRun) -> None:
        """Let the clients keep the roles up to date, and let the faults aim by them."""
        run.formation_seconds = self.seconds_for_workload
        self.roles.routes_clients = self.spec.routes_clients and not self._cluster.changes_members
        self.roles.has_active_fault = lambda: bool(run.nemesis.active())
        run.clients.activity.roles = self.roles
        for replica, read in self._probe.last_read_by_replica.items():
            run.clients.activity.record_before_run(replica, read)
        self._cluster.observed_statuses = dict if self._cluster.routers else self.roles.statuses
        if self._cluster.promotions:
            self._cluster.promotions.last_primary = self.roles.last_leader

    def after_phases(self, run: ActiveRun) -> None:
        """Record what the whole run has shown about the roles. In an application, other services have the data."""
        cluster = self._cluster
        leaders = cluster.backends if cluster.routers else self.roles.possible_leaders
        may_be_application = cluster.services.may_be_application and not cluster.leader_role and len(leaders) > 1
        has_no_roles = not cluster.leader_role if cluster.routers else len(cluster.serving_replicas) == 1
        if has_no_roles or cluster.system.traits.is_attached or may_be_application:
            return
        text = f"the replicas that may have taken writes before the first fault: {', '.join(leaders)}"
        if auxiliaries := sorted(self.roles.auxiliaries):
            text += f"; {join_names(auxiliaries)} served no client even after a failover"
        run.history.append(observation(POSSIBLE_LEADERS, text, leaders))
