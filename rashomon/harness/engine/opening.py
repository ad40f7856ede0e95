"""Starts the clients and the faults of a run. The first fault can meet an empty store, or one that is full of ballast."""

from __future__ import annotations

from collections.abc import Callable, Sequence

from rashomon.harness.engine.ballast import Ballast
from rashomon.harness.engine.clients import Clients
from rashomon.harness.engine.nemesis import Nemesis
from rashomon.harness.engine.phase_inputs import PhaseControls, PhaseEnvironment
from rashomon.harness.engine.runtime import Tick
from rashomon.harness.spec.run import RunSpec
from rashomon.harness.workloads.client_process import Task

_MAX_HEALING_SECONDS = 60.0


class Opening:
    def __init__(
        self,
        spec: RunSpec,
        environment: PhaseEnvironment,
        controls: PhaseControls,
        clients: Clients,
        nemesis: Nemesis,
        tick: Tick,
        must_end: Callable[[], bool],
    ) -> None:
        self.has_failed = False
        """Whether the store did not keep its ballast, so that the run has to end."""
        self._spec = spec
        self._clients = clients
        self._nemesis = nemesis
        self._must_end = must_end
        self._ballast = None
        if spec.ballast_mib:
            is_work_done = controls.is_work_done or (lambda: False)
            free_bytes = environment.free_bytes()
            self._ballast = Ballast(
                spec, clients, environment.history, free_bytes, lambda left: tick(left) and not is_work_done()
            )

    def start(self, triggered: Sequence[Callable[[Nemesis], Task[None]]]) -> None:
        if self._ballast and not self._spec.nemesis.point_streams:
            self.has_failed = not self._ballast.write_before_faults()
        if self.has_failed:
            return
        if self._spec.clients.after_first_fault and self._nemesis.plan:
            self._pass_first_fault(triggered)
            self._clients.start()
        else:
            self._clients.start()
            self._nemesis.start(triggered)

    def _pass_first_fault(self, triggered: Sequence[Callable[[Nemesis], Task[None]]]) -> None:
        nemesis = self._nemesis
        first = nemesis.plan[0]
        nemesis.start(triggered)
        if nemesis.may_skip:
            nemesis.hold_at(first.until_seconds)
        # The run's tick would report the fault to the clients, which have yet to learn how healthy standbys refuse them.
        self._clients.runtime.wait(
            first.until_seconds + _MAX_HEALING_SECONDS,
            lambda: nemesis.has_reached([first], first.until_seconds),
            lambda _: not self._must_end(),
        )

    def await_ballast(self) -> None:
        if self._ballast and self._spec.nemesis.point_streams:
            self._ballast.await_writes()
