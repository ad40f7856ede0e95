"""Waits until a new cluster of an external system has formed. Open ports do not show that it has a leader or replicates.

A cluster has formed once a write has succeeded, and each replica has returned it or seems unlikely to. The writes use
separate keys, and precede the history. If a workload has no such keys, `engine/opening.py` waits for its first change instead.
"""

from __future__ import annotations

import itertools
from collections.abc import Callable, Iterator, Sequence

from rashomon.harness.campaign.defaults import functions_of
from rashomon.harness.checkers.run.client_observations import POSSIBLE_LEADERS
from rashomon.harness.checkers.run.liveness import observation
from rashomon.harness.clusters.cluster import RealCluster
from rashomon.harness.engine.addressing import client_chooses_server
from rashomon.harness.engine.monitor import role_of
from rashomon.harness.engine.opening import is_permanent
from rashomon.harness.engine.phases import Phases
from rashomon.harness.engine.runtime import TaskRuntime
from rashomon.harness.extensions import workload_extension
from rashomon.harness.history.events import Event
from rashomon.harness.history.new_responses import PresumedOutcome
from rashomon.harness.history.operation_errors import OperationError
from rashomon.harness.runs.client_probes import REPLICATION_TIMEOUT_SECONDS, write_and_read_among
from rashomon.harness.spec.run import RunSpec
from rashomon.harness.systems.executables.clients import PROBE_KEY
from rashomon.harness.text import join_names
from rashomon.harness.workloads import WORKLOADS, workloads_with_operation
from rashomon.harness.workloads.client_process import Send, Task, Wait
from rashomon.harness.workloads.observed_roles import ObservedRoles
from rashomon.node.protocol import Outcome

_FIRST_VALUE = 4_712_001
_REPLICATION_SECONDS = 10.0
_copies_by_cluster: dict[str, int] = {}
"""The most replicas that have returned the write in an earlier run of this process. Later runs wait only for as many."""
_auxiliaries_by_cluster: dict[str, set[str]] = {}


def probe_functions(spec: RunSpec) -> tuple[str, str] | None:
    """Return the workload's functions that store and show a value. A user's workload may give them another meaning."""
    functions = write_and_read_among(functions_of(spec.workload.name))
    is_known = functions is not None and WORKLOADS[spec.workload.name] in workloads_with_operation(functions[0])
    return functions if is_known else None


def serving_members(cluster: RealCluster) -> list[str]:
    return [replica for replica in cluster.serving_replicas if replica in cluster.known_members]


def replicas_of_clients(cluster: RealCluster, spec: RunSpec) -> Sequence[str]:
    if spec.clients.replica:
        return [spec.clients.replica]
    if spec.clients.mode == "leader" and cluster.leader_role:
        return [replica for replica in serving_members(cluster) if role_of(cluster, replica) == cluster.leader_role]
    return serving_members(cluster)


class Formation:
    """The wait for one cluster. `setup_seconds` is the time that its start has taken."""

    def __init__(self, spec: RunSpec, cluster: RealCluster, runtime: TaskRuntime, setup_seconds: float) -> None:
        self._spec = spec
        self._cluster = cluster
        self._runtime = runtime
        self._write, read = probe_functions(spec) or ("", "")
        is_needed = not (spec.interactive or spec.has_request_steps or workload_extension(spec.workload.name).phases)
        self._has_own_keys = is_needed and read == "read"  # a queue may ignore the key
        self.seconds_for_workload = cluster.ready_seconds if is_needed and not self._has_own_keys else 0.0
        """How long the faults have to wait for the workload's first change."""
        self._stays_empty = spec.clients.after_first_fault or spec.clients.idle
        self._name = f"{spec.system} {spec.replicas} {spec.workload.name}"
        auxiliaries = _auxiliaries_by_cluster.setdefault(self._name, set())
        self.roles = ObservedRoles(serving_members(cluster), runtime.now, auxiliaries)
        self._values = itertools.count(_FIRST_VALUE)
        self._began = runtime.now()
        self._setup_seconds = setup_seconds
        self._hopeful: set[str] = set()
        """The replicas whose errors may end by themselves."""
        self._key = ""
        """The key of the first success."""
        self._holders: set[str] = set()
        self._last_read_by_replica: dict[str, Outcome] = {}

    def wait(self) -> float | None:
        """Return the seconds until the cluster had formed, or None if no write has succeeded within `ready_seconds`.

        If the store has to stay empty, a successful read takes the place of the write.
        """
        if not self._has_own_keys:
            return None
        self._hopeful = set(replicas_of_clients(self._cluster, self._spec))
        self._on_each(sorted(self._hopeful), self._await_success, self._cluster.ready_seconds)
        if not self._key:
            return None
        if not self._stays_empty and len(members := serving_members(self._cluster)) > 1:
            if client_chooses_server(self._spec):  # another replica may serve the read, so it shows no replication
                self._on_each(members[:1], _allow_time_for_replication, _REPLICATION_SECONDS)
            self._on_each(members, self._await_copy, _REPLICATION_SECONDS)
            _copies_by_cluster[self._name] = max(len(self._holders), _copies_by_cluster.get(self._name, 0))
        return round(self._runtime.now() - self._began, 3)

    def share_roles(self, phases: Phases) -> None:
        """Let the clients keep the roles up to date, and let the faults aim by them."""
        self.roles.routes_clients = self._spec.routes_clients and not self._cluster.changes_members
        self.roles.has_active_fault = lambda: bool(phases.nemesis.active())
        phases.clients.activity.roles = self.roles
        for replica, read in self._last_read_by_replica.items():
            phases.clients.activity.record_before_run(replica, read)
        self._cluster.observed_statuses = self.roles.statuses

    def events(self) -> Iterator[Event]:
        """Yield what the whole run has shown about the roles. In an application, other services have the data."""
        cluster, leaders = self._cluster, self.roles.possible_leaders
        may_be_application = cluster.services.others and not cluster.leader_role and len(leaders) > 1
        if len(cluster.serving_replicas) == 1 or cluster.system.is_attached or may_be_application:
            return
        text = f"the replicas that may have taken writes before the first fault: {', '.join(leaders)}"
        if auxiliaries := sorted(self.roles.auxiliaries):
            text += f"; {join_names(auxiliaries)} served no client even after a failover"
        yield observation(POSSIBLE_LEADERS, text, leaders)

    def _on_each(self, replicas: Sequence[str], task: Callable[[str], Task[None]], seconds: float) -> None:
        tasks = self._runtime.tasks()
        for replica in replicas:
            tasks.start(f"formation {replica}", task(replica))
        tasks.join(seconds)
        tasks.stop()
        tasks.join(2 * self._spec.clients.timeout_seconds)

    def _await_success(self, replica: str) -> Task[None]:
        for pause_seconds in _pauses():
            value = next(self._values)
            key = f"{PROBE_KEY}-{value}"  # a key may be writable only once
            if self._stays_empty:
                outcome = yield self._request(replica, "read", key)
            else:
                outcome = yield self._request(replica, self._write, key, value)
            self.roles.record(replica, not self._stays_empty, outcome)
            is_success = outcome.type == "ok"
            if isinstance(outcome, PresumedOutcome):  # a new response may be a refusal
                is_success = _has_value((yield self._request(replica, "read", key)))
            if is_success:
                self._key = self._key or key
            elif is_permanent(OperationError.parse(outcome.error or "")):
                self._hopeful.discard(replica)
            if self._cluster.state(replica) == "down":
                self._hopeful.clear()
            if self._key or not self._hopeful or (yield Wait(pause_seconds)):
                return

    def _await_copy(self, replica: str) -> Task[None]:
        began = self._runtime.now()
        for pause_seconds in _pauses():
            outcome = yield self._request(replica, "read", self._key)
            self.roles.record(replica, False, outcome)
            self._last_read_by_replica[replica] = outcome
            if _has_value(outcome):
                self._holders.add(replica)
                if replica in self._hopeful and not self.roles.serves(replica, True):  # it may have joined since
                    value = next(self._values)
                    write = self._request(replica, self._write, f"{PROBE_KEY}-{value}", value)
                    self.roles.record(replica, True, (yield write))
                return
            if self._may_stop_waiting_for_copy(replica, outcome, began) or (yield Wait(pause_seconds)):
                return

    def _may_stop_waiting_for_copy(self, replica: str, read: Outcome, began: float) -> bool:
        """Return whether a replica whose latest `read` lacks the write is unlikely to get it. The wait `began` earlier."""
        if self._cluster.state(replica) == "down":
            return True
        # n1 and n2 have the write, and the arbiter n3 never will. The first run waits for n3 in vain, and later runs
        # stop at two copies.
        if self._name in _copies_by_cluster:
            return len(self._holders) >= _copies_by_cluster[self._name]
        seconds = self._runtime.now() - began
        # n1 acknowledges the write 12 s after the start, and n2 fails reads for another 4 s while it joins. A replica
        # that never serves reads looks the same, so it gets half the time that the cluster has needed so far.
        if read.type != "ok":
            return seconds >= (self._setup_seconds + began - self._began) / 2
        # n1 and n2 both acknowledge writes, and n2 reads null for n1's key: they may be separate stores. In contrast, a
        # follower that rejects writes and reads null is only behind, and gets the full time.
        return self.roles.serves(replica, True) and seconds >= REPLICATION_TIMEOUT_SECONDS

    def _request(self, replica: str, f: str, key: str, value: int | None = None) -> Send:
        return Send(replica, "formation", next(self._values), {"f": f, "key": key, "value": value})


def _allow_time_for_replication(_replica: str) -> Task[None]:
    yield Wait(_REPLICATION_SECONDS)


def _has_value(read: Outcome) -> bool:
    return read.type == "ok" and bool(read.result)


def _pauses() -> Iterator[float]:
    return itertools.chain((0.01, 0.02, 0.05, 0.1, 0.1), itertools.repeat(0.2))
