"""Runs a system's scripts at their points in a run. A failure of `recover` or `ready` does not count against the system.

working       `recover`, whenever the last active fault has been healed
recovering    begins when `recover` has succeeded after the last fault
final reads   `ready`, before the first read
assertions    after the final reads (`assertions.py`)
"""

from __future__ import annotations

from collections.abc import Generator, Sequence
from contextlib import closing

from rashomon.faults.cluster import Cluster
from rashomon.faults.scripts import scripts_of
from rashomon.faults.services import services_of
from rashomon.harness.checkers.run.liveness import SCRIPT_FAILED, UNREAD, observation
from rashomon.harness.engine.assertions import check_assertions, fails_now
from rashomon.harness.engine.nemesis import Nemesis
from rashomon.harness.engine.runtime import History, TaskRuntime, Tick
from rashomon.harness.errors import RunFailed
from rashomon.harness.history.faults import find_injections
from rashomon.harness.spec.run import RunSpec
from rashomon.harness.systems.assertion import Assertion, place_of
from rashomon.harness.systems.system import System
from rashomon.harness.workloads.client_process import Task, Wait

_POLL_SECONDS = 0.1
_STOP_SECONDS = 10.0


class ScriptSteps:
    """The steps of one run that involve scripts. They do nothing if the system and the faults have no scripts."""

    def __init__(self, cluster: Cluster, nemesis: Nemesis, history: History, runtime: TaskRuntime) -> None:
        self._cluster = cluster
        self._scripts = scripts_of(cluster)
        self._nemesis = nemesis
        self._history = history
        self._runtime = runtime
        self._tasks = runtime.tasks()
        self._is_healed = False
        self._problem = ""

    def start(self) -> None:
        if self._scripts and self._scripts.has("recover"):
            self._tasks.start("recover", self._recover_after_faults())

    def stop(self) -> None:
        """Kill a script that is still running."""
        self._tasks.stop()
        self._tasks.join(_STOP_SECONDS)

    def recover(self, tick: Tick) -> bool:
        """Wait for `recover` after all faults are healed. Return whether the run can go on to test the recovery.

        Raises `RunFailed` if the script of a fault has failed, because such a script could cause any finding.
        """
        if self._scripts and self._scripts.failures:
            number, problem = min(self._scripts.failures.items())
            raise RunFailed(
                f"script #{number} left the cluster in an unknown state: {problem}; fix the fault's scripts"
            )
        self._is_healed = True
        if (promotions := getattr(self._cluster, "promotions", None)) and promotions.has_failed:
            self._wait(tick)
            details = (
                fault.detail for fault in find_injections(self._history.recorded()) if fault.acted_as != fault.fault
            )
            self._problem = ["the promotion has failed", *filter(None, details)][-1]
        return self._finish("the recovery was not tested", tick)

    def wait_until_ready(self, tick: Tick) -> bool:
        """Wait for `ready`. Return whether the final reads can begin."""
        if self._scripts and self._scripts.has("ready"):
            self._tasks.start("ready", self._follow(self._scripts.repeat("ready")))
        return self._finish("the final reads were skipped", tick)

    def check_assertions(self, spec: RunSpec, unhealed: Sequence[str], tick: Tick) -> None:
        """Run the assertions that `spec` names. `unhealed` has a message for each fault that could not be healed."""
        if self._scripts is None or not (assertions := self._assertions(spec)):
            return
        down = [f"{name} was not running" for name in self._cluster.replicas if self._cluster.state(name) != "up"]
        doubt = f"not everything was healed: {unhealed[0]}" if unhealed else "".join(down[:1])
        self._tasks.start(
            "assertions", check_assertions(assertions, self._scripts, self._history, spec.recovery_seconds, doubt)
        )
        self._wait(tick)

    def failing_assertions(self, spec: RunSpec) -> list[str]:
        """Run each assertion once, and return the names of those that do not hold. The history is not affected."""
        assertions = self._assertions(spec)
        return [name for name in assertions if self._scripts and fails_now(name, assertions[name], self._scripts)]

    def _assertions(self, spec: RunSpec) -> dict[str, Assertion]:
        system: System | None = getattr(self._cluster, "system", None)
        names = spec.checks.assertions or ()
        replicas = self._cluster.replicas
        services = services_of(self._cluster)
        return {
            name: assertion.model_copy(update={"service": place})
            for name, assertion in (system.assertions.items() if system else ())
            if name in names and (place := place_of(assertion, replicas, services))
        }

    def _wait(self, tick: Tick) -> None:
        while self._tasks.running() and tick(0.0):
            self._tasks.join(_POLL_SECONDS)

    def _finish(self, consequence: str, tick: Tick) -> bool:
        self._wait(tick)
        if self._problem and not self._runtime.interrupted:
            self._history.append(observation(UNREAD, f"{consequence}, because {self._problem}"))
        return not self._problem

    def _recover_after_faults(self) -> Task[None]:
        assert self._scripts is not None
        handled = 0
        while not (yield Wait(_POLL_SECONDS)):
            is_last = self._is_healed
            healed = self._nemesis.finished_injections()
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
                    self._history.append(observation(SCRIPT_FAILED, self._problem))
