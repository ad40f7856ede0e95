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
        if timed_out := _send_last_request(cluster, runtime, rng, replica, f"p{process}", number, change):
            return timed_out
    return None


def _changes(world: World, workload: Workload, process: int) -> Iterator[Operation]:
    """Generate the workload's operations for this client, leaving out the queries."""
    planned = (workload.bind(workload.plan(process, number), {}) for number in range(_MAX_PLANNED_OPERATIONS))
    return (operation for operation in planned if not world.is_query(operation))


def _send_last_request(
    cluster: SimulatedCluster,
    runtime: SimulatedRuntime,
    rng: random.Random,
    replica: str,
    client: str,
    number: int,
    operation: Operation,
) -> TimedOutRequest | None:
    """Send a request while the network is lossy, and retry it once if it times out. Returns None if it gets a response."""
    world = cluster.world
    network, began_ns = world.network, world.time_ns
    seconds = world.settings.liveness_seconds
    timeout_seconds = seconds / _ATTEMPTS  # long enough for protocols that reply `info` only after several seconds
    has_response = False

    def send(attempt: int) -> None:
        deadline = world.loop.now + round(timeout_seconds * SECOND)

        def on_outcome(outcome: Outcome) -> None:
            nonlocal has_response
            if world.loop.now < deadline:
                has_response = True
            elif attempt < _ATTEMPTS:
                send(attempt + 1)

        cluster.requests.send(replica, client, number, operation, on_outcome, timeout_seconds)

    lost_before = network.counts()["lost"].copy()
    lossy_seconds = math.exp(rng.uniform(*map(math.log, _LOSSY_SECONDS)))
    network.lose_messages(_LOST_SHARE, "last request", number)
    send(attempt=1)
    runtime.run_loop(lossy_seconds, lambda: has_response, every_ms=1)
    network.stop_baseline_faults()
    lost = sorted((network.counts()["lost"] - lost_before).items())
    if runtime.run_loop(seconds, lambda: has_response, every_ms=10):
        return None
    sentence = (
        f"a lone client got no response from {replica} within {seconds:g} s, although it sent "
        f"{describe_operation(operation)!r} twice; messages between replicas were lost only in "
        f"the first {lossy_seconds:.2f} s (lost: {', '.join(f'{count} {kind!r}' for kind, count in lost) or 'none'})"
    )
    return TimedOutRequest(sentence, began_ns)
