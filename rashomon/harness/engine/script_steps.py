"""Runs a system's scripts at their points in a run. A failure of `recover` or `ready` does not count against the system.

working       `recover`, whenever the last active fault has been healed
recovering    begins when `recover` has succeeded after the last fault
final reads   `ready`, before the first read
assertions    after the final reads (`assertions.py`)
"""

from __future__ import annotations

from collections.abc import Generator, Iterator
from contextlib import closing, contextmanager

from rashomon.checking.checkers.run.liveness import SCRIPT_FAILED, UNREAD, observation
from rashomon.checking.history.faults import find_injections
from rashomon.common.errors import RunFailed
from rashomon.faults.scripts import scripts_of
from rashomon.faults.services import services_of
from rashomon.harness.engine.assertions import check_assertions, fails_now
from rashomon.harness.engine.run_part import ActiveRun, RunPart
from rashomon.harness.engine.runtime import Tasks, Tick
from rashomon.harness.systems.assertion import Assertion, place_of
from rashomon.harness.systems.system import System
from rashomon.harness.workloads.client_process import Task, Wait

_POLL_SECONDS = 0.1


class ScriptSteps(RunPart):
    """Runs `recover` and `ready`. It does nothing if the system and the faults have no scripts."""

    @contextmanager
    def during_work(self, run: ActiveRun) -> Iterator[None]:
        self._run = run
        self._scripts = scripts_of(run.cluster)
        self._tasks = run.background_tasks()
        self._is_healed = False
        self._problem = ""
        if self._scripts and self._scripts.has("recover"):
            self._tasks.start("recover", self._recover_after_faults())
        yield
        self._await_recover(run.tick_until_all_exit)

    def after_recovery(self, run: ActiveRun) -> None:
        if run.is_usable and not run.must_end():
            if self._scripts and self._scripts.has("ready"):
                self._tasks.start("ready", self._follow(self._scripts.repeat("ready")))
            self._finish("the final reads were skipped", run.tick)

    def _await_recover(self, tick: Tick) -> None:
        """Wait for `recover` after all faults are healed.

        Raises `RunFailed` if the script of a fault has failed, because such a script could cause any finding.
        """
        if self._scripts and self._scripts.failures:
            number, problem = min(self._scripts.failures.items())
            raise RunFailed(
                f"script #{number} left the cluster in an unknown state: {problem}; fix the fault's scripts"
            )
        self._is_healed = True
        if (promotions := self._run.cluster.promotions) and promotions.has_failed:
            _wait(self._tasks, tick)
            details = (
                fault.detail for fault in find_injections(self._run.history.recorded()) if fault.acted_as != fault.fault
            )
            self._problem = ["the promotion has failed", *filter(None, details)][-1]
        self._finish("the recovery was not tested", tick)

    def _finish(self, consequence: str, tick: Tick) -> None:
        """Wait for the running script. If it has failed, the run goes no further."""
        _wait(self._tasks, tick)
        if self._problem:
            self._run.is_usable = False
            if not self._run.runtime.interrupted:
                self._run.history.append(observation(UNREAD, f"{consequence}, because {self._problem}"))

    def _recover_after_faults(self) -> Task[None]:
        assert self._scripts is not None
        handled = 0
        while not (yield Wait(_POLL_SECONDS)):
            is_last = self._is_healed
            healed = self._run.nemesis.finished_injections()
            if healed is not None and healed > handled:
                handled = healed
                yield from self._follow(self._scripts.repeat("recover"))
            if is_last:
                if healed is None:
                    self._problem = "`recover` could not run while a fault was still being healed"
                return

    def _follow(self, steps: Generator[float, None, str]) -> Task[None]:
        """Run a script until it ends or the task is stopped, and store its error message."""
        with closing(steps):
            try:
                while not (yield Wait(next(steps))):
                    pass
            except StopIteration as end:
                self._problem = end.value
                if self._problem:
                    self._run.history.append(observation(SCRIPT_FAILED, self._problem))


class AssertionCheck(RunPart):
    def after_final_reads(self, run: ActiveRun) -> None:
        if not (run.is_usable or self.spec.scenario) or run.must_end():
            return
        run.show_phase("assertions")
        scripts = scripts_of(run.cluster)
        if scripts is None or not (assertions := _assertions(run)):
            return
        down = [f"{name} was not running" for name in run.cluster.replicas if run.cluster.state(name) != "up"]
        doubt = f"not everything was healed: {run.unhealed[0]}" if run.unhealed else "".join(down[:1])
        tasks = run.background_tasks()
        tasks.start("assertions", check_assertions(assertions, scripts, run.history, self.spec.recovery_seconds, doubt))
        _wait(tasks, run.tick)


def failing_assertions(run: ActiveRun) -> list[str]:
    """Run each assertion once, and return the names of those that do not hold. The history is not affected."""
    scripts = scripts_of(run.cluster)
    return [name for name, assertion in _assertions(run).items() if scripts and fails_now(name, assertion, scripts)]


def _assertions(run: ActiveRun) -> dict[str, Assertion]:
    system: System | None = getattr(run.cluster, "system", None)
    names = run.spec.checks.assertions or ()
    replicas = run.cluster.replicas
    services = services_of(run.cluster)
    return {
        name: assertion.model_copy(update={"service": place})
        for name, assertion in (system.assertions.items() if system else ())
        if name in names and (place := place_of(assertion, replicas, services))
    }


def _wait(tasks: Tasks, tick: Tick) -> None:
    while tasks.running() and tick(0.0):
        tasks.join(_POLL_SECONDS)
