"""The phases of a run, which are the same for real and simulated replicas:

    work           clients send operations while the nemesis injects and heals faults; `opening.py` starts both
    heal           all faults are healed while the clients keep working
    recover        the run waits for an operation to succeed that was sent after the healing, and stops the clients
    final reads    new clients read the data that the cluster has kept (`recovery/final_reads.py`); with an eventually
                   consistent workload, the replicas first get time to converge

Whatever only some runs do between these phases is a part (`run_part.py`). A subclass of `Phases` replaces the way in which
the working phase proceeds, and has the same parts.

If the cluster does not recover, the final reads are skipped or tried only briefly. A run that is interrupted or stopped
early ends after the healing phase. A scenario also ends there, because it lists all its reads itself. A shrunk scenario
keeps the later phases that its finding depends on: the recovery, or the quiet period and the final reads.
"""

from __future__ import annotations

import logging
import math
from collections.abc import Mapping, Sequence
from contextlib import ExitStack
from functools import partial
from typing import ClassVar, Protocol

from rashomon.checking.checkers.run.liveness import PROGRESS, observation
from rashomon.checking.checkers.run.unusable_operations import UnusableOperation, find_unusable_operation
from rashomon.checking.history.events import FINAL_READS, WORK_OVER
from rashomon.common.errors import NOTICES, BadInput, RunFailed
from rashomon.faults.fault import RunContext
from rashomon.faults.services import services_of
from rashomon.harness.engine.addressing import recorder_of_clients
from rashomon.harness.engine.clients import Clients
from rashomon.harness.engine.cut_off_reads import CutOffReads, aims_reads
from rashomon.harness.engine.monitor import LinkPings
from rashomon.harness.engine.nemesis import Nemesis, WatchTrigger
from rashomon.harness.engine.opening import Opening, has_default_schedule
from rashomon.harness.engine.phase_inputs import PhaseControls, PhaseEnvironment
from rashomon.harness.engine.recovery.after_healing import RecoveryReads, checks_each_recovery
from rashomon.harness.engine.recovery.evidence import VerifiedFinalReads
from rashomon.harness.engine.recovery.final_reads import PatientFinalReads
from rashomon.harness.engine.recovery.replicas import ReplicaRecovery
from rashomon.harness.engine.recovery.silent_replicas import SilentReplicas
from rashomon.harness.engine.recovery.stall import confirm_stall, describe_stall, stopped_replicas
from rashomon.harness.engine.run_part import ActiveRun, RunPart
from rashomon.harness.engine.scenario import planned_injections
from rashomon.harness.spec.run import RunSpec
from rashomon.harness.systems.by_name import system_of
from rashomon.harness.systems.system import WEAK_MODELS, System
from rashomon.harness.workloads.workload import Workload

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


class ProgressDisplay(Protocol):
    """Displays the progress of a run. Its methods are called from the run's main thread, and their exceptions are
    logged and ignored.
    """

    def phase(self, name: str) -> None:
        """Show that a phase begins.

        `name` is `setting up`, `working`, `healing`, `recovering`, `quiet period`, `final reads`, `repeating final reads`,
        `stopping`, `checking` or `reporting`, or a phase that a part adds, such as `assertions`.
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
        self._progress = progress
        self._controls = controls
        self._healing_seconds = HEALING_SECONDS + _POWER_SECONDS if environment.is_traced else HEALING_SECONDS
        self._healing_seconds += cluster.restart_seconds
        self._cluster = cluster
        self.serving_replicas = cluster.serving_replicas
        self._operations_check_at = math.inf
        """When to look for an operation that never succeeds, on the runtime's clock."""
        self._unusable: UnusableOperation | None = None
        """That operation. It ends the run, unless its error may be temporary."""
        self._stall: tuple[int, LinkPings] | None = None
        """The time of the healing and the pings sent since then, if a real cluster did not recover in time. Otherwise
        None.
        """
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
            self._serving_members if cluster.changes_members or cluster.promotions else None,
            has_standbys=cluster.leader_role is not None and not cluster.routers,
            recognizes_refusals=spec.requests_may_be_wrong,
            redirects_to_leader=system.traits.redirects_to_leader,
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
            may_observe_roles=not spec.cluster_kind.is_simulated,
            has_promote_command=cluster.promotions is not None,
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
        show = partial(show_phase, progress)
        self.active_run = ActiveRun(
            spec,
            workload,
            environment,
            controls,
            self.clients,
            self.nemesis,
            self._tick,
            self._must_end,
            show,
            self.seconds,
        )
        self._opening = Opening(self.active_run)
        self._recovery_reads = RecoveryReads(self.active_run) if checks_each_recovery(spec) else None
        self._configure_clients(system)

    def _configure_clients(self, system: System) -> None:
        spec = self._spec
        context = self.clients.context
        context.delays_retries = not spec.require
        context.is_cluster_gone = self._have_exited_after_recovery
        context.is_fault_near = self.nemesis.is_fault_near
        context.doubts_empty_deletes = system.client_interface is not None and system.consistency in WEAK_MODELS
        if spec.clients.resend:
            context.functions_without_request_id = self._cluster.functions_without_request_id
        if aims_reads(spec):
            only_role = self._cluster.leader_role if spec.clients.mode == "leader" else None
            context.aimed_reads.append(CutOffReads(self.nemesis.in_effect, context.activity, only_role).next_read)
        if reads := self._recovery_reads:
            context.aimed_reads.append(reads.next_read)
            if has_default_schedule(spec):
                self.nemesis.postpones = reads.postpones

    def _serving_members(self) -> list[str]:
        return [replica for replica in self._cluster.known_members if replica in self.serving_replicas]

    def _adapt_fault_context(self, context: RunContext) -> RunContext:
        return context

    def run(self, parts: Sequence[RunPart], triggered: Sequence[WatchTrigger]) -> None:
        """Run all phases. `triggered` is passed to `Nemesis.start`. Raises `RunFailed` if the history could not be
        written.
        """
        run = self.active_run
        run.triggers += triggered
        run.monitors.start("statuses", run.environment.monitoring)
        for part in parts:
            part.before_work(run)
        self._start()
        with ExitStack() as contexts:
            for part in parts:
                contexts.enter_context(part.during_work(run))
            self._timed_work()
            self._heal()
        run.is_usable = run.is_usable and self._recover()
        self._stop_clients()
        for part in parts:
            part.after_recovery(run)
        if run.is_usable and not self._must_end():
            self._stay_quiet()
        if run.is_usable and not self._must_end():
            self._run_final_reads()
        for part in parts:
            part.after_final_reads(run)
        self._finish()

    def clean_up(self) -> None:
        """Heal all faults and stop all tasks, even if `run` raised an exception. After a complete run, this has no effect."""
        with self.active_run.cleanup as steps:  # callbacks run in reverse order, and a failure does not skip the others
            steps.callback(self.clients.stop)
            steps.callback(self.nemesis.stop_and_heal, HEALING_SECONDS)

    def wait_for_recovery(self, since: int, seconds: float) -> int | None:
        """Wait up to `seconds` for the success of an operation that was sent after `since`. Returns the time of that
        success, or None.
        """
        outcomes = self.clients.outcomes
        outcomes.watch_for_recovery(since)
        self._runtime.wait(seconds, lambda: outcomes.recovered_at is not None, self.active_run.tick_until_all_exit)
        return outcomes.recovered_at

    def _start(self) -> None:
        if not self.active_run.is_abandoned:
            self.seconds |= self._opening.start()
        if self._spec.requests_may_be_wrong and not self._spec.interactive:
            self._operations_check_at = self._runtime.now() + _OPERATIONS_CHECK_SECONDS
            if self._spec.clients.after_first_fault:  # the cluster has to form again
                self._operations_check_at += self._cluster.restart_seconds

    def _finish(self) -> None:
        self.active_run.monitors.stop()
        self.active_run.monitors.join(10.0)
        if self._history.error:
            raise RunFailed(self._history.error)
        if self._runtime.error:
            raise RuntimeError("a thread of the run crashed") from self._runtime.error

    def _timed_work(self) -> None:
        show_phase(self._progress, "working")
        began = self._runtime.now() - self._opening.head_start_seconds
        try:
            self._work()
        finally:
            self.seconds["work"] = round(self._runtime.now() - began, 3)

    def _work(self) -> None:
        """Return when the working phase is over."""
        order = self._controls.order
        until = self.active_run.is_work_done if order is None else order.is_complete
        self._runtime.wait(self._spec.duration_seconds - self._opening.head_start_seconds, until, self._tick)

    def _heal(self) -> None:
        if self._must_end():
            self.clients.request_stop()
        show_phase(self._progress, "healing")
        problems = self.nemesis.stop(self._healing_seconds)
        self._controls.after_healing()
        # This also clears the faults that did not heal in time, so they cannot excuse a running replica that does not
        # respond.
        self.active_run.unhealed = self.nemesis.clear()
        for problem in [*problems, *self.active_run.unhealed]:
            self._history.note(f"not healed: {problem}")
        self.clients.activity.healed(self._history.now())

    def _recover(self) -> bool:
        """Let the system recover after healing, and return whether the run continues to the final reads."""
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
        run = self.active_run
        is_search = self._controls.known_damage is not None
        if is_search and run.unhealed and 2 * len(stopped_replicas(run)) > self._spec.replicas:
            run.recovery_seconds = min(run.recovery_seconds, _RECOVERY_WITHOUT_MAJORITY_SECONDS)
        limit_seconds = run.recovery_seconds
        # The simulator checks liveness itself, in `after_healing`.
        liveness_checked = self._spec.cluster_kind.simulates_protocol
        client_timeout_seconds = self._spec.clients.timeout_seconds
        pings = LinkPings(self._cluster, self._runtime.now, client_timeout_seconds)
        tasks = self._runtime.tasks()
        if not liveness_checked:
            tasks.start("pings", pings.run())
        try:
            recovered_at = self.wait_for_recovery(healed_at, limit_seconds)
            if (
                recovered_at is None
                and run.environment.is_traced
                and not self._must_end()
                and not stopped_replicas(run)
            ):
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
            self._history.note(f"no recovery: {describe_stall(run)}")
        else:
            self._stall = healed_at, pings
            self.stalled_since = self.clients.outcomes.last_ok_at
        return recovered_at is not None

    def _stop_clients(self) -> None:
        for name in self.clients.stop():
            self._history.note(f"the thread {name} did not end in time")
        self._history.note(WORK_OVER)
        if self._operations_check_at < math.inf:  # the run is short, and the probe could take long
            self._unusable = find_unusable_operation(self._history.recorded())
        if self._stall is not None and not confirm_stall(self.active_run, *self._stall):
            self.stalled_since = None
            self.active_run.is_usable = True

    def _await_last_failover(self) -> None:
        """Keep the clients working until the last fault has had all the time that the limits allow for a failover."""
        if self.nemesis.plan:
            last_seconds = max(planned.at_seconds for planned in self.nemesis.plan)
            until_seconds = last_seconds + self._spec.require.longest_wait_seconds + _FAILOVER_MARGIN_SECONDS
            seconds = min(until_seconds - self._history.now() / 1e9, self._spec.recovery_seconds)
            if seconds > 0:
                self._runtime.wait(seconds, None, self._tick)

    def _stay_quiet(self) -> None:
        # No entry of `accept` covers a last read, so the accepted lag must be over by then.
        lag_seconds = max((entry.stale_seconds or 0 for entry in self._spec.accept), default=0)
        if seconds := max(self._workload.quiet_seconds, min(lag_seconds, self._spec.recovery_seconds)):
            show_phase(self._progress, "quiet period")
            self._runtime.wait(seconds, None, self._tick)

    def _run_final_reads(self) -> None:
        run = self.active_run
        run.show_phase("final reads")
        self._history.note(FINAL_READS)
        if self._spec.require.all_replicas_recover:
            ReplicaRecovery(run).run(self._history, self._tick)
        if self._spec.patient_final_reads:
            reads = VerifiedFinalReads if self._spec.verifies_recovery else PatientFinalReads
            silent_replicas = SilentReplicas(run)
            failed = reads(run).run()
            silent_replicas.record()
        else:
            failed = self.clients.send_final_reads_once(self._spec.recovery_seconds)
        if failed:
            self._history.note(f"{failed} of the final operations did not succeed")

    def _must_end(self) -> bool:
        """Return whether the run has to end early, because it was interrupted, an error occurred, an operation cannot
        succeed, or one of the `end_conditions` holds.
        """
        if self._unusable is not None and not self._unusable.may_be_temporary:
            return True
        run = self.active_run
        if run.is_abandoned or self._have_exited_after_recovery() or any(holds() for holds in run.end_conditions):
            return True
        return bool(self._runtime.interrupted or self._history.error or self._runtime.error)

    def _have_exited_after_recovery(self) -> bool:
        return self.seconds["recovery"] is not None and self.active_run.environment.have_all_exited()

    def _active_faults(self) -> list[str]:
        return self.nemesis.active()

    def _tick(self, seconds_left: float) -> bool:
        faults = self._active_faults()
        if faults or self.nemesis.last_healed is not None:  # a fault may be shorter than a tick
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
