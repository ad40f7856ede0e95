"""The final liveness check of a simulated run: a lone client must get a response even when there is no other traffic.

While many clients are active, a protocol that never retransmits lost messages can still work, because the next request
brings the other replicas up to date. So after all faults are healed and all clients have stopped, one more client sends
a write to each replica in turn. At first, half of the messages between replicas are lost. Then the network becomes
reliable:

    client       write                         write (the same request)
    messages     |-- half are lost --|------------- all arrive ------------------->|
    seconds      0              0.05 to 1                                 `liveness_seconds`

Any outcome counts as a response, including `fail` and `info`. A replica may drop the first attempt, but must respond to
the retry on the reliable network. These operations are not recorded in the history, since no read follows them.
"""

from __future__ import annotations

import math
import random
from collections.abc import Iterator, Sequence
from typing import NamedTuple

from rashomon.faults.randomness import rng_for
from rashomon.harness.workloads.workload import Workload
from rashomon.node.describe import describe_operation
from rashomon.node.machine import Operation
from rashomon.node.protocol import Outcome
from rashomon.simulation.simulator.cluster import SimulatedCluster
from rashomon.simulation.simulator.event_loop import SECOND
from rashomon.simulation.simulator.runtime import SimulatedRuntime
from rashomon.simulation.simulator.world import World

_LOST_SHARE = 0.5
_LOSSY_SECONDS = (0.05, 1.0)
_ATTEMPTS = 2
_MAX_PLANNED_OPERATIONS = 200  # how many of the workload's operations to search for writes


class TimedOutRequest(NamedTuple):
    """A request of the final liveness check that got no response."""

    sentence: str
    time_ns: int
    """The time at which the request was first sent."""


def send_last_requests(
    cluster: SimulatedCluster, runtime: SimulatedRuntime, workload: Workload, process: int, replicas: Sequence[str]
) -> TimedOutRequest | None:
    """Send a write to each replica in turn. Returns the first request that gets no response in time, or None.

    `process` is the client's process number, which no other client may have used.
    """
    rng = rng_for(cluster.world.seed, "last request")
    changes = _changes(cluster.world, workload, process)
    for number, (replica, change) in enumerate(zip(rng.sample(replicas, len(replicas)), changes, strict=False)):
        request = _LastRequest(cluster, runtime, replica, f"p{process}", number, change)
        if (timed_out := request.wait_for_response(rng)) is not None:
            return timed_out
    return None


def _changes(world: World, workload: Workload, process: int) -> Iterator[Operation]:
    """Generate the workload's operations for this client, leaving out the queries."""
    planned = (workload.bind(workload.plan(process, number), {}) for number in range(_MAX_PLANNED_OPERATIONS))
    return (operation for operation in planned if not world.is_query(operation))


class _LastRequest:
    def __init__(
        self,
        cluster: SimulatedCluster,
        runtime: SimulatedRuntime,
        replica: str,
        client: str,
        number: int,
        operation: Operation,
    ) -> None:
        self._world = cluster.world
        self._requests = cluster.requests
        self._runtime = runtime
        self._replica = replica
        self._client = client
        self._number = number
        self._operation = operation
        self._attempts = 0
        self._has_response = False
        # Long enough for protocols that reply `info` only after several seconds.
        self._timeout_seconds = cluster.world.settings.liveness_seconds / _ATTEMPTS

    def wait_for_response(self, rng: random.Random) -> TimedOutRequest | None:
        """Send the request while the network is lossy, and retry it once if it times out. Returns None if it gets a
        response, and otherwise a `TimedOutRequest`.
        """
        network, began_ns = self._world.network, self._world.time_ns
        lost_before = network.counts()["lost"].copy()
        lossy_seconds = math.exp(rng.uniform(*map(math.log, _LOSSY_SECONDS)))
        network.lose_messages(_LOST_SHARE, "last request", self._number)
        self._send()
        self._runtime.run_loop(lossy_seconds, lambda: self._has_response, every_ms=1)
        network.stop_baseline_faults()
        lost = sorted((network.counts()["lost"] - lost_before).items())
        seconds = _ATTEMPTS * self._timeout_seconds
        if self._runtime.run_loop(seconds, lambda: self._has_response, every_ms=10):
            return None
        sentence = (
            f"a lone client got no response from {self._replica} within {seconds:g} s, although it sent "
            f"{describe_operation(self._operation)!r} twice; messages between replicas were lost only in "
            f"the first {lossy_seconds:.2f} s (lost: {', '.join(f'{count} {kind!r}' for kind, count in lost) or 'none'})"
        )
        return TimedOutRequest(sentence, began_ns)

    def _send(self) -> None:
        self._attempts += 1
        deadline = self._world.loop.now + round(self._timeout_seconds * SECOND)

        def on_outcome(outcome: Outcome) -> None:
            if self._world.loop.now < deadline:
                self._has_response = True
            elif self._attempts < _ATTEMPTS:
                self._send()

        self._requests.send(
            self._replica, self._client, self._number, self._operation, on_outcome, self._timeout_seconds
        )
