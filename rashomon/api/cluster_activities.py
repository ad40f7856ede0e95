"""The faults and background workloads of an `InteractiveCluster`. Each lasts until its `with` block ends."""

from __future__ import annotations

import math
import time
from types import TracebackType
from typing import Self

from rashomon.api.session import POLL_SECONDS, ClusterSession, wait_for
from rashomon.common.errors import BadInput, OperationFailed, RashomonError
from rashomon.faults.fault import Evidence
from rashomon.harness.engine.interactive import BackgroundClients, InteractiveClients, InteractivePhases
from rashomon.harness.engine.live_cluster import InjectedFault


def require_number(name: str, value: object) -> None:
    """Raise `BadInput` unless the argument `name` is a finite number that is not negative."""
    if isinstance(value, bool) or not isinstance(value, int | float) or not 0 <= value < math.inf:
        raise BadInput(f"{name}={value!r}: give a number of 0 or more")


class ClusterFault:
    """A fault that `InteractiveCluster.fault` has injected. The end of its `with` block heals it."""

    name: str
    """The name of the fault, such as `partition`."""
    targets: tuple[str, ...]
    """The replicas that the fault affects."""
    description: str
    """The details of the injection, such as `isolate: n1 | n2 n3, drop`."""
    evidence: Evidence
    """The measurement of the fault's effect. `effective` is True, or None if another fault hides the effect."""
    healing: Evidence | None
    """The measurement that shows that the targets work again. None until `heal` or the `with` block heals the fault."""

    def __init__(self, session: ClusterSession, injected: InjectedFault) -> None:
        self.name = injected.name
        self.targets = injected.targets
        self.description = injected.description
        self.evidence = injected.evidence
        self.healing = None
        self._session = session
        self._number = injected.number

    def heal(self) -> None:
        """Heal the fault, unless it has been healed already. Raises `FaultFailed` if its targets do not work again."""
        __tracebackhide__ = True  # for pytest
        if self._session.is_working:  # otherwise the end of the run heals all faults
            self._session.use(lambda phases: wait_for(phases.submit(lambda: self._heal(phases))))

    def _heal(self, phases: InteractivePhases) -> None:
        if self.healing is None:
            self.healing = phases.live.heal(self._number).evidence

    def __enter__(self) -> Self:
        return self

    def __exit__(
        self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None
    ) -> None:
        __tracebackhide__ = True  # for pytest
        try:
            self.heal()
        except RashomonError as failure:
            if error is None:
                raise
            error.add_note(str(failure))

    def __repr__(self) -> str:
        return f"<ClusterFault {self.name} {self.description}>"


class BackgroundWorkload:
    """The clients that `InteractiveCluster.workload` has started. The end of its `with` block stops them."""

    def __init__(self, session: ClusterSession, clients: InteractiveClients, rate_per_second: float) -> None:
        self._session = session
        self._clients = clients
        self._workload: BackgroundClients = clients.start_workload(rate_per_second)

    @property
    def outcomes(self) -> dict[str, int]:
        """The number of completed operations by outcome, such as `{"ok": 120, "fail": 3, "info": 1}`."""
        return self._workload.outcomes.counts()

    def wait(self, operations: int, timeout_seconds: float = 30.0) -> None:
        """Wait until this many more operations have succeeded. Raises `OperationFailed` after the timeout."""
        __tracebackhide__ = True  # for pytest
        require_number("operations", operations)
        require_number("timeout_seconds", timeout_seconds)
        before = self.outcomes["ok"]
        deadline = time.monotonic() + timeout_seconds
        while (succeeded := self.outcomes["ok"] - before) < operations:
            if not self._session.is_working:
                raise self._session.ended_error()
            if not self._workload.tasks.running():
                raise BadInput("the workload has stopped: call `wait` inside its `with` block")
            if time.monotonic() >= deadline:
                raise OperationFailed(
                    f"only {succeeded} of {operations} operations of the workload succeeded within {timeout_seconds:g} s"
                )
            time.sleep(POLL_SECONDS)

    def stop(self) -> None:
        """Stop the clients, and wait for their pending operations."""
        self._clients.stop_workload(self._workload)

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *exception: object) -> None:
        self.stop()

    def __repr__(self) -> str:
        return f"<BackgroundWorkload {self.outcomes}>"
