"""Preserves the order of events when a simulated scenario is replayed on real replicas.

Restarts and elections take a different time on real replicas, so the same schedule could produce a different order of
events. Most bugs depend on that order, so it is saved with the scenario (see
`rashomon.simulation.runs.ordering_from_simulation`):

    lead n1 | invoke 1 | complete 1 | inject 1 | lead n2 | invoke 2 | ...

Each event waits for all earlier events, and then for the same delay as in the simulation.

If the real cluster elects a different leader than the simulation did, the two replicas swap names. For example, suppose
that the scenario expects `n2` to lead but n3 is elected. From then on, `n2` in the scenario refers to the real n3, and
`n3` to the real n2.

The first leader of a new cluster may be replaced quickly, for example by a preferred replica that started late. The
first leader is therefore checked again just before the first event and before the first fault.
"""

from __future__ import annotations

import threading
import time
from collections.abc import Callable, Sequence
from functools import partial
from itertools import takewhile
from typing import Any

from rashomon.faults.cluster import Cluster
from rashomon.faults.targets import replace_targets
from rashomon.faults.traits import OptionsByName
from rashomon.harness.engine.monitor import leaders_among
from rashomon.harness.spec.run import RunSpec, ScenarioStep
from rashomon.harness.workloads.client_process import Task, Wait

MAX_ELECTION_SECONDS = 10.0
"""The maximum time that a scenario waits for a leader to be elected. After that, it continues without a leader."""
_POLL_SECONDS = 0.005
_LEADER_POLL_SECONDS = 0.05
_LONG_AGO = -1e9


class StepOrder:
    """Tracks which events of a scenario have happened, and makes each event wait for its predecessors. Thread-safe."""

    def __init__(
        self,
        steps: Sequence[ScenarioStep],
        replicas: Sequence[str],
        now: Callable[[], float],
        leaders: Callable[[], Sequence[str]],
    ) -> None:
        """Start tracking the events in `steps`. `leaders` is a possibly slow function that returns the replicas that
        currently claim to be leader.
        """
        self._steps = list(steps)
        self._index_by_event: dict[tuple[str, int], int] = {
            (step.event, step.number): index for index, step in enumerate(self._steps)
        }
        self._now = now
        self._leaders = leaders
        self._lock = threading.Lock()
        self._began = now()
        self._happened_at: list[float | None] = [None] * len(self._steps)
        self._replicas = {replica: replica for replica in replicas}
        """Maps each replica name in the scenario to the real replica that it currently refers to."""
        self._polling = threading.Lock()
        """Held by the thread that is polling the replicas for their roles."""
        self._polled_at = self._waiting_since = _LONG_AGO
        self._known_leaders: frozenset[str] = frozenset()
        """The replicas that were leaders at the latest `lead` event."""
        self._first_leader_checks = _indexes_to_check_first_leader(self._steps)

    def wait_for(self, event: str, number: int) -> Task[bool]:
        """Wait until it is the event's turn. Returns True if the task was stopped instead."""
        while (left := self.seconds_left(event, number)) > 0:
            if (yield Wait(left)):
                return True
        return bool((yield Wait(0.0)))

    def seconds_left(self, event: str, number: int) -> float:
        """Return the minimum time until it is the event's turn. An event that did not occur in the simulation waits for
        all other events.
        """
        index = self._index_by_event.get((event, number), len(self._steps))
        self._poll_leaders()
        with self._lock:
            while 0 < index < len(self._steps) and self._steps[index - 1].at_seconds == self._steps[index].at_seconds:
                index -= 1  # events of the same instant do not wait for each other
            if None in self._happened_at[:index]:
                return _POLL_SECONDS
            left = max(0.0, self._last_time_before(index) + self._gap_before(index) - self._now())
        if left == 0 and index in self._first_leader_checks:
            self._check_first_leader(index)
        return left

    def record(self, event: str, number: int) -> None:
        """Record that an event has happened or will never happen. Only the first call for each event has an effect."""
        index = self._index_by_event.get((event, number))
        with self._lock:
            if index is not None and self._happened_at[index] is None:
                self._happened_at[index] = self._now()

    def is_complete(self) -> bool:
        self._poll_leaders()
        with self._lock:
            return None not in self._happened_at

    def replica_of(self, name: str) -> str:
        """Return the real replica that a replica name in the scenario currently refers to."""
        with self._lock:
            return self._replicas.get(name, name)

    def with_target(self, options: OptionsByName) -> dict[str, Any]:
        """Return a copy of a fault's options in which the scenario's names are translated to the real replicas."""
        return replace_targets(options, self.replica_of)

    def _last_time_before(self, index: int) -> float:
        """Return the time of the latest event among the steps before `index`."""
        return max(
            (happened_at for happened_at in self._happened_at[:index] if happened_at is not None), default=self._began
        )

    def _gap_before(self, index: int) -> float:
        """Return the simulated time between the step at `index` and the previous step."""
        if index == len(self._steps):
            return 0.0
        earlier = self._steps[index - 1].at_seconds if index else 0.0
        return self._steps[index].at_seconds - earlier

    def _poll_leaders(self) -> None:
        """If the next event is an election, poll the replicas to see whether it has happened."""
        with self._lock:
            now = self._now()
            index = next((index for index, happened_at in enumerate(self._happened_at) if happened_at is None), None)
            if index is None or self._steps[index].event != "lead" or now - self._polled_at < _LEADER_POLL_SECONDS:
                return
        if not self._polling.acquire(blocking=False):
            return
        try:
            leaders = frozenset(self._leaders())
            with self._lock:
                self._polled_at = now
                self._waiting_since = max(self._waiting_since, self._last_time_before(index))
                waited = now - self._waiting_since
                if self._match_leader(self._steps[index].replica, leaders) or waited > MAX_ELECTION_SECONDS:
                    self._happened_at[index] = self._happened_at[index] or self._now()
                    self._known_leaders = leaders
        finally:
            self._polling.release()

    def _check_first_leader(self, index: int) -> None:
        """Swap replica names if the first leader has been replaced. Concurrent events wait until this check is done."""
        with self._polling:
            if index in self._first_leader_checks:
                leaders = frozenset(self._leaders())
                with self._lock:
                    if self._match_leader(self._steps[0].replica, leaders):
                        self._known_leaders = leaders
                self._first_leader_checks.remove(index)

    def _match_leader(self, name: str, leaders: frozenset[str]) -> bool:
        """Return whether the scenario's replica `name` is a leader. If a different replica was newly elected, swap the
        two names first.
        """
        replica = self._replicas.get(name, name)
        if replica in leaders:
            return True
        new_leaders = leaders - self._known_leaders
        other = next((other for other, known in self._replicas.items() if known in new_leaders), None)
        if other is None:
            return False
        self._replicas[name], self._replicas[other] = self._replicas[other], replica
        return True


def _indexes_to_check_first_leader(steps: Sequence[ScenarioStep]) -> set[int]:
    """Return the indexes of the first event and the first fault after the initial election, if they precede the next
    election.
    """
    if not steps or steps[0].event != "lead":
        return set()
    under_first_leader = list(takewhile(lambda index: steps[index].event != "lead", range(1, len(steps))))
    faults = [index for index in under_first_leader if steps[index].event == "inject"]
    return {*under_first_leader[:1], *faults[:1]}


def step_order(spec: RunSpec, cluster: Cluster) -> StepOrder | None:
    """Return a `StepOrder` if the run replays a scenario with a recorded order of events, or None for any other run."""
    if spec.scenario is None or not spec.scenario.order:
        return None
    return StepOrder(
        spec.scenario.order, cluster.replicas, time.monotonic, partial(leaders_among, cluster, cluster.replicas)
    )
