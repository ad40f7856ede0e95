"""The `queue` workload. `rashomon.harness.workloads.keyed` describes how keys and values are chosen."""

from __future__ import annotations

from collections.abc import Collection, Mapping, Sequence
from typing import Any

from pydantic import Field

from rashomon.checking.checkers.models.queue.drain import unfinished_queues
from rashomon.checking.history.events import Event
from rashomon.harness.workloads.keyed import BUSY_KEYS, NEAR_VALUES, KeyedWorkload, StoredValueOptions
from rashomon.harness.workloads.workload import Memory, OperationNeeds, WorkloadTraits
from rashomon.node.machine import Operation
from rashomon.node.option_types import PositiveWeight, Weight

_ENQUEUE_WEIGHT = 5.0
_DEQUEUE_WEIGHT = 6.0
_BACKLOG = 3
"""With `at_least_once`, the number of values that a process leaves in a queue.

A process ends with its first unknown outcome. A queue therefore holds more values than such dequeues can excuse.
"""
_SEEDS_PER_MIXED_RUN = 4
"""With `at_least_once`, only one of this many seeds keeps dequeuing around faults.

Each dequeue that a fault interrupts excuses a missing value, which hides the loss of the last few values at a crash.
"""


class _PlannedDequeue(Operation):
    spare: Any
    """The value to enqueue instead, while the backlog is too short."""


class QueueOptions(StoredValueOptions):
    final_reads_per_key: int = Field(
        default=6,
        ge=0,
        le=1_000,
        description="The number of dequeues that are sent to each queue after all faults are healed. They are repeated "
        "until the queue is empty. 0 disables them.",
    )
    final_keys: int = Field(
        default=100,
        ge=1,
        le=10_000,
        description="The number of queues that are drained first. Up to 100 times as many are drained afterwards.",
    )
    enqueue: PositiveWeight = Field(
        default=_ENQUEUE_WEIGHT, description="The weight of enqueues in the operation mix, relative to `dequeue`."
    )
    dequeue: Weight = Field(
        default=_DEQUEUE_WEIGHT, description="The weight of dequeues in the operation mix, relative to `enqueue`."
    )
    at_least_once: bool = Field(
        default=False,
        description="Whether duplicates and order are only measured, by the checker `at-least-once`. An interrupted "
        "dequeue can hide a lost element, so most runs then pause their dequeues around faults. It is the default for a "
        "description with `delivery: at-least-once`.",
    )
    single_queue: bool = Field(
        default=False,
        description="Whether all clients use one queue. It is set for a description whose requests have no `{key}`.",
    )


class Queue(KeyedWorkload):
    """Clients enqueue unique values into FIFO queues and dequeue them.

    By default, dequeues outnumber enqueues, so queues stay short and are often empty. At the end of the run, more
    dequeues drain the queues. An acknowledged value that never came out of an emptied queue is lost.

    This workload finds lost, duplicated and reordered values, and values that were never enqueued. The checkers allow
    for the fact that a dequeue with an unknown outcome may have removed a value.
    """

    name = "queue"
    summary = "Clients enqueue unique values into FIFO queues and dequeue them."
    key_prefix = "q"
    final_function = "dequeue"
    machine = "queue"
    operation_needs = {
        "enqueue": OperationNeeds(("key", "value"), optional=("key",)),
        "dequeue": OperationNeeds(has_result=True, optional=("key",)),
    }
    model = "queue"
    checkers = ("linearizable", "queue", "availability", "faults")
    Options = QueueOptions
    traits = WorkloadTraits(option_values={**BUSY_KEYS, "enqueue": (5.0, 5.0, 15.0)}, more_option_values=NEAR_VALUES)
    options: QueueOptions

    @classmethod
    def checkers_for(cls, options: Mapping[str, Any]) -> tuple[str, ...]:
        return ("at-least-once", "availability", "faults") if options.get("at_least_once") else cls.checkers

    def key(self, process: int, number: int) -> str:
        return self.key_name(0, 0, False) if self.options.single_queue else super().key(process, number)

    @property
    def _pauses_dequeues(self) -> bool:
        has_default_mix = (self.options.enqueue, self.options.dequeue) == (_ENQUEUE_WEIGHT, _DEQUEUE_WEIGHT)
        return self.options.at_least_once and has_default_mix and self.seed % _SEEDS_PER_MIXED_RUN != 0

    def plan(self, process: int, number: int) -> Operation:
        f = self.choose_function(self.rng(process, number), "enqueue", "dequeue")
        key = self.key(process, number)
        if f == "dequeue" and self.options.at_least_once:
            return _PlannedDequeue(f=f, key=key, value=None, spare=self.value(process, number))
        return {"f": f, "key": key, "value": self.value(process, number) if f == "enqueue" else None}

    def near_fault(self, planned: Operation) -> Operation:
        if self._pauses_dequeues and (spare := planned.get("spare")) is not None:
            return {"f": "enqueue", "key": planned["key"], "value": spare}
        return planned

    def bind(self, planned: Operation, memory: Mapping[str, Any]) -> Operation:
        if (spare := planned.get("spare")) is None:
            return planned
        if memory.get(planned["key"], 0) > _BACKLOG:
            return {"f": "dequeue", "key": planned["key"], "value": None}
        return {"f": "enqueue", "key": planned["key"], "value": spare}

    def observe(self, operation: Operation, result: Any, memory: Memory) -> None:
        if self.options.at_least_once:
            key = operation["key"]
            memory[key] = memory.get(key, 0) + (1 if operation["f"] == "enqueue" else -1)

    def planned_part(self, operation: Operation) -> Any:
        return operation["key"] if self.options.at_least_once else operation

    def keys_with_missing_writes(self, history: Sequence[Event], since: int) -> Collection[str]:
        if self.options.at_least_once:
            return unfinished_queues(history)
        return super().keys_with_missing_writes(history, since)

    @property
    def keeps_backlog(self) -> bool:
        return self.options.at_least_once

    def has_more(self, final_operation: Operation, result: Any) -> bool:
        return result is not None
