"""Finds the replicas that do not respond normally after healing, and decides whether the system is to blame.

A member of the cluster that has served operations, or has refused them as a standby, has to respond normally again. After the
final reads, each replica that has not is sent further operations, and the other replicas get the same operations:

    it responds normally within `recovery_seconds`          no problem
    it refuses as a working replica does                    no problem, because it has become a standby
    it is as idle as its successor was before the faults    the same, even if a standby ignores requests
    it responds later, or may be silent for a good reason   the condition `SERVES_AGAIN` is not met
    otherwise                                               a violation

If clients use only the leader, a replica has to report its role instead. Replicas that never worked are only named.
"""

from __future__ import annotations

from collections.abc import Sequence
from contextlib import suppress
from itertools import cycle
from statistics import median

from rashomon.checking.checkers.run.conditions import SERVES_AGAIN, condition_event
from rashomon.checking.checkers.run.liveness import DIED, SILENT, destroys_data, observation
from rashomon.checking.checkers.run.recovery_findings import silent_replica_finding
from rashomon.checking.history.events import BadHistory, Event, recorded_by_harness
from rashomon.checking.history.operation_errors import OperationError
from rashomon.checking.history.operations import HistoryOperation, grouped, pair_events, successes_of
from rashomon.common.text import join_names, shorten
from rashomon.faults.real_disks import real_disks_of
from rashomon.harness.engine.monitor import LinkPings, role_of
from rashomon.harness.engine.recovery.stall import MIN_WAIT_SECONDS, doubt_about_cluster
from rashomon.harness.engine.run_part import ActiveRun
from rashomon.harness.systems.by_name import system_of
from rashomon.harness.workloads.replica_activity import Refusal
from rashomon.harness.workloads.workload import FinalOperation

_ROUND_SECONDS = 0.5
_MIN_ROUNDS = 3
_MAX_ERROR_LENGTH = 100
_DECLARE = "if that is the design, declare the system with `may_stay_away: true`"


class SilentReplicas:
    """Create this before the final reads, whose time counts as waiting, and call `record` after them."""

    def __init__(self, run: ActiveRun) -> None:
        self._run = run
        self._clients = clients = run.clients
        self._activity = clients.activity
        self._leaders = run.environment.leaders
        self._began = run.runtime.now()
        finals = run.workload.final_operations(clients.used_keys(), clients.present_replicas)
        self._operations = cycle([final.operation for final in finals])
        self._standbys: set[str] = set()
        """The replicas whose refusals have turned out to be normal."""
        self._late: list[str] = []
        """The replicas that came back only after `recovery_seconds`."""

    def record(self) -> None:
        """Add the condition to the history if it is not met, and the names of all replicas that have stayed silent."""
        run = self._run
        is_required = run.spec.verifies_recovery and not run.spec.require.all_replicas_recover  # that limit is stricter
        condition = None
        if is_required and (missing := self._missing()) and not system_of(run.spec).traits.replicas_may_stay_away:
            condition = self._await(missing)
        if run.must_end():
            return
        if condition is not None:
            run.history.append(condition)
        if silent := list(filter(self._is_silent, self._clients.present_replicas)):
            run.history.append(observation(SILENT, f"{', '.join(silent)} served no operation after healing", silent))

    # ---- which replicas are missing

    def _is_silent(self, replica: str) -> bool:
        if self._activity.has_worked_after_healing(replica) or replica in self._standbys:
            return False
        if self._leaders is not None:
            return role_of(self._run.cluster, replica) is None
        if self._activity.is_idle_after_takeover(replica, self._clients.present_replicas):
            return False
        return self._activity.was_contacted_after_healing(replica)

    def _missing(self) -> list[str]:
        return [replica for replica in self._clients.present_replicas if self._is_missing(replica)]

    def _is_missing(self, replica: str) -> bool:
        """Return whether a replica has worked before, and has not shown that it works after the faults."""
        activity = self._activity
        if self._leaders is not None:
            followers = self._leaders.known_followers  # if there are none, a healthy follower may have no role
            return (
                bool(followers) and (replica in followers or activity.has_served(replica)) and self._is_silent(replica)
            )
        if not (activity.has_served(replica) or activity.was_standby(replica)):
            return False
        if activity.was_contacted_after_healing(replica):
            return self._is_silent(replica)
        return self._run.nemesis.last_healed is not None

    # ---- the wait

    def _await(self, replicas: Sequence[str]) -> Event | None:
        """Wait for missing replicas. Return the condition's event, or None if the condition is met."""
        run = self._run
        deaths = recorded_by_harness(run.history.recorded(), DIED)
        crashed = {replica for event in deaths for replica in event["replicas"]}  # `liveness` reports these
        pings = LinkPings(run.cluster, run.runtime.now, run.spec.clients.timeout_seconds)
        tasks = run.runtime.tasks()
        if not run.spec.cluster_kind.has_virtual_time:
            tasks.start("pings", pings.run())
        try:
            missing = self._probe_until_deadline([replica for replica in replicas if replica not in crashed])
        finally:
            tasks.stop()
            tasks.join(run.spec.clients.timeout_seconds + 10.0)
        if missing:
            return self._assess(missing, None if run.spec.cluster_kind.has_virtual_time else pings.doubt())
        if self._late:
            return condition_event(
                SERVES_AGAIN,
                f"{join_names(self._late)} served again only after the final reads, so lost data there would go "
                "unnoticed: raise `recovery_seconds`",
            )
        return None

    def _probe_until_deadline(self, missing: list[str]) -> list[str]:
        """Return the replicas that stay missing. The wait has a minimum, so that a slow replica is not called broken."""
        run = self._run
        due = self._began + run.spec.recovery_seconds
        deadline = max(due, self._began + MIN_WAIT_SECONDS)
        have_failed = set(filter(self._is_silent, missing))
        rounds = 0
        while missing and (rounds < _MIN_ROUNDS or run.runtime.now() < deadline):
            if rounds:
                run.runtime.wait(_ROUND_SECONDS, None, lambda _: not run.must_end())
            if not run.tick(max(0.0, deadline - run.runtime.now())):
                return []
            rounds += 1
            if self._leaders is None:
                self._probe(missing)
            back = [replica for replica in missing if not self._is_missing(replica)]
            if run.runtime.now() > due:
                self._late += filter(self._activity.serves_now, sorted(have_failed.intersection(back)))
            missing = [replica for replica in missing if replica not in back]
        return missing

    def _probe(self, missing: Sequence[str]) -> None:
        """Send the same operation to every replica, and note the missing replicas that refuse it like a standby."""
        activity = self._activity
        operation = next(self._operations, None)
        for replica in self._clients.present_replicas:
            if operation is None:
                self._clients.probe(_ROUND_SECONDS, replica=replica)
            else:
                self._clients.send_final_operations(
                    [FinalOperation(operation, replica)], _ROUND_SECONDS, only_once=True
                )
        normal = {refusal.kind for refusal in self._normal_refusals()}
        for replica in missing:
            refusal = activity.last_refusal(replica)
            if refusal is not None and (refusal.kind in normal or activity.was_standby(replica)):
                self._standbys.add(replica)

    def _normal_refusals(self) -> list[Refusal]:
        """Return how the working replicas and the standbys have refused their latest operation."""
        activity = self._activity
        replicas = self._clients.present_replicas
        healthy = (name for name in replicas if activity.has_worked_after_healing(name) or activity.was_standby(name))
        return list(filter(None, map(activity.last_refusal, healthy)))

    # ---- whether the system is to blame

    def _assess(self, missing: Sequence[str], doubt_about_machine: str | None) -> Event:
        run = self._run
        history = run.history.recorded()
        operations_by_replica: dict[str | None, list[HistoryOperation]] = {}
        with suppress(BadHistory):  # the run reports a malformed history itself
            operations_by_replica = grouped(pair_events(history).with_failed(), lambda operation: operation.replica)
        seconds = round(run.runtime.now() - self._began)
        common_doubt = doubt_about_cluster(run) or doubt_about_machine or self._doubt_about_run(history)
        findings, problems = [], []
        for replica in missing:
            operations = sorted(operations_by_replica.get(replica, ()), key=lambda operation: operation.index)
            served = successes_of(operations)
            failure = operations[-1] if operations and self._leaders is None else None
            if doubt := common_doubt or self._doubt_about_replica(replica, served, failure):
                error = f" ({shorten(failure.error, _MAX_ERROR_LENGTH)})" if failure and failure.error else ""
                problems.append(f"{replica} served nothing for {seconds} s after healing{error}, but {doubt}")
            else:
                findings.append(silent_replica_finding(replica, served[-1] if served else None, failure, seconds))
        return (
            condition_event(SERVES_AGAIN, None, *findings) if findings else condition_event(SERVES_AGAIN, problems[0])
        )

    def _doubt_about_run(self, history: Sequence[Event]) -> str | None:
        if any(map(destroys_data, history)):
            return f"a fault had destroyed data, so refusing to serve can be correct: {_DECLARE}"
        if self._leaders is None and not any(map(self._activity.serves_now, self._clients.present_replicas)):
            return "the other replicas did not serve the last attempt either: read their logs"
        return None

    def _doubt_about_replica(
        self, replica: str, served: Sequence[HistoryOperation], failure: HistoryOperation | None
    ) -> str | None:
        if (disks := real_disks_of(self._run.cluster)) is not None and disks.has_errors_since_start(replica):
            return "it has had disk errors, after which it may need a restart: kill it after such a fault"
        if failure is None:
            return None
        error = OperationError.parse(failure.error or "")
        if error.may_be_client_bug or error.was_abandoned:
            return "the error comes from the client: fix the client"
        latencies = [((operation.return_ns or 0) - operation.call_ns) / 1e9 for operation in served]
        if error.is_timeout and latencies and median(latencies) > self._run.spec.clients.timeout_seconds / 2:
            return "it was slow before: raise `clients.timeout_seconds`"
        if error.is_refusal and served and all(operation.f != failure.f for operation in served):
            return f"it had served no {failure.f} before either, and may serve only other operations: {_DECLARE}"
        if self._may_be_standby(replica):
            return f"it may have become a standby: {_DECLARE}"
        return None

    def _may_be_standby(self, replica: str) -> bool:
        """Return whether the system may have standbys, and none has responded in a clearly different way than a replica."""
        replicas = self._clients.present_replicas
        names = {normal.name for normal in self._normal_refusals()}
        if not names and self._activity.may_have_unseen_standbys(replicas):
            return True
        refusal = self._activity.last_refusal(replica)
        if refusal is None or not self._activity.may_have_standbys(replicas):
            return False
        return not names or refusal.name in names
