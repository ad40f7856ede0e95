"""The phases of a run, which are the same for real and simulated replicas:

    opening        the clients and the nemesis start, in some runs after ballast or a first fault (`opening.py`)
    working        clients send operations while the nemesis injects and heals faults, and maintenance runs
    healing        all faults are healed while the clients keep working
    recovering     the run waits for an operation to succeed that was sent after the healing
    probe          the clients stop, and a new client tests whether the system works again (`probe_client.py`)
    quiet period   only for eventually consistent workloads: the replicas get time to converge
    final reads    new clients read the data that the cluster has kept (`final_reads.py`)
    assertions     the commands under `assertions` in a system description (`assertions.py`)

If the cluster does not recover, the final reads are skipped or tried only briefly. A run that is interrupted or stopped
early ends after the healing phase. A scenario also ends there, because it lists all its reads itself. A shrunk scenario
keeps the later phases that its finding depends on: the recovery, or the quiet period and the final reads.
"""

from __future__ import annotations

import logging
import math
from collections.abc import Mapping, Sequence
from contextlib import ExitStack, closing, nullcontext
from functools import partial
from itertools import starmap
from typing import Any, ClassVar, Protocol, cast

from rashomon.faults.fault import RunContext
from rashomon.faults.services import services_of
from rashomon.harness.checkers.run.conditions import CAUGHT_UP, DATA_SEEN_AGAIN, WORKS_AGAIN, condition_event
from rashomon.harness.checkers.run.downtime import Span
from rashomon.harness.checkers.run.liveness import PROGRESS, SILENT, STALLED, observation
from rashomon.harness.checkers.run.machine_delays import delays_event
from rashomon.harness.checkers.run.unusable_operations import UnusableOperation, find_unusable_operation
from rashomon.harness.engine.addressing import recorder_of_clients
from rashomon.harness.engine.clients import Clients
from rashomon.harness.engine.cut_off_reads import CutOffReads, aims_reads
from rashomon.harness.engine.maintenance import Maintenance
from rashomon.harness.engine.monitor import LinkPings, role_of
from rashomon.harness.engine.nemesis import Nemesis, WatchTrigger
from rashomon.harness.engine.opening import Opening, has_default_schedule
from rashomon.harness.engine.phase_inputs import PhaseControls, PhaseEnvironment
from rashomon.harness.engine.recovery.after_healing import RecoveryReads, checks_each_recovery
from rashomon.harness.engine.recovery.evidence import VerifiedFinalReads
from rashomon.harness.engine.recovery.final_reads import PatientFinalReads
from rashomon.harness.engine.recovery.replicas import ReplicaRecovery
from rashomon.harness.engine.recovery.stall_doubts import doubt_about_clients
from rashomon.harness.engine.required_operations import RequiredOperations
from rashomon.harness.engine.runtime import History
from rashomon.harness.engine.scenario import planned_injections
from rashomon.harness.engine.script_steps import ScriptSteps
from rashomon.harness.errors import NOTICES, BadInput, RunFailed
from rashomon.harness.history.counts import DEQUEUE, ENQUEUE
from rashomon.harness.history.events import FINAL_READS, WORK_OVER, Event
from rashomon.harness.history.functions import DELETE
from rashomon.harness.history.tracers import tracers_in
from rashomon.harness.spec.run import RunSpec
from rashomon.harness.systems.by_name import system_of
from rashomon.harness.systems.client import Connections, RequestId
from rashomon.harness.systems.system import WEAK_MODELS
from rashomon.harness.workloads.client_process import OperationKind, Task, Wait
from rashomon.harness.workloads.workload import Workload, operation_of, read_of, written_keys

_log = logging.getLogger(__name__)

HEALING_SECONDS = 30.0
_FAILOVER_MARGIN_SECONDS = 1.0
_RECOVERY_WITHOUT_MAJORITY_SECONDS = 10.0
"""How long a search waits for recovery if most replicas have failed to start. A stall would be no finding then."""
_OPERATIONS_CHECK_SECONDS = 8.0
_POWER_SECONDS = 90.0
"""Extra time for healing when an external system loses power, because its files have to be rolled back first."""
_TRACED_GRACE_FACTOR, _MAX_TRACED_GRACE_SECONDS = 3, 60.0
"""Tracing slows down recovery. A stall is then a violation only if it lasts this much beyond `recovery_seconds`."""

_STEP_NS = 10_000_000
_MIN_DELAY_NS = 10_000_000  # shorter delays are normal, because Python switches between threads every 5 ms
_SPANS_PER_EVENT = 100

_KEYS = 16
_TIMEOUT_SECONDS = 2.0


class ProgressDisplay(Protocol):
    """Displays the progress of a run. Its methods are called from the run's main thread, and their exceptions are
    logged and ignored.
    """

    def phase(self, name: str) -> None:
        """Show that a phase begins.

        `name` is `setting up`, `writing ballast`, `working`, `healing`, `recovering`, `quiet period`, `final reads`,
        `repeating final reads`, `assertions`, `stopping`, `checking` or `reporting`.
        """

    def tick(self, outcomes: Mapping[str, int], faults: Sequence[str], seconds_left: float) -> None:
        """Show the operation counts by outcome, the active faults and the remaining time. Called several times a second
        while clients work.
        """


class Phases:
    """Runs the phases of one run on a running cluster, and manages the clients, the nemesis and the monitoring of
    replicas.
    """

    clients_class: ClassVar[type[Clients]] = Clients

    def __init__(
        self,
        spec: RunSpec,
        workload: Workload,
        environment: PhaseEnvironment,
        controls: PhaseControls,
        progress: ProgressDisplay | None,
    ) -> None:
        """Prepare the run without starting anything. Raises `BadInput` if the configured faults cannot run."""
        cluster = environment.cluster
        history = environment.history
        runtime = environment.runtime
        self.seconds: dict[str, float | None] = {"work": None, "recovery": None}
        """The durations of the working and recovery phases in seconds. A value is None if that phase has not completed."""
        self.stalled_since: int | None = None
        """The time of the last successful operation, if a real cluster did not recover in time after healing. Otherwise
        None.
        """
        self._spec = spec
        self._workload = workload
        self._history = history
        self._runtime = runtime
        self._monitoring = environment.monitoring
        self._monitoring_tasks = runtime.tasks()
        self._progress = progress
        self._controls = controls
        self._order = controls.order
        self._recovery_seconds = spec.recovery_seconds
        self._leaders = environment.leaders
        self._is_traced = environment.is_traced
        self._have_all_exited = environment.have_all_exited
        self._healing_seconds = HEALING_SECONDS + _POWER_SECONDS if environment.is_traced else HEALING_SECONDS
        self._healing_seconds += environment.restart_seconds
        self._cluster = cluster
        self.serving_replicas: Sequence[str] = getattr(cluster, "serving_replicas", cluster.replicas)
        self._operations_check_seconds = _OPERATIONS_CHECK_SECONDS
        if spec.clients.after_first_fault:  # the cluster has to form again
            self._operations_check_seconds += environment.restart_seconds
        self._operations_check_at = math.inf
        """When to look for an operation that never succeeds, on the runtime's clock."""
        self._unusable: UnusableOperation | None = None
        """That operation. It ends the run, unless its error may be temporary."""
        self._unhealed: list[str] = []
        """An error message for each fault that could not be healed."""
        self._stall: tuple[int, LinkPings] | None = None
        """The time of the healing and the pings sent since then, if a real cluster did not recover in time. Otherwise
        None.
        """
        if promotions := getattr(cluster, "promotions", None):
            promotions.reader_of_recent_keys = partial(RecentWrites, cast(DirectCluster, cluster), workload, history)
        system = system_of(spec)
        self.clients = self.clients_class(
            workload,
            spec.clients,
            self.serving_replicas,
            spec.seed,
            recorder_of_clients(spec, history.append),
            runtime,
            spec.scenario,
            controls.order,
            cluster.recognizes_repetitions,
            environment.leaders,
            self._serving_members if cluster.changes_members or promotions else None,
            has_standbys=cluster.leader_role is not None and not getattr(cluster, "routers", ()),
            delays_retries=not spec.require,
            functions_without_request_id=cluster.functions_without_request_id if spec.clients.resend else (),
            recognizes_refusals=spec.requests_may_be_wrong,
            redirects_to_leader=system.traits.redirects_to_leader,
            is_cluster_gone=self._have_exited_after_recovery,
            has_ballast=spec.ballast_mib > 0,
            doubts_empty_deletes=system.client_interface is not None and system.consistency in WEAK_MODELS,
        )
        context = RunContext(
            spec.cluster,
            cluster.replicas,
            spec.system.name,
            cluster.leader_role,
            parts=spec.part_by_replica if spec.parts else {},
            changes_members=cluster.changes_members,
            roles=cluster.roles,
            capabilities=spec.cluster_kind,
            has_lock_holders=self.clients.lock_holders is not None,
            services=services_of(cluster),
            may_observe_roles=hasattr(cluster, "observed_statuses"),
            has_promote_command=promotions is not None,
        )
        self.nemesis = Nemesis(
            spec.nemesis,
            self._adapt_fault_context(context),
            cluster,
            history,
            planned_injections(spec),
            runtime.tasks(),
            controls.order,
            self.clients.lock_holders,
            # In a search, a replica that restarts into a partition, or with a skewed clock, is worth exploring.
            avoids_stopped_replicas=not spec.is_randomized,
            follows_data=system.traits.sends_data_in_responses,
        )
        if problems := self.nemesis.check():
            raise BadInput("; ".join(problems))
        self.clients.watch_faults(self.nemesis.is_fault_near)
        if aims_reads(spec):
            only_role = cluster.leader_role if spec.clients.mode == "leader" else None
            self.clients.aim_reads(CutOffReads(self.nemesis.in_effect, self.clients.activity, only_role).next_read)
        self._recovery_reads: RecoveryReads | None = None
        if checks_each_recovery(spec):
            recovery = RecoveryReads(spec, self.nemesis, self.clients.activity, history, environment.leaders)
            self._recovery_reads = recovery
            self.clients.aim_reads(recovery.next_read)
            if has_default_schedule(spec):
                self.nemesis.postpones = recovery.postpones
        self._scripts = ScriptSteps(cluster, self.nemesis, history, runtime)
        self._maintenance = Maintenance(spec, environment) if spec.maintenance else nullcontext()
        self._opening = Opening(spec, environment, controls, self.clients, self.nemesis, self._tick, self._must_end)

    def _serving_members(self) -> list[str]:
        return [replica for replica in self._cluster.known_members if replica in self.serving_replicas]

    def _adapt_fault_context(self, context: RunContext) -> RunContext:
        return context

    def run(self, triggered: Sequence[WatchTrigger] = ()) -> None:
        """Run all phases. `triggered` is passed to `Nemesis.start`. Raises `RunFailed` if the history could not be
        written.
        """
        self._monitoring_tasks.start("statuses", self._monitoring)
        if self._spec.require and not self._spec.cluster_kind.has_virtual_time:
            self._monitoring_tasks.start("machine watch", watch_machine(self._history))
        if self._spec.ballast_mib:
            show_phase(self._progress, "writing filler data")
        self.seconds |= self._opening.start(triggered)
        if self._spec.requests_may_be_wrong and not self._spec.interactive:
            self._operations_check_at = self._runtime.now() + self._operations_check_seconds
        self._scripts.start()
        with self._maintenance:
            self._opening.await_ballast()
            self._work()
            self._heal()
        recovered = self._recover()
        for name in self.clients.stop():
            self._history.note(f"the thread {name} did not end in time")
        self._history.note(WORK_OVER)
        if self._operations_check_at < math.inf:  # the run is short, and the probe could take long
            self._unusable = find_unusable_operation(self._history.recorded())
        if self._stall is not None:
            recovered = self._settle_stall(*self._stall)
        recovered = recovered and not self._must_end() and self._scripts.wait_until_ready(self._tick)
        required = RequiredOperations(self._spec, self._workload, self.clients, self._history)
        if not self._must_end():
            required.retry(has_final_reads=recovered)
        if self._spec.verifies_recovery and not self._must_end():
            if recovered:
                self._probe()
            else:
                self._record_no_recovery()
        if recovered and not self._must_end():
            self._stay_quiet()
        if recovered and not self._must_end():
            self._run_final_reads()
        required.record()
        if self._spec.checks.assertions and (recovered or self._spec.scenario) and not self._must_end():
            show_phase(self._progress, "assertions")
            self._scripts.check_assertions(self._spec, self._unhealed, self._tick)
        self._stop_monitoring()
        if self._history.error:
            raise RunFailed(self._history.error)
        if self._runtime.error:
            raise RuntimeError("a thread of the run crashed") from self._runtime.error

    def clean_up(self) -> None:
        """Heal all faults and stop all tasks, even if `run` raised an exception. After a complete run, this has no effect."""
        with ExitStack() as steps:  # callbacks run in reverse order, and a failure does not skip the others
            steps.callback(self._stop_monitoring)
            steps.callback(self._scripts.stop)
            steps.callback(self.clients.stop)
            steps.callback(self.nemesis.stop_and_heal, HEALING_SECONDS)

    def wait_for_recovery(self, since: int, seconds: float) -> int | None:
        """Wait up to `seconds` for the success of an operation that was sent after `since`. Returns the time of that
        success, or None.
        """
        outcomes = self.clients.outcomes
        outcomes.watch_for_recovery(since)
        self._runtime.wait(seconds, lambda: outcomes.recovered_at is not None, self._tick_until_all_exit)
        return outcomes.recovered_at

    def _work(self) -> None:
        show_phase(self._progress, "working")
        head_start_seconds = self._opening.head_start_seconds
        began = self._runtime.now() - head_start_seconds
        until = self._controls.is_work_done if self._order is None else self._order.is_complete
        self._runtime.wait(self._spec.duration_seconds - head_start_seconds, until, self._tick)
        self.seconds["work"] = round(self._runtime.now() - began, 3)

    def _heal(self) -> None:
        if self._must_end():
            self.clients.request_stop()
        show_phase(self._progress, "healing")
        problems = self.nemesis.stop(self._healing_seconds)
        self._controls.after_healing()
        # This also clears the faults that did not heal in time, so they cannot excuse a running replica that does not
        # respond.
        self._unhealed = self.nemesis.clear()
        for problem in [*problems, *self._unhealed]:
            self._history.note(f"not healed: {problem}")
        self.clients.activity.healed(self._history.now())

    def _recover(self) -> bool:
        """Let the system recover after healing, and return whether the run continues to the final reads."""
        if not self._scripts.recover(self._tick_until_all_exit):
            return False
        if self._spec.clients.idle:
            return True  # no operation can show a recovery
        scenario = self._spec.scenario
        if scenario is None:
            recovered = not self._must_end() and self._await_recovery()
            if recovered and self._spec.require.longest_wait_seconds:
                self._await_last_failover()
            return recovered
        if scenario.workload_resumes_at is not None:
            self.clients.resume_workload(scenario, scenario.workload_resumes_at)
            if self._must_end() or not self._await_recovery():
                return False
        return self._spec.patient_final_reads

    def _await_recovery(self) -> bool:
        show_phase(self._progress, "recovering")
        healed_at = self._history.now()
        if (
            self._controls.known_damage is not None
            and self._unhealed
            and 2 * len(self._not_running()) > self._spec.replicas
        ):
            self._recovery_seconds = min(self._recovery_seconds, _RECOVERY_WITHOUT_MAJORITY_SECONDS)
        limit_seconds = self._recovery_seconds
        # The simulator checks liveness itself, in `after_healing`.
        liveness_checked = self._spec.cluster_kind.simulates_protocol
        client_timeout_seconds = self._spec.clients.timeout_seconds
        pings = LinkPings(self._cluster, self._runtime.now, client_timeout_seconds)
        tasks = self._runtime.tasks()
        if not liveness_checked:
            tasks.start("pings", pings.run())
        try:
            recovered_at = self.wait_for_recovery(healed_at, limit_seconds)
            if recovered_at is None and self._is_traced and not self._must_end() and not self._not_running():
                seconds = min(_TRACED_GRACE_FACTOR * limit_seconds, _MAX_TRACED_GRACE_SECONDS)
                self._runtime.wait(seconds, lambda: self.clients.outcomes.recovered_at is not None, self._tick)
        finally:
            tasks.stop()
            tasks.join(client_timeout_seconds + 10.0)
        if recovered_at is not None:
            self.seconds["recovery"] = seconds = round((recovered_at - healed_at) / 1e9, 3)
            if not liveness_checked:
                text = f"an operation succeeded {seconds:.3f} s after everything was healed"
                self._history.append(observation(PROGRESS, text, self._cluster.replicas))
        elif self._must_end():
            pass  # the run ended early, so it is unknown whether the cluster would have recovered
        elif liveness_checked:
            self._history.note(f"no recovery: {self._stall_sentence}")
        else:
            self._stall = healed_at, pings
            self.stalled_since = self.clients.outcomes.last_ok_at
        return recovered_at is not None

    def _await_last_failover(self) -> None:
        """Keep the clients working until the last fault has had all the time that the limits allow for a failover."""
        if self.nemesis.plan:
            last_seconds = max(planned.at_seconds for planned in self.nemesis.plan)
            until_seconds = last_seconds + self._spec.require.longest_wait_seconds + _FAILOVER_MARGIN_SECONDS
            seconds = min(until_seconds - self._history.now() / 1e9, self._spec.recovery_seconds)
            if seconds > 0:
                self._runtime.wait(seconds, None, self._tick)

    def _settle_stall(self, healed_at: int, pings: LinkPings) -> bool:
        """Return True if a full queue explains the stall, and otherwise record the stall."""
        # The drain of a queue must not count as a late recovery.
        doubt = self._doubt_about_stall(healed_at + round(self._spec.recovery_seconds * 1e9 / 2), pings)
        if self._was_queue_full():
            self.stalled_since = None
            return True
        self._record_stall(doubt, pings)
        return False

    def _was_queue_full(self) -> bool:
        """Drain a queue that refuses elements, and return whether it then takes them again."""
        if not self._workload.keeps_backlog or self._must_end():
            return False
        began = self._history.now()
        self.clients.send_final_reads_once(self._spec.clients.timeout_seconds)
        drain = (event for event in self._history.recorded() if event["time"] >= began and event.get("f") == DEQUEUE)
        if all(event.get("result") is None for event in drain):
            return False
        if self.clients.probe(self._spec.recovery_seconds, [OperationKind(ENQUEUE, False)]):
            return False
        self._history.note("the queue was full: it took elements again after it had been drained")
        return True

    def _record_stall(self, doubt: str | None, pings: LinkPings) -> None:
        """Record in the history that no operation succeeded in time after healing. Call this after the clients have
        stopped.
        """
        parts = [self._stall_sentence, self.clients.outcomes.most_common_error()]
        if doubt is None:
            parts.append(f"the harness's own pings took {pings.slowest_seconds * 1000:.0f} ms at most")
            parts.append(self._try_final_reads())
            parts.append(getattr(self._cluster, "hint_for_stall", str)())
        self._history.append(observation(STALLED, "; ".join(filter(None, parts)), self._cluster.replicas, doubt))

    def _try_final_reads(self) -> str | None:
        """Try the final reads on a stalled cluster, and return a summary of the result, or None if no read was tried.

        The reads are recorded in the history, so the checkers verify their results too.
        """
        if self._must_end():
            return None
        show_phase(self._progress, "final reads")
        self._history.note(FINAL_READS)
        before = self.clients.outcomes.counts()
        self.clients.send_final_reads_once(self._spec.clients.timeout_seconds)
        after = self.clients.outcomes.counts()
        succeeded, tried = after["ok"] - before["ok"], sum(after.values()) - sum(before.values())
        if succeeded:
            return f"new clients can still read: {succeeded} of {tried} final reads succeeded"
        return f"the acknowledged data cannot be read: 0 of {tried} final reads succeeded" if tried else None

    @property
    def _stall_sentence(self) -> str:
        if self._have_all_exited():
            return "no operation succeeded after everything was healed, because all replicas had exited"
        return f"no operation succeeded within {self._recovery_seconds:g} s after everything was healed"

    def _not_running(self) -> list[str]:
        supervisor = getattr(self._cluster, "supervisor", None)
        replicas = supervisor.unfinished if supervisor else self._cluster.replicas
        return [replica for replica in replicas if self._cluster.state(replica) != "up"]

    def _doubt_about_stall(self, half_time: int, pings: LinkPings) -> str | None:
        """Return a reason why a stall may not be the fault of the system under test, or None if there is no such reason."""
        if self._unhealed:
            return f"not everything was healed: {self._unhealed[0]}"
        if down := self._not_running():
            return f"{', '.join(down)} {'was' if len(down) == 1 else 'were'} not running"
        replica_count = len(self.serving_replicas)
        return pings.doubt() or doubt_about_clients(self._spec, self.clients, self._leaders, replica_count, half_time)

    def _probe(self) -> None:
        if self._spec.scenario is not None or not self._spec.minimum_operations:
            return
        seconds = self._spec.recovery_seconds
        problem = None
        errors = self.clients.probe(seconds)
        if any(kind.f == ENQUEUE for kind in errors) and self._was_queue_full():
            errors = self.clients.probe(seconds)
        if errors:
            kind, error = min(errors.items(), key=lambda item: (len(item[0].f), item))
            excuse = "after a disk error: restart the replicas after such a fault, or raise `recovery_seconds`"
            if self._spec.ballast_mib:
                excuse += ". If the store is full, lower `ballast_mib`, or `explore.ballast_mib` in a search"
            problem = (
                f"no {kind.f} succeeded again within {seconds:g} s after everything was healed ({error}), which can be "
                f"correct {excuse}"
            )
        if not self._must_end():
            self._history.append(condition_event(WORKS_AGAIN, problem))

    def _record_no_recovery(self) -> None:
        problem = self._stall_sentence
        if not self._have_all_exited() and self._recovery_seconds == self._spec.recovery_seconds:
            problem += ": raise `recovery_seconds` if the system needs more time"
        has_final_reads = bool(self._workload.final_operations(self.clients.used_keys(), self.clients.present_replicas))
        self._history.append(condition_event(WORKS_AGAIN, problem))
        for condition in (DATA_SEEN_AGAIN, CAUGHT_UP):
            self._history.append(condition_event(condition, problem if has_final_reads else None))

    def _stay_quiet(self) -> None:
        # No entry of `accept` covers a last read, so the accepted lag must be over by then.
        lag_seconds = max((entry.stale_seconds or 0 for entry in self._spec.accept), default=0)
        if seconds := max(self._workload.quiet_seconds, min(lag_seconds, self._spec.recovery_seconds)):
            show_phase(self._progress, "quiet period")
            self._runtime.wait(seconds, None, self._tick)

    def _run_final_reads(self) -> None:
        show_phase(self._progress, "final reads")
        self._history.note(FINAL_READS)
        if self._spec.require.all_replicas_recover:
            uses_only_leader = self._leaders is not None
            recovery = ReplicaRecovery(self._spec, self._workload, self._cluster, self.clients, uses_only_leader)
            recovery.run(self._history, self._tick)
        if self._spec.patient_final_reads:
            show = partial(show_phase, self._progress)
            reads = (
                partial(
                    VerifiedFinalReads,
                    unhealed=self._unhealed,
                    known=self._controls.known_damage,
                    revise=self._controls.revise,
                )
                if self._spec.verifies_recovery
                else PatientFinalReads
            )
            failed = reads(
                self._spec, self._workload, self._cluster, self._history, self.clients, self._tick, show
            ).run()
            self._record_silent_replicas()
        else:
            failed = self.clients.send_final_reads_once(self._spec.recovery_seconds)
        if failed:
            self._history.note(f"{failed} of the final operations did not succeed")

    def _record_silent_replicas(self) -> None:
        silent = [replica for replica in self.clients.present_replicas if self._is_silent(replica)]
        if silent and not self._must_end():
            self._history.append(observation(SILENT, f"{', '.join(silent)} served no operation after healing", silent))

    def _is_silent(self, replica: str) -> bool:
        activity = self.clients.activity
        if activity.was_contacted_after_healing(replica):
            return not activity.has_worked_after_healing(replica)
        # Clients that follow the leader send nothing to followers, so only the harness can notice an unresponsive
        # follower.
        return self._leaders is not None and role_of(self._cluster, replica) is None

    def _stop_monitoring(self) -> None:
        self._monitoring_tasks.stop()
        self._monitoring_tasks.join(10.0)

    def _must_end(self) -> bool:
        """Return whether the run has to end early, because it was interrupted, an error occurred, an operation cannot
        succeed, or `is_enough` returned True.
        """
        if self._unusable is not None and not self._unusable.may_be_temporary:
            return True
        if self._opening.has_failed or self._have_exited_after_recovery():
            return True
        return bool(
            self._runtime.interrupted or self._history.error or self._runtime.error or self._controls.is_enough()
        )

    def _have_exited_after_recovery(self) -> bool:
        return self.seconds["recovery"] is not None and self._have_all_exited()

    def _active_faults(self) -> list[str]:
        return self.nemesis.active()

    def _tick_until_all_exit(self, seconds_left: float) -> bool:
        return self._tick(seconds_left) and not self._have_all_exited()

    def _tick(self, seconds_left: float) -> bool:
        if faults := self._active_faults():
            self.clients.activity.faults_began(self._history.now())
        if self._runtime.now() >= self._operations_check_at:
            self._operations_check_at = math.inf
            self._unusable = find_unusable_operation(self._history.recorded())
            if self._unusable is not None and not self._spec.cluster_kind.has_virtual_time:
                NOTICES.warning("%s", self._unusable.symptom)
        if self._progress is not None:
            try:
                self._progress.tick(self.clients.outcomes.counts(), faults, seconds_left)
            except Exception:
                _log.exception("the progress display failed")
        return not self._must_end()


def show_phase(progress: ProgressDisplay | None, phase: str) -> None:
    """Notify `progress` that a phase begins. Its exceptions are only logged, because a closed terminal must not end the
    run.
    """
    if progress is None:
        return
    _log.info("%s", phase)
    try:
        progress.phase(phase)
    except Exception:
        _log.exception("the progress display failed")


def watch_machine(history: History) -> Task[None]:
    """Sleep in short steps until the task is stopped, and record in the history each time that it woke up late."""
    spans: list[Span] = []
    is_stopped = False
    now = history.now()
    while not is_stopped:
        due = now + _STEP_NS
        is_stopped = yield Wait(_STEP_NS / 1e9)
        now = history.now()
        if now - due >= _MIN_DELAY_NS:
            spans.append((due, now))
        if spans and (is_stopped or len(spans) == _SPANS_PER_EVENT):
            history.append(delays_event(spans))
            spans = []


class DirectCluster(Protocol):
    def connect_directly(self, timeout_seconds: float) -> Connections:
        """Return connections that also reach the replicas which get no clients."""


class RecentWrites:
    """Implements `rashomon.harness.clusters.promotions.ReadWrites`."""

    def __init__(self, cluster: DirectCluster, workload: Workload, history: History) -> None:
        self._cluster = cluster
        self._workload = workload
        self._history = history
        acknowledged = (change for change in reversed(self._changes()) if change["type"] == "ok")
        keys = dict.fromkeys(key for change in acknowledged for key in written_keys(operation_of(change)))
        reads = {key: read_of(workload, key) for key in list(keys)[:_KEYS]}
        self._read_by_key = {key: read for key, read in reads.items() if read}

    def __call__(self, replicas: Sequence[str]) -> list[list[int]] | None:
        results: list[dict[str, Any]] = []
        with closing(self._cluster.connect_directly(_TIMEOUT_SECONDS)) as connections:
            for replica in replicas:
                results.append({})
                for number, (key, read) in enumerate(self._read_by_key.items()):
                    outcome = connections.send(replica, read, RequestId("operator", number))
                    if outcome.type != "ok":
                        return None
                    results[-1][key] = outcome.result
        # Concurrent changes take effect in about the order of their acknowledgments, so the last event of each counts.
        changes = self._changes()
        index_by_tracer = {tracer: event["index"] for event in changes for tracer in tracers_in(event["value"])}
        index_by_deleted_key = {event["key"]: event["index"] for event in changes if event["f"] == DELETE}

        def position(key: str, result: Any) -> int:
            if result is None:
                return int(index_by_deleted_key.get(key, 0))
            return max((index_by_tracer.get(tracer, 0) for tracer in tracers_in(result)), default=0)

        positions = [list(starmap(position, result_by_key.items())) for result_by_key in results]
        return positions if index_by_tracer and self._read_by_key else None

    def _changes(self) -> list[Event]:
        """Return the recent invocations and acknowledgments of changes."""
        events = (event for event in self._history.recent() if isinstance(event["process"], int))
        changes = (event for event in events if not self._workload.is_read(operation_of(event)))
        return [event for event in changes if event["type"] in ("invoke", "ok")]
