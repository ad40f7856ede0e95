"""Measures the checker `kafka` on history files of growing length, including the time to read them.

The shortest history has the size of the Gossip Glomers challenge 5b: 20 seconds at 1,000 operations per second, from four
clients. The goal is to check it in under 5 CPU seconds. The time is linear if the last column stays near 1.

    python bench/kafka.py [largest multiple of that size, 8 by default]
"""

from __future__ import annotations

import sys
import tempfile
import time
from collections.abc import Iterator
from pathlib import Path
from typing import Any

sys.path.insert(0, str(Path(__file__).resolve().parent.parent))

from rashomon import check
from rashomon.checking.history.formats import write_history
from rashomon.simulation.workloads.kafka import KafkaOptions, KafkaWorkload
from tests.support.kafka_store import KafkaMachine

OPERATIONS = 20_000
CLIENTS = 4
CASES = {
    "short logs, JSON lines": (KafkaOptions(), "jsonl", "valid"),
    "Maelstrom's EDN": (KafkaOptions(), "edn", "valid"),
    "logs of 1,000 messages": (KafkaOptions(writes_per_key=1_000), "jsonl", "valid"),
    "every tenth message lost": (KafkaOptions(), "jsonl", "violation"),
}


def events(operations: int, options: KafkaOptions, loses_messages: bool) -> Iterator[dict[str, Any]]:
    """Yield the history of the workload's clients, which take turns on one store, and then the final polls."""
    workload, machine = KafkaWorkload(options, CLIENTS, seed=1), KafkaMachine()
    memories: list[dict[str, Any]] = [{} for _ in range(CLIENTS)]
    for serial in range(operations):
        number, process = divmod(serial, CLIENTS)
        operation = workload.bind(workload.plan(process, number), memories[process])
        result, effect = machine.execute(operation)
        machine.apply_effect(None if loses_messages and serial % 10 == 0 else effect)
        workload.observe(operation, result, memories[process])
        yield from operation_events(process, operation, result, serial)
    for serial, final in enumerate(workload.final_operations(list(machine.pairs_by_key), ["n0", "n1"]), operations):
        yield from operation_events(CLIENTS, final.operation, machine.apply(final.operation), serial)


def operation_events(process: int, operation: Any, result: Any, serial: int) -> Iterator[dict[str, Any]]:
    yield {"type": "invoke", "process": process, "time": serial * 1_000_000, **operation}
    yield {"type": "ok", "process": process, "time": serial * 1_000_000 + 500_000, **operation, "result": result}


def with_micro_operations(history: Iterator[dict[str, Any]]) -> Iterator[dict[str, Any]]:
    """Convert sends and polls to Jepsen's notation. Each `assign` starts a new process, because it may replace the consumer."""
    processes = list(range(CLIENTS + 1))
    for event in history:
        client, f, key, value, result = event["process"], event["f"], event["key"], event["value"], event.get("result")
        if f == "assign" and event["type"] == "invoke":
            processes[client] += len(processes)
        if f == "send":
            event |= {"key": "", "value": [[f, key, value]], "result": [[f, key, [result, value]]]}
        elif f == "poll":
            event |= {"value": [[f]], "result": [[f, result]]}
        yield event | {"process": processes[client]}


def cpu_seconds(operations: int, options: KafkaOptions, format: str, expected: str) -> float:
    with tempfile.TemporaryDirectory() as directory:
        file = Path(directory) / f"history.{format}"
        history = events(operations, options, expected == "violation")
        write_history(with_micro_operations(history) if format == "edn" else history, file, format)
        began = time.process_time()
        result = check(file)
        seconds = time.process_time() - began
    if result.verdict != expected:
        sys.exit(f"expected {expected}, but the verdict is {result.verdict}: {result.sentence}")
    return seconds


def main() -> None:
    largest = int(sys.argv[1]) if sys.argv[1:] else 8
    cpu_seconds(100, *CASES["Maelstrom's EDN"])  # loads the modules
    print(f"{'history':<26} {'operations':>10} {'CPU seconds':>12} {'per operation, relative':>24}")
    for name, case in CASES.items():
        shortest = cpu_seconds(OPERATIONS, *case)
        for multiple, seconds in ((1, shortest), (largest, cpu_seconds(largest * OPERATIONS, *case))):
            print(f"{name:<26} {multiple * OPERATIONS:>10,} {seconds:>12.2f} {seconds / multiple / shortest:>24.2f}")


if __name__ == "__main__":
    main()
