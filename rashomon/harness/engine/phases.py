"""The phases of a run, on real and on simulated replicas:

    working        clients send operations, the nemesis injects and heals faults
    healing        every fault is healed; the clients go on
    recovering     until an operation succeeds that was sent after the healing
    final reads    the clients have stopped, and new ones read what the cluster has kept (`final_reads`)

After a standstill the final reads are only tried briefly. A run that is interrupted, or has seen enough, ends after the
healing. So does the run of a scenario, which names all of its reads itself, unless it was shrunk from a run that lost a write.
"""

from __future__ import annotations

import logging
from collections.abc import Callable, Mapping, Sequence
from contextlib import ExitStack
from functools import partial
from typing import Protocol

from rashomon.faults.fault import RunContext
from rashomon.harness.checkers.liveness import PROGRESS, SILENT, STALLED, observation
from rashomon.harness.engine.clients import Clients
from rashomon.harness.engine.final_reads import PatientFinalReads
from rashomon.harness.engine.monitor import Leaders, LinkPings, RunCluster, role_of
from rashomon.harness.engine.nemesis import Nemesis
from rashomon.harness.engine.ordering import StepOrder
from rashomon.harness.engine.runtime import History, TaskRuntime
from rashomon.harness.engine.scenario import planned_injections
from rashomon.harness.errors import BadInput, RunFailed
from rashomon.harness.history.events import FINAL_READS, WORK_OVER
from rashomon.harness.history.operation_errors import ENDED, OperationError
from rashomon.harness.spec import RunSpec
from rashomon.harness.workloads.client_process import (
    Task,
)
from rashomon.harness.workloads.workload import Workload

_log = logging.getLogger(__name__)

HEALING_SECONDS = 30.0
_POWER_SECONDS = 90.0
"""In addition, for a described system that loses power: all that its replicas have written is read first."""


class ProgressDisplay(Protocol):
    """Shows how a run is getting on. Called from the run's own thread; its exceptions are logged and ignored."""

    def phase(self, name: str) -> None:
        """A phase begins: `setting up`, `working`, `healing`, `recovering`, `final reads`, `repeating final reads`,
        `stopping`, `checking` or `reporting`."""

    def tick(self, outcomes: Mapping[str, int], faults: Sequence[str], seconds_left: float) -> None:
        """Called several times a second while clients work: operations by outcome, active faults, time left."""


class Phases:
    """Runs the phases of one run, on a cluster that is up: its clients, its nemesis, and the monitoring of its replicas."""

    def __init__(
        self,
        spec: RunSpec,
        workload: Workload,
        cluster: RunCluster,
        history: History,
        runtime: TaskRuntime,
        monitoring: Task[None],
        progress: ProgressDisplay | None = None,
        order: StepOrder | None = None,
        after_healing: Callable[[], None] = lambda: None,
        is_enough: Callable[[], bool] = lambda: False,
        leaders: Leaders | None = None,
        is_traced: bool = False,
    ) -> None:
        """Starts nothing. `after_healing` is called while the clients still work. The run ends early when `is_enough`.
        `leaders` are for clients that must follow them, and are kept up to date by `monitoring`. `is_traced` allows more time
        for healing, because a power loss replays the replicas' system calls.

        Raises `BadInput` for impossible faults.
        """
        self.seconds: dict[str, float | None] = {"work": None, "recovery": None}
        """How long these phases took."""
        self.stalled_since: int | None = None
        """When the last operation succeeded, if none did in time after the healing."""
        self._spec = spec
        self._workload = workload
        self._history = history
        self._runtime = runtime
        self._monitoring = monitoring
        self._monitoring_tasks = runtime.tasks()
        self._progress = progress
        self._order = order
        self._after_healing = after_healing
        self._is_enough = is_enough
        self._leaders = leaders
        self._healing_seconds = HEALING_SECONDS + _POWER_SECONDS * is_traced
        self._cluster = cluster
        self._unhealed: list[str] = []
        """What could not be healed, as sentences."""
        self._stall: tuple[int, LinkPings] | None = None
        """When everything was healed, and the pings since then, if no operation succeeded in time after that."""
        self.clients = Clients(
            workload,
            spec.clients,
            cluster.replicas,
            spec.seed,
            history.append,
            runtime,
            spec.scenario,
            order,
            cluster.recognizes_repetitions,
            leaders,
            (lambda: cluster.known_members) if cluster.changes_members else None,
            has_standbys=cluster.leader_role is not None,
        )
        context = RunContext(
            spec.cluster,
            cluster.replicas,
            spec.system.name,
            cluster.leader_role,
            parts=spec.part_of if spec.parts else {},
            changes_members=cluster.changes_members,
            roles=cluster.roles,
        )
        self.nemesis = Nemesis(
            spec.nemesis, context, cluster, history, planned_injections(spec), runtime.tasks(), order
        )
        if problems := self.nemesis.check():
            raise BadInput("; ".join(problems))

    def run(self, triggered: Sequence[Callable[[Nemesis], Task[None]]] = ()) -> None:
        """Run all phases. Raises `RunFailed` if the history could not be written. For `triggered` see `Nemesis.start`."""
        self._monitoring_tasks.start("statuses", self._monitoring)
        self.clients.start()
        self.nemesis.start(triggered)
        self._work()
        self._heal()
        if self._spec.scenario is None:
            recovered = not self._must_end() and self._await_recovery()
        else:
            recovered = self._spec.patient_final_reads
        for name in self.clients.stop():
            self._history.note(f"the thread {name} did not end in time")
        self._history.note(WORK_OVER)
        if self._stall is not None:
            self._record_stall(*self._stall)
        if recovered and not self._must_end():
            self._read_finally()
        self._stop_monitoring()
        if self._history.error:
            raise RunFailed(self._history.error)
        if self._runtime.error:
            raise RuntimeError("a thread of the run crashed") from self._runtime.error

    def clean_up(self) -> None:
        """Heal everything and end all tasks, also if `run` raised an exception. Does nothing after a complete run."""
        with ExitStack() as steps:  # called from the last to the first, each even if another fails
            steps.callback(self._stop_monitoring)
            steps.callback(self.clients.stop)
            steps.callback(self.nemesis.stop_and_heal, HEALING_SECONDS)

    def wait_for_recovery(self, since: int, seconds: float) -> int | None:
        """Wait until an operation succeeds that was sent after `since`; returns when it did, or None if none did in time."""
        outcomes = self.clients.outcomes
        outcomes.watch_for_recovery(since)
        self._runtime.wait(seconds, lambda: outcomes.recovered_at is not None, self._tick)
        return outcomes.recovered_at

    def _work(self) -> None:
        show_phase(self._progress, "working")
        began = self._runtime.now()
        until = None if self._order is None else self._order.is_complete
        self._runtime.wait(self._spec.duration_seconds, until, self._tick)
        self.seconds["work"] = round(self._runtime.now() - began, 3)

    def _heal(self) -> None:
        if self._must_end():
            self.clients.end_soon()
        show_phase(self._progress, "healing")
        problems = self.nemesis.stop(self._healing_seconds)
        self._after_healing()
        # What was late is healed by this, too: a replica that runs and answers nobody has no excuse.
        self._unhealed = self.nemesis.clear()
        for problem in [*problems, *self._unhealed]:
            self._history.note(f"not healed: {problem}")
        self.clients.activity.healed(self._history.now())

    def _await_recovery(self) -> bool:
        show_phase(self._progress, "recovering")
        healed_at, limit_seconds = self._history.now(), self._spec.recovery_seconds
        judged_already = self._spec.cluster_kind.has_virtual_time  # by a test of its own, `after_healing`
        patience_seconds = self._spec.clients.timeout_seconds
        pings, tasks = LinkPings(self._cluster, self._runtime.now, patience_seconds), self._runtime.tasks()
        if not judged_already:
            tasks.start("pings", pings.run())
        try:
            recovered_at = self.wait_for_recovery(healed_at, limit_seconds)
        finally:
            tasks.stop()
            tasks.join(patience_seconds + 10.0)
        if recovered_at is not None:
            self.seconds["recovery"] = seconds = round((recovered_at - healed_at) / 1e9, 3)
            if not judged_already:
                text = f"an operation succeeded {seconds:.3f} s after everything was healed"
                self._history.append(observation(PROGRESS, text, self._cluster.replicas))
        elif self._must_end():
            pass  # nobody knows whether it would have recovered
        elif judged_already:
            self._history.note(f"no recovery: {self._stall_sentence}")
        else:
            self._stall = healed_at, pings
            self.stalled_since = self.clients.outcomes.last_ok_at
        return recovered_at is not None

    def _record_stall(self, healed_at: int, pings: LinkPings) -> None:
        """Record that no operation succeeded in time after the healing. To be called when the clients have stopped."""
        doubt = self._doubt_about_stall(healed_at + round(self._spec.recovery_seconds * 1e9 / 2), pings)
        parts = [self._stall_sentence, self.clients.outcomes.commonest_error()]
        if doubt is None:
            parts.append(f"the harness's own pings took {pings.slowest_seconds * 1000:.0f} ms at most")
            parts.append(self._try_final_reads())
        self._history.append(observation(STALLED, "; ".join(filter(None, parts)), self._cluster.replicas, doubt))

    def _try_final_reads(self) -> str | None:
        """Say whether new clients can read after a standstill. Checkers judge what they get. None if nothing was tried."""
        if self._must_end():
            return None
        show_phase(self._progress, "final reads")
        self._history.note(FINAL_READS)
        before = self.clients.outcomes.counts()
        self.clients.read_finally(self._spec.clients.timeout_seconds)
        after = self.clients.outcomes.counts()
        succeeded, tried = after["ok"] - before["ok"], sum(after.values()) - sum(before.values())
        if succeeded:
            return f"new clients can still read: {succeeded} of {tried} final reads succeeded"
        return f"what was acknowledged can't be read: 0 of {tried} final reads succeeded" if tried else None

    @property
    def _stall_sentence(self) -> str:
        return f"no operation succeeded within {self._spec.recovery_seconds:g} s after everything was healed"

    def _doubt_about_stall(self, half_time: int, pings: LinkPings) -> str | None:
        """Return why the system may not be to blame for a standstill, or None."""
        clients, replicas = self._spec.clients, self._cluster.replicas
        if self._unhealed:
            return f"not everything was healed: {self._unhealed[0]}"
        if down := [replica for replica in replicas if self._cluster.state(replica) != "up"]:
            return f"{', '.join(down)} did not run"
        if doubt := pings.doubt():
            return doubt
        error = OperationError.parse(self.clients.outcomes.commonest_error() or "")
        if error.process_ended:
            return f"{ENDED}: the client, or its library, has crashed it"
        if error.was_abandoned:
            # Calls that were given up go on in the clients' process, and can keep all others from running.
            return "the clients may be too busy: lower `clients.concurrency`, or let every call of the client obey `timeout`"
        if self.clients.outcomes.recovered_at is not None:
            return "an operation succeeded a little later: raise `recovery_seconds`"
        if self.clients.outcomes.last_failure_at < half_time:
            return "no client asked for anything in the second half of that time: raise `recovery_seconds`"
        if self._leaders is not None and (replica := self._leaders.may_be_missed()):
            return f"clients use only the leader, which may be {replica}, whose role is unknown: try `mode: pinned`"
        if not clients.use_all(len(replicas)):
            remedy = "raise `clients.concurrency`" if clients.replica is None else "choose another `clients.mode`"
            return f"no client asked the other replicas: {remedy}"
        return None

    def _read_finally(self) -> None:
        show_phase(self._progress, "final reads")
        self._history.note(FINAL_READS)
        if self._spec.patient_final_reads:
            show = partial(show_phase, self._progress)
            unanswered = PatientFinalReads(
                self._spec, self._workload, self._cluster, self._history, self.clients, self._tick, show
            ).run()
            self._record_silent_replicas()
        else:
            unanswered = self.clients.read_finally(self._spec.recovery_seconds)
        if unanswered:
            self._history.note(f"{unanswered} of the last operations did not succeed")

    def _record_silent_replicas(self) -> None:
        silent = [replica for replica in self.clients.present_replicas if self._is_silent(replica)]
        if silent and not self._must_end():
            self._history.append(observation(SILENT, f"{', '.join(silent)} served no operation after healing", silent))

    def _is_silent(self, replica: str) -> bool:
        activity = self.clients.activity
        if activity.was_asked_after_healing(replica):
            return not activity.has_worked_after_healing(replica)
        # Clients that follow the leader send nothing to the others, so only the harness notices that one does not respond.
        return self._leaders is not None and role_of(self._cluster, replica) is None

    def _stop_monitoring(self) -> None:
        self._monitoring_tasks.stop()
        self._monitoring_tasks.join(10.0)

    def _must_end(self) -> bool:
        """Return whether the run has to end early: it was interrupted, it can't go on, or enough is known."""
        return bool(self._runtime.interrupted or self._history.error or self._runtime.error or self._is_enough())

    def _tick(self, seconds_left: float) -> bool:
        if faults := self.nemesis.active():
            self.clients.activity.faults_began(self._history.now())
        if self._progress is not None:
            try:
                self._progress.tick(self.clients.outcomes.counts(), faults, seconds_left)
            except Exception:
                _log.exception("progress can't be shown")
        return not self._must_end()


def show_phase(progress: ProgressDisplay | None, phase: str) -> None:
    """Tell `progress` that a phase begins. Its exceptions are logged: a closed terminal must not end the run."""
    if progress is None:
        return
    _log.info("%s", phase)
    try:
        progress.phase(phase)
    except Exception:
        _log.exception("progress can't be shown")
