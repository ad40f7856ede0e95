"""Histories of a totally available transactional store: each node commits locally, and replicates in the background."""

from __future__ import annotations

import heapq
import random
from collections import Counter
from typing import Any

from rashomon.checking.history.events import Event
from rashomon.harness.workloads.workload import Memory, Workload

_NODES = 2
_PARTITION_LENGTH = 0.2
"""Partitions and healthy periods alternate. Each lasts for this fraction of the history."""


def available_store_history(workload: Workload, count: int, seed: int, last_write_wins: bool = True) -> list[Event]:
    """Run `count` register transactions, each atomically on its client's node.

    If `last_write_wins` is false, a node applies remote writes in the order of their arrival, so the nodes diverge. Both
    variants are read committed.
    """
    rng, history = random.Random(seed), list[Event]()
    stores: list[dict[str, tuple[tuple[int, int], Any]]] = [{} for _ in range(_NODES)]
    clocks, numbers = [0] * _NODES, Counter[int]()
    memories: list[Memory] = [{} for _ in range(workload.clients)]
    in_flight: list[tuple[int, tuple[int, int], dict[str, Any]]] = []
    pending: dict[int, Event] = {}
    period = max(1, int(count * _PARTITION_LENGTH))

    def apply(node: int, timestamp: tuple[int, int], writes: dict[str, Any]) -> None:
        clocks[node] = max(clocks[node], timestamp[0])
        for key, value in writes.items():
            if not last_write_wins or key not in stores[node] or stores[node][key][0] < timestamp:
                stores[node][key] = timestamp, value

    def record(event: Event) -> None:
        history.append({**event, "index": len(history), "time": len(history) * 500_000})

    for now in range(count):
        while in_flight and in_flight[0][0] <= now:
            _, timestamp, writes = heapq.heappop(in_flight)
            apply(1 - timestamp[1], timestamp, writes)
        process = rng.randrange(workload.clients)
        node = process % _NODES
        if process in pending:
            record(pending.pop(process))
        operation = workload.bind(workload.plan(process, numbers[process]), memories[process])
        numbers[process] += 1
        writes, result = {}, []
        for f, key, value in operation["value"]:
            if f == "w":
                writes[key] = value
            result.append([f, key, writes.get(key, stores[node].get(key, (None, None))[1])])
        timestamp = clocks[node] + 1, node
        apply(node, timestamp, writes)
        sent_at = (now // period + 1) * period if now // period % 2 else now
        heapq.heappush(in_flight, (sent_at + rng.randrange(1, 10), timestamp, writes))
        workload.observe(operation, result, memories[process])
        event = {"process": process, **operation, "replica": f"n{node}"}
        record({"type": "invoke", **event})
        pending[process] = {"type": "ok", **event, "result": result}
    for completion in pending.values():
        record(completion)
    return history
