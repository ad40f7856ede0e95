"""The objects that a real or simulated run passes to its `Phases`."""

from __future__ import annotations

import math
from collections.abc import Callable, Sequence
from typing import NamedTuple

from rashomon.checking.history.events import Event
from rashomon.harness.engine.monitor import Leaders, RunCluster
from rashomon.harness.engine.ordering import StepOrder
from rashomon.harness.engine.runtime import History, TaskRuntime
from rashomon.harness.workloads.client_process import Task


class PhaseEnvironment(NamedTuple):
    """The running cluster, and the means to drive and observe it."""

    cluster: RunCluster
    history: History
    runtime: TaskRuntime
    monitoring: Task[None]
    """The task that polls the status of the replicas. It has not been started."""
    leaders: Leaders | None
    """Tells clients where the leader is, if they cannot find it themselves. `monitoring` keeps it up to date."""
    is_traced: bool = False
    """Whether the replicas have an undo log, and so need more time for healing and recovery."""
    have_all_exited: Callable[[], bool] = lambda: False
    """Returns whether no operation can succeed any more, unless a fault restarts a replica."""
    free_bytes: Callable[[], float] = lambda: math.inf
    """Returns the room that the machine has for more data."""


class KnownDamage(NamedTuple):
    """What the search that executes a run has already found. The run then spends its time on other damage."""

    has_violation: bool = False
    """If true, a violation does not shorten the run's faults."""
    has_loss: bool = False
    """If true, the final reads wait only briefly for data that no replica has."""
    has_replica_behind: bool = False
    """If true, they wait only briefly for a replica that lags."""
    waits_until: float = math.inf
    """After this Unix time, both waits are brief, because the search is about to end."""


class PhaseControls(NamedTuple):
    """The ways in which the caller influences a run while it lasts."""

    order: StepOrder | None = None
    """Orders the steps of a scenario. The working phase ends when they are complete."""
    after_healing: Callable[[], None] = lambda: None
    """Called after the faults are healed, while the clients are still working."""
    known_damage: KnownDamage | None = None
    """None unless the run is part of a search on real replicas."""
    revise: Callable[[Sequence[Event]], Sequence[Event]] = lambda events: events
    """Returns the events of some keys without the losses that `accept` lists, so that the final reads do not wait for them."""
